//! `kontiki.v1.PubSub`.
//!
//! * `stream`: the `SubscribeParams` stream
//! * `admin`: creating durable subscriptions, and listing subscriptions
//! * `feeds`: `kontiki.v1.Feeds`, for subscriptions that copy their records to a queue
//! * `convert`: protobuf conversions for pattern syntax, start points and positions

mod admin;
mod convert;
mod feeds;
mod stream;

use kontiki_broker::Error;
use kontiki_proto::v1;
use kontiki_proto::v1::pub_sub_server::PubSub;
use tonic::Streaming;

use super::Service;
use super::call::{Call, calls};
use super::conversion::{DeferredResponses, prepend};

calls! {
    impl PubSub {
        timed admin::create_subscription(CreateSubscriptionRequest) -> CreateSubscriptionResponse;
        timed self::delete_subscription(DeleteSubscriptionRequest) -> DeleteSubscriptionResponse;
        timed admin::list_subscriptions(ListSubscriptionsRequest) -> ListSubscriptionsResponse;
    }
    streams {
        type SubscribeStream = DeferredResponses<v1::SubscribeResponse>;
        self::subscribe(Streaming<v1::SubscribeRequest>);
    }
}

async fn subscribe(
    service: &Service,
    requests: Streaming<v1::SubscribeRequest>,
    call: Call,
) -> Result<DeferredResponses<v1::SubscribeResponse>, Error> {
    let conversion = service.conversion(None, &call.metadata).await?;
    let field = |first: &v1::SubscribeRequest| first.conversion.clone();
    Ok(conversion.on_first_request(service, requests, field, |service, first, rest, _| {
        Ok(stream::serve(service, prepend(first, rest)))
    }))
}

async fn delete_subscription(
    service: &Service,
    request: v1::DeleteSubscriptionRequest,
) -> Result<v1::DeleteSubscriptionResponse, Error> {
    let name = request.subscription;
    super::fields::non_empty("subscription", &name)?;
    service.session.delete_subscription(&name).await?;
    Ok(v1::DeleteSubscriptionResponse {})
}

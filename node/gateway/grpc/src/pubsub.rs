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

use kontiki_proto::v1;
use kontiki_proto::v1::pub_sub_server::PubSub;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::Service;
use super::deadline::Deadline;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl PubSub for Service {
    type SubscribeStream = ReceiverStream<Result<v1::SubscribeResponse, Status>>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> RpcResult<Self::SubscribeStream> {
        let conversion = self.conversion(request.metadata()).await?;
        Ok(Response::new(conversion.stream(stream::serve(self.clone(), request.into_inner()))))
    }

    async fn create_subscription(
        &self,
        request: Request<v1::CreateSubscriptionRequest>,
    ) -> RpcResult<v1::CreateSubscriptionResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let created = self.handle_create_subscription(request.into_inner(), deadline).await;
        created.map(Response::new).map_err(|error| self.status(error))
    }

    async fn delete_subscription(
        &self,
        request: Request<v1::DeleteSubscriptionRequest>,
    ) -> RpcResult<v1::DeleteSubscriptionResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let name = request.into_inner().subscription;
        let deleted = async {
            super::fields::non_empty("subscription", &name)?;
            let deleted = self.session.delete_subscription(&name);
            deadline.within("DeleteSubscription", deleted).await
        };
        deleted.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::DeleteSubscriptionResponse {}))
    }

    async fn list_subscriptions(
        &self,
        request: Request<v1::ListSubscriptionsRequest>,
    ) -> RpcResult<v1::ListSubscriptionsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let listed = self.handle_list_subscriptions(request.into_inner(), deadline).await;
        listed.map(Response::new).map_err(|error| self.status(error))
    }
}

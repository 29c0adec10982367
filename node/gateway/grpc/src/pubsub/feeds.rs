//! `kontiki.v1.Feeds`.

use kontiki_broker::Error;
use kontiki_broker::feeds::{CreateFeed, FeedPartition, NewOwner};
use kontiki_proto::v1;
use kontiki_proto::v1::feeds_server::Feeds;

use super::admin::subscription_from_wire;
use crate::call::calls;
use crate::events::filter_from_wire;
use crate::{Service, fields};

calls! {
    impl Feeds {
        timed self::create_feed(CreateFeedRequest) -> CreateFeedResponse;
        timed self::describe_feed(DescribeFeedRequest) -> DescribeFeedResponse;
        timed self::skip_feed_record(SkipFeedRecordRequest) -> SkipFeedRecordResponse;
        timed self::set_feed_owner(SetFeedOwnerRequest) -> SetFeedOwnerResponse;
    }
}

async fn create_feed(
    service: &Service,
    request: v1::CreateFeedRequest,
) -> Result<v1::CreateFeedResponse, Error> {
    let create = feed_from_wire(request)?;
    service.session.create_feed(create).await?;
    Ok(v1::CreateFeedResponse::default())
}

async fn describe_feed(
    service: &Service,
    request: v1::DescribeFeedRequest,
) -> Result<v1::DescribeFeedResponse, Error> {
    let name = request.subscription;
    fields::non_empty("subscription", &name)?;
    let (feed, partitions) = service.session.describe_feed(&name).await?;
    let mut response = v1::DescribeFeedResponse::default();
    (response.pattern, response.queue) = (feed.pattern, feed.queue);
    response.owner = feed.owner.unwrap_or_default();
    response.partitions = partitions.into_iter().map(partition_to_wire).collect();
    Ok(response)
}

async fn skip_feed_record(
    service: &Service,
    request: v1::SkipFeedRecordRequest,
) -> Result<v1::SkipFeedRecordResponse, Error> {
    let (name, topic) = (&request.subscription, &request.topic);
    fields::non_empty("subscription", name)?;
    fields::non_empty("topic", topic)?;
    service.session.skip_feed_record(name, topic, request.partition, request.offset).await?;
    Ok(v1::SkipFeedRecordResponse::default())
}

async fn set_feed_owner(
    service: &Service,
    request: v1::SetFeedOwnerRequest,
) -> Result<v1::SetFeedOwnerResponse, Error> {
    fields::non_empty("subscription", &request.subscription)?;
    service.session.set_feed_owner(&request.subscription, NewOwner::User(request.user)).await?;
    Ok(v1::SetFeedOwnerResponse::default())
}

fn feed_from_wire(request: v1::CreateFeedRequest) -> Result<CreateFeed, Error> {
    let subscription = subscription_from_wire(request.subscription.unwrap_or_default())?;
    fields::non_empty("queue", &request.queue)?;
    Ok(CreateFeed {
        subscription,
        queue: request.queue,
        start_offset: request.start_offset,
        events: request.events.map(filter_from_wire).unwrap_or_default(),
    })
}

fn partition_to_wire(progress: FeedPartition) -> v1::FeedPartition {
    let mut wire = v1::FeedPartition::default();
    (wire.topic, wire.partition) = (progress.topic, progress.partition);
    (wire.offset, wire.end_offset) = (progress.offset, progress.end_offset);
    (wire.lag, wire.error) = (Some(progress.lag), progress.error);
    wire.missed = progress.missed;
    wire
}

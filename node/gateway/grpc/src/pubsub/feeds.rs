//! `kontiki.v1.Feeds`.

use kontiki_broker::Error;
use kontiki_broker::feeds::{CreateFeed, FeedPartition};
use kontiki_proto::v1;
use kontiki_proto::v1::feeds_server::Feeds;
use tonic::{Request, Response};

use super::RpcResult;
use super::admin::subscription_from_wire;
use crate::deadline::Deadline;
use crate::events::filter_from_wire;
use crate::{Service, fields};

#[tonic::async_trait]
impl Feeds for Service {
    async fn create_feed(
        &self,
        request: Request<v1::CreateFeedRequest>,
    ) -> RpcResult<v1::CreateFeedResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let create = feed_from_wire(request.into_inner()).map_err(|error| self.status(error))?;
        let created = deadline.within("CreateFeed", self.session.create_feed(create)).await;
        created.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::CreateFeedResponse::default()))
    }

    async fn describe_feed(
        &self,
        request: Request<v1::DescribeFeedRequest>,
    ) -> RpcResult<v1::DescribeFeedResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let name = request.into_inner().subscription;
        let described = async {
            fields::non_empty("subscription", &name)?;
            deadline.within("DescribeFeed", self.session.describe_feed(&name)).await
        };
        let (feed, partitions) = described.await.map_err(|error| self.status(error))?;
        let mut response = v1::DescribeFeedResponse::default();
        (response.pattern, response.queue) = (feed.pattern, feed.queue);
        response.partitions = partitions.into_iter().map(partition_to_wire).collect();
        Ok(Response::new(response))
    }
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
    wire.error = progress.error;
    wire
}

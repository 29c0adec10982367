//! The names of the workload's store, queues, feed and read model, and their creation.

use kontiki_checks::history::events::{COUNT_MAX, LIMITED_STREAM};
use kontiki_client::events::StreamLimits;
use kontiki_client::{Client, Error, v1};

pub(crate) const STORE: &str = "events-store";
/// The queue that units of work send to and acknowledge from.
pub(crate) const JOBS: &str = "events-jobs";
/// The feed, and its queue.
const FEED: &str = "events-feed";
pub(crate) const FEED_QUEUE: &str = "events-copies";
/// The topic of the read model, and the group of its projectors.
pub(crate) const MODEL: &str = "events-counts";
pub(crate) const PROJECTOR: &str = "events-projector";
pub(crate) const TAGS: [&str; 2] = ["x", "y"];

/// Creates everything that the workload uses. It can be repeated.
pub async fn set_up(client: &Client) -> Result<(), Error> {
    let (store, admin) = (client.events(STORE), client.admin());
    Box::pin(store.create()).await?;
    let mut limits = StreamLimits::default();
    limits.count_max = Some(COUNT_MAX);
    Box::pin(store.alter_stream(LIMITED_STREAM, limits)).await?;

    let settings =
        [("cleanup_policy", "compact"), ("lookups", "true"), ("dirty_ratio_min", "0.01")];
    let model = v1::CreateTopicRequest {
        topic: MODEL.to_owned(),
        partitions: 2,
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        if_not_exists: true,
        ..v1::CreateTopicRequest::default()
    };
    Box::pin(admin.create_topic(model)).await?;
    for queue in [JOBS, FEED_QUEUE] {
        let request = v1::CreateQueueRequest {
            queue: queue.to_owned(),
            if_not_exists: true,
            ..v1::CreateQueueRequest::default()
        };
        Box::pin(admin.create_queue(request)).await?;
    }

    let mut feed = v1::CreateFeedRequest::default();
    FEED_QUEUE.clone_into(&mut feed.queue);
    feed.subscription = Some(v1::CreateSubscriptionRequest {
        subscription: FEED.to_owned(),
        pattern: STORE.to_owned(),
        from: Some(v1::StartAt { at: Some(v1::start_at::At::Earliest(true)) }),
        if_not_exists: true,
        ..v1::CreateSubscriptionRequest::default()
    });
    Box::pin(admin.create_feed(feed)).await.map(drop)
}

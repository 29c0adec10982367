//! A push link: posts each message of a queue to a URL, and settles it by the response.
//!
//! * `config`: the table `[push.NAME]`
//! * `dispatch`: receives messages and starts their requests
//! * `endpoint`: builds and signs a request, and classifies its response
//! * `headers`: the request headers that describe a message
//! * `output`: converts a response to an output
//! * `breaker`: decides whether a failure counts against its message, and pauses the link
//! * `settle`: acknowledges messages, together with their outputs

mod breaker;
mod config;
mod dispatch;
mod endpoint;
mod headers;
mod output;
mod settle;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Client, v1};
use parking_lot::Mutex;
use tokio::sync::watch;

pub(crate) use self::config::Section;
use self::endpoint::Endpoint;
use crate::monitor::Monitor;
use crate::rate::RateLimit;
use crate::{Error, Finding, Outcome, now_ms};

/// Interval at which the queue's settings and backlog are read.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The subjects of the problems that have paused a link, or failed an attempt or a settlement.
const PAUSED: &str = "paused";
const DELIVERY: &str = "delivery";
const SETTLE: &str = "settle";
const NO_TOPIC: &str = "matches no topic: create one, or correct the key `topic`";
/// The settings of a feed's queue, besides its dead-letter queue. A full queue pauses the feed, so
/// the backlog stays in the topic.
const FEED_QUEUE_SETTINGS: [(&str, &str); 7] = [
    ("length_max", "100000"),
    ("attempts_max", "10"),
    ("backoff_base_ms", "1000"),
    ("backoff_factor", "2"),
    ("backoff_jitter", "0.1"),
    ("backoff_max_ms", "0"),
    ("message_bytes_max", "64MiB"),
];

pub(crate) struct Push {
    client: Client,
    queue: String,
    feed: Option<Feed>,
    output: Option<Output>,
    endpoint: Endpoint,
    concurrency: usize,
    rate: Option<RateLimit>,
    outage_max: Duration,
    pub behind_max: Duration,
}

/// The topics or event store from which the cluster fills the link's queue.
struct Feed {
    pattern: String,
    is_from_earliest: bool,
    is_ordered: bool,
    /// The number of missed records that the operator has acknowledged.
    allowed_missed: u64,
    progress: Mutex<FeedProgress>,
}

impl Feed {
    /// Whether the topics may be yet to come, so that their absence is no error.
    fn has_wildcard(&self) -> bool {
        self.pattern.contains(['*', '>'])
    }

    /// Fails if the link has no topic, or if it has lost records.
    fn check(&self, partitions: &[v1::FeedPartition]) -> Result<(), String> {
        if partitions.is_empty() && !self.has_wildcard() {
            return Err(format!("{} {NO_TOPIC}", self.pattern));
        }
        match partitions.iter().map(|it| it.missed).sum::<u64>() {
            missed if missed <= self.allowed_missed => Ok(()),
            missed => Err(format!(
                "retention deleted {missed} records before they were posted: raise the topic's \
                 retention, and set allow_missed = {missed} to acknowledge the loss"
            )),
        }
    }
}

/// Measures a feed's delay without the records' timestamps, which their producers choose.
#[derive(Default)]
struct FeedProgress {
    /// All records from before this time are in the queue.
    copied_ms: Option<i64>,
    /// A later time, and the end offsets of the partitions that had unread records then.
    next: (i64, BTreeMap<(String, u32), u64>),
}

impl FeedProgress {
    /// Returns the time before which all records are in the queue, if it is known.
    fn update(&mut self, time_ms: i64, partitions: &[v1::FeedPartition]) -> Option<i64> {
        let key = |it: &v1::FeedPartition| (it.topic.clone(), it.partition);
        let unread = || partitions.iter().filter(|it| unread(it) > 0);
        let (next_ms, ends) = &self.next;
        if unread().all(|it| ends.get(&key(it)).is_none_or(|end| it.offset >= *end)) {
            let reached = if unread().next().is_none() { time_ms } else { *next_ms };
            self.copied_ms = Some(reached).filter(|time_ms| *time_ms > 0);
            self.next = (time_ms, unread().map(|it| (key(it), it.end_offset)).collect());
        }
        self.copied_ms
    }
}

fn unread(partition: &v1::FeedPartition) -> u64 {
    partition.lag.unwrap_or(partition.end_offset.saturating_sub(partition.offset))
}

/// The destination of the responses' bodies.
enum Output {
    Queue(String),
    Topic(String),
}

/// The properties of the queues that determine how messages are handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Queues {
    is_fifo: bool,
    is_output_fifo: bool,
    is_output_compacted: bool,
}

impl Push {
    pub(crate) async fn run(self: Arc<Self>, monitor: Arc<Monitor>, stop: watch::Receiver<bool>) {
        let (usable, queues) = watch::channel(None);
        let poll = async {
            loop {
                let is_starting = usable.borrow().is_none();
                let checked = Box::pin(self.prepare(is_starting)).await;
                // A link continues while the cluster merely cannot describe its queue.
                if !checked.as_ref().is_err_and(Error::is_retryable) {
                    usable.send_replace(checked.as_ref().ok().copied());
                }
                if monitor.report("queue", checked).is_some() {
                    monitor.report("backlog", self.measure(&monitor).await);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = Box::pin(dispatch::run(&self, &monitor, queues, stop)) => {}
            () = Box::pin(poll) => {}
        }
    }

    async fn describe(&self, queue: &str) -> Result<v1::DescribeQueueResponse, Error> {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
        Ok(self.client.admin().describe_queue(request).await?)
    }

    async fn prepare(&self, is_starting: bool) -> Result<Queues, Error> {
        if let Some(feed) = self.feed.as_ref().filter(|_| is_starting) {
            Box::pin(self.create_feed(feed)).await?;
        }
        let request = v1::DescribeQueueRequest { queue: self.queue.clone() };
        let v1::DescribeQueueResponse { settings, kept, .. } =
            self.client.admin().describe_queue(request).await?;
        let is_set = |name: &str| settings.get(name).is_some_and(|value| !value.is_empty());
        if kept.is_none() && !is_set("dead_letter") && !is_set("dead_letter_exchange") {
            return Err(Error::Conflict(format!(
                "queue {0} has no dead-letter target, and this cluster would drop a rejected \
                 message: finish its upgrade with `kontiki cluster raise-feature-level`, or run \
                 `kontiki queue alter {0} --set dead_letter=QUEUE`",
                self.queue
            )));
        }
        let is_fifo = settings.get("fifo").is_some_and(|value| value == "true");
        let output = self.output_settings().await?;
        let has = |name: &str, word: &str| output.get(name).is_some_and(|it| it.contains(word));
        let is_output_compacted = has("cleanup_policy", "compact");
        Ok(Queues { is_fifo, is_output_fifo: has("fifo", "true"), is_output_compacted })
    }

    /// Returns the settings of the output, and fails if it does not exist.
    async fn output_settings(&self) -> Result<HashMap<String, String>, Error> {
        Ok(match &self.output {
            Some(Output::Queue(queue)) => self.describe(queue).await?.settings,
            Some(Output::Topic(topic)) => {
                let request = v1::DescribeTopicRequest { topic: topic.clone() };
                self.client.admin().describe_topic(request).await?.settings
            }
            None => HashMap::new(),
        })
    }

    async fn has_topic(&self, feed: &Feed) -> Result<bool, Error> {
        let prefix = feed.pattern.split(['*', '>']).next().unwrap_or_default().to_owned();
        let mut request = v1::ListTopicsRequest { prefix, ..Default::default() };
        loop {
            let mut page = self.client.admin().list_topics(request.clone()).await?;
            if page
                .topics
                .iter()
                .any(|it| !it.is_queue && config::may_match(&feed.pattern, &it.topic))
            {
                return Ok(true);
            }
            let Some(last) = page.topics.pop().filter(|_| page.more) else { return Ok(false) };
            request.after = last.topic;
        }
    }

    /// Creates the feed and its queues. Existing queues keep their settings.
    async fn create_feed(&self, feed: &Feed) -> Result<(), Error> {
        let (admin, dead_letters) = (self.client.admin(), format!("{}.dead", self.queue));
        let fifo = if feed.is_ordered { "true" } else { "false" };
        let own = [("dead_letter", dead_letters.as_str()), ("fifo", fifo)];
        let own = [&own[..], &FEED_QUEUE_SETTINGS].concat();
        for (queue, settings) in [(&dead_letters, &[][..]), (&self.queue, &own)] {
            let settings = settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            let (queue, settings) = (queue.clone(), settings.collect());
            let request = v1::CreateQueueRequest { queue, settings, ..Default::default() };
            match self.describe(&request.queue).await {
                Err(Error::Cluster(error)) if error.kind == v1::ErrorKind::NotFound => {
                    admin
                        .create_queue(v1::CreateQueueRequest { if_not_exists: true, ..request })
                        .await?;
                }
                described => drop(described?),
            }
        }
        let at = if feed.is_from_earliest {
            v1::start_at::At::Earliest
        } else {
            v1::start_at::At::Latest
        };
        let mut request = v1::CreateFeedRequest::default();
        request.queue.clone_from(&self.queue);
        request.subscription = Some(v1::CreateSubscriptionRequest {
            subscription: self.queue.clone(),
            pattern: feed.pattern.clone(),
            from: Some(v1::StartAt { at: Some(at(true)) }),
            if_not_exists: true,
            ..Default::default()
        });
        Ok(admin.create_feed(request).await.map(drop)?)
    }

    /// Records the backlog, and the time before which all messages were delivered.
    pub(crate) async fn measure(&self, monitor: &Monitor) -> Result<(), Error> {
        let (mut caught_up_ms, mut partitions) = (Some(now_ms()), Vec::new());
        if let Some(feed) = &self.feed {
            let mut request = v1::DescribeFeedRequest::default();
            request.subscription.clone_from(&self.queue);
            let started_ms = now_ms();
            partitions = self.client.admin().describe_feed(request).await?.partitions;
            monitor.report("topic", feed.check(&partitions));
            let mut progress = feed.progress.lock();
            caught_up_ms = progress.update(started_ms, &partitions);
        }
        let queue = self.describe(&self.queue).await?;
        let queued = queue.available + queue.leased + queue.scheduled;
        let backlog = queued + partitions.iter().map(unread).sum::<u64>();
        monitor.set_backlog(backlog);
        // A full queue only shows that the endpoint is slower than the topic.
        let length_max = queue.settings.get("length_max").and_then(|it| it.parse::<u64>().ok());
        let is_full = length_max.is_some_and(|limit| limit > 0 && queued >= limit / 2);
        let paused = partitions.iter().find(|it| !it.error.is_empty() && !is_full);
        let paused = paused.map(|it| format!("{}/{}: {}", it.topic, it.partition, it.error));
        monitor.report("feed", paused.map_or(Ok(()), Err));
        // Nothing is left with which a success could end these problems.
        monitor.clear(|subject| backlog == 0 && [PAUSED, DELIVERY, SETTLE].contains(&subject));
        if queue.available > 0 || monitor.has_problem(PAUSED) || monitor.has_problem(DELIVERY) {
            caught_up_ms = caught_up_ms.min(Some(queue.oldest_ms).filter(|time_ms| *time_ms > 0));
        }
        if let Some(time_ms) = caught_up_ms.max(monitor.caught_up_ms()) {
            monitor.set_caught_up(time_ms);
        }
        Ok(())
    }

    pub(crate) async fn dry_run(&self) -> Result<Vec<Finding>, Error> {
        let (subject, detail) = match &self.feed {
            Some(feed) => {
                self.output_settings().await?;
                let subject = format!("topic {}", feed.pattern);
                if !self.has_topic(feed).await? {
                    let outcome =
                        if feed.has_wildcard() { Outcome::Warning } else { Outcome::Blocked };
                    return Ok(vec![Finding::new(subject, outcome, format!("it {NO_TOPIC}"))]);
                }
                (subject, format!("through the queue {}", self.queue))
            }
            None => {
                Box::pin(self.prepare(false)).await?;
                let available = self.describe(&self.queue).await?.available;
                (format!("queue {}", self.queue), format!("{available} messages"))
            }
        };
        Ok(vec![Finding::new(subject, Outcome::Included, detail)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feed_is_as_far_behind_as_its_slowest_partition() {
        let mut progress = FeedProgress::default();
        let mut update = |time_ms, offsets: [(u64, u64); 2]| {
            let partitions = (0..).zip(offsets).map(|(number, (offset, end))| {
                let mut it = v1::FeedPartition::default();
                (it.partition, it.offset, it.end_offset) = (number, offset, end);
                it
            });
            progress.update(time_ms, &Vec::from_iter(partitions))
        };
        assert_eq!(update(1, [(0, 5), (0, 5)]), None);
        assert_eq!(update(2, [(5, 9), (5, 9)]), Some(1));
        assert_eq!(update(3, [(90, 99), (8, 9)]), Some(1));
        assert_eq!(update(4, [(90, 99), (9, 9)]), Some(2));
        assert_eq!(update(5, [(99, 99), (9, 9)]), Some(5));
    }
}

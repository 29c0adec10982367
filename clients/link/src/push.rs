//! A push link: posts each message of a queue to a URL, and settles it by the response.
//!
//! * `config`: the table `[push.NAME]`
//! * `dispatch`: receives messages and starts their requests
//! * `endpoint`: builds and signs a request, and classifies its response
//! * `breaker`: pauses the link while the endpoint or the output fails
//! * `settle`: acknowledges messages, together with their outputs

mod breaker;
mod config;
mod dispatch;
mod endpoint;
mod settle;

use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Client, v1};
use tokio::sync::watch;

pub(crate) use self::config::Section;
use self::endpoint::Endpoint;
use crate::monitor::Monitor;
use crate::rate::RateLimit;
use crate::{Error, Finding, Outcome, now_ms};

/// Interval at which the queue's settings and backlog are read.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The subject of the problem that has paused a link.
const PAUSED: &str = "paused";
/// The settings of a feed's queue, besides its dead-letter queue. A full queue pauses the feed, so
/// the backlog stays in the topic.
const FEED_QUEUE_SETTINGS: [(&str, &str); 6] = [
    ("length_max", "100000"),
    ("attempts_max", "10"),
    ("backoff_base_ms", "1000"),
    ("backoff_factor", "2"),
    ("backoff_jitter", "0.1"),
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
    allows_drop: bool,
    pub behind_max: Duration,
}

/// The topics or event store from which the cluster fills the link's queue.
struct Feed {
    pattern: String,
    is_from_earliest: bool,
    is_ordered: bool,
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
        let settings = self.describe(&self.queue).await?.settings;
        let is_set = |name: &str| settings.get(name).is_some_and(|value| !value.is_empty());
        if !self.allows_drop && !is_set("dead_letter") && !is_set("dead_letter_exchange") {
            return Err(Error::Conflict(format!(
                "queue {0} has no dead-letter target, so a rejected message would be lost: run \
                 `kontiki queue alter {0} --set dead_letter=QUEUE`, or set allow_drop = true",
                self.queue
            )));
        }
        let is_fifo = settings.get("fifo").is_some_and(|value| value == "true");
        Ok(Queues { is_fifo, is_output_fifo: self.check_output().await? })
    }

    /// Checks that the output exists, and returns whether it is a FIFO queue.
    async fn check_output(&self) -> Result<bool, Error> {
        match &self.output {
            Some(Output::Queue(queue)) => {
                Ok(self.describe(queue).await?.settings.get("fifo").is_some_and(|it| it == "true"))
            }
            Some(Output::Topic(topic)) => {
                let request = v1::DescribeTopicRequest { topic: topic.clone() };
                self.client.admin().describe_topic(request).await?;
                Ok(false)
            }
            None => Ok(false),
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
        let (started_ms, mut unread, mut paused) = (now_ms(), 0, Ok(()));
        if self.feed.is_some() {
            let mut request = v1::DescribeFeedRequest::default();
            request.subscription.clone_from(&self.queue);
            for it in self.client.admin().describe_feed(request).await?.partitions {
                unread += it.lag.unwrap_or(it.end_offset.saturating_sub(it.offset));
                if !it.error.is_empty() {
                    paused = Err(format!("{}/{}: {}", it.topic, it.partition, it.error));
                }
            }
        }
        let queue = self.describe(&self.queue).await?;
        let backlog = unread + queue.available + queue.leased + queue.scheduled;
        monitor.set_backlog(backlog);
        // A full queue only shows that the endpoint is slower than the topic.
        let is_flowing = queue.available + queue.leased > 0;
        monitor
            .report("feed", paused.or_else(|error| if is_flowing { Ok(()) } else { Err(error) }));
        if backlog == 0 {
            // Nothing is left to probe the endpoint with.
            monitor.clear(|subject| subject == PAUSED);
        }
        if unread + queue.available == 0 && !monitor.has_problem(PAUSED) {
            monitor.set_caught_up(started_ms);
        } else if queue.oldest_ms > 0 {
            monitor.set_caught_up(queue.oldest_ms.max(monitor.caught_up_ms().unwrap_or(0)));
        }
        Ok(())
    }

    pub(crate) async fn dry_run(&self) -> Result<Vec<Finding>, Error> {
        let (subject, detail) = match &self.feed {
            Some(feed) => {
                self.check_output().await?;
                (format!("topic {}", feed.pattern), format!("through the queue {}", self.queue))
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

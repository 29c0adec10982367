//! Consumer presence: attach, heartbeat and detach, independent of receive requests.

use std::sync::Arc;
use std::time::Duration;

use kontiki_consumers::millis;
use kontiki_shards::leader_read::{ReadContext, ReadOutput, deleted_error};
use kontiki_shards::wire::{Consumer, ConsumerEvent, Request, Response};
use kontiki_shards::{Error, PartitionLocation};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::cleanup;
use crate::limits::CONSUMER_BYTES_MAX;
use crate::lookup::queue_error;
use crate::state::Queues;

/// Maximum heartbeat interval of a consumer that is not receiving.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(5);

impl Queues {
    /// Generates an id for a consumer that provides none.
    #[must_use]
    pub fn consumer_id(self: &Arc<Self>) -> String {
        format!("kontiki.consumer-{}", self.node.random_name())
    }

    /// Returns how often a consumer that is not receiving must call [`heartbeat`](Self::heartbeat):
    /// a third of the queue's consumer timeout, at most 5 s.
    #[must_use]
    pub fn heartbeat_interval(self: &Arc<Self>, queue: &str) -> Duration {
        let Ok((_, settings)) = self.queue(queue) else { return HEARTBEAT_INTERVAL_MAX };
        HEARTBEAT_INTERVAL_MAX.min(millis(settings.consumer_timeout_ms()) / 3)
    }

    /// Sends a heartbeat for a consumer that is not receiving. Does nothing unless the queue's
    /// settings require consumer tracking.
    ///
    /// # Errors
    /// Unknown queue, the queue is exclusive to another consumer, or no leader in time.
    pub async fn heartbeat(self: &Arc<Self>, queue: &str, consumer: &str) -> Result<(), Error> {
        let (location, settings) = self.queue(queue)?;
        if !settings.single_active_consumer && !settings.is_transient() {
            return Ok(());
        }
        let result = self.send_presence(location, consumer.to_owned(), ConsumerEvent::Alive);
        result.await.map_err(|error| queue_error(queue, error))
    }

    /// Registers a consumer regardless of the queue's settings. `sole` excludes other consumers.
    ///
    /// # Errors
    /// Unknown queue, the queue is exclusive to another consumer, or no leader in time.
    pub async fn attach(
        self: &Arc<Self>,
        queue: &str,
        consumer: &str,
        sole: bool,
    ) -> Result<(), Error> {
        let (location, settings) = self.queue(queue)?;
        check(consumer, &settings)?;
        if sole && !self.node.supports(FeatureLevel::SQS_AMQP) {
            return Err(Error::invalid(
                "the consumer",
                "exclusive",
                "a non-exclusive consumer until all nodes are upgraded",
            ));
        }
        let result = self.send_presence(
            location,
            consumer.to_owned(),
            if sole { ConsumerEvent::Sole } else { ConsumerEvent::Alive },
        );
        result.await.map_err(|error| queue_error(queue, error))
    }

    /// Unregisters a consumer immediately, so that another can take over. Its messages stay leased.
    /// If `permanent` is set and it was the last consumer of an `auto_delete` queue, also deletes
    /// the queue.
    ///
    /// # Errors
    /// Unknown queue, or no leader in time.
    pub async fn detach(
        self: &Arc<Self>,
        queue: &str,
        consumer: &str,
        permanent: bool,
    ) -> Result<(), Error> {
        let (location, settings) = self.queue(queue)?;
        if settings.auto_delete && self.node.is_stopping() {
            // A node shutdown must not auto-delete the queue: its consumer may reconnect to another
            // node.
            return Err(Error::stopping());
        }
        let cancels = permanent && self.node.supports(FeatureLevel::SQS_AMQP);
        let presence = if cancels { ConsumerEvent::Cancelled } else { ConsumerEvent::Disconnected };
        let result = self.send_presence(location, consumer.to_owned(), presence);
        result.await.map_err(|error| queue_error(queue, error))
    }
}

impl Queues {
    /// Resets the `expires_ms` timer of an existing queue that a client has declared again.
    pub async fn redeclare(self: &Arc<Self>, name: &str) {
        let Ok((location, settings)) = self.queue(name) else { return };
        if settings.expires_ms.is_none() {
            return;
        }
        if let Err(error) =
            self.send_presence(location, String::new(), ConsumerEvent::Declared).await
        {
            tracing::debug!(queue = name, %error, "failed to reset the queue's expiry timer");
        }
    }

    async fn send_presence(
        self: &Arc<Self>,
        location: PartitionLocation,
        consumer: String,
        presence: ConsumerEvent,
    ) -> Result<(), Error> {
        let queue = location.partition.0;
        let request = Request::Consumer(Consumer { queue, consumer, event: presence });
        let deadline: Instant = self.node.default_deadline();
        self.node.read_shard(location.shard, request, deadline).await.map(|_| ())
    }
}

/// Validates a consumer id. It may be empty unless the queue's settings require one.
pub(super) fn check(consumer: &str, settings: &QueueSettings) -> Result<(), Error> {
    if consumer.len() > CONSUMER_BYTES_MAX {
        let expected = format!("at most {CONSUMER_BYTES_MAX} bytes");
        let value = format!("{} bytes long", consumer.len());
        return Err(Error::invalid("consumer", value, &expected));
    }
    let setting = if settings.exclusive {
        "exclusive"
    } else if settings.single_active_consumer {
        "single_active_consumer"
    } else {
        return Ok(());
    };
    if consumer.is_empty() {
        let expected = format!("a consumer id (required by the queue setting {setting})");
        return Err(Error::invalid("consumer", "empty", &expected));
    }
    Ok(())
}

/// Applies a consumer presence update. Fails unless this replica is the leader.
pub(crate) async fn apply_presence(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    consumer: Consumer,
) -> Result<ReadOutput, Error> {
    let Consumer { queue, consumer, event: presence } = consumer;
    let (shard, queue) = (reading.replica.id(), PartitionId(queue));
    let role = reading.replica.role();
    if !role.leads {
        let leader = role.leader.map(|replica| replica.node());
        return Err(Error::not_leader(&format!("shard {shard}"), leader));
    }
    let settings = queues.queue_settings(queue).ok_or_else(deleted_error)?;
    let tracker = queues.consumers.get_or_create(queue, shard, role.term);
    {
        let mut registry = tracker.lock_term(role.term);
        tracker.apply_settings(&mut registry, &settings);
        if !registry.has_consumer()
            || matches!(presence, ConsumerEvent::Disconnected | ConsumerEvent::Cancelled)
        {
            tracker.wake();
        }
        let now = Instant::now();
        match presence {
            ConsumerEvent::Alive => registry.register(now, &Arc::from(consumer), 0, false)?,
            ConsumerEvent::Sole => registry.register_sole(now, &Arc::from(consumer))?,
            ConsumerEvent::Disconnected | ConsumerEvent::Cancelled => {
                registry.detach(now, &consumer)
            }
            ConsumerEvent::Declared => registry.record_declare(now),
        }
    }
    // When a consumer leaves, wake the waiting receive calls: a standby consumer may now take over.
    if matches!(presence, ConsumerEvent::Disconnected | ConsumerEvent::Cancelled) {
        queues.node.hub.changed(queue);
    }
    if presence == ConsumerEvent::Cancelled
        && settings.auto_delete
        && let Some(reason) = cleanup::sweep(queues, reading.replica, queue, &tracker)
    {
        let (shard, term) = (reading.replica.clone(), role.term);
        cleanup::delete(queues, cleanup::Unused { queue, reason, tracker, shard, term }).await;
    }
    Ok(Response::Recorded.into())
}

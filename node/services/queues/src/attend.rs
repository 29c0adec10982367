//! Consumer presence: attach, heartbeat and detach, independent of receive requests.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::reading::{Answer, Reading, gone};
use kontiki_shards::wire::{Consumer, Request, Response, Says};
use kontiki_shards::{Error, Place};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::breaker::millis;
use crate::limits::CONSUMER_BYTES_MAX;
use crate::lookup::of_queue;
use crate::state::Queues;
use crate::unused;

/// Maximum heartbeat interval of a consumer that is not receiving.
const EVERY: Duration = Duration::from_secs(5);

impl Queues {
    /// Generates an id for a consumer that provides none.
    #[must_use]
    pub fn consumer_id(self: &Arc<Self>) -> String {
        format!("kontiki.consumer-{}", self.node.random_name())
    }

    /// Returns how often a consumer that is not receiving must call [`attend`](Self::attend) to
    /// avoid timing out. At most 5 s; depends on the queue's settings.
    #[must_use]
    pub fn attend_every(self: &Arc<Self>, queue: &str) -> Duration {
        let Ok((_, settings)) = self.queue(queue) else { return EVERY };
        EVERY.min(millis(settings.consumer_timeout_ms()) / 3)
    }

    /// Sends a heartbeat for a consumer that is not receiving. Does nothing unless the queue's
    /// settings require consumer tracking.
    ///
    /// # Errors
    /// Unknown queue, the queue is exclusive to another consumer, or no leader in time.
    pub async fn attend(self: &Arc<Self>, queue: &str, consumer: &str) -> Result<(), Error> {
        let (place, settings) = self.queue(queue)?;
        if !settings.single_active_consumer && !settings.is_transient() {
            return Ok(());
        }
        let said = self.say(place, consumer.to_owned(), Says::There);
        said.await.map_err(|error| of_queue(queue, error))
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
        let (place, settings) = self.queue(queue)?;
        check(consumer, &settings)?;
        if sole && !self.node.is_at(FeatureLevel::SQS_AMQP) {
            return Err(Error::invalid(
                "the consumer",
                "exclusive",
                "a non-exclusive one until all nodes are upgraded",
            ));
        }
        let said =
            self.say(place, consumer.to_owned(), if sole { Says::Sole } else { Says::There });
        said.await.map_err(|error| of_queue(queue, error))
    }

    /// Unregisters a consumer at once instead of by timeout, so that another can take over. Its
    /// leases are not released. With `for_good`, an `auto_delete` queue without other consumers is
    /// deleted before this returns.
    ///
    /// # Errors
    /// Unknown queue, or no leader in time.
    pub async fn detach(
        self: &Arc<Self>,
        queue: &str,
        consumer: &str,
        for_good: bool,
    ) -> Result<(), Error> {
        let (place, settings) = self.queue(queue)?;
        if settings.auto_delete && self.node.is_stopping() {
            // A restart must not delete messages: the consumer may reconnect to another node.
            return Err(Error::stopping());
        }
        let cancels = for_good && self.node.is_at(FeatureLevel::SQS_AMQP);
        let says = if cancels { Says::Cancelled } else { Says::Gone };
        let said = self.say(place, consumer.to_owned(), says);
        said.await.map_err(|error| of_queue(queue, error))
    }
}

impl Queues {
    /// Resets the `expires_ms` timer of an existing queue that a client has declared again.
    pub async fn declared(self: &Arc<Self>, name: &str) {
        let Ok((place, settings)) = self.queue(name) else { return };
        if settings.expires_ms.is_none() {
            return;
        }
        if let Err(error) = self.say(place, String::new(), Says::Declared).await {
            tracing::debug!(queue = name, %error, "failed to reset the queue's expiry timer");
        }
    }

    async fn say(
        self: &Arc<Self>,
        place: Place,
        consumer: String,
        says: Says,
    ) -> Result<(), Error> {
        let queue = place.partition.0;
        let request = Request::Consumer(Consumer { queue, consumer, says });
        let deadline: Instant = self.node.default_deadline();
        self.node.read_shard(place.shard, request, deadline).await.map(|_| ())
    }
}

/// Validates a consumer id. It may be empty unless the queue's settings require one.
pub(super) fn check(consumer: &str, settings: &QueueSettings) -> Result<(), Error> {
    if consumer.len() > CONSUMER_BYTES_MAX {
        let expected = format!("at most {CONSUMER_BYTES_MAX} bytes");
        let value = format!("{} bytes long", consumer.len());
        return Err(Error::invalid("consumer", value, &expected));
    }
    let which = if settings.exclusive {
        "exclusive"
    } else if settings.single_active_consumer {
        "single_active_consumer"
    } else {
        return Ok(());
    };
    if consumer.is_empty() {
        let expected = format!("a consumer id (required by the queue setting {which})");
        return Err(Error::invalid("consumer", "empty", &expected));
    }
    Ok(())
}

/// Applies a consumer presence update. Fails unless this replica is the leader.
pub(crate) async fn note(
    queues: &Arc<Queues>,
    reading: &Reading<'_>,
    consumer: Consumer,
) -> Result<Answer, Error> {
    let Consumer { queue, consumer, says } = consumer;
    let (shard, queue) = (reading.replica.id(), PartitionId(queue));
    let role = reading.replica.role();
    if !role.leads {
        let leader = role.leader.map(|replica| replica.node());
        return Err(Error::not_leader(&format!("shard {shard}"), leader));
    }
    let settings = queues.queue_settings(queue).ok_or_else(gone)?;
    let known = queues.consumers.of(queue, shard, role.term);
    {
        let mut attached = known.of_term(role.term);
        known.set(&mut attached, &settings);
        if !attached.has_consumer() || matches!(says, Says::Gone | Says::Cancelled) {
            known.wake();
        }
        let now = Instant::now();
        match says {
            Says::There => attached.attend(now, &Arc::from(consumer), 0, false)?,
            Says::Sole => attached.reserve(now, &Arc::from(consumer))?,
            Says::Gone | Says::Cancelled => attached.detach(now, &consumer),
            Says::Declared => attached.declared(now),
        }
    }
    // Only a detach changes which consumers the dispatcher may serve.
    if matches!(says, Says::Gone | Says::Cancelled) {
        queues.node.hub.changed(queue);
    }
    if says == Says::Cancelled
        && settings.auto_delete
        && let Some(why) = unused::look(queues, reading.replica, queue, &known)
    {
        unused::delete(queues, queue, why, known).await;
    }
    Ok(Response::Noted.into())
}

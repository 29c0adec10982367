//! What consumers say besides asking for messages: that they are still there, or that they go.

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

/// How often a consumer that doesn't ask for messages says that it is there, at least.
const EVERY: Duration = Duration::from_secs(5);

impl Queues {
    /// An id for a consumer that says none.
    #[must_use]
    pub fn consumer_id(self: &Arc<Self>) -> String {
        format!("kontiki.consumer-{}", self.node.random_name())
    }

    /// How often a consumer that doesn't ask for messages has to [`attend`](Self::attend), not to
    /// be taken for one that has gone: 5 s at most. It changes with the settings of the queue.
    #[must_use]
    pub fn attend_every(self: &Arc<Self>, queue: &str) -> Duration {
        let Ok((_, settings)) = self.queue(queue) else { return EVERY };
        EVERY.min(millis(settings.consumer_timeout_ms()) / 3)
    }

    /// A consumer that doesn't ask for messages now is still there. Nothing is said where the
    /// queue's settings don't ask for it.
    ///
    /// # Errors
    /// No such queue, it is another consumer's, or no leader in time.
    pub async fn attend(self: &Arc<Self>, queue: &str, consumer: &str) -> Result<(), Error> {
        let (place, settings) = self.queue(queue)?;
        if !settings.single_active_consumer && !settings.is_transient() {
            return Ok(());
        }
        let said = self.say(place, consumer.to_owned(), Says::There);
        said.await.map_err(|error| of_queue(queue, error))
    }

    /// A consumer is there, and is counted whatever the settings are. `sole`: no other may be.
    ///
    /// # Errors
    /// No such queue, it is another consumer's, or no leader in time.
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
                "a consumer",
                "exclusive",
                "none until all nodes are upgraded",
            ));
        }
        let said =
            self.say(place, consumer.to_owned(), if sole { Says::Sole } else { Says::There });
        said.await.map_err(|error| of_queue(queue, error))
    }

    /// A consumer goes: others may take its place at once. Messages that it has are its own to give
    /// back. It need not be said: a consumer that is silent has gone after a time. `for_good`:
    /// an `auto_delete` queue without other consumers is deleted when this returns.
    ///
    /// # Errors
    /// No such queue, or no leader in time.
    pub async fn detach(
        self: &Arc<Self>,
        queue: &str,
        consumer: &str,
        for_good: bool,
    ) -> Result<(), Error> {
        let (place, settings) = self.queue(queue)?;
        if settings.auto_delete && self.node.is_stopping() {
            // A restart deletes no messages: the consumer may come back through another node.
            return Err(Error::stopping());
        }
        let cancels = for_good && self.node.is_at(FeatureLevel::SQS_AMQP);
        let says = if cancels { Says::Cancelled } else { Says::Gone };
        let said = self.say(place, consumer.to_owned(), says);
        said.await.map_err(|error| of_queue(queue, error))
    }
}

impl Queues {
    /// The queue was declared by somebody who found it there: it doesn't expire now.
    pub async fn declared(self: &Arc<Self>, name: &str) {
        let Ok((place, settings)) = self.queue(name) else { return };
        if settings.expires_ms.is_none() {
            return;
        }
        if let Err(error) = self.say(place, String::new(), Says::Declared).await {
            tracing::debug!(queue = name, %error, "a declaration is not noted");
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

/// Whether it can be the id of a consumer; none is needed where the queue doesn't ask for it.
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
        let expected = format!("the id of a consumer: the queue is set to {which}");
        return Err(Error::invalid("consumer", "empty", &expected));
    }
    Ok(())
}

/// Notes what is said of a consumer, if this replica leads.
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
    // Only a departure changes whom the dispatcher may serve.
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

//! A consumer's registration with its subscription's queue. The queue's leader counts the consumers
//! of all nodes.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::queues::{Attachment, Departure};
use kontiki_broker::{Code, Error, Kind, Session};
use tokio::time::sleep;
use tonic::Status;

use super::subscription::{Subscription, VERSION_LABEL};
use crate::error::status;

/// The time that a consumer that has just disconnected gets to make room for a new one.
const HANDOVER_DELAY: Duration = Duration::from_millis(250);
/// The interval at which a consumer checks whether its subscription has changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// One consumer of a subscription.
pub(super) struct Member {
    pub(super) session: Session,
    pub(super) subscription: Subscription,
    pub(super) attachment: Arc<Attachment>,
}

impl Member {
    /// Registers the consumer. Returns the number of consumers, including this one.
    pub(super) async fn join(&mut self) -> Result<i32, Status> {
        let limit = self.subscription.definition.settings.consumers_max;
        for delay in [Duration::ZERO, HANDOVER_DELAY] {
            if !delay.is_zero() {
                sleep(delay).await;
                self.attachment =
                    Attachment::new(&self.attachment.queue, &self.attachment.id, 0, false);
            }
            // Counting after the registration keeps concurrent calls from exceeding the limit.
            self.attach().await.map_err(|error| self.status(error))?;
            match self.session.describe_queue(&self.subscription.queue).await {
                Ok(queue) => {
                    let count = i32::try_from(queue.counts.consumers).unwrap_or(i32::MAX);
                    if limit == 0 || count <= limit {
                        return Ok(count);
                    }
                    self.detach().await;
                }
                Err(error) => {
                    self.detach().await;
                    return Err(self.status(error));
                }
            }
        }
        Err(self.subscription.key().too_many_consumers(limit))
    }

    async fn detach(&self) {
        // After an error, the consumer times out.
        let _ = self.session.detach(&self.attachment, Departure::CANCELED).await;
    }

    /// Resolves when the queue's leader has detached the consumer. Meanwhile keeps it registered
    /// with a leader that has its consumers only in memory.
    pub(super) async fn renew(&self) -> Status {
        loop {
            sleep(self.session.heartbeat_interval(&self.subscription.queue)).await;
            // The next attempt repeats a failed one.
            if let Err(error) = self.attach().await
                && error.code == Code::CONSUMER_DETACHED
            {
                return status(error);
            }
        }
    }

    /// Resolves when the subscription is updated or deleted.
    pub(super) async fn dropped(&self) -> Status {
        loop {
            sleep(CHECK_INTERVAL).await;
            let is_dropped = match self.session.queue_info(&self.subscription.queue) {
                Ok(queue) => {
                    let label = queue.settings.labels.get(VERSION_LABEL);
                    let version = label.and_then(|text| text.parse::<u64>().ok());
                    version.is_some_and(|version| version > self.subscription.definition.version)
                }
                Err(error) => error.kind == Kind::NotFound,
            };
            if is_dropped {
                return self.subscription.key().dropped();
            }
        }
    }

    /// Converts an error of the subscription's queue.
    pub(super) fn status(&self, error: Error) -> Status {
        if error.kind == Kind::NotFound { self.subscription.key().dropped() } else { status(error) }
    }

    async fn attach(&self) -> Result<(), Error> {
        self.session.attach(&self.attachment).await
    }
}

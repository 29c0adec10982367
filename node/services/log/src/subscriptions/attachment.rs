//! Keeps a consumer registered as the only reader of a durable subscription: renews the
//! registration periodically, and detects a takeover by another consumer.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::wire::{Attach, AttachAction, AttachResponse, call};
use kontiki_storage::id::{ShardId, SubscriptionId};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::Log;

/// A consumer's registration as the only reader of a durable subscription. It lasts until it is
/// dropped or [`end`](Self::end) is called.
pub(super) struct Attachment {
    log: Arc<Log>,
    attach: Attach,
    generation: u64,
    lost: watch::Receiver<Option<u32>>,
    renewal: JoinHandle<()>,
}

impl Attachment {
    /// Registers a consumer as the only reader of a durable subscription, and starts a task that
    /// keeps renewing the registration.
    ///
    /// # Errors
    /// The subscription already has a consumer, or the catalog has no leader before the deadline.
    pub(super) async fn begin(
        log: &Arc<Log>,
        (subscription, name): (SubscriptionId, &str),
        takeover: bool,
        deadline: Instant,
    ) -> Result<Self, Error> {
        let holding = if takeover { AttachAction::TakeOver } else { AttachAction::Begin };
        let session = log.node.random();
        let attach =
            Attach { subscription: subscription.0, session, node: log.node.id.0, action: holding };
        let generation = loop {
            let error = match send_attach(log, attach, deadline).await {
                Ok(AttachResponse { other: None, generation }) => {
                    break generation.unwrap_or_default();
                }
                Ok(AttachResponse { other: Some(node), .. }) => {
                    return Err(already_attached(name, node));
                }
                Err(error) => error,
            };
            let backoff = error.retry_after().filter(|_| error.code == Code::NOT_READY);
            let Some(backoff) = backoff.filter(|backoff| Instant::now() + *backoff < deadline)
            else {
                return Err(error.about(format_args!("subscription {name}")));
            };
            tokio::time::sleep(backoff).await;
        };
        let (lost_sender, lost) = watch::channel(None);
        let attach = Attach { action: AttachAction::Renew, ..attach };
        let renewal = renew_periodically(Arc::clone(log), attach, lost_sender);
        let renewal = log.node.spawn("subscription renewal", renewal);
        Ok(Self { log: Arc::clone(log), attach, generation, lost, renewal })
    }

    /// Returns this consumer's fencing token: a number that increases with each new consumer of the
    /// subscription.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the node of the consumer that has taken over the subscription, if a takeover has
    /// been detected.
    pub(super) fn lost_to(&self) -> Option<u32> {
        *self.lost.borrow()
    }

    /// Waits until another consumer takes over the subscription, and returns that consumer's node.
    pub(super) async fn lost(&mut self) -> u32 {
        let lost = self.lost.wait_for(Option::is_some).await.ok().and_then(|lost| *lost);
        match lost {
            Some(node) => node,
            None => std::future::pending().await,
        }
    }

    /// Unregisters this consumer from the durable subscription, so that another can open it
    /// immediately.
    pub(super) async fn end(self) {
        self.renewal.abort();
        let deadline = Instant::now() + self.ttl();
        let attach = Attach { action: AttachAction::End, ..self.attach };
        if let Err(error) = send_attach(&self.log, attach, deadline).await {
            tracing::debug!(%error, "failed to detach from subscription; the attachment will \
                                     expire");
        }
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(self.log.node.options.subscribe.attach_ms)
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

async fn renew_periodically(
    log: Arc<Log>,
    attach: Attach,
    lost_sender: watch::Sender<Option<u32>>,
) {
    let interval = Duration::from_millis(log.node.options.subscribe.attach_ms) / 4;
    loop {
        tokio::time::sleep(interval).await;
        // Renew the consumer's registration with a short timeout, so that a dead catalog leader
        // does not delay the next attempt.
        match send_attach(&log, attach, Instant::now() + interval * 2).await {
            Ok(AttachResponse { other: None, .. }) => {}
            Ok(AttachResponse { other: Some(node), .. }) => {
                lost_sender.send_replace(Some(node));
                return;
            }
            Err(error) => {
                tracing::debug!(%error, "failed to renew subscription attachment; retrying")
            }
        }
    }
}

async fn send_attach(
    log: &Arc<Log>,
    attach: Attach,
    deadline: Instant,
) -> Result<AttachResponse, Error> {
    Ok(log.node.read_shard(ShardId::CATALOG, call::Attach(attach), deadline).await?.0)
}

fn already_attached(name: &str, node: u32) -> Error {
    let detail = format!(
        "subscription {name} already has a consumer on node {node}: stop that consumer, take over \
         the subscription, or create a new one"
    );
    Error::new(Kind::Conflict, Code::SUBSCRIPTION_ATTACHED, detail)
}

/// Returns the error for a consumer that another consumer has replaced on a durable subscription.
pub(super) fn taken_over(name: &str, node: u32) -> Error {
    let detail = format!("subscription {name} was taken over by a consumer on node {node}");
    Error::new(Kind::Conflict, Code::SUBSCRIPTION_ATTACHED, detail)
}

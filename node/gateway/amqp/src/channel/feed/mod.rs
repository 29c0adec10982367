//! Feeds: one task per consumer that fetches messages on demand from a queue, stream or reply
//! mailbox.

pub(super) mod queue;
pub(super) mod stream;

use std::sync::Arc;

use futures_util::FutureExt as _;
use kontiki_broker::Error;
use kontiki_broker::requests::{Answer, Mailbox};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::unacked::Origin;
use crate::link::Link;
use crate::message::outbound::Stored;

/// Approximate size limit of one batch of replies. The rest stay in the mailbox, where they count
/// toward the node's memory.
const REPLIES_BYTES: usize = 64 << 10;

pub(super) enum Source {
    Queue(queue::Attached),
    Stream(Box<stream::Reader>),
    Replies(Mailbox),
}

/// Output of a feed: at least one message, or the error that ended it.
pub(super) struct Event {
    pub(super) origin: Arc<Origin>,
    pub(super) outcome: Result<Vec<Stored>, Box<Error>>,
}

/// The channel's handle to a feed task. Dropping it stops the task gracefully.
pub(super) struct Feed {
    demand: watch::Sender<usize>,
    task: JoinHandle<()>,
}

/// The feed task's side: receives demand and sends events.
struct Outlet {
    link: Arc<Link>,
    origin: Arc<Origin>,
    demand: watch::Receiver<usize>,
    events: mpsc::Sender<Event>,
}

impl Feed {
    pub(super) fn start(
        link: &Arc<Link>,
        origin: &Arc<Origin>,
        source: Source,
        events: mpsc::Sender<Event>,
    ) -> Self {
        let (sender, demand) = watch::channel(0);
        let outlet = Outlet { link: Arc::clone(link), origin: Arc::clone(origin), demand, events };
        let task = match source {
            Source::Queue(attached) => tokio::spawn(attached.run(outlet)),
            Source::Stream(reader) => tokio::spawn(reader.run(outlet)),
            Source::Replies(mailbox) => tokio::spawn(replies(mailbox, outlet)),
        };
        Self { demand: sender, task }
    }

    /// Requests one event with at most `max` messages.
    pub(super) fn ask(&self, max: usize) {
        self.demand.send_replace(max);
    }

    pub(super) fn stop(self) -> JoinHandle<()> {
        self.task
    }
}

impl Outlet {
    /// Waits for demand and returns the maximum number of messages; `None` if the consumer has
    /// stopped.
    async fn asked(&mut self) -> Option<usize> {
        self.demand.changed().await.ok()?;
        Some(*self.demand.borrow())
    }

    /// Runs `work`; returns `None` if the consumer stops first.
    async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut demand = self.demand.clone();
        tokio::select! {
            biased;
            _ = demand.wait_for(|_| false) => None,
            done = work => Some(done),
        }
    }

    async fn send(&self, outcome: Result<Vec<Stored>, Error>) {
        let event = Event { origin: Arc::clone(&self.origin), outcome: outcome.map_err(Box::new) };
        // If the channel has closed, the messages are redelivered when their leases expire.
        let _ = self.events.send(event).await;
    }
}

async fn replies(mut mailbox: Mailbox, mut outlet: Outlet) {
    while let Some(max) = outlet.asked().await {
        let Some(first) = outlet.unless_ended(mailbox.next()).await else { return };
        let (mut messages, mut bytes, mut next) = (Vec::new(), 0, Some(first));
        while let Some(Answer { body, headers, .. }) = next.take() {
            bytes += body.len();
            messages.push(Stored { body, headers, ..Stored::default() });
            if messages.len() < max && bytes < REPLIES_BYTES {
                next = mailbox.next().now_or_never();
            }
        }
        outlet.send(Ok(messages)).await;
    }
}

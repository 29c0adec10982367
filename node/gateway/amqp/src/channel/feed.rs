//! One task per consumer (its "feed") that fetches messages on demand from a queue, a stream or
//! direct reply-to. Except for a stream's, it runs in the task group of its channel.

pub(super) mod queue;
pub(super) mod stream;

use std::sync::Arc;

use futures_util::FutureExt as _;
use kontiki_broker::queues::MESSAGES_MAX;
use kontiki_broker::requests::{Mailbox, ReplyMessage};
use kontiki_broker::{Error, TaskGroup};
use tokio::sync::{mpsc, oneshot, watch};

use super::unacked::DeliveryOrigin;
use crate::context::ConnectionContext;
use crate::message::outbound::OutboundMessage;

/// Approximate maximum bytes of direct reply-to messages that are passed to an AMQP channel at
/// once.
const REPLIES_BYTES: usize = 64 << 10;

pub(super) enum FeedSource {
    Queue(queue::QueueConsumer),
    Stream(Box<stream::StreamReader>),
    Replies(Mailbox),
}

/// A message from a consumer's fetch task to its AMQP channel: either messages to deliver, or the
/// error that ended the consumer.
pub(super) struct FeedEvent {
    pub(super) origin: Arc<DeliveryOrigin>,
    pub(super) outcome: Result<Vec<OutboundMessage>, Box<Error>>,
}

/// The number of messages that a consumer can take.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Demand {
    /// 0 for a refill, which only reads ahead. It is answered even if there are no messages.
    pub(super) credit: usize,
    /// The number of further messages that the channel can buffer.
    pub(super) read_ahead: u32,
    /// Counts the requests. Each is for one batch.
    number: u64,
}

/// A handle to the task that fetches messages for one AMQP consumer. Dropping it stops the task
/// gracefully.
pub(super) struct Feed {
    demand: watch::Sender<Demand>,
    ended: oneshot::Receiver<()>,
}

/// Links the task that fetches messages for a consumer to its AMQP channel: requests come in, and
/// messages go out.
struct FeedSink {
    conn: Arc<ConnectionContext>,
    origin: Arc<DeliveryOrigin>,
    demand: watch::Receiver<Demand>,
    /// The number of the last request that was taken.
    taken: u64,
    events: mpsc::Sender<FeedEvent>,
    /// Dropped when the task ends.
    _running: oneshot::Sender<()>,
}

impl Feed {
    pub(super) fn start(
        conn: &Arc<ConnectionContext>,
        group: &TaskGroup,
        origin: &Arc<DeliveryOrigin>,
        source: FeedSource,
        events: mpsc::Sender<FeedEvent>,
    ) -> Self {
        let (sender, demand) = watch::channel(Demand::default());
        let (conn, origin) = (Arc::clone(conn), Arc::clone(origin));
        let (running, ended) = oneshot::channel();
        let sink = FeedSink { conn, origin, demand, taken: 0, events, _running: running };
        match source {
            FeedSource::Queue(attached) => group.spawn(attached.run(sink)),
            // A fetch can read from the disk in its caller's task, which would block the group.
            FeedSource::Stream(reader) => drop(tokio::spawn(reader.run(sink))),
            FeedSource::Replies(mailbox) => group.spawn(forward_replies(mailbox, sink)),
        }
        Self { demand: sender, ended }
    }

    /// Asks the consumer's fetch task for one batch.
    pub(super) fn request(&self, credit: usize, read_ahead: u32) {
        self.demand.send_modify(|it| *it = Demand { credit, read_ahead, number: it.number + 1 });
    }

    /// Whether the last request was for more messages than the consumer had credit for.
    pub(super) fn reads_ahead(&self) -> bool {
        self.demand.borrow().read_ahead > 0
    }

    /// Changes the credit of the pending request, without asking for another batch.
    pub(super) fn update(&self, credit: usize) {
        self.demand.send_modify(|known| known.credit = credit);
    }

    /// Stops the task. The receiver completes when it has ended.
    pub(super) fn stop(self) -> oneshot::Receiver<()> {
        self.ended
    }
}

impl FeedSink {
    /// Waits until the AMQP channel asks for more messages, and returns how many. Returns `None` if
    /// the consumer has stopped.
    async fn next_demand(&mut self) -> Option<usize> {
        loop {
            self.demand.changed().await.ok()?;
            let Demand { credit, number, .. } = *self.demand.borrow();
            if std::mem::replace(&mut self.taken, number) != number {
                return Some(MESSAGES_MAX.min(credit));
            }
        }
    }

    /// Runs `work`, but cancels it and returns `None` if the AMQP consumer is stopped first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut demand = self.demand.clone();
        tokio::select! {
            biased;
            _ = demand.wait_for(|_| false) => None,
            done = work => Some(done),
        }
    }

    async fn send(&self, outcome: Result<Vec<OutboundMessage>, Error>) {
        let event =
            FeedEvent { origin: Arc::clone(&self.origin), outcome: outcome.map_err(Box::new) };
        // If the channel has closed, the messages are redelivered when their leases expire.
        let _ = self.events.send(event).await;
    }
}

async fn forward_replies(mut mailbox: Mailbox, mut sink: FeedSink) {
    while let Some(max) = sink.next_demand().await {
        let Some(first) = sink.unless_stopped(mailbox.next()).await else { return };
        let (mut messages, mut bytes, mut next) = (Vec::new(), 0, Some(first));
        while let Some(ReplyMessage { body, headers, .. }) = next.take() {
            bytes += body.len();
            messages.push(OutboundMessage { body, headers, ..OutboundMessage::default() });
            if messages.len() < max && bytes < REPLIES_BYTES {
                next = mailbox.next().now_or_never();
            }
        }
        sink.send(Ok(messages)).await;
    }
}

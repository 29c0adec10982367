//! The two ends of a *standing receive*: a long poll that delivers messages as long as its consumer
//! has credit. It is routed like any other read, and its result only ends it.
//!
//! Memory: the leader sends while less than [`WINDOW_BYTES`] are not taken from the inbox. They
//! count against the read budget of the consumer's node.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_lock::Mutex;
pub use kontiki_proto::node::Credit;
use kontiki_proto::node::ReadResponse;
use tokio::sync::{mpsc, watch};

use crate::outbox::Flow;
use crate::route::RemoteReceive;

/// Not a setting, because both nodes must agree on it.
const WINDOW_BYTES: u64 = 2 << 20;
/// The least size that a delivery counts as, which bounds their number.
const DELIVERY_BYTES_MIN: u64 = 2 << 10;
/// A response has about 32 bytes per message. At this weight, a window holds about 2,000 small
/// messages, so that a slow consumer takes them long before their leases end.
const RESPONSE_WEIGHT: usize = 32;
/// A full window, and an error.
const INBOX_MAX: usize = (WINDOW_BYTES / DELIVERY_BYTES_MIN) as usize + 2;

/// Counts the payloads that another node has sent against this node's memory.
pub(crate) type Charge = Arc<dyn Fn(Vec<Bytes>) -> Result<Vec<Bytes>, Error> + Send + Sync>;

/// The receive's last attempt on another node. The consumer passes its credit directly to that
/// node's stream, so that the receive's task is not woken.
type Remote = Arc<Mutex<Option<RemoteReceive>>>;

/// An entry of an [`Inbox`].
#[derive(Debug)]
pub enum InboxEvent {
    /// An encoded response, and its payloads.
    Delivery(Bytes, Vec<Bytes>),
    /// This node had no memory for a delivery, whose messages stay leased.
    Dropped(Error),
    /// The receive has failed.
    Failed(Error),
}

fn size_of(response: &Bytes, payloads: &[Bytes]) -> u64 {
    let bytes = response.len() * RESPONSE_WEIGHT + payloads.iter().map(Bytes::len).sum::<usize>();
    (bytes as u64).max(DELIVERY_BYTES_MIN)
}

/// The consumer's end. Dropping it cancels the receive.
#[derive(Debug)]
pub struct Inbox {
    credit: watch::Sender<Credit>,
    remote: Remote,
    /// Boxed, because a channel allocates room for many.
    events: mpsc::Receiver<Box<InboxEvent>>,
    taken_bytes: u64,
}

impl Inbox {
    pub(crate) fn new(limit: u64, charge: Charge) -> (Self, DeliverySender) {
        let (credit, credits) = watch::channel(Credit { limit, ..Credit::default() });
        let (sender, events) = mpsc::channel(INBOX_MAX);
        let remote = Remote::default();
        let sink = Sink::Inbox(sender, charge, Arc::clone(&remote));
        let inbox = Self { credit, remote, events, taken_bytes: 0 };
        (inbox, DeliverySender { credits, sink, sent_bytes: 0 })
    }

    /// Returns the credit that the leader was last told.
    pub fn credit(&self) -> Credit {
        *self.credit.borrow()
    }

    /// Replaces the credit.
    pub fn grant(&self, credit: Credit) {
        let credit = Credit { taken_bytes: self.taken_bytes, ..credit };
        self.credit.send_replace(credit);
        if let Some(remote) = &*self.remote.lock() {
            remote.grant(credit);
        }
    }

    /// Whether no event is waiting.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Takes the next event. `None`: the receive has ended, and all its deliveries were taken.
    pub fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<InboxEvent>> {
        let event = ready!(self.events.poll_recv(context)).map(|event| *event);
        if let Some(InboxEvent::Delivery(response, payloads)) = &event {
            self.taken_bytes += size_of(response, payloads);
            let credit = self.credit();
            if self.taken_bytes - credit.taken_bytes >= WINDOW_BYTES / 2 {
                self.grant(credit);
            }
        }
        Poll::Ready(event)
    }
}

#[derive(Clone)]
enum Sink {
    Inbox(mpsc::Sender<Box<InboxEvent>>, Charge, Remote),
    Stream(u64, Flow),
}

/// The leader's end.
#[derive(Clone)]
pub struct DeliverySender {
    credits: watch::Receiver<Credit>,
    sink: Sink,
    sent_bytes: u64,
}

impl DeliverySender {
    /// Creates the end of the receive that has this `id` in another node's stream.
    pub(crate) fn remote(id: u64, credits: watch::Receiver<Credit>, flow: &Flow) -> Self {
        Self { credits, sink: Sink::Stream(id, flow.clone()), sent_bytes: 0 }
    }

    /// Returns the current credit.
    pub fn credit(&mut self) -> Credit {
        *self.credits.borrow_and_update()
    }

    /// Waits for a new credit. Returns false if the consumer has canceled the receive. Cancel safe.
    pub async fn credit_changed(&mut self) -> bool {
        self.credits.changed().await.is_ok()
    }

    /// Whether the window has room for another delivery.
    pub fn has_room(&self) -> bool {
        self.sent_bytes.saturating_sub(self.credits.borrow().taken_bytes) < WINDOW_BYTES
    }

    /// Sends an encoded response with its payloads. Returns false if the consumer is gone.
    pub async fn send(&mut self, response: Bytes, payloads: Vec<Bytes>) -> bool {
        self.sent_bytes += size_of(&response, &payloads);
        match &self.sink {
            Sink::Inbox(inbox, ..) => {
                inbox.send(Box::new(InboxEvent::Delivery(response, payloads))).await.is_ok()
            }
            Sink::Stream(id, flow) => {
                flow.send(*id, ReadResponse { failure: None, response, payloads }, false)
            }
        }
    }

    /// Passes every credit after the last result of [`Self::credit`] to another node.
    pub(crate) fn forward_credit(&mut self, receive: RemoteReceive) {
        let Sink::Inbox(_, _, remote) = &self.sink else { return };
        let mut remote = remote.lock();
        if self.credits.has_changed().unwrap_or(false) {
            let credit = *self.credits.borrow_and_update();
            receive.grant(credit);
        }
        *remote = Some(receive);
    }

    /// Passes another node's delivery to the inbox. It never waits, because that would block other
    /// consumers. Returns false if the delivery was dropped.
    pub(crate) fn forward(&self, delivery: ReadResponse) -> bool {
        let Sink::Inbox(inbox, charge, _) = &self.sink else { return false };
        let (is_charged, event) = match charge(delivery.payloads) {
            Ok(payloads) => (true, InboxEvent::Delivery(delivery.response, payloads)),
            Err(error) => (false, InboxEvent::Dropped(error)),
        };
        inbox.try_send(Box::new(event)).is_ok() && is_charged
    }

    /// Runs the read of a local consumer until it ends or the inbox is dropped.
    pub(crate) async fn report<T>(self, read: impl Future<Output = Result<T, Error>>) {
        let Sink::Inbox(inbox, ..) = &self.sink else { return };
        let result = tokio::select! {
            biased;
            () = inbox.closed() => return,
            result = read => result,
        };
        if let Err(error) = result {
            // The consumer may have gone meanwhile.
            let _ = inbox.send(Box::new(InboxEvent::Failed(error))).await;
        }
    }
}

impl fmt::Debug for DeliverySender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeliverySender").finish_non_exhaustive()
    }
}

impl PartialEq for DeliverySender {
    fn eq(&self, other: &Self) -> bool {
        self.credits.same_channel(&other.credits)
    }
}

impl Eq for DeliverySender {}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn the_window_closes_until_the_consumer_takes_its_deliveries() {
        for (bytes, fitting) in [(1, 1_024), (1 << 20, 2), (9 << 20, 1)] {
            let (mut inbox, mut sender) = Inbox::new(0, Arc::new(Ok));
            let (payload, mut sent) = (Bytes::from(vec![0; bytes]), 0);
            while sender.has_room() {
                assert!(sender.send(Bytes::new(), vec![payload.clone()]).await);
                sent += 1;
            }
            assert_eq!(sent, fitting);
            while !inbox.is_empty() {
                poll_fn(|context| inbox.poll_event(context)).await.unwrap();
            }
            assert!(sender.has_room());
            drop(inbox);
            assert!(!sender.send(Bytes::new(), Vec::new()).await);
        }
    }

    #[tokio::test]
    async fn a_delivery_without_memory_is_reported_as_dropped() {
        let (mut inbox, sender) = Inbox::new(0, Arc::new(|_| Err(Error::throttled("limit", 1, 1))));
        assert!(!sender.forward(ReadResponse::default()));
        let event = poll_fn(|context| inbox.poll_event(context)).await;
        assert!(matches!(event, Some(InboxEvent::Dropped(_))), "{event:?}");
    }
}

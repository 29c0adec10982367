//! Divides a subscription's events among its consumers according to its strategy.
//!
//! A queue gives each receive a run of consecutive messages. For `RoundRobin`, the consumers on a
//! node therefore take turns to receive, one event at a time unless there is a backlog.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_broker::Session;
use kontiki_broker::queues::{Attachment, Departure, Receive, Settle};
use kontiki_gateway::consumer::{
    DetachFuture, LeaseCheckFuture, NotifyFuture, QueueOperations, RECEIVE_MESSAGES_MAX,
    ReceiveFuture, SettleFuture,
};
use kontiki_lock::Mutex;

use super::settings::Strategy;

/// A turn is one event longer for every this many events in a [`Backlog`].
const BACKLOG_PER_EVENT: u32 = 16;

/// Counts the events that were received since the queue last had fewer than requested.
#[derive(Debug, Default)]
struct Backlog(u32);

impl Backlog {
    fn turn_length(&self) -> u32 {
        1 + self.0 / BACKLOG_PER_EVENT
    }

    fn record(&mut self, requested: u32, received: usize) {
        let longest = RECEIVE_MESSAGES_MAX * BACKLOG_PER_EVENT;
        let is_full = received == requested as usize;
        self.0 = if is_full { (self.0 + requested).min(longest) } else { self.0 / 2 };
    }
}

/// Held for the duration of a receive. Tokio grants a mutex in the order of the requests.
type Turn = tokio::sync::Mutex<Backlog>;

/// The turn of each queue that has `RoundRobin` consumers on this listener.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<String, Weak<Turn>>>);

impl Turns {
    fn of(&self, queue: &str) -> Arc<Turn> {
        let mut turns = self.0.lock();
        if let Some(turn) = turns.get(queue).and_then(Weak::upgrade) {
            return turn;
        }
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = Arc::new(Turn::default());
        turns.insert(queue.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

/// A session whose receives follow a strategy.
pub(super) struct Dispatch {
    session: Session,
    strategy: Strategy,
    /// The number of consumers when this one connected.
    rank: i32,
    turn: Option<Arc<Turn>>,
}

impl Dispatch {
    pub(super) fn new(
        session: Session,
        strategy: Strategy,
        rank: i32,
        turns: &Turns,
        queue: &str,
    ) -> Self {
        let turn = (strategy == Strategy::RoundRobin).then(|| turns.of(queue));
        Self { session, strategy, rank, turn }
    }
}

impl QueueOperations for Dispatch {
    fn receive(&self, mut receive: Receive) -> ReceiveFuture {
        match self.strategy {
            // The earliest consumer gets events until its buffer is full.
            Strategy::DispatchToSingle => receive.priority = -self.rank,
            Strategy::RoundRobin | Strategy::Pinned | Strategy::PinnedByCorrelation => {
                receive.evenly = true;
            }
        }
        let Some(turn) = self.turn.clone() else {
            return QueueOperations::receive(&self.session, receive);
        };
        let session = self.session.clone();
        Box::pin(async move {
            let mut backlog = turn.lock().await;
            let max = receive.max.min(backlog.turn_length());
            // The next receive may have to wait for its turn.
            let receive = Receive { max, credit: None, is_standing: false, ..receive };
            let received = QueueOperations::receive(&session, receive).await;
            backlog.record(max, received.as_ref().map_or(0, Vec::len));
            received
        })
    }

    fn settle(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture {
        QueueOperations::settle(&self.session, queue, settlements)
    }

    fn release_held(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture {
        QueueOperations::release_held(&self.session, queue, settlements)
    }

    fn ended_leases(&self, queue: &str, receipts: Vec<String>) -> LeaseCheckFuture {
        QueueOperations::ended_leases(&self.session, queue, receipts)
    }

    fn heartbeat(&self, consumer: &Arc<Attachment>) -> NotifyFuture {
        QueueOperations::heartbeat(&self.session, consumer)
    }

    fn heartbeat_interval(&self, queue: &str) -> Duration {
        self.session.heartbeat_interval(queue)
    }

    fn detach(&self, consumer: &Arc<Attachment>, departure: Departure) -> DetachFuture {
        QueueOperations::detach(&self.session, consumer, departure)
    }

    fn consumer_id(&self) -> String {
        self.session.consumer_id()
    }

    fn time_ms(&self) -> i64 {
        self.session.time_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_single_events_unless_there_is_a_backlog() {
        let mut backlog = Backlog::default();
        let mut turn = |available: u32| {
            let length = backlog.turn_length();
            backlog.record(length, length.min(available) as usize);
            length
        };
        let lengths: Vec<u32> = (0..150).map(|_| turn(u32::MAX)).collect();
        assert_eq!(lengths[..16], [1; 16]);
        assert!(lengths[149] >= RECEIVE_MESSAGES_MAX, "{lengths:?}");
        let lengths: Vec<u32> = (0..50).map(|_| turn(1)).collect();
        assert!(lengths[10..].iter().all(|length| *length <= 2), "{lengths:?}");
    }

    #[test]
    fn consumers_of_a_queue_share_a_turn_that_is_forgotten_after_them() {
        let turns = Turns::default();
        let first = turns.of("a");
        assert!(Arc::ptr_eq(&first, &turns.of("a")));
        drop(first);
        let _other = turns.of("b");
        assert_eq!(turns.0.lock().keys().collect::<Vec<_>>(), ["b"]);
    }
}

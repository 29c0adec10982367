//! Tracks which queues have background work and when. The state machines of this node's replicas
//! update it; the background tasks read it for the shards that this node leads.
//!
//! Memory: about 60 bytes per queue that has a timer or messages to move to another queue, on each
//! node that has a replica of the queue.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use kontiki_lock::Mutex;
use kontiki_state::queue::{QueueState, Queues};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;

/// A timer that is due later than this, in milliseconds, does not wake the task for ticks, which
/// checks much more often. Otherwise each lease of an idle queue would wake it on every replica.
const WAKE_WITHIN_MS: i64 = 10_000;

/// One queue's pending background work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PendingWork {
    /// When the queue's next timer is due, in milliseconds since 1970.
    tick_ms: Option<i64>,
    /// Whether the queue has messages waiting to be moved to another queue.
    moving: bool,
    /// Whether the queue has outgoing messages that are set aside until their target queue accepts
    /// them.
    parked: bool,
    /// Whether a redrive is in progress.
    redriving: bool,
}

impl PendingWork {
    pub(crate) fn of(queues: &Queues, queue: PartitionId) -> Self {
        let due = |state: &QueueState| Self {
            tick_ms: state.due_ms,
            moving: state.in_outbox() > 0,
            parked: state.parked > 0,
            redriving: queues.active_redrive(queue).is_some(),
        };
        queues.get(queue).map(due).unwrap_or_default()
    }
}

#[derive(Debug, Default)]
struct ShardTimers {
    known: HashMap<PartitionId, PendingWork>,
    ticks: BTreeSet<(i64, PartitionId)>,
    moving: BTreeSet<PartitionId>,
    parked: BTreeSet<PartitionId>,
    redriving: BTreeSet<PartitionId>,
}

impl ShardTimers {
    /// Records a queue's pending work. Returns `true` if the queue now has messages to move to
    /// another queue and had none before.
    fn update(&mut self, queue: PartitionId, due: PendingWork) -> bool {
        let previous = if due == PendingWork::default() {
            self.known.remove(&queue)
        } else {
            self.known.insert(queue, due)
        };
        if let Some(at) = previous.and_then(|previous| previous.tick_ms) {
            self.ticks.remove(&(at, queue));
        }
        if let Some(at) = due.tick_ms {
            self.ticks.insert((at, queue));
        }
        let had = self.moving.contains(&queue);
        let sets = [
            (due.moving, &mut self.moving),
            (due.parked, &mut self.parked),
            (due.redriving, &mut self.redriving),
        ];
        for (is_due, set) in sets {
            if is_due {
                set.insert(queue);
            } else {
                set.remove(&queue);
            }
        }
        due.moving && !had
    }
}

/// Tracks which queues of each shard need background work: timers, message moves and redrives.
#[derive(Debug, Default)]
pub(crate) struct QueueTimers {
    shards: Mutex<BTreeMap<ShardId, ShardTimers>>,
    tick_advanced: Notify,
    outbox_filled: Notify,
    redrive_started: Notify,
}

impl QueueTimers {
    /// Replaces all tracked background work of a shard with that of `queues`.
    pub(crate) fn replace(
        &self,
        shard: ShardId,
        queues: impl Iterator<Item = (PartitionId, PendingWork)>,
    ) {
        let mut all = ShardTimers::default();
        for (queue, due) in queues {
            all.update(queue, due);
        }
        self.shards.lock().insert(shard, all);
        self.tick_advanced.notify_one();
        self.outbox_filled.notify_one();
        self.redrive_started.notify_one();
    }

    /// Refreshes the pending background work of those queues of a shard that changed at `time_ms`.
    pub(crate) fn update(
        &self,
        shard: ShardId,
        time_ms: i64,
        queues: impl Iterator<Item = (PartitionId, PendingWork)>,
    ) {
        let mut queues = queues.peekable();
        if queues.peek().is_none() {
            return;
        }
        let mut shards = self.shards.lock();
        let timers = shards.entry(shard).or_default();
        let before = timers.ticks.first().map(|(at, _)| *at);
        let redriving = timers.redriving.len();
        let mut moving = false;
        for (queue, due) in queues {
            moving |= timers.update(queue, due);
        }
        let earlier = timers.ticks.first().is_some_and(|(at, _)| {
            before.is_none_or(|before| *at < before) && at.saturating_sub(time_ms) < WAKE_WITHIN_MS
        });
        let begun = timers.redriving.len() > redriving;
        drop(shards);
        if earlier {
            self.tick_advanced.notify_one();
        }
        if moving {
            self.outbox_filled.notify_one();
        }
        if begun {
            self.redrive_started.notify_one();
        }
    }

    /// Returns up to `limit` queues of a shard whose timer is due at `now_ms`, and the time of the
    /// next timer after that.
    pub(crate) fn due(
        &self,
        shard: ShardId,
        now_ms: i64,
        limit: usize,
    ) -> (Vec<PartitionId>, Option<i64>) {
        let shards = self.shards.lock();
        let Some(timers) = shards.get(&shard) else { return (Vec::new(), None) };
        let due = timers.ticks.range(..(now_ms.saturating_add(1), PartitionId(0)));
        let due: Vec<PartitionId> = due.take(limit).map(|(_, queue)| *queue).collect();
        let later = timers.ticks.range((now_ms.saturating_add(1), PartitionId(0))..).next();
        (due, later.map(|(at, _)| *at))
    }

    /// Returns up to `limit` queues of a shard that match `wanted` and have messages to move to
    /// another queue, in round-robin order starting after `last`.
    pub(crate) fn moving(
        &self,
        shard: ShardId,
        last: PartitionId,
        limit: usize,
        wanted: impl Fn(&PartitionId) -> bool,
    ) -> Vec<PartitionId> {
        let shards = self.shards.lock();
        let Some(ShardTimers { moving, .. }) = shards.get(&shard) else { return Vec::new() };
        let after_last = moving.range((Bound::Excluded(last), Bound::Unbounded));
        let all = after_last.chain(moving.range(..=last));
        all.filter(|queue| wanted(queue)).take(limit).copied().collect()
    }

    /// Returns up to `limit` queues of a shard that have messages waiting for a target queue to
    /// accept them. Considers only queues that match `wanted`.
    pub(crate) fn parked(
        &self,
        shard: ShardId,
        limit: usize,
        wanted: impl Fn(&PartitionId) -> bool,
    ) -> Vec<PartitionId> {
        let shards = self.shards.lock();
        let parked = shards.get(&shard).into_iter().flat_map(|all| &all.parked);
        parked.filter(|queue| wanted(queue)).take(limit).copied().collect()
    }

    /// Returns up to `limit` queues of a shard that have a running redrive and match `wanted`.
    pub(crate) fn redriving(
        &self,
        shard: ShardId,
        limit: usize,
        wanted: impl Fn(&PartitionId) -> bool,
    ) -> Vec<PartitionId> {
        let shards = self.shards.lock();
        let timers = shards.get(&shard);
        let redriving = timers.into_iter().flat_map(|all| &all.redriving);
        redriving.filter(|queue| wanted(queue)).take(limit).copied().collect()
    }

    /// Waits until a redrive may have started.
    pub(crate) async fn redrive_started(&self) {
        self.redrive_started.notified().await;
    }

    /// Waits until the earliest queue timer of some shard becomes due soon, and sooner than before.
    pub(crate) async fn tick_advanced(&self) {
        self.tick_advanced.notified().await;
    }

    /// Waits until a queue has new messages to move to another queue.
    pub(crate) async fn outbox_filled(&self) {
        self.outbox_filled.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const SHARD: ShardId = ShardId(1);

    fn tick(at: i64) -> PendingWork {
        PendingWork { tick_ms: Some(at), ..PendingWork::default() }
    }

    #[test]
    fn only_a_timer_that_is_due_soon_wakes_the_task() {
        let timers = QueueTimers::default();
        let wakes = |at: i64| {
            timers.update(SHARD, 1_000, [(PartitionId(1), tick(at))].into_iter());
            timers.tick_advanced().now_or_never().is_some()
        };
        assert_eq!([31_000, 1_200, 1_300, 1_100].map(wakes), [false, true, false, true]);
    }

    #[test]
    fn outboxes_are_served_round_robin() {
        let timers = QueueTimers::default();
        let moving = PendingWork { moving: true, ..PendingWork::default() };
        timers.update(SHARD, 0, (1..=5).map(|queue| (PartitionId(queue), moving)));
        let after = |last| timers.moving(SHARD, PartitionId(last), 3, |queue| queue.0 != 5);
        assert_eq!(after(0), [1, 2, 3].map(PartitionId));
        assert_eq!(after(3), [4, 1, 2].map(PartitionId));
    }

    #[test]
    fn earliest_ticks_come_first_and_updates_replace_entries() {
        let dues = QueueTimers::default();
        let (one, two) = (PartitionId(1), PartitionId(2));
        dues.update(SHARD, 0, [(one, tick(50)), (two, tick(20))].into_iter());
        assert_eq!(dues.due(SHARD, 19, 9), (vec![], Some(20)));
        assert_eq!(dues.due(SHARD, 20, 9), (vec![two], Some(50)));
        dues.update(SHARD, 0, [(two, tick(60))].into_iter());
        assert_eq!(dues.due(SHARD, 60, 9), (vec![one, two], None));
        dues.update(
            SHARD,
            0,
            [(one, PendingWork { moving: true, ..PendingWork::default() })].into_iter(),
        );
        let parked = PendingWork { parked: true, ..PendingWork::default() };
        assert!(!ShardTimers::default().update(one, parked));
        let mut timers = ShardTimers::default();
        let due = PendingWork { moving: true, ..parked };
        assert_eq!(
            [due, due, parked, due].map(|due| timers.update(one, due)),
            [true, false, false, true]
        );
        let none = PartitionId(0);
        let moving = || dues.moving(SHARD, none, 9, |_| true);
        assert_eq!((dues.due(SHARD, 60, 9).0, moving()), (vec![two], vec![one]));
        assert_eq!(dues.moving(SHARD, none, 9, |queue| *queue != one), vec![]);
        dues.update(
            SHARD,
            0,
            [(two, PendingWork { redriving: true, ..PendingWork::default() })].into_iter(),
        );
        assert_eq!(dues.redriving(SHARD, 9, |_| true), vec![two]);
        dues.update(SHARD, 0, [(two, tick(60))].into_iter());
        assert_eq!(dues.redriving(SHARD, 9, |_| true), vec![]);
        dues.replace(SHARD, std::iter::empty());
        assert_eq!((dues.due(SHARD, 60, 9), moving()), ((vec![], None), vec![]));
    }
}

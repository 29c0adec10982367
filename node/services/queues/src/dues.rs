//! Tracks which queues have background work and when. The state machines of this node's replicas
//! update it; the background tasks read it for the shards that this node leads.
//!
//! Memory: about 60 bytes per queue with a timer or a pending transfer, on each node that has a
//! replica of the queue.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::Mutex;

use kontiki_state::queue::{QueueState, Queues};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;

/// One queue's pending background work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// When the next tick is due, in milliseconds since 1970.
    tick_ms: Option<i64>,
    /// Whether the outbox has messages to transfer to another queue.
    moving: bool,
    /// Whether messages are parked: set aside until their target accepts them.
    parked: bool,
    /// Whether a redrive is in progress.
    redriving: bool,
}

impl Due {
    pub(crate) fn of(queues: &Queues, queue: PartitionId) -> Self {
        let due = |state: &QueueState| Self {
            tick_ms: state.due_ms,
            moving: state.in_outbox() > 0,
            parked: state.parked > 0,
            redriving: queues.redriving(queue).is_some(),
        };
        queues.get(queue).map(due).unwrap_or_default()
    }
}

#[derive(Debug, Default)]
struct OfShard {
    known: HashMap<PartitionId, Due>,
    ticks: BTreeSet<(i64, PartitionId)>,
    moving: BTreeSet<PartitionId>,
    parked: BTreeSet<PartitionId>,
    redriving: BTreeSet<PartitionId>,
}

impl OfShard {
    /// Records a queue's pending work. Returns whether its outbox just became non-empty.
    fn note(&mut self, queue: PartitionId, due: Due) -> bool {
        let former = if due == Due::default() {
            self.known.remove(&queue)
        } else {
            self.known.insert(queue, due)
        };
        if let Some(at) = former.and_then(|former| former.tick_ms) {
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

/// The pending background work of all queues, by shard.
#[derive(Debug, Default)]
pub(crate) struct Dues {
    shards: Mutex<BTreeMap<ShardId, OfShard>>,
    changed: Notify,
    moved: Notify,
    redrives: Notify,
}

impl Dues {
    /// Replaces the entries of all queues of a shard.
    pub(crate) fn replace(&self, shard: ShardId, queues: impl Iterator<Item = (PartitionId, Due)>) {
        let mut all = OfShard::default();
        for (queue, due) in queues {
            all.note(queue, due);
        }
        self.shards.lock().expect("nothing panics under this lock").insert(shard, all);
        self.changed.notify_one();
        self.moved.notify_one();
        self.redrives.notify_one();
    }

    /// Updates the entries of a shard's changed queues.
    pub(crate) fn note(&self, shard: ShardId, queues: impl Iterator<Item = (PartitionId, Due)>) {
        let mut queues = queues.peekable();
        if queues.peek().is_none() {
            return;
        }
        let mut shards = self.shards.lock().expect("nothing panics under this lock");
        let of_shard = shards.entry(shard).or_default();
        let before = of_shard.ticks.first().map(|(at, _)| *at);
        let redriving = of_shard.redriving.len();
        let mut moving = false;
        for (queue, due) in queues {
            moving |= of_shard.note(queue, due);
        }
        let earlier = match (before, of_shard.ticks.first()) {
            (Some(before), Some((now, _))) => *now < before,
            (None, Some(_)) => true,
            (_, None) => false,
        };
        let begun = of_shard.redriving.len() > redriving;
        drop(shards);
        if earlier {
            self.changed.notify_one();
        }
        if moving {
            self.moved.notify_one();
        }
        if begun {
            self.redrives.notify_one();
        }
    }

    /// Returns up to `limit` queues of a shard whose tick is due at `now_ms`, and the time of the
    /// next later tick.
    pub(crate) fn due(
        &self,
        shard: ShardId,
        now_ms: i64,
        limit: usize,
    ) -> (Vec<PartitionId>, Option<i64>) {
        let shards = self.shards.lock().expect("nothing panics under this lock");
        let Some(of_shard) = shards.get(&shard) else { return (Vec::new(), None) };
        let due = of_shard.ticks.range(..(now_ms.saturating_add(1), PartitionId(0)));
        let due: Vec<PartitionId> = due.take(limit).map(|(_, queue)| *queue).collect();
        let later = of_shard.ticks.range((now_ms.saturating_add(1), PartitionId(0))..).next();
        (due, later.map(|(at, _)| *at))
    }

    /// Returns up to `limit` queues of a shard that have a non-empty outbox and match `wanted`, in
    /// round-robin order starting after `last`.
    pub(crate) fn moving(
        &self,
        shard: ShardId,
        last: PartitionId,
        limit: usize,
        wanted: impl Fn(&PartitionId) -> bool,
    ) -> Vec<PartitionId> {
        let shards = self.shards.lock().expect("nothing panics under this lock");
        let Some(OfShard { moving, .. }) = shards.get(&shard) else { return Vec::new() };
        let behind = moving.range((Bound::Excluded(last), Bound::Unbounded));
        let all = behind.chain(moving.range(..=last));
        all.filter(|queue| wanted(queue)).take(limit).copied().collect()
    }

    /// Returns up to `limit` queues of a shard that have parked messages and match `wanted`.
    pub(crate) fn parked(
        &self,
        shard: ShardId,
        limit: usize,
        wanted: impl Fn(&PartitionId) -> bool,
    ) -> Vec<PartitionId> {
        let shards = self.shards.lock().expect("nothing panics under this lock");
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
        let shards = self.shards.lock().expect("nothing panics under this lock");
        let of_shard = shards.get(&shard);
        let redriving = of_shard.into_iter().flat_map(|all| &all.redriving);
        redriving.filter(|queue| wanted(queue)).take(limit).copied().collect()
    }

    /// Waits until a redrive may have started.
    pub(crate) async fn redrives(&self) {
        self.redrives.notified().await;
    }

    /// Waits until the earliest tick of a shard moves to an earlier time.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits until a queue's outbox becomes non-empty.
    pub(crate) async fn moved(&self) {
        self.moved.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardId = ShardId(1);

    fn tick(at: i64) -> Due {
        Due { tick_ms: Some(at), ..Due::default() }
    }

    #[test]
    fn queues_with_something_to_hand_over_have_their_turns() {
        let dues = Dues::default();
        let moving = Due { moving: true, ..Due::default() };
        dues.note(SHARD, (1..=5).map(|queue| (PartitionId(queue), moving)));
        let after = |last| dues.moving(SHARD, PartitionId(last), 3, |queue| queue.0 != 5);
        assert_eq!(after(0), [1, 2, 3].map(PartitionId));
        assert_eq!(after(3), [4, 1, 2].map(PartitionId));
    }

    #[test]
    fn the_earliest_come_first_and_the_last_word_counts() {
        let dues = Dues::default();
        let (one, two) = (PartitionId(1), PartitionId(2));
        dues.note(SHARD, [(one, tick(50)), (two, tick(20))].into_iter());
        assert_eq!(dues.due(SHARD, 19, 9), (vec![], Some(20)));
        assert_eq!(dues.due(SHARD, 20, 9), (vec![two], Some(50)));
        dues.note(SHARD, [(two, tick(60))].into_iter());
        assert_eq!(dues.due(SHARD, 60, 9), (vec![one, two], None));
        dues.note(SHARD, [(one, Due { moving: true, ..Due::default() })].into_iter());
        let parked = Due { parked: true, ..Due::default() };
        assert!(!OfShard::default().note(one, parked));
        let mut of_shard = OfShard::default();
        let due = Due { moving: true, ..parked };
        assert_eq!(
            [due, due, parked, due].map(|due| of_shard.note(one, due)),
            [true, false, false, true]
        );
        let none = PartitionId(0);
        let moving = || dues.moving(SHARD, none, 9, |_| true);
        assert_eq!((dues.due(SHARD, 60, 9).0, moving()), (vec![two], vec![one]));
        assert_eq!(dues.moving(SHARD, none, 9, |queue| *queue != one), vec![]);
        dues.note(SHARD, [(two, Due { redriving: true, ..Due::default() })].into_iter());
        assert_eq!(dues.redriving(SHARD, 9, |_| true), vec![two]);
        dues.note(SHARD, [(two, tick(60))].into_iter());
        assert_eq!(dues.redriving(SHARD, 9, |_| true), vec![]);
        dues.replace(SHARD, std::iter::empty());
        assert_eq!((dues.due(SHARD, 60, 9), moving()), ((vec![], None), vec![]));
    }
}

//! A copy of the stored consumers of this node's replicas, indexed for the leader's liveness
//! checks. Only the heartbeats and timers here are lost in a leader change.
//!
//! Memory: about 200 bytes per consumer.

use std::collections::BTreeMap;

use kontiki_lock::Mutex;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::queue::{ConsumerRow, Queues};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

/// The number of [rounds](ShardConsumers::round) without a heartbeat after which a gateway's
/// consumers are detached. Rounds are counted instead of time, so that a leader that was paused
/// does not blame the other nodes.
pub const SILENT_ROUNDS_MAX: u32 = 12;
/// After this many silent rounds in which a quorum responded, a gateway is absent: it has missed a
/// heartbeat although the leader was not isolated.
const ABSENT_ROUNDS: u32 = 5;
/// The last rounds of a timeout count only with a quorum, so that a node that returns with it can
/// still send a heartbeat.
const FINAL_ROUNDS: u32 = 4;
/// The number of rounds between attempts to delete a closed queue. The request that closed it makes
/// the first attempt.
const DELETION_ROUNDS: u32 = 12;

/// A consumer's queue and key.
pub type ConsumerRef = (PartitionId, u64);

#[derive(Debug, Default)]
struct Gateway {
    /// Each consumer, with the value of `rounds` when this shard got it. A moved consumer's
    /// heartbeats went to another shard, so it gets the full timeout; the others keep theirs.
    consumers: BTreeMap<ConsumerRef, u64>,
    rounds: u64,
    silent_rounds: u32,
    /// The number of silent rounds in which a quorum responded to the leader.
    confirmed_rounds: u32,
    heard_at: Option<Instant>,
}

impl Gateway {
    fn add(&mut self, consumer: ConsumerRef) {
        self.consumers.entry(consumer).or_insert(self.rounds);
    }

    fn count_rounds(&mut self, rounds: u32) {
        self.rounds += u64::from(rounds);
        self.silent_rounds = self.silent_rounds.saturating_add(rounds);
    }

    fn is_absent(&self) -> bool {
        self.confirmed_rounds >= ABSENT_ROUNDS
    }

    /// Returns the consumers that have timed out.
    fn lost(&self) -> impl Iterator<Item = ConsumerRef> {
        let silent = (self.silent_rounds >= SILENT_ROUNDS_MAX).then_some(&self.consumers);
        let is_due = |added: u64| self.rounds - added >= u64::from(SILENT_ROUNDS_MAX);
        silent.into_iter().flatten().filter_map(move |(it, added)| is_due(*added).then_some(*it))
    }

    fn is_expired(&self) -> bool {
        self.lost().next().is_some()
    }
}

#[derive(Debug, Default)]
struct QueueEntry {
    revision: u64,
    rows: BTreeMap<u64, ConsumerRow>,
}

/// The work that a round has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The consumers of gateways that have sent no heartbeat in time.
    pub lost: Vec<ConsumerRef>,
    /// The polling consumers to check, each with its id and the start of its timer.
    pub due: Vec<(ConsumerRef, String, Instant)>,
    /// The closed queues to delete.
    pub closed: Vec<PartitionId>,
}

/// The stored consumers of one shard.
#[derive(Debug, Default)]
pub struct ShardConsumers {
    queues: BTreeMap<PartitionId, QueueEntry>,
    gateways: BTreeMap<u64, Gateway>,
    /// For each polling consumer, the start of its timer and the time of its next check.
    polling: BTreeMap<ConsumerRef, Option<(Instant, Instant)>>,
    /// The closed queues, and the number of rounds since they were closed.
    closed: BTreeMap<PartitionId, u32>,
    /// The term in which the timers were last restarted.
    term: u64,
}

impl ShardConsumers {
    /// Copies all consumers of a shard.
    pub fn load(state: &Queues) -> Self {
        let mut all = Self::default();
        for (queue, _) in state.iter() {
            let keys = state.consumers(queue).into_iter().flat_map(BTreeMap::keys).copied();
            keys.chain([0]).for_each(|key| all.update(state, (queue, key)));
        }
        all
    }

    /// Copies the current state of a consumer and of its queue.
    pub fn update(&mut self, state: &Queues, (queue, key): ConsumerRef) {
        let summary = state.get(queue).map(|it| it.consumers).unwrap_or_default();
        if summary.is_closed {
            self.closed.entry(queue).or_default();
        } else {
            self.closed.remove(&queue);
        }
        if summary.count == 0 {
            let rows = self.queues.remove(&queue).unwrap_or_default().rows;
            return rows.iter().for_each(|(key, row)| self.unindex((queue, *key), row));
        }
        let entry = self.queues.entry(queue).or_default();
        entry.revision = summary.revision;
        let row = state.consumers(queue).and_then(|rows| rows.get(&key));
        let before = match row {
            Some(row) => entry.rows.insert(key, row.clone()),
            None => entry.rows.remove(&key),
        };
        let gateway = row.map(|row| row.gateway);
        if let Some(before) = before.filter(|before| Some(before.gateway) != gateway) {
            self.unindex((queue, key), &before);
        }
        match gateway {
            Some(Some(id)) => self.gateways.entry(id).or_default().add((queue, key)),
            Some(None) => self.polling.extend([((queue, key), None)]),
            None => {}
        }
    }

    fn unindex(&mut self, consumer: ConsumerRef, row: &ConsumerRow) {
        self.polling.remove(&consumer);
        if let Some(id) = row.gateway
            && let Some(gateway) = self.gateways.get_mut(&id)
            && gateway.consumers.remove(&consumer).is_some()
            && gateway.consumers.is_empty()
        {
            self.gateways.remove(&id);
        }
    }

    /// Returns a consumer that accepts receives of `epoch`, and the revision of its queue's
    /// consumers.
    pub fn find(&self, (queue, key): ConsumerRef, epoch: u32) -> Option<(&ConsumerRow, u64)> {
        let entry = self.queues.get(&queue)?;
        Some((entry.rows.get(&key).filter(|row| row.accepts(epoch))?, entry.revision))
    }

    /// Returns any consumer of a queue, which is its owner or exclusive consumer if it has one.
    pub fn any(&self, queue: PartitionId) -> Option<&ConsumerRow> {
        self.queues.get(&queue)?.rows.values().next()
    }

    /// Records that a gateway is alive. Returns false if its consumers are already being detached.
    pub fn heartbeat(&mut self, gateway: u64) -> bool {
        let Some(gateway) = self.gateways.get_mut(&gateway) else { return true };
        if !gateway.is_expired() {
            (gateway.silent_rounds, gateway.confirmed_rounds) = (0, 0);
            gateway.heard_at = Some(Instant::now());
        }
        !gateway.is_expired()
    }

    /// Whether a queue has consumers, and all are on gateways that were silent from `since` on.
    pub fn are_in_doubt(&self, queue: PartitionId, since: Instant) -> bool {
        let is_silent = |row: &ConsumerRow| {
            let gateway = row.gateway.and_then(|id| self.gateways.get(&id));
            gateway.is_some_and(|gateway| gateway.heard_at < Some(since))
        };
        self.queues.get(&queue).is_some_and(|entry| entry.rows.values().all(is_silent))
    }

    /// Returns the consumers of a gateway.
    pub fn of_gateway(&self, gateway: u64) -> impl Iterator<Item = ConsumerRef> {
        self.gateways.get(&gateway).into_iter().flat_map(|it| it.consumers.keys().copied())
    }

    /// Restarts the timers when this replica begins to lead with a quorum, because consumers could
    /// not have reached it. Those of gateways that were already absent in this term keep running.
    pub fn restart_timers(&mut self, term: u64) {
        let is_new_term = std::mem::replace(&mut self.term, term) != term;
        for gateway in self.gateways.values_mut().filter(|it| is_new_term || !it.is_absent()) {
            (gateway.silent_rounds, gateway.confirmed_rounds) = (0, 0);
            if mutant::is(Mutant::QueueConsumersForgotten) {
                gateway.count_rounds(SILENT_ROUNDS_MAX);
            }
        }
        self.polling.values_mut().for_each(|timer| *timer = None);
    }

    /// Sets the time of a polling consumer's next check.
    pub fn schedule(&mut self, consumer: ConsumerRef, at: Instant) {
        if let Some(Some((_, check_at))) = self.polling.get_mut(&consumer) {
            *check_at = at;
        }
    }

    /// Makes the next round delete a closed queue.
    pub fn delete_soon(&mut self, queue: PartitionId) {
        self.closed.entry(queue).and_modify(|rounds| *rounds = DELETION_ROUNDS - 1);
    }

    /// Counts a round without a quorum, but only for gateways that were already absent.
    pub fn count_absent_gateways(&mut self) {
        for gateway in self.gateways.values_mut() {
            if gateway.is_absent() && gateway.silent_rounds < SILENT_ROUNDS_MAX - FINAL_ROUNDS {
                gateway.count_rounds(1);
            }
        }
    }

    /// Counts one round of the leader's liveness checks. `is_confirmed`: a quorum has responded.
    pub fn round(&mut self, now: Instant, is_confirmed: bool) -> Round {
        let mut round = Round::default();
        for gateway in self.gateways.values_mut() {
            gateway.count_rounds(1);
            gateway.confirmed_rounds = gateway.confirmed_rounds.saturating_add(is_confirmed.into());
            round.lost.extend(gateway.lost());
        }
        for (&(queue, key), timer) in &mut self.polling {
            let (since, check_at) = *timer.get_or_insert((now, now));
            if check_at <= now {
                round.due.push(((queue, key), self.queues[&queue].rows[&key].id.clone(), since));
            }
        }
        for (queue, rounds) in &mut self.closed {
            *rounds = (*rounds + 1) % DELETION_ROUNDS;
            round.closed.extend((*rounds == 0).then_some(*queue));
        }
        round
    }
}

/// The stored consumers of all replicas of this node.
#[derive(Debug, Default)]
pub struct ConsumerIndex(Mutex<BTreeMap<ShardId, ShardConsumers>>);

impl ConsumerIndex {
    /// Calls `access` with the consumers of a shard, under a lock that `apply` needs too.
    pub fn with<T>(&self, shard: ShardId, access: impl FnOnce(&mut ShardConsumers) -> T) -> T {
        access(self.0.lock().entry(shard).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_consumer_gets_the_full_timeout_without_extending_that_of_others() {
        let (resident, moved) = ((PartitionId(1), 1), (PartitionId(2), 1));
        let mut gateway = Gateway::default();
        gateway.add(resident);
        gateway.count_rounds(SILENT_ROUNDS_MAX - 1);
        gateway.add(moved);
        assert!(!gateway.is_expired());
        gateway.count_rounds(1);
        assert_eq!(gateway.lost().collect::<Vec<_>>(), [resident]);
        gateway.count_rounds(SILENT_ROUNDS_MAX - 1);
        assert_eq!(gateway.lost().collect::<Vec<_>>(), [resident, moved]);
    }

    #[test]
    fn a_lost_quorum_restarts_a_timeout_unless_the_gateway_was_absent_in_the_same_term() {
        for (silent_rounds, term, expected) in [
            (ABSENT_ROUNDS - 1, 1, SILENT_ROUNDS_MAX),
            (ABSENT_ROUNDS, 1, FINAL_ROUNDS),
            (SILENT_ROUNDS_MAX - 1, 1, 1),
            (ABSENT_ROUNDS, 2, SILENT_ROUNDS_MAX),
        ] {
            let (mut all, now) = (ShardConsumers::default(), Instant::now());
            all.gateways.entry(7).or_default().add((PartitionId(1), 1));
            all.restart_timers(1);
            (0..silent_rounds).for_each(|_| drop(all.round(now, true)));
            (0..100).for_each(|_| all.count_absent_gateways());
            all.restart_timers(term);
            let left = (1..100).find(|_| !all.round(now, true).lost.is_empty());
            assert_eq!(left, Some(expected), "{silent_rounds} rounds, term {term}");
        }
    }
}

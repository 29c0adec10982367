//! Coalesces small unencoded writes to a partition into one batch while an earlier write is in
//! flight.
//!
//! A write to an idle partition is proposed immediately; there is no linger time. Writes of
//! idempotent producers are never coalesced, because each of their batches has its own sequence
//! numbers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use kontiki_shards::{Claim, Error, Place, Router, Routing};
use kontiki_state::settings::{Settings, UNLIMITED};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Acks, Data, Name, Produced, Record, RecordSet, Write, check};
use crate::Log;

type Answer = oneshot::Sender<Result<Produced, Error>>;

/// Pending writes by partition. Their size is bounded by the node's admission limit for writes.
#[derive(Debug, Default)]
pub(crate) struct Gatherer(Mutex<HashMap<PartitionId, Gathering>>);

#[derive(Debug)]
struct Gathering {
    /// Number of this partition's batches in flight.
    under_way: usize,
    place: Place,
    name: Name,
    settings: Settings,
    waiting: Vec<Waiting>,
    bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    set: RecordSet,
    deadline: Instant,
    answer: Answer,
    /// Claimed either when the write is proposed or when its caller times out, whichever comes
    /// first.
    claim: Claim,
}

/// Counts one batch of a partition as in flight until it is dropped.
pub(super) struct UnderWay {
    log: Arc<Log>,
    partition: PartitionId,
}

/// A write that may be coalesced with others.
pub(super) struct Small {
    pub(super) place: Place,
    pub(super) name: Name,
    pub(super) settings: Settings,
    pub(super) set: RecordSet,
    pub(super) deadline: Instant,
}

impl Gatherer {
    fn lock(&self) -> MutexGuard<'_, HashMap<PartitionId, Gathering>> {
        self.0.lock().expect("the lock is not poisoned")
    }
}

impl Log {
    /// Whether a write may share a batch with others.
    pub(super) fn is_small(
        &self,
        data: &Data,
        settings: &Settings,
        acks: Acks,
        routing: Routing,
    ) -> bool {
        let Data::Records(set) = data else { return false };
        let limit = self.node.options.produce.gather_bytes_max;
        acks == Acks::Quorum
            && routing == Routing::Forward
            && set.producer.is_none()
            && data.bytes() <= limit / 2
            && self.has_safe_timestamps(set, settings)
    }

    /// Whether all timestamps are well within the topic's limits. `apply` rejects a whole batch for
    /// one bad timestamp, so a write near a limit is not coalesced.
    fn has_safe_timestamps(&self, set: &RecordSet, settings: &Settings) -> bool {
        let mut now = None;
        let within = |distance: i64, limit: i64| limit == UNLIMITED || distance <= limit / 2;
        set.records.iter().map(|record| record.timestamp_ms).filter(|ms| *ms != 0).all(|ms| {
            let now = *now.get_or_insert_with(|| self.node.timestamp_ms());
            within(ms.saturating_sub(now), settings.timestamp_ahead_ms_max)
                && within(now.saturating_sub(ms), settings.timestamp_behind_ms_max)
        })
    }

    /// Proposes the write immediately if its partition has no batch in flight, and buffers it
    /// otherwise.
    pub(super) fn write_small(self: &Arc<Self>, small: Small) -> Result<Write, Error> {
        let Small { place, name, settings, set, deadline } = small;
        let partition = place.partition;
        // Validate first, so that an invalid write cannot fail a shared batch.
        check::set(&set, &settings, &self.node.options.produce)?;
        let options = &self.node.options.produce;
        let mut open = self.gatherer.lock();
        let gathering = open.entry(partition).or_insert_with(|| Gathering {
            under_way: 0,
            place,
            name: name.clone(),
            settings: settings.clone(),
            waiting: Vec::new(),
            bytes: 0,
        });
        if gathering.under_way == 0 {
            gathering.under_way = 1;
            drop(open);
            let guard = UnderWay { log: Arc::clone(self), partition };
            return self.propose_set(place, name, &settings, set, deadline, Some(guard));
        }
        let bytes: usize = set.records.iter().map(check::record_bytes).sum();
        let full = gathering.bytes + bytes > options.gather_bytes_max
            || gathering.waiting.len() >= options.gather_requests_max
            || gathering.waiting.first().is_some_and(|w| w.set.compression != set.compression);
        let flushed = full.then(|| gathering.take());
        let (sender, answer) = oneshot::channel();
        let claim = Claim::default();
        let waiting = Waiting { set, deadline, answer: sender, claim: claim.clone() };
        gathering.waiting.push(waiting);
        gathering.bytes += bytes;
        // Propose while holding the lock, so that later writes cannot overtake this batch.
        if let Some(batch) = flushed {
            self.send(batch);
        }
        let (router, shard) = (self.node.router.clone(), place.shard);
        Ok(Write::Gathered(Gathered { answer, claim, router, shard, name }))
    }

    /// Proposes a partition's buffered writes, so that they precede the next write.
    pub(super) fn flush(self: &Arc<Self>, partition: PartitionId) {
        let mut open = self.gatherer.lock();
        let Some(gathering) = open.get_mut(&partition) else { return };
        if !gathering.waiting.is_empty() {
            let batch = gathering.take();
            self.send(batch);
        }
    }

    fn send(self: &Arc<Self>, batch: Batch) {
        let Batch { place, name, settings, mut waiting } = batch;
        waiting.retain(|waiting| waiting.claim.take());
        let partition = place.partition;
        let guard = UnderWay { log: Arc::clone(self), partition };
        let deadline = waiting.iter().map(|waiting| waiting.deadline).max();
        let deadline = deadline.unwrap_or_else(|| self.node.default_deadline());
        if waiting.is_empty() {
            // Drop the guard in another task: it takes the lock, which the caller may hold.
            tokio::spawn(async move { drop(guard) });
            return;
        }
        let mut counts = Vec::with_capacity(waiting.len());
        let mut answers = Vec::with_capacity(waiting.len());
        let mut records: Vec<Record> = Vec::new();
        let mut compression = kontiki_records::Compression::None;
        for waiting in waiting {
            compression = waiting.set.compression;
            counts.push(waiting.set.records.len() as u64);
            records.extend(waiting.set.records);
            answers.push(waiting.answer);
        }
        let set = RecordSet { records, compression, producer: None };
        let write = self.propose_set(place, name, &settings, set, deadline, None);
        tokio::spawn(async move {
            // Drop the guard in this task: it takes the lock, which the caller of `send` may hold.
            let _guard = guard;
            let outcome = match write {
                Ok(write) => write.outcome(deadline).await,
                Err(error) => Err(error),
            };
            distribute(&outcome, &counts, answers);
        });
    }
}

/// A write that is part of a shared batch, whose result a separate task delivers.
pub(super) struct Gathered {
    answer: oneshot::Receiver<Result<Produced, Error>>,
    claim: Claim,
    router: Router,
    shard: ShardId,
    name: Name,
}

impl Gathered {
    pub(super) async fn outcome(mut self, deadline: Instant) -> Result<Produced, Error> {
        match tokio::time::timeout_at(deadline, &mut self.answer).await {
            Ok(Ok(outcome)) => outcome,
            // The task was dropped because the process is stopping.
            Ok(Err(_)) => Err(Error::stopping().about(&self.name)),
            // The write is not in a batch yet, and the claim keeps it out of later ones.
            Err(_) if self.claim.take() => Err(self.router.no_leader(self.shard).about(&self.name)),
            Err(_) => Err(self.router.unknown(self.shard).about(&self.name)),
        }
    }
}

/// Sends each coalesced write its result, with its own base offset.
fn distribute(outcome: &Result<Produced, Error>, counts: &[u64], answers: Vec<Answer>) {
    let mut before = 0;
    for (count, answer) in counts.iter().zip(answers) {
        let mine = outcome.clone().map(|produced| Produced {
            base_offset: produced.base_offset.map(|base| base + before),
            ..produced
        });
        before += count;
        // The caller may have stopped waiting.
        let _ = answer.send(mine);
    }
}

/// Buffered writes that are proposed as one batch.
struct Batch {
    place: Place,
    name: Name,
    settings: Settings,
    waiting: Vec<Waiting>,
}

impl Gathering {
    fn take(&mut self) -> Batch {
        self.bytes = 0;
        self.under_way += 1;
        Batch {
            place: self.place,
            name: self.name.clone(),
            settings: self.settings.clone(),
            waiting: std::mem::take(&mut self.waiting),
        }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let mut open = self.log.gatherer.lock();
        let Some(gathering) = open.get_mut(&self.partition) else { return };
        gathering.under_way -= 1;
        if gathering.under_way > 0 {
            return;
        }
        if gathering.waiting.is_empty() {
            open.remove(&self.partition);
        } else {
            let batch = gathering.take();
            self.log.send(batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::Durability;

    #[tokio::test]
    async fn everybody_gets_their_own_offset() {
        let produced = Produced {
            base_offset: Some(100),
            append_time_ms: 5,
            log_start_offset: 0,
            duplicate: false,
            restamped: false,
            durability: Durability::QuorumFsync,
        };
        let (first, first_answer) = oneshot::channel();
        let (gone, _) = oneshot::channel();
        let (third, third_answer) = oneshot::channel();
        distribute(&Ok(produced), &[2, 3, 1], vec![first, gone, third]);
        assert_eq!(first_answer.await.unwrap().unwrap().base_offset, Some(100));
        assert_eq!(third_answer.await.unwrap().unwrap().base_offset, Some(105));
    }

    #[tokio::test]
    async fn everybody_hears_of_a_failure() {
        let (first, first_answer) = oneshot::channel();
        let (second, second_answer) = oneshot::channel();
        distribute(&Err(Error::stopping()), &[1, 1], vec![first, second]);
        assert_eq!(first_answer.await.unwrap(), Err(Error::stopping()));
        assert_eq!(second_answer.await.unwrap(), Err(Error::stopping()));
    }
}

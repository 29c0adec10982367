//! Coalesces small unencoded writes to a partition into one batch while an earlier write is in
//! flight.
//!
//! A write to an idle partition is proposed immediately. Later ones wait until the partition is
//! idle, their batch is full, or [`Router::next_command_at`] allows another command. Writes of
//! idempotent and transactional producers are never coalesced, because each of their batches has
//! its own sequence numbers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use kontiki_shards::{Claim, Error, PartitionLocation, Router, Routing};
use kontiki_state::settings::{Settings, UNLIMITED};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Acks, Data, PartitionName, PartitionWrite, ProduceAck, Record, RecordSet, check};
use crate::Log;

type ResultSender = oneshot::Sender<Result<ProduceAck, Error>>;

/// Writes waiting to be batched, by partition. The node's memory limit for writes bounds their
/// size.
#[derive(Debug, Default)]
pub(crate) struct Batcher(Mutex<HashMap<PartitionId, PartitionBuffer>>);

#[derive(Debug)]
struct PartitionBuffer {
    /// Number of this partition's batches in flight.
    in_flight: usize,
    last_sent: Instant,
    location: PartitionLocation,
    name: PartitionName,
    settings: Settings,
    pending: Vec<PendingWrite>,
    bytes: usize,
}

#[derive(Debug)]
struct PendingWrite {
    set: RecordSet,
    deadline: Instant,
    result: ResultSender,
    /// Taken either to propose this write or to cancel it on timeout, so that only one of the two
    /// happens.
    claim: Claim,
}

/// Counts one batch of a partition as in flight until it is dropped.
pub(super) struct InFlightGuard {
    log: Arc<Log>,
    partition: PartitionId,
}

/// A write that may be coalesced with others.
pub(super) struct SmallWrite {
    pub(super) location: PartitionLocation,
    pub(super) name: PartitionName,
    pub(super) settings: Settings,
    pub(super) set: RecordSet,
    pub(super) deadline: Instant,
}

impl Batcher {
    fn lock(&self) -> MutexGuard<'_, HashMap<PartitionId, PartitionBuffer>> {
        self.0.lock().expect("the lock is not poisoned")
    }
}

impl Log {
    /// Whether a write may be merged with other writes into one record batch.
    pub(super) fn can_coalesce(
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

    /// Whether all timestamps are well within the topic's limits. One bad timestamp fails a whole
    /// batch, so a write near a limit is not merged with others.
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
    pub(super) fn write_small(
        self: &Arc<Self>,
        small: SmallWrite,
    ) -> Result<PartitionWrite, Error> {
        let SmallWrite { location, name, settings, set, deadline } = small;
        let partition = location.partition;
        // Validate first, so that an invalid write cannot fail a shared batch.
        check::record_set(&set, &settings, &self.node.options.produce)?;
        let options = &self.node.options.produce;
        let mut buffers = self.batcher.lock();
        let buffer = buffers.entry(partition).or_insert_with(|| PartitionBuffer {
            in_flight: 0,
            last_sent: Instant::now(),
            location,
            name: name.clone(),
            settings: settings.clone(),
            pending: Vec::new(),
            bytes: 0,
        });
        if buffer.in_flight == 0 {
            buffer.in_flight = 1;
            drop(buffers);
            let guard = InFlightGuard { log: Arc::clone(self), partition };
            return self.propose_set(location, name, &settings, set, deadline, Some(guard));
        }
        let bytes: usize = set.records.iter().map(check::record_bytes).sum();
        let full = buffer.bytes + bytes > options.gather_bytes_max
            || buffer.pending.len() >= options.gather_requests_max
            || buffer.pending.first().is_some_and(|w| w.set.compression != set.compression);
        let flushed = full.then(|| buffer.take());
        if buffer.pending.is_empty() {
            // A buffer lasts as long as its partition is busy, and these can change meanwhile.
            (buffer.location, buffer.settings) = (location, settings);
            self.flush_when_due(location, buffer.last_sent);
        }
        let (sender, result) = oneshot::channel();
        let claim = Claim::default();
        let pending = PendingWrite { set, deadline, result: sender, claim: claim.clone() };
        buffer.pending.push(pending);
        buffer.bytes += bytes;
        // Propose while holding the lock, so that later writes cannot overtake this batch.
        if let Some(batch) = flushed {
            self.propose_coalesced(batch);
        }
        let (router, shard) = (self.node.router.clone(), location.shard);
        Ok(PartitionWrite::Coalesced(CoalescedWrite { result, claim, router, shard, name }))
    }

    /// Schedules the batch that follows the one of `last_sent`. If the shard has no room, it
    /// waits for those in flight.
    fn flush_when_due(self: &Arc<Self>, location: PartitionLocation, last_sent: Instant) {
        let Some(due) = self.node.router.next_command_at(location.shard, last_sent, false) else {
            return;
        };
        let log = Arc::clone(self);
        self.node.spawn("produce batcher", async move {
            tokio::time::sleep_until(due).await;
            let mut buffers = log.batcher.lock();
            let Some(buffer) = buffers.get_mut(&location.partition) else { return };
            if buffer.last_sent == last_sent && !buffer.pending.is_empty() {
                log.propose_coalesced(buffer.take());
            }
        });
    }

    /// Proposes a partition's buffered writes, so that they precede the next write.
    pub(super) fn flush(self: &Arc<Self>, partition: PartitionId) {
        let mut buffers = self.batcher.lock();
        let Some(buffer) = buffers.get_mut(&partition) else { return };
        if !buffer.pending.is_empty() {
            let batch = buffer.take();
            self.propose_coalesced(batch);
        }
    }

    fn propose_coalesced(self: &Arc<Self>, batch: CoalescedBatch) {
        let CoalescedBatch { location, name, settings, mut pending } = batch;
        pending.retain(|pending| pending.claim.take());
        let partition = location.partition;
        // Dropping the guard takes a lock that the caller may hold. So only a running task creates
        // it: a runtime that is shutting down drops a new task at once.
        let log = Arc::clone(self);
        let guard = move || InFlightGuard { log, partition };
        let deadline = pending.iter().map(|pending| pending.deadline).max();
        let deadline = deadline.unwrap_or_else(|| self.node.default_deadline());
        if pending.is_empty() {
            self.node.spawn("produce batcher", async move { drop(guard()) });
            return;
        }
        let mut counts = Vec::with_capacity(pending.len());
        let mut senders = Vec::with_capacity(pending.len());
        let mut records: Vec<Record> = Vec::new();
        let mut compression = kontiki_records::Compression::None;
        for pending in pending {
            compression = pending.set.compression;
            counts.push(pending.set.records.len() as u64);
            records.extend(pending.set.records);
            senders.push(pending.result);
        }
        let set = RecordSet { records, compression, producer: None };
        let write = self.propose_set(location, name, &settings, set, deadline, None);
        self.node.spawn("produce batcher", async move {
            let _guard = guard();
            let outcome = match write {
                Ok(write) => write.outcome(deadline).await,
                Err(error) => Err(error),
            };
            distribute(&outcome, &counts, senders);
        });
    }
}

/// A write that was merged with others into one batch. A separate task delivers its result.
pub(super) struct CoalescedWrite {
    result: oneshot::Receiver<Result<ProduceAck, Error>>,
    claim: Claim,
    router: Router,
    shard: ShardId,
    name: PartitionName,
}

impl CoalescedWrite {
    pub(super) async fn outcome(mut self, deadline: Instant) -> Result<ProduceAck, Error> {
        match tokio::time::timeout_at(deadline, &mut self.result).await {
            Ok(Ok(outcome)) => outcome,
            // The task was dropped because the process is stopping.
            Ok(Err(_)) => Err(Error::stopping().about(&self.name)),
            // Timed out before the write was proposed. `take` cancels it, so it is certain not to
            // be stored.
            Err(_) if self.claim.take() => Err(self.router.no_leader(self.shard).about(&self.name)),
            Err(_) => Err(self.router.outcome_unknown(self.shard).about(&self.name)),
        }
    }
}

/// Sends each coalesced write its result, with its own base offset.
fn distribute(outcome: &Result<ProduceAck, Error>, counts: &[u64], senders: Vec<ResultSender>) {
    let mut before = 0;
    for (count, result) in counts.iter().zip(senders) {
        let own = outcome.clone().map(|produced| ProduceAck {
            base_offset: produced.base_offset.map(|base| base + before),
            ..produced
        });
        before += count;
        // The caller may have stopped waiting.
        let _ = result.send(own);
    }
}

/// Buffered writes that are proposed as one batch.
struct CoalescedBatch {
    location: PartitionLocation,
    name: PartitionName,
    settings: Settings,
    pending: Vec<PendingWrite>,
}

impl PartitionBuffer {
    fn take(&mut self) -> CoalescedBatch {
        (self.bytes, self.last_sent) = (0, Instant::now());
        self.in_flight += 1;
        CoalescedBatch {
            location: self.location,
            name: self.name.clone(),
            settings: self.settings.clone(),
            pending: std::mem::take(&mut self.pending),
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let mut buffers = self.log.batcher.lock();
        let Some(buffer) = buffers.get_mut(&self.partition) else { return };
        buffer.in_flight -= 1;
        if buffer.in_flight > 0 {
            return;
        }
        if buffer.pending.is_empty() {
            buffers.remove(&self.partition);
        } else {
            let batch = buffer.take();
            self.log.propose_coalesced(batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::Durability;

    #[tokio::test]
    async fn each_write_gets_its_own_base_offset() {
        let produced = ProduceAck {
            base_offset: Some(100),
            append_time_ms: 5,
            log_start_offset: 0,
            duplicate: false,
            uses_append_time: false,
            durability: Durability::QuorumFsync,
        };
        let (first, first_result) = oneshot::channel();
        let (abandoned, _) = oneshot::channel();
        let (third, third_result) = oneshot::channel();
        distribute(&Ok(produced), &[2, 3, 1], vec![first, abandoned, third]);
        assert_eq!(first_result.await.unwrap().unwrap().base_offset, Some(100));
        assert_eq!(third_result.await.unwrap().unwrap().base_offset, Some(105));
    }

    #[tokio::test]
    async fn each_write_gets_the_batch_error() {
        let (first, first_result) = oneshot::channel();
        let (second, second_result) = oneshot::channel();
        distribute(&Err(Error::stopping()), &[1, 1], vec![first, second]);
        assert_eq!(first_result.await.unwrap(), Err(Error::stopping()));
        assert_eq!(second_result.await.unwrap(), Err(Error::stopping()));
    }
}

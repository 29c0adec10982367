//! Merges small unencoded writes to a partition into one batch, while an earlier one is in flight.
//!
//! Writes of idempotent and transactional producers are never merged, because each of their batches
//! has its own sequence numbers.
//!
//! Memory: one batch per partition. A full one is proposed at once, so that an overloaded shard's
//! backlog waits in the router, which drops the writes that expire.

use std::sync::Arc;

use kontiki_base::{Claim, Error, Options};
use kontiki_lock::MutexGuard;
use kontiki_records::BatchBuilder;
use kontiki_shards::batcher::{BatchItem, BatchedCall, Batcher, Response, Size, Window};
use kontiki_shards::{Admission, PartitionLocation, ProposeOptions, Router, Routing};
use kontiki_state::settings::{Settings, UNLIMITED};
use kontiki_storage::id::ShardId;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{Acks, Data, KafkaLimits, ProduceAck, Record, RecordSet, Semantics};
use super::{acknowledgement, check};
use crate::Log;

type ResultSender = oneshot::Sender<Result<ProduceAck, Error>>;

/// A write that may be merged with others.
pub(crate) struct SmallWrite {
    topic: String,
    set: RecordSet,
    bytes: usize,
    deadline: Instant,
    result: ResultSender,
    /// Taken either to propose this write or to cancel it on timeout, so that only one of the two
    /// happens.
    claim: Claim,
}

impl BatchItem for SmallWrite {
    fn size(&self) -> Size {
        Size { messages: 1, bytes: self.bytes }
    }
}

impl BatchedCall for SmallWrite {
    type Service = Log;
    /// Each append has a task, because other writes may wait for it to follow a move.
    type Command = JoinHandle<()>;

    fn batcher(log: &Log) -> &Batcher<Self> {
        &log.batcher
    }

    fn size_max(Options { produce, .. }: &Options) -> Size {
        Size { messages: produce.gather_requests_max, bytes: produce.gather_bytes_max }
    }

    fn propose(window: &mut Window<Self>) {
        let log = Arc::clone(&window.service);
        let _order = log.lock_order(window.location);
        let writes = window.take();
        log.propose_small(window.location, writes, |append| window.in_flight.push_back(append));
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

    /// Submits a write after the partition's earlier ones.
    pub(super) fn write_small(
        self: &Arc<Self>,
        topic: String,
        location: PartitionLocation,
        settings: &Settings,
        set: RecordSet,
        deadline: Instant,
    ) -> Result<CoalescedWrite, Error> {
        // Validate first, so that an invalid write cannot fail a shared batch.
        check::record_set(&set, settings, &self.node.options.produce)?;
        let bytes = |Record { key, value, headers, .. }: &Record| {
            BatchBuilder::record_bytes_max(key.as_deref(), value.as_deref(), headers)
        };
        let bytes: usize = set.records.iter().map(bytes).sum();
        let max = SmallWrite::size_max(&self.node.options);
        let buffered = self.batcher.buffered(location.partition);
        if buffered.messages >= max.messages || buffered.bytes + bytes > max.bytes {
            self.flush(location);
        }
        let ((result, receiver), claim) = (oneshot::channel(), Claim::default());
        let write = SmallWrite { topic, set, bytes, deadline, result, claim: claim.clone() };
        let response = Batcher::submit(self, location, write, receiver);
        let response = response.expect("the buffer has no limit of its own");
        let (router, shard) = (self.node.router.clone(), location.shard);
        Ok(CoalescedWrite { response, claim, router, shard })
    }

    /// Proposes a partition's buffered writes, so that they precede the next write.
    pub(super) fn flush(&self, location: PartitionLocation) {
        // Even if none is buffered, another flush may have taken writes that it has not proposed.
        let _order = self.lock_order(location);
        let mut left = self.batcher.buffered(location.partition).messages;
        while left > 0
            && let writes = self.batcher.take(location)
            && !writes.is_empty()
        {
            left = left.saturating_sub(writes.len());
            self.propose_small(location, writes, drop);
        }
    }

    fn lock_order(&self, location: PartitionLocation) -> MutexGuard<'_, ()> {
        let stripe = location.partition.0 % self.batch_order.len() as u64;
        let lock = &self.batch_order[usize::try_from(stripe).expect("it is an index")];
        lock.lock()
    }

    /// Proposes writes in as few batches as possible, and passes the task of each to `started`.
    fn propose_small(
        &self,
        location: PartitionLocation,
        writes: Vec<SmallWrite>,
        mut started: impl FnMut(JoinHandle<()>),
    ) {
        let settings = self.node.catalog.settings_of(location.topic);
        let records_max = self.node.options.produce.records_max as usize;
        let mut writes = writes.into_iter().filter(|write| write.claim.take()).peekable();
        while let Some(SmallWrite { topic, mut set, mut deadline, result, .. }) = writes.next() {
            let mut senders = vec![(set.records.len() as u64, result)];
            while let Some(next) = writes.next_if(|next| {
                next.set.compression == set.compression
                    && set.records.len() + next.set.records.len() <= records_max
            }) {
                deadline = deadline.max(next.deadline);
                senders.push((next.set.records.len() as u64, next.result));
                set.records.extend(next.set.records);
            }
            // Each write's keys and values were checked before it was buffered. A second check
            // could fail all of them if the settings have changed since.
            let (data, limits, native) =
                (Data::Records(set), KafkaLimits::default(), Semantics::Native);
            let batch = self.checked_batch(limits, data, &settings, false, None, native);
            let options = ProposeOptions::applied_by(deadline).with_admission(Admission::Expiring);
            let append = batch.map(|it| self.propose_batch(location, &topic, it, options, native));
            started(self.node.spawn("small writes", async move {
                let outcome = async { acknowledgement(append?, Acks::Quorum, native).await };
                distribute(&outcome.await, senders);
            }));
        }
    }
}

/// The caller's end of a [`SmallWrite`].
pub(super) struct CoalescedWrite {
    response: Response<Result<ProduceAck, Error>>,
    claim: Claim,
    router: Router,
    shard: ShardId,
}

impl CoalescedWrite {
    pub(super) async fn outcome(self, deadline: Instant) -> Result<ProduceAck, Error> {
        let Self { response, claim, router, shard } = self;
        router.batched_response(shard, response, claim, deadline, Admission::Expiring).await
    }
}

/// Sends each merged write, which has a number of records, its result with its own base offset.
fn distribute(outcome: &Result<ProduceAck, Error>, senders: Vec<(u64, ResultSender)>) {
    let mut before = 0;
    for (count, result) in senders {
        let own = outcome.clone().map(|produced| ProduceAck {
            base_offset: produced.base_offset.map(|base| base + before),
            ..produced
        });
        before += count;
        // The caller may have stopped waiting.
        let _ = result.send(own);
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
        distribute(&Ok(produced), vec![(2, first), (3, abandoned), (1, third)]);
        assert_eq!(first_result.await.unwrap().unwrap().base_offset, Some(100));
        assert_eq!(third_result.await.unwrap().unwrap().base_offset, Some(105));
    }

    #[tokio::test]
    async fn each_write_gets_the_batch_error() {
        let (first, first_result) = oneshot::channel();
        let (second, second_result) = oneshot::channel();
        distribute(&Err(Error::stopping()), vec![(1, first), (1, second)]);
        assert_eq!(first_result.await.unwrap(), Err(Error::stopping()));
        assert_eq!(second_result.await.unwrap(), Err(Error::stopping()));
    }
}

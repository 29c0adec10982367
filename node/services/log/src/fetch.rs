//! Fetches records from the leader of each partition, with long polling.

pub(crate) mod fan_out;
mod limits;
mod reader;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_base::trace::{Operation, SpanBudget};
use kontiki_shards::Routing;
pub use kontiki_shards::wire::Isolation;
use tokio::time::Instant;

pub use self::limits::{ByteAllowance, ByteBudget};
pub use self::reader::{MayRead, ReaderControl, ReaderOutput};
use crate::Log;
use crate::serve::PartitionBatches;

/// One partition of a fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchPartition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// Offset of the first record to return.
    pub offset: u64,
    /// Byte limit for this partition; 0 selects the default. At least one batch is returned.
    pub max_bytes: u32,
}

/// A fetch request.
#[derive(Debug, Clone)]
pub struct Request {
    /// Partitions to read: 1 ..= [`kontiki_base::options::bounds::PARTITIONS_MAX`].
    pub partitions: Vec<FetchPartition>,
    /// Number of bytes to wait for; 0 is treated as 1.
    pub min_bytes: u32,
    /// Byte limit for the whole response; 0 selects the default.
    pub max_bytes: u32,
    /// Maximum time to wait for `min_bytes`.
    pub max_wait: Duration,
    /// Whether the request may be forwarded to a leader on another node.
    pub routing: Routing,
    /// Determines which records of transactions are returned.
    pub isolation: Isolation,
}

/// The batches fetched from one partition, and the partition's offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchedRecords {
    /// Offset below which all records are durable on a quorum.
    pub high_watermark: u64,
    /// Offset below which all transactions are committed or aborted.
    pub last_stable_offset: u64,
    /// Offset of the oldest retained record.
    pub log_start_offset: u64,
    /// The partition's leader epoch: its shard's Raft term, plus a base that grows with each move.
    pub leader_epoch: u64,
    /// Whole batches in order, with their offsets and leader epochs set. The first one may start
    /// before the requested offset. Compaction leaves gaps before, between and inside batches.
    pub batches: Vec<Bytes>,
    /// Offset at which the next fetch continues. With [`Isolation::Filtered`], it is also past the
    /// markers and aborted batches that were skipped, even if `batches` is empty.
    pub next_offset: u64,
    /// With [`Isolation::Committed`], the producer id and first offset of each aborted transaction
    /// that has records in `batches`, sorted by first offset.
    pub aborted: Vec<(u64, u64)>,
}

/// One partition of a fetch response.
#[derive(Debug, Clone)]
pub struct FetchedPartition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// The fetched records, or the partition's error.
    pub outcome: Result<FetchedRecords, Error>,
}

impl FetchedRecords {
    /// Keeps only the first `count` batches, and adjusts `next_offset` so that the next fetch
    /// returns the rest. `from` is the offset that was requested.
    pub fn truncate(&mut self, count: usize, from: u64) {
        if let Some(next) = self.batches.get(count) {
            // The first batch may start before the requested offset.
            self.next_offset = base_offset(next).max(from);
            self.batches.truncate(count);
            let end = if count == 0 { 0 } else { self.next_offset };
            self.aborted.retain(|(_, first_offset)| *first_offset < end);
        }
    }
}

/// Returns the `isolation` field of a request to a leader, which omits the default.
fn wire_isolation(isolation: Isolation) -> Option<Isolation> {
    (isolation != Isolation::Uncommitted).then_some(isolation)
}

/// Returns the base offset, which is the first field of a record batch.
fn base_offset(batch: &[u8]) -> u64 {
    let first = batch.first_chunk().copied().expect("a batch has a header");
    u64::from_be_bytes(first)
}

impl Log {
    /// Fetches records, waiting for new ones if there are too few. Returns one result per
    /// partition, in request order. If a partition fails, the fetch returns without waiting for the
    /// others.
    ///
    /// # Errors
    /// A request field is out of range, or the node has reached a limit.
    pub async fn fetch(self: &Arc<Self>, request: Request) -> Result<Vec<FetchedPartition>, Error> {
        let started = Instant::now();
        let outcomes = fan_out::fetch(self, &request).await?;
        let metrics = &self.metrics;
        metrics.fetch_seconds.observe(started.elapsed().as_secs_f64());
        for (requested, outcome) in request.partitions.iter().zip(&outcomes) {
            self.record_fetch_metrics(&requested.topic, outcome);
        }
        let named = request.partitions.into_iter().zip(outcomes);
        let to_partition =
            |(requested, outcome): (FetchPartition, Result<FetchedRecords, Error>)| {
                FetchedPartition { topic: requested.topic, partition: requested.partition, outcome }
            };
        Ok(named.map(to_partition).collect())
    }

    /// Creates a streaming reader, restricted to the topics that `may_read` allows. Nothing is read
    /// unless [`ReaderOutput::next`] is polled.
    pub fn reader(
        self: &Arc<Self>,
        may_read: MayRead,
        isolation: Isolation,
    ) -> (ReaderControl, ReaderOutput) {
        reader::new(Arc::clone(self), may_read, isolation)
    }
}

/// Records a span for each partition with records. `protocol` is the client's, if known.
pub fn trace_delivery(protocol: Option<&'static str>, partitions: &[FetchedPartition]) {
    let mut budget = SpanBudget::default();
    for partition in partitions {
        let Ok(FetchedRecords { batches, .. }) = &partition.outcome else { continue };
        if batches.is_empty() {
            continue;
        }
        let span = budget.start(Operation::Receive, protocol, &partition.topic, |summary| {
            batches.iter().for_each(|batch| summary.add_batch(batch));
        });
        if span.enabled().is_none() {
            return;
        }
    }
}

impl Log {
    fn record_fetch_metrics(&self, topic: &str, outcome: &Result<FetchedRecords, Error>) {
        match outcome {
            Ok(fetched) => {
                let bytes: usize = fetched.batches.iter().map(Bytes::len).sum();
                self.metrics.fetched_batches.inc_by(fetched.batches.len() as u64);
                self.metrics.fetched_bytes.inc_by(bytes as u64);
                self.traffic.fetched_batches(topic, &fetched.batches);
            }
            Err(_) => {
                self.metrics.fetch_failures.inc();
            }
        }
    }
}

impl FetchPartition {
    /// Returns the effective byte limit for this partition.
    fn bytes_max(&self) -> Result<u32, Error> {
        match self.max_bytes {
            0 => Ok(bounds::PARTITION_BYTES_DEFAULT),
            bytes if bytes <= bounds::FETCH_BYTES_MAX => Ok(bytes),
            bytes => {
                let expected = format!("0 to {}", bounds::FETCH_BYTES_MAX);
                let error = Error::invalid("max_bytes", bytes, &expected);
                Err(error.about(format_args!("{}/{}", self.topic, self.partition)))
            }
        }
    }
}

impl From<PartitionBatches> for FetchedRecords {
    fn from(PartitionBatches { fetched, batches }: PartitionBatches) -> Self {
        Self {
            high_watermark: fetched.high_watermark,
            last_stable_offset: fetched.last_stable_offset.unwrap_or(fetched.high_watermark),
            log_start_offset: fetched.log_start_offset,
            leader_epoch: fetched.leader_epoch,
            batches,
            next_offset: fetched.next_offset,
            aborted: fetched.aborted.unwrap_or_default(),
        }
    }
}

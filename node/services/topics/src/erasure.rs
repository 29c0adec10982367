//! Erases the deleted records of batches that still have live ones, in the shards that this node
//! leads. Replacing a batch deletes its old payload, which each node then erases from its disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_raft::Shard;
use kontiki_records::{Decompressor, RecordRef};
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_shards::{Node, ProposeOptions, Routing, while_leader};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::erasure::{self, Deletions};
use kontiki_state::partition::{Command, EraseRecords, PartitionState, read};
use kontiki_state::queue::read::{batch_of, settled};
use kontiki_state::shard;
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::{Instant, sleep};

/// The pause between passes. It grows to a millisecond for each row that the last pass read.
const PAUSE_MS: u64 = 15_000;
/// A batch may be replaced early once it has had no deletion for this time.
const QUIET_MS: i64 = 30_000;
/// A pass replaces no more batches early once it has replaced this many bytes.
const EARLY_BYTES_MAX: usize = 4 << 20;
/// Maximum rate at which batches are replaced.
const BYTES_PER_MS: u64 = 16 << 10;
/// Maximum number of rows per scan.
const PAGE_ROWS: usize = 256;

/// The deletions in the first batches of topics, by partition, base offset and erased records.
/// Unlike a queue, a topic does not store the times of deletions, so a new leader starts them anew.
type Trimmed = BTreeMap<(PartitionId, Offset, u32), Deletions>;

/// Runs passes over the led shards. Never returns.
pub(crate) async fn run(node: &Arc<Node>) {
    if node.erasure_deadline_ms == 0 {
        return std::future::pending().await;
    }
    // Noticing a deletion, the delay and the next pass each take at most a quarter of the deadline.
    let quarter_ms = (node.erasure_deadline_ms / 4).max(100);
    let delay_ms = i64::try_from(quarter_ms).unwrap_or(i64::MAX);
    let (mut trimmed, mut rows) = (Trimmed::new(), 0);
    loop {
        sleep(Duration::from_millis(PAUSE_MS.max(rows).min(quarter_ms))).await;
        let mut pass = Pass { delay_ms, known: trimmed, ..Pass::default() };
        for replica in node.maintained_shards() {
            let outcome = while_leader(&replica, Box::pin(pass.scan_shard(node, &replica))).await;
            if let Some(Err(error)) = outcome {
                tracing::debug!(shard = %replica.id(), %error, "erasure interrupted; retrying");
            }
        }
        (trimmed, rows) = (pass.trimmed, pass.rows);
    }
}

#[derive(Default)]
struct Pass {
    /// The age of a deletion at which its batch must be replaced.
    delay_ms: i64,
    /// The deletions that the previous pass found.
    known: Trimmed,
    trimmed: Trimmed,
    /// Number of rows read.
    rows: u64,
    /// Total size of the batches read.
    bytes: usize,
}

fn context<'a>(node: &'a Arc<Node>, replica: &'a Shard) -> ReadContext<'a> {
    ReadContext { node, replica, deadline: node.default_deadline(), started: Instant::now() }
}

/// Reads rows without confirming the leadership, because `apply` checks the result.
async fn read_rows<T>(
    reading: &ReadContext<'_>,
    rows: impl Fn(&dyn View, Space) -> StorageResult<T>,
) -> Result<T, Error> {
    tokio::task::yield_now().await;
    let found = reading.read_rows(rows);
    reading.check_corruption(found).await
}

impl Pass {
    async fn scan_shard(&mut self, node: &Arc<Node>, replica: &Shard) -> Result<(), Error> {
        let reading = context(node, replica);
        if read_rows(&reading, read::level).await? < FeatureLevel::FLOOR {
            return Ok(());
        }
        let mut after = None;
        loop {
            let page =
                |view: &dyn View, space: Space| read::partitions(view, space, after, PAGE_ROWS);
            let page = read_rows(&reading, page).await?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = Some(*last);
            self.rows += page.len() as u64;
            for (id, state) in page {
                if !state.is_live() || state.batches == 0 {
                    continue;
                }
                if state.kind.is_queue() {
                    self.scan_queue(&reading, id, &state).await?;
                } else if state.first_base_offset < state.log_start_offset {
                    self.scan_topic(&reading, id, &state).await?;
                }
            }
        }
    }

    async fn scan_queue(
        &mut self,
        reading: &ReadContext<'_>,
        id: PartitionId,
        state: &PartitionState,
    ) -> Result<(), Error> {
        let (mut from, to) = (state.first_base_offset, state.log_end_offset);
        while from < to {
            let page = |view: &dyn View, space: Space| {
                erasure::partly_settled(view, space, id, (from, to), PAGE_ROWS)
            };
            let page = read_rows(reading, page).await?;
            let Some((last, _)) = page.last() else { break };
            from = Offset(last.0 + 1);
            self.rows += page.len() as u64;
            for (base_offset, deletions) in page {
                self.erase_if_due(reading, id, base_offset, deletions).await?;
            }
        }
        Ok(())
    }

    async fn scan_topic(
        &mut self,
        reading: &ReadContext<'_>,
        id: PartitionId,
        state: &PartitionState,
    ) -> Result<(), Error> {
        let first =
            |view: &dyn View, space: Space| batch_of(view, space, id, state.log_start_offset);
        let Some(batch) = read_rows(reading, first).await? else { return Ok(()) };
        let count = erasure::below_start(state, &batch).filter(|count| *count > batch.row.erased);
        let Some(count) = count else { return Ok(()) };
        let key = (id, batch.base_offset, batch.row.erased);
        let mut deletions = self.known.get(&key).copied().unwrap_or_default();
        if deletions.count != count {
            deletions = deletions.raised_to(count, reading.replica.time_ms());
        }
        self.trimmed.insert(key, deletions);
        self.erase_if_due(reading, id, batch.base_offset, deletions).await
    }

    /// Returns an error only if the shard's other batches would fail too, as on a full disk.
    async fn erase_if_due(
        &mut self,
        reading: &ReadContext<'_>,
        id: PartitionId,
        base_offset: Offset,
        deletions: Deletions,
    ) -> Result<(), Error> {
        let Some(oldest_ms) = deletions.oldest_ms else { return Ok(()) };
        let now_ms = reading.replica.time_ms();
        let is_due = now_ms - oldest_ms >= self.delay_ms;
        let is_early = now_ms - deletions.newest_ms >= QUIET_MS && self.bytes < EARLY_BYTES_MAX;
        if !is_due && !is_early {
            return Ok(());
        }
        // Keep the payload on disk between reading its row and its bytes.
        let pin = reading.node.payloads.pin();
        let stored = |view: &dyn View, space: Space| batch_of(view, space, id, base_offset);
        let stored = read_rows(reading, stored).await?;
        self.rows += 1;
        // Each early replacement doubles the erased records, so a batch has only a few.
        let stored = stored.filter(|batch| is_due || deletions.count / 2 >= batch.row.erased);
        let Some(stored) = stored else { return Ok(()) };
        let bytes = stored.row.payload.len();
        let outcome = Box::pin(erase(&context(reading.node, reading.replica), id, stored)).await;
        drop(pin);
        match outcome {
            Ok(()) => self.bytes += bytes,
            // A damaged batch is logged when it is found.
            Err(error) if error.is_damaged_batch() => {}
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => {
                tracing::warn!(partition = %id, %base_offset, %error, "failed to erase records");
            }
        }
        sleep(Duration::from_millis(bytes as u64 / BYTES_PER_MS)).await;
        Ok(())
    }
}

/// Replaces a batch. If it has changed meanwhile, the command does nothing, and the next pass tries
/// again.
async fn erase(
    reading: &ReadContext<'_>,
    partition: PartitionId,
    stored: read::Batch,
) -> Result<(), Error> {
    let find = |view: &dyn View, space: Space| match read::partition(view, space, partition)? {
        Some(state) if state.kind.is_queue() => settled(view, space, partition, &stored),
        Some(state) => Ok(Vec::from_iter(erasure::below_start(&state, &stored).map(|n| (0, n)))),
        None => Ok(Vec::new()),
    };
    let deleted = read_rows(reading, find).await?;
    let (base_offset, record_count) = (stored.base_offset, stored.row.record_count);
    let _memory = reading.node.memory.force_reserve(2 * stored.row.payload.len());
    let is_deleted = |record: &RecordRef<'_>| {
        let delta = record.offset.cast_unsigned() - base_offset.0;
        let at = deleted.partition_point(|(_, end)| u64::from(*end) <= delta);
        deleted.get(at).is_some_and(|(start, _)| u64::from(*start) <= delta)
    };
    let batch = reading.batch(stored).await?;
    let payload = batch.erase(&STORED_LIMITS, &mut Decompressor::default(), is_deleted)?;
    let command = EraseRecords { partition, base_offset, record_count, deleted };
    let command = shard::Command::from(Command::EraseRecords(command)).encode();
    let options = ProposeOptions::applied_by(reading.node.default_deadline());
    let options = ProposeOptions { routing: Routing::LeaderOnly, ..options };
    let payloads = vec![payload.into_bytes()];
    reading.node.call(reading.replica.id(), command, payloads, options).await.map(drop)
}

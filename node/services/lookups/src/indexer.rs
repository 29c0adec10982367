//! Maintains the index of one partition while this node leads it: adds new records as soon as they
//! are stable, and prunes the rows that the log start has passed, and obsolete tombstones.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::{ReadAhead, ReadContext, StorageResult};
use kontiki_shards::{Node, is_ready_leader};
use kontiki_state::partition::lookups::{self, IndexLookups, LookupRow, RowChange, Unindexed};
use kontiki_state::partition::read::{self, FetchLimit};
use kontiki_state::partition::{Command, LookupProgress, PartitionState, Reply};
use kontiki_storage::View;
use kontiki_storage::engine::ScanLimit;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::key::index_key;
use crate::metrics::Metrics;
use crate::tombstones;

/// The size of the parts in which the log is read.
const PAGE: FetchLimit = FetchLimit { bytes_max: 1 << 20, rows_max: 1_024 };
/// A command is proposed once it has this many changes, or bytes of keys.
const COMMAND: ScanLimit = ScanLimit { rows: lookups::ROWS_MAX, bytes: 256 << 10 };
/// How often an idle indexer checks its partition without a notification.
const IDLE_CHECK: Duration = Duration::from_secs(5);
/// The delays after failures.
const BACKOFF: Backoff = Backoff::from_millis(20, 5_000);
/// Pruning scans the whole index, and retention moves the log start all the time. So each pass is
/// followed by a pause of at least this long, and of a millisecond for each row that it kept.
const PRUNE_PAUSE_MIN: Duration = Duration::from_secs(10);
/// How often tombstones that hide a value are checked. Its partition does not report its removal.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Maximum time that an indexer waits for its turn to prune before it checks for new records.
const PRUNE_WAIT: Duration = Duration::from_millis(100);

/// Limits the indexers of a node that work at the same time. Pruning searches all partitions of a
/// topic and can wait for other shards, so it must not use up the permits for indexing.
pub(crate) struct Permits {
    pub(crate) indexing: Semaphore,
    pub(crate) pruning: Semaphore,
}

pub(crate) struct Indexer {
    node: Arc<Node>,
    shard: Shard,
    partition: PartitionId,
    metrics: Metrics,
    /// This indexer's part of [`Metrics::lag`].
    lag: i64,
    pruning: Option<PrunePass>,
    /// The earliest start of the next pass.
    prune_at: Instant,
    /// Whether the next pass has tombstones to check; `None` before the first step.
    has_tombstones: Option<bool>,
    /// When to check the tombstones that hid a value in the last pass.
    recheck_at: Option<Instant>,
}

/// An unfinished scan for obsolete rows.
struct PrunePass {
    /// No row below this offset was written after the pass began.
    below: Offset,
    last_key: Option<Bytes>,
    kept: u64,
}

enum Step {
    Worked,
    Idle,
    Disabled,
}

/// The changes that are not proposed yet: the last one for each key.
#[derive(Default)]
struct PendingRows {
    rows: BTreeMap<Vec<u8>, Option<LookupRow>>,
    key_bytes: usize,
}

impl PendingRows {
    fn insert(&mut self, key: Vec<u8>, row: Option<LookupRow>) {
        let bytes = key.len();
        if self.rows.insert(key, row).is_none() {
            self.key_bytes += bytes;
        }
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= COMMAND.rows || self.key_bytes >= COMMAND.bytes
    }
}

fn interrupted() -> Error {
    Error::new(Kind::Unavailable, Code::NOT_READY, "the index changed during an update")
}

/// Returns the offset below which rows are obsolete, and no further row will be written.
fn prunable_end(state: &PartitionState, progress: LookupProgress) -> Offset {
    state.log_start_offset.min(progress.next)
}

impl Indexer {
    pub(crate) fn new(
        node: &Arc<Node>,
        shard: &Shard,
        partition: PartitionId,
        metrics: &Metrics,
    ) -> Self {
        let (node, shard, metrics) = (Arc::clone(node), shard.clone(), metrics.clone());
        Self {
            node,
            shard,
            partition,
            metrics,
            lag: 0,
            pruning: None,
            prune_at: Instant::now(),
            has_tombstones: None,
            recheck_at: None,
        }
    }

    /// Runs until the index is disabled, or this node no longer leads the partition. Each step
    /// holds one of the node's `permits`.
    pub(crate) async fn run(mut self, permits: Arc<Permits>) {
        let watch = self.node.hub.watch(vec![self.partition]);
        let mut backoff = BACKOFF;
        while self.is_leader() {
            match Box::pin(self.step(&permits)).await {
                Ok(Step::Worked) => backoff = BACKOFF,
                Ok(Step::Idle) => {
                    let _ = timeout(IDLE_CHECK, watch.changed()).await;
                }
                Ok(Step::Disabled) => return,
                Err(error) if error.is_moved() => return,
                Err(error) => {
                    // A leader change, a deleted topic or a changed setting is not a failure.
                    let is_outdated = error.kind == Kind::NotFound || error.code == Code::NOT_READY;
                    if self.is_leader() && !is_outdated {
                        let partition = self.partition;
                        // A damaged batch is logged once, when it is found.
                        if !error.is_damaged_batch() {
                            tracing::warn!(%partition, %error, "indexing keys failed; retrying");
                        }
                        self.metrics.failures.inc();
                    }
                    backoff.wait().await;
                }
            }
        }
    }

    fn is_leader(&self) -> bool {
        is_ready_leader(&self.shard) && !self.node.is_stopping()
    }

    async fn step(&mut self, permits: &Permits) -> Result<Step, Error> {
        let context = self.context();
        let found = context.read_rows(|view, space| self.state(view, space));
        let found = context.check_corruption(found).await?;
        let Some((state, progress)) = found else { return Ok(Step::Disabled) };
        let lag = state.last_stable_offset().0.saturating_sub(progress.next.0);
        self.set_lag(lag.cast_signed());
        let below = prunable_end(&state, progress);
        let indexes_tombstones = tombstones::are_indexed(&self.node, state.topic);
        // An earlier leader may have left tombstones.
        let has_tombstones = *self.has_tombstones.get_or_insert(indexes_tombstones);
        let is_recheck_due = self.recheck_at.is_some_and(|at| Instant::now() >= at);
        let has_obsolete = below > progress.pruned_to || has_tombstones || is_recheck_due;
        if self.pruning.is_none() && has_obsolete && Instant::now() >= self.prune_at {
            self.pruning = Some(PrunePass { below, last_key: None, kept: 0 });
            (self.has_tombstones, self.recheck_at) = (Some(false), None);
        }
        if lag == 0 && self.pruning.is_none() {
            return Ok(Step::Idle);
        }
        if lag > 0 {
            let _permit = permits.indexing.acquire().await.expect("the semaphore is never closed");
            Box::pin(self.index_page(indexes_tombstones)).await?;
        }
        let wait = if lag > 0 { Duration::ZERO } else { PRUNE_WAIT };
        if self.pruning.is_some()
            && let Ok(_permit) = timeout(wait, permits.pruning.acquire()).await
            && let Some(pass) = self.pruning.take()
        {
            let pruned = Box::pin(self.prune_page(pass)).await;
            if pruned.is_err() && indexes_tombstones {
                self.has_tombstones = Some(true);
            }
            pruned?;
        }
        Ok(Step::Worked)
    }

    /// Indexes the next part of the log.
    async fn index_page(&mut self, indexes_tombstones: bool) -> Result<(), Error> {
        // Keep the payloads from being deleted on disk between reading a row and its payload.
        let _pin = self.node.payloads.pin();
        let context = self.context();
        let found = context.read_rows(|_, space| {
            lookups::unindexed(self.shard.snapshot_view().as_ref(), self.keys(space), PAGE)
        });
        let Unindexed { mut progress, from, end, batches } =
            context.check_corruption(found).await?.ok_or_else(interrupted)?;
        let bytes: usize = batches.iter().map(|batch| batch.row.payload.len()).sum();
        let _memory = self.node.memory.force_reserve(bytes);
        let mut pending = PendingRows::default();
        let mut ahead = ReadAhead::of(&batches).reserved();
        for stored in batches {
            let (base_offset, append_time) = (stored.base_offset, stored.row.append_time);
            let records = ahead.batch(&self.context(), stored).await?.records(&STORED_LIMITS)?;
            for record in records {
                let record = record?;
                let offset = Offset(record.offset.cast_unsigned());
                // A record from before the topic was compacted may have no key.
                let Some(key) = record.key.as_deref().filter(|_| offset >= from) else { continue };
                if pending.is_full() {
                    progress = self.advance(progress, offset, mem::take(&mut pending)).await?;
                }
                let deleted_ms = record.value.is_none().then_some(append_time);
                if deleted_ms.is_some() && indexes_tombstones {
                    self.has_tombstones = Some(true);
                }
                let has_row = deleted_ms.is_none() || indexes_tombstones;
                let row = has_row.then_some(LookupRow { offset, base_offset, deleted_ms });
                pending.insert(index_key(key), row);
            }
        }
        self.advance(progress, end, pending).await.map(drop)
    }

    /// Stores the changes of the records below `next`, and returns the new progress.
    async fn advance(
        &self,
        progress: LookupProgress,
        next: Offset,
        pending: PendingRows,
    ) -> Result<LookupProgress, Error> {
        let count = pending.rows.len() as u64;
        let changes = pending.rows.into_iter().map(|(key, row)| RowChange { key, row }).collect();
        let command = IndexLookups { next, changes, ..IndexLookups::new(self.partition, progress) };
        let progress = command.progress();
        self.propose(command).await?;
        self.metrics.updates.inc_by(count);
        Ok(progress)
    }

    /// Deletes the obsolete rows in the next part of the index, or finishes the pass.
    async fn prune_page(&mut self, pass: PrunePass) -> Result<(), Error> {
        let context = self.context();
        // The progress is read first, so the command fails if a row is written after the scan.
        let found = context.read_rows(|view, space| {
            let (state, keys) = (self.state(view, space)?, self.keys(space));
            let all = keys.lookups();
            let rest = pass.last_key.as_ref().map(|key| all.after(&keys.lookup(key)));
            Ok((state, lookups::rows(view, keys, rest.unwrap_or(all), COMMAND)?))
        });
        let (state, mut rows) = context.check_corruption(found).await?;
        // Rows that a move has removed must not count as pruned.
        context.check_hosted([self.partition]).await?;
        let (state, progress) = state.ok_or_else(interrupted)?;
        let mut command = IndexLookups::new(self.partition, progress);
        let Some(checked) = tombstones::check(&self.node, state.topic, &mut rows).await else {
            // Another shard's outage is no failure of this index, so only the pass starts again.
            let pause = PRUNE_PAUSE_MIN.max(Duration::from_millis(pass.kept));
            (self.has_tombstones, self.prune_at) = (Some(true), Instant::now() + pause);
            return Ok(());
        };
        if checked.has_hiding {
            self.recheck_at = Some(Instant::now() + RECHECK_INTERVAL);
        }
        if checked.has_undecided {
            self.has_tombstones = Some(true);
        }
        let Some((last_key, _)) = rows.last() else {
            self.prune_at = Instant::now() + PRUNE_PAUSE_MIN.max(Duration::from_millis(pass.kept));
            if pass.below <= command.pruned_to {
                return Ok(());
            }
            command.pruned_to = pass.below;
            return self.propose(command).await;
        };
        let is_expired =
            |row: &LookupRow| row.deleted_ms.is_none() && row.offset < state.log_start_offset;
        let expired = rows.iter().filter(|(_, row)| is_expired(row)).map(|(key, _)| key);
        let obsolete = expired.chain(&checked.obsolete);
        command.changes = obsolete.map(|key| RowChange { key: key.to_vec(), row: None }).collect();
        let pruned = command.changes.len() as u64;
        if pruned == 0 {
            tokio::task::yield_now().await;
        } else {
            self.propose(command).await?;
            self.metrics.pruned.inc_by(pruned - checked.obsolete.len() as u64);
        }
        let (last_key, kept) = (Some(last_key.clone()), pass.kept + rows.len() as u64 - pruned);
        self.pruning = Some(PrunePass { last_key, kept, ..pass });
        Ok(())
    }

    async fn propose(&self, command: IndexLookups) -> Result<(), Error> {
        let command = Command::IndexLookups(command);
        let reply = Box::pin(self.node.call_partitions_default(self.shard.id(), command)).await?;
        if reply == (Reply::Compacted { applied: true }) { Ok(()) } else { Err(interrupted()) }
    }

    /// Returns the partition's state and the progress of its index, if it has one.
    fn state(
        &self,
        view: &dyn View,
        space: Space,
    ) -> StorageResult<Option<(PartitionState, LookupProgress)>> {
        let state = read::partition(view, space, self.partition)?.filter(PartitionState::is_live);
        Ok(state.and_then(|state| state.lookups.map(|progress| (state, progress))))
    }

    fn keys(&self, space: Space) -> IndexKeys {
        IndexKeys { space, partition: self.partition }
    }

    /// Its reads need no confirmation of the leadership: commands state the progress they assume.
    fn context(&self) -> ReadContext<'_> {
        let (deadline, started) = (self.node.default_deadline(), Instant::now());
        ReadContext { node: &self.node, replica: &self.shard, deadline, started }
    }

    fn set_lag(&mut self, lag: i64) {
        self.metrics.lag.inc_by(lag - mem::replace(&mut self.lag, lag));
    }
}

impl Drop for Indexer {
    fn drop(&mut self) {
        self.set_lag(0);
    }
}

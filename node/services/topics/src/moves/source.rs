//! Performs a move on the leader of its source, up to the catalog's decision.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Node, Routing};
use kontiki_state::Rejection;
use kontiki_state::catalog::{MoveCommand, MoveOutcome, PartitionMove};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::moves::{self, Prepare, Stage, Step};
use kontiki_state::partition::{PartitionState, Reply, read};
use kontiki_state::queue::read as queues;
use kontiki_state::transaction::{TransactionId, read as transactions};
use kontiki_storage::id::LogIndex;
use kontiki_storage::key::Space;
use kontiki_storage::{View, blocking};
use tokio::time::{Instant, sleep, timeout};

use super::copy::Copier;
use super::pace::{Convergence, Pace};
use super::step::{STEP_TIMEOUT, Steps, unexpected};

/// How long a step may take while clients wait for it. It covers an election after a freeze.
const STALL_TIMEOUT: Duration = Duration::from_secs(8);
/// On slow nodes or links, such a step may take this many times as long as recent ones did.
const STALL_FACTOR: u32 = 4;
/// The time from a seal in which new leaders may compare the copies. Each gets the minimum.
const SEALED_RESUME_MAX: Duration = Duration::from_secs(20);
const SEALED_RESUME_MIN: Duration = Duration::from_secs(2);
/// Comparing more batches would only prolong the pause until that limit.
const SEALED_BATCHES_MAX: u64 = 2_000_000;
const OPEN_HOST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a move waits for one transaction.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The limits of the time for which new transactions are held back. The upper one is below the
/// default request timeout of nodes and Kafka clients.
const HOLD_MIN: Duration = Duration::from_secs(4);
const HOLD_MAX: Duration = Duration::from_secs(25);
const RELEASE_GRACE: Duration = Duration::from_millis(500);
const TRANSFER_GRACE: Duration = Duration::from_millis(500);
const CATALOG_POLL: Duration = Duration::from_millis(200);
const TRANSACTIONS_POLL: Duration = Duration::from_millis(10);
/// The number of terms of the source that a node with a stale catalog may still report as the
/// partition's leader epoch.
const EPOCH_GAP: u64 = 1 << 16;

/// A move on the leader of its source.
pub(super) struct Source<'a> {
    pub node: &'a Arc<Node>,
    pub steps: Steps<'a>,
    pub replica: &'a Shard,
    pub record: &'a PartitionMove,
}

/// Returns the reason for canceling a move.
pub(super) fn conflict(reason: impl Into<String>) -> Error {
    Rejection::MoveConflict(reason.into()).into()
}

impl<'a> Source<'a> {
    /// Performs the move and decides it. It must be dropped if the leadership ends. After an error,
    /// the next attempt continues the move.
    pub(super) async fn run(&self) -> Result<PartitionMove, Error> {
        let Steps { partition, number, .. } = self.steps;
        let decision = match Box::pin(self.prepare()).await {
            Ok(epoch_base) => MoveCommand::Commit { partition, number, epoch_base },
            Err(error) if self.can_resume_after(&error).await => {
                tracing::warn!(%partition, %error, "a partition's move was interrupted; resuming");
                return Err(error);
            }
            Err(error) => {
                // A successor fences this attempt, which must not cancel the move then.
                self.reading().confirm_term(self.replica.role().term).await?;
                MoveCommand::Cancel { partition, number, reason: error.detail }
            }
        };
        self.steps.record(decision).await
    }

    /// Whether waiting may help, and harms neither clients, other moves nor a full target.
    async fn can_resume_after(&self, error: &Error) -> bool {
        error.is_retryable()
            && ![Code::DISK_FULL, Code::BATCH_DAMAGED].contains(&error.code)
            && self.state().await.is_ok_and(|state| state.is_live())
    }

    /// Opens the copy that a decision names, without waiting until its leader learns of it.
    pub(super) async fn open_host(&self, decided: &PartitionMove) {
        let Steps { partition, number, .. } = self.steps;
        let PartitionMove { source, target: to, .. } = *self.record;
        match decided.outcome.as_ref().filter(|_| decided.number == number) {
            None => return,
            Some(MoveOutcome::Committed) => {
                tracing::info!(%partition, %source, %to, "moved a partition");
            }
            Some(MoveOutcome::Canceled(reason)) => {
                tracing::info!(%partition, %source, %to, reason, "canceled a partition's move");
            }
        }
        // After a failure, that leader does it.
        drop(timeout(OPEN_HOST_TIMEOUT, self.steps.finish(decided.host(), true)).await);
    }

    /// Leaves equal, frozen copies on both shards. Returns the epoch base of the target's.
    async fn prepare(&self) -> Result<u64, Error> {
        let (partition, target) = (self.steps.partition, self.record.target);
        let tracking = self.node.track_changes(self.replica.id(), partition);
        let earlier = self.read(|view, space| read::partition(view, space, partition)).await?;
        let attempt = self.propose(Step::Begin).await?;
        let state = self.state().await?;
        let epoch_base = state.epoch(self.replica.role().term) + EPOCH_GAP;
        if epoch_base + EPOCH_GAP > i32::MAX as u64 {
            return Err(conflict("the leader epoch would exceed Kafka's limit"));
        }
        let (level, limit) = (self.read(read::level).await?, self.node.options.timers.purge_rows);
        let is_resumed = earlier.is_some_and(|state| state.move_stage().is_some());
        let open = match is_resumed {
            true => Step::Resume { attempt, level, limit },
            false => Step::Open { attempt, level, limit },
        };
        let (is_sealed, started) = (state.is_complete_copy(), Instant::now());
        let steps =
            if is_sealed { Steps { timeout: STALL_TIMEOUT, ..self.steps } } else { self.steps };
        if let Some(prepared) = steps.exhaust(target, open).await? {
            return Ok(prepared);
        }
        let source = (steps, self.reading());
        let mut copier = Copier::new(source, (target, attempt), tracking, &state, is_resumed);
        if let Some((_, Stage::Sealed { since_ms })) = state.move_stage() {
            let paused_ms = self.node.time_ms().saturating_sub(since_ms).max(0).cast_unsigned();
            let left = SEALED_RESUME_MAX.saturating_sub(Duration::from_millis(paused_ms));
            let late =
                || conflict("a new leader could not complete the switch in time: move again");
            if state.batches > SEALED_BATCHES_MAX {
                return Err(late());
            }
            let resumed = timeout(left.max(SEALED_RESUME_MIN), Box::pin(copier.send_all(None)));
            resumed.await.map_err(|_| late())??;
        } else {
            let pace = Pace::new(self.node.copy_bytes_per_second, started.elapsed());
            Box::pin(copier.send_all(Some(pace))).await?;
            Box::pin(self.quiesce(&mut copier)).await?;
            self.propose(Step::Seal).await?;
        }
        // Requests begin to time out after a pause of this length.
        let switch = timeout(STEP_TIMEOUT, Box::pin(self.complete(&mut copier, epoch_base))).await;
        let late = |_| conflict(format!("shard {target} did not complete the switch in time"));
        switch.map_err(late)?.map(|()| epoch_base)
    }

    /// Waits until no transaction names or can add the partition, and the copy has caught up.
    ///
    /// The open transactions show for how long new ones must be held back. A held one is released
    /// after that time, because it may block an open one, for example through another move.
    async fn quiesce(&self, copier: &mut Copier<'_>) -> Result<(), Error> {
        let mut hold = Duration::ZERO;
        loop {
            let started = Instant::now();
            if let Some(id) = self.await_transactions(copier, TRANSACTION_TIMEOUT - hold).await? {
                return Err(still_open(id, TRANSACTION_TIMEOUT));
            }
            let next_hold = (HOLD_MIN + 2 * (hold + started.elapsed())).min(HOLD_MAX);
            converge(copier, Duration::MAX).await?;
            while !self.has_catalog().await {
                sleep(CATALOG_POLL).await;
                converge(copier, Duration::MAX).await?;
            }
            copier.steps.timeout =
                (copier.slowest * STALL_FACTOR).clamp(STALL_TIMEOUT, STEP_TIMEOUT);
            self.propose(Step::Quiesce).await?;
            match self.await_transactions(copier, next_hold).await? {
                Some(id) if hold == HOLD_MAX => return Err(still_open(id, HOLD_MAX)),
                Some(_) => hold = next_hold,
                None if self.has_catalog().await => {
                    self.await_transfer().await?;
                    if converge(copier, copier.steps.timeout).await? {
                        return Ok(());
                    }
                }
                None => {}
            }
            copier.steps.timeout = STEP_TIMEOUT;
            self.propose(Step::Begin).await?;
            // The held requests need time to be repeated.
            sleep(RELEASE_GRACE).await;
        }
    }

    /// Whether the catalog is available. Only its decision can end the pause.
    async fn has_catalog(&self) -> bool {
        self.node.catalog_barrier(Instant::now() + STALL_TIMEOUT).await.is_ok()
    }

    /// Completes the target's copy of the sealed partition.
    async fn complete(&self, copier: &mut Copier<'_>, epoch_base: u64) -> Result<(), Error> {
        if !mutant::is(Mutant::MoveSkipsLastPass) {
            copier.send_changes(true).await?;
        }
        let (partition, sealed) = (self.steps.partition, self.state().await?);
        let digest =
            self.read(|view, space| moves::digest(view, space, partition, &sealed)).await?;
        let (attempt, sequence) = copier.position();
        let prepare = Prepare { attempt, sequence, sealed, epoch_base, digest };
        let (target, step) = (self.record.target, Step::Prepare(Box::new(prepare)));
        copier.steps.propose((target, Routing::Forward), step, Vec::new()).await.map(drop)
    }

    /// Waits for the transactions that name the partition now. Returns one that has not finished.
    async fn await_transactions(
        &self,
        copier: &mut Copier<'_>,
        within: Duration,
    ) -> Result<Option<TransactionId>, Error> {
        if mutant::is(Mutant::MoveIgnoresTransactions) {
            return Ok(None);
        }
        let (partition, deadline) = (self.steps.partition, Instant::now() + within);
        let find = |view: &dyn View, space| {
            blocking::run(|| transactions::parts_naming(view, space, partition))
        };
        for id in self.read(find).await? {
            let status = |view: &dyn View, space| transactions::part(view, space, id);
            while self.read(status).await?.is_some_and(|part| !part.is_finished) {
                if Instant::now() >= deadline {
                    return Ok(Some(id));
                }
                copier.send_changes(false).await?;
                sleep(TRANSACTIONS_POLL).await;
            }
        }
        Ok(None)
    }

    /// Gives a queue's running transfer time to be confirmed. None begins while it is quiescing.
    async fn await_transfer(&self) -> Result<(), Error> {
        let queue = self.read(|view, space| queues::queue(view, space, self.steps.partition));
        if queue.await?.is_some_and(|queue| queue.moving() > 0) {
            sleep(TRANSFER_GRACE).await;
        }
        Ok(())
    }

    /// Applies a step on this replica. Returns its log index.
    async fn propose(&self, step: Step) -> Result<u64, Error> {
        let reply = self.steps.propose((self.replica.id(), Routing::LeaderOnly), step, Vec::new());
        let reply = Box::pin(reply).await?;
        let Reply::MoveStep { index } = reply else { return Err(unexpected(&reply)) };
        self.replica.wait_applied(LogIndex(index)).await;
        Ok(index)
    }

    fn reading(&self) -> ReadContext<'a> {
        let (deadline, started) = (self.node.default_deadline(), Instant::now());
        ReadContext { node: self.node, replica: self.replica, deadline, started }
    }

    async fn read<T>(
        &self,
        read: impl Fn(&dyn View, Space) -> Result<T, kontiki_storage::Error>,
    ) -> Result<T, Error> {
        let reading = self.reading();
        reading.check_corruption(reading.read_rows(read)).await
    }

    async fn state(&self) -> Result<PartitionState, Error> {
        let state = self.read(|view, space| read::partition(view, space, self.steps.partition));
        state.await?.ok_or_else(|| conflict("the topic or queue was deleted"))
    }
}

fn still_open(id: TransactionId, within: Duration) -> Error {
    conflict(format!(
        "transaction {id} did not finish within {within:?}: commit or abort it, and move again"
    ))
}

/// Sends changed rows until another pass would hardly be shorter. Returns `false` if that needs a
/// pass that would begin later than `within`.
async fn converge(copier: &mut Copier<'_>, within: Duration) -> Result<bool, Error> {
    let (mut convergence, started) = (Convergence::default(), Instant::now());
    while started.elapsed() < within {
        if convergence.is_reached(copier.send_changes(false).await?)? {
            return Ok(true);
        }
    }
    Ok(false)
}

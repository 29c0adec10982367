//! Performs a move on the leader of its source, up to the catalog's decision.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Error, Node, Routing};
use kontiki_state::Rejection;
use kontiki_state::catalog::{MoveCommand, MoveOutcome, PartitionMove};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::moves::{self, Prepare, Step};
use kontiki_state::partition::{PartitionState, Reply, read};
use kontiki_state::queue::read as queues;
use kontiki_state::transaction::read as transactions;
use kontiki_storage::id::LogIndex;
use kontiki_storage::key::Space;
use kontiki_storage::{View, blocking};
use tokio::time::{Instant, sleep, timeout};

use super::copy::{Copier, too_busy};
use super::step::{Steps, unexpected};

/// The longest time from the seal to the proposal of the decision.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A pass that is this short is not worth repeating.
const PASS_GOAL: Duration = Duration::from_millis(50);
/// The number of passes after which the last one only has to fit into half of [`PAUSE_MAX`].
const PASSES_MAX: usize = 20;
/// How long a move waits for the transactions that are open when the copy is complete.
const TRANSACTIONS_TIMEOUT: Duration = Duration::from_secs(60);
/// How long new transactions are held back for the remaining ones.
const QUIESCE_MAX: Duration = Duration::from_secs(5);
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
    /// Performs the move and decides it. It must be dropped if the leadership ends.
    pub(super) async fn run(&self) -> Result<PartitionMove, Error> {
        let Steps { partition, number, .. } = self.steps;
        let decision = match Box::pin(self.prepare()).await {
            Ok(epoch_base) => MoveCommand::Commit { partition, number, epoch_base },
            Err(error) => MoveCommand::Cancel { partition, number, reason: error.detail },
        };
        self.steps.record(decision).await
    }

    /// Opens the copy that a decision names, without waiting until its leader learns of it.
    pub(super) async fn open_host(&self, decided: &PartitionMove) {
        let Steps { partition, number, .. } = self.steps;
        let PartitionMove { source, target, .. } = *self.record;
        match decided.outcome.as_ref().filter(|_| decided.number == number) {
            None => return,
            Some(MoveOutcome::Committed) => {
                tracing::info!(%partition, %source, %target, "moved a partition");
            }
            Some(MoveOutcome::Canceled(reason)) => {
                tracing::info!(%partition, %source, %target, reason, "canceled a partition's move");
            }
        }
        // After a failure, that leader does it.
        drop(timeout(PAUSE_MAX, self.steps.finish(decided.host(), true)).await);
    }

    /// Leaves equal, frozen copies on both shards. Returns the epoch base of the target's.
    async fn prepare(&self) -> Result<u64, Error> {
        let (partition, target) = (self.steps.partition, self.record.target);
        let tracking = self.node.track_changes(self.replica.id(), partition);
        let attempt = self.propose(Step::Begin).await?;
        let state = self.state().await?;
        let epoch_base = state.epoch(self.replica.role().term) + EPOCH_GAP;
        if epoch_base + EPOCH_GAP > i32::MAX as u64 {
            return Err(conflict("the leader epoch would exceed Kafka's limit"));
        }
        let (level, limit) = (self.read(read::level).await?, self.node.options.timers.purge_rows);
        self.steps.exhaust(target, Step::Open { attempt, level, limit }).await?;

        let source = (self.steps, self.reading());
        let mut copier = Copier::new(source, (target, attempt), tracking, &state);
        copier.send_all().await?;
        self.await_transactions(&mut copier, TRANSACTIONS_TIMEOUT).await?;
        converge(&mut copier).await?;
        // Only the catalog can end the pause, so wait until it is available.
        while self.node.catalog_barrier(self.node.default_deadline()).await.is_err() {
            sleep(CATALOG_POLL).await;
            converge(&mut copier).await?;
        }
        self.propose(Step::Quiesce).await?;
        let quiesced = timeout(QUIESCE_MAX, async {
            self.await_transactions(&mut copier, QUIESCE_MAX - PAUSE_MAX / 2).await?;
            self.await_transfer().await?;
            converge(&mut copier).await
        });
        quiesced
            .await
            .map_err(|_| conflict(format!("shard {target} is too slow to catch up")))??;

        self.propose(Step::Seal).await?;
        let switch = timeout(PAUSE_MAX, self.complete(&mut copier, attempt, epoch_base)).await;
        let late = |_| {
            conflict(format!("shard {target} did not complete the switch within {PAUSE_MAX:?}"))
        };
        switch.map_err(late)?.map(|()| epoch_base)
    }

    /// Completes the target's copy of the sealed partition.
    async fn complete(
        &self,
        copier: &mut Copier<'_>,
        attempt: u64,
        epoch_base: u64,
    ) -> Result<(), Error> {
        if !mutant::is(Mutant::MoveSkipsLastPass) {
            copier.send_changes(true).await?;
        }
        let (partition, sealed) = (self.steps.partition, self.state().await?);
        let digest =
            self.read(|view, space| moves::digest(view, space, partition, &sealed)).await?;
        let prepare = Prepare { attempt, sequence: copier.sequence(), sealed, epoch_base, digest };
        let (target, step) = (self.record.target, Step::Prepare(Box::new(prepare)));
        self.steps.propose((target, Routing::Forward), step, Vec::new()).await.map(drop)
    }

    /// Waits until the transactions that name the partition now are finished.
    async fn await_transactions(
        &self,
        copier: &mut Copier<'_>,
        within: Duration,
    ) -> Result<(), Error> {
        if mutant::is(Mutant::MoveIgnoresTransactions) {
            return Ok(());
        }
        let (partition, deadline) = (self.steps.partition, Instant::now() + within);
        let find = |view: &dyn View, space| {
            blocking::run(|| transactions::parts_naming(view, space, partition))
        };
        for id in self.read(find).await? {
            let status = |view: &dyn View, space| transactions::part(view, space, id);
            while self.read(status).await?.is_some_and(|part| !part.is_finished) {
                if Instant::now() >= deadline {
                    return Err(conflict(format!(
                        "transaction {id} did not finish within {within:?}: commit or abort it, \
                         and move again"
                    )));
                }
                copier.send_changes(false).await?;
                sleep(TRANSACTIONS_POLL).await;
            }
        }
        Ok(())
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

/// Sends changed rows until another pass would be short.
async fn converge(copier: &mut Copier<'_>) -> Result<(), Error> {
    let mut last = Duration::MAX;
    for _ in 0..PASSES_MAX {
        let started = Instant::now();
        copier.send_changes(false).await?;
        let before = std::mem::replace(&mut last, started.elapsed());
        if last <= PASS_GOAL || before <= last && last <= PAUSE_MAX / 4 {
            return Ok(());
        }
    }
    if last <= PAUSE_MAX / 2 {
        return Ok(());
    }
    Err(too_busy())
}

//! Follows the catalog's moves on the shards that this node leads. A shard never acts on a timeout
//! of its own: only a decision opens or removes a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Error, Tasks};
use kontiki_raft::Shard;
use kontiki_shards::{Node, Routing, check_corruption, while_leader};
use kontiki_state::catalog::{Catalog, MoveCommand, MoveOutcome, PartitionMove};
use kontiki_state::partition::moves::{Stage, Step};
use kontiki_state::partition::read;
use kontiki_storage::id::{PartitionId, ShardId};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use super::source::Source;
use super::step::Steps;

/// How often leaderships are checked while a move is unfinished.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of reports in flight, behind which the decision for a sealed partition waits.
const REPORTS_MAX: usize = 4;
/// Partitions per scan for the markers of deleted ones.
const PAGE: usize = 1_000;

/// The decisions of the moves that this node has performed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Metrics {
    committed: Counter,
    canceled: Counter,
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Partitions and queues that this node has moved to another shard";
        broker.register("partition_moves", help, self.committed.clone());
        let help = "Moves of partitions and queues that this node began and that were canceled";
        broker.register("partition_moves_canceled", help, self.canceled.clone());
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    /// A shard copies one partition at a time.
    Copy(ShardId),
    Finish(ShardId, PartitionId),
}

pub(crate) async fn run(node: &Arc<Node>, metrics: &Metrics) {
    let (mut tasks, mut running) = (Tasks::<Job>::default(), BTreeSet::new());
    let (mut versions, reports) = (node.catalog.watch(), Arc::new(Semaphore::new(REPORTS_MAX)));
    loop {
        let moves: Vec<(PartitionId, PartitionMove)> = node
            .catalog
            .read(|catalog| catalog.unfinished_moves().map(|(id, it)| (id, it.clone())).collect());
        let is_idle = moves.is_empty();
        let led = if is_idle { Vec::new() } else { node.led_shards() };
        for (job, (replica, partition, record)) in jobs(node, &led, &moves, &running) {
            running.insert(job);
            let (node, metrics, record) = (Arc::clone(node), metrics.clone(), record.clone());
            let (replica, reports) = (replica.clone(), Arc::clone(&reports));
            let task = async move {
                let steps = Steps::new(&node, partition, record.number);
                let source = Source { node: &node, steps, replica: &replica, record: &record };
                let work = async {
                    match job {
                        Job::Copy(_) => Box::pin(perform(&source, &metrics)).await,
                        Job::Finish(shard, _) => finish(steps, shard, &record, &reports).await,
                    }
                };
                if let Some(Err(error)) = while_leader(&replica, Box::pin(work)).await {
                    tracing::debug!(%partition, %error, "a step of a move failed; retrying");
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
                job
            };
            tasks.spawn("move", Box::pin(task));
        }
        tokio::select! {
            biased;
            job = tasks.join_next() => drop(running.remove(&job)),
            _ = versions.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if !is_idle => {}
        }
    }
}

/// Returns the jobs to start on the `led` shards.
fn jobs<'a>(
    node: &Node,
    led: &'a [Shard],
    moves: &'a [(PartitionId, PartitionMove)],
    running: &BTreeSet<Job>,
) -> BTreeMap<Job, (&'a Shard, PartitionId, &'a PartitionMove)> {
    let mut jobs = BTreeMap::new();
    for replica in led {
        let shard = replica.id();
        for (partition, record) in moves {
            if record.outcome.is_some() && record.unreported.contains(&shard) {
                jobs.insert(Job::Finish(shard, *partition), (replica, *partition, record));
            }
        }
        if running.contains(&Job::Copy(shard)) {
            continue;
        }
        // A move that holds clients back comes first, and one that would wait for its target last.
        let is_down = |to| node.router.leader(to).is_none() || node.router.shortfall(to).is_some();
        let rank = |(id, record): &&(PartitionId, PartitionMove)| {
            let (view, space) = replica.view();
            let state = read::partition(view.as_ref(), space, *id).ok().flatten();
            let stage = state.and_then(|state| state.move_stage());
            let is_open = matches!(stage, None | Some((_, Stage::Copying)));
            (is_open, is_down(record.target), stage.is_none(), record.started_ms)
        };
        let undecided = moves.iter().filter(|(_, it)| it.outcome.is_none() && it.source == shard);
        let next = undecided.min_by_key(rank);
        jobs.extend(next.map(|(id, record)| (Job::Copy(shard), (replica, *id, record))));
    }
    jobs.retain(|job, _| !running.contains(job));
    jobs
}

/// Performs a move until the catalog has decided it, at this node's or an operator's request.
async fn perform(source: &Source<'_>, metrics: &Metrics) -> Result<(), Error> {
    let Steps { node, partition, number, .. } = source.steps;
    let decided = tokio::select! {
        biased;
        decided = source.run() => Some(decided?),
        () = await_catalog(node, partition, |it| it.decided() >= number) => {
            node.catalog.read(|catalog| catalog.partition_move(partition).cloned())
        }
    };
    let Some(decided) = decided else { return Ok(()) };
    let is_committed = decided.outcome == Some(MoveOutcome::Committed);
    if is_committed { &metrics.committed } else { &metrics.canceled }.inc();
    source.open_host(&decided).await;
    await_catalog(node, partition, |it| it.decided() >= number).await;
    Ok(())
}

async fn finish(
    steps: Steps<'_>,
    shard: ShardId,
    record: &PartitionMove,
    reports: &Semaphore,
) -> Result<(), Error> {
    let Steps { node, partition, number, .. } = steps;
    // A salvage can invalidate the target's copy until the applied `Prepare` is on disk. The source
    // then has the only complete copy, from which `kontiki recover` can restore the partition.
    if shard != record.target
        && record.host() == record.target
        && record.unreported.contains(&record.target)
    {
        steps.finish(record.target, true).await?;
    }
    steps.finish(shard, record.host() == shard).await?;
    let permit = reports.acquire().await;
    steps.record(MoveCommand::Finished { partition, number, shard }).await?;
    drop(permit);
    await_catalog(node, partition, |it| it.number > number || !it.unreported.contains(&shard))
        .await;
    Ok(())
}

/// Waits until this node's catalog shows that the partition is gone, or its last move `is_done`.
/// A job that ended earlier would be started again.
async fn await_catalog(
    node: &Node,
    partition: PartitionId,
    is_done: impl Fn(&PartitionMove) -> bool,
) {
    let mut versions = node.catalog.watch();
    while !node.catalog.read(|catalog| catalog.partition_move(partition).is_none_or(&is_done)) {
        // This cannot fail, because the node owns the sender.
        let _ = versions.changed().await;
    }
}

/// Removes what moves have left on a shard of partitions that are deleted by now: their markers,
/// and copies that a delayed step has begun.
pub(crate) async fn remove_markers(node: &Node, shard: &Shard) {
    let mut after = None;
    loop {
        let (view, space) = shard.view();
        let page = read::partitions(view.as_ref(), space, after, PAGE);
        drop(view);
        let Some(page) = check_corruption(shard, page).await else { return };
        let Some((last, _)) = page.last() else { return };
        after = Some(*last);
        let is_purged = |id| node.catalog.read(|catalog: &Catalog| catalog.is_purged(id));
        for (partition, _) in page.iter().filter(|(id, state)| state.is_moving() && is_purged(*id))
        {
            let steps = Steps::new(node, *partition, u64::MAX);
            let removed = async {
                steps.finish(shard.id(), false).await?;
                steps.propose((shard.id(), Routing::Forward), Step::Forget, Vec::new()).await
            };
            if let Err(error) = Box::pin(removed).await {
                tracing::debug!(%partition, %error, "failed to remove a move's marker; retrying");
                return;
            }
        }
        tokio::task::yield_now().await;
    }
}

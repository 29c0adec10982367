//! An operator's requests: start, list and cancel moves, and rebalance. They only change the
//! catalog; the leader of each source shard performs the moves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{StreamExt as _, iter};
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::wire::call;
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::Rejection;
use kontiki_state::catalog::{
    Catalog, Command, MoveCommand, MoveOutcome, PARTITION_MOVES_MAX, PartitionMove,
    PartitionPlacement, Reply, Topic,
};
use kontiki_storage::id::{NodeId, PartitionId, ShardId};
use tokio::time::Instant;

use super::plan::{self, Mobility, Partition, Survey};
use crate::create::unexpected_reply;
use crate::entity::Entity;
use crate::{CONCURRENT_PROPOSALS, Topics};

/// The stored reason of a move that an operator has canceled.
const OPERATOR_REASON: &str = "an operator requested it";
/// Time after which the sizes that a plan needs count as unknown.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a list omits sizes and progress. Operators list moves during outages too.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of partitions in one request for sizes.
const SIZES_PER_REQUEST_MAX: usize = 4_096;

/// The limits on the targets of moves.
#[derive(Debug, Clone, Default)]
pub struct Capacity {
    /// The bytes that each node can accept; negative if it accepts no partition. Other nodes have
    /// no known limit.
    pub room_bytes: BTreeMap<NodeId, i64>,
    /// The shards without a leader. They are targets only on request.
    pub unavailable: BTreeSet<ShardId>,
}

/// A request to move one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MoveRequest {
    /// Name of the topic, queue or event store.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// The target; `None` selects the least loaded other shard.
    pub shard: Option<ShardId>,
    /// Whether to return the move without starting it.
    pub dry_run: bool,
}

/// The state of a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveState {
    /// The move is not recorded in the catalog.
    Planned,
    /// The move is not decided yet.
    Running,
    /// The target hosts the partition.
    Moved,
    /// The source keeps the partition, for this reason.
    Canceled(String),
}

/// A move, as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveReport {
    /// Name of the topic, queue or event store.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// Whether the topic is a queue.
    pub is_queue: bool,
    /// Counts the partition's moves from 1.
    pub number: u64,
    /// The shard that the partition leaves.
    pub source: ShardId,
    /// The shard that the partition moves to.
    pub target: ShardId,
    /// The state.
    pub state: MoveState,
    /// Whether the move is decided, and both shards have cleaned up.
    pub is_finished: bool,
    /// The start, in milliseconds since 1970; 0 if the move is only planned.
    pub started_ms: i64,
    /// The size of the partition's records, if it is known.
    pub size_bytes: Option<u64>,
    /// The bytes that the target has received, if the copy is in progress.
    pub copied_bytes: Option<u64>,
    id: PartitionId,
}

/// The result of a rebalance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionRebalance {
    /// The moves that were started, or planned in a dry run.
    pub moves: Vec<MoveReport>,
    /// The number of planned moves that were not started.
    pub deferred: usize,
    /// The shards that the plan leaves out, because their load is unknown.
    pub unavailable_shards: Vec<ShardId>,
    /// The shards that lacked the space for a partition.
    pub full_shards: Vec<ShardId>,
}

impl MoveReport {
    /// Whether an operator has canceled the move.
    pub fn is_canceled_by_operator(&self) -> bool {
        matches!(&self.state, MoveState::Canceled(reason) if reason == OPERATOR_REASON)
    }

    /// Describes the next move of a partition, unless its topic is purged.
    fn planned(catalog: &Catalog, id: PartitionId, target: ShardId) -> Option<Self> {
        let at = catalog.partition(id)?;
        let topic = catalog.topic(at.topic)?;
        Some(Self {
            topic: topic.name.clone(),
            partition: at.index,
            is_queue: topic.queue.is_some(),
            number: topic.moves.get(&id).map_or(0, |last| last.number) + 1,
            source: at.shard,
            target,
            state: MoveState::Planned,
            is_finished: false,
            started_ms: 0,
            size_bytes: None,
            copied_bytes: None,
            id,
        })
    }

    /// Describes the last move of a partition.
    fn last(catalog: &Catalog, id: PartitionId) -> Option<Self> {
        let record = catalog.partition_move(id)?;
        Some(Self::planned(catalog, id, record.target)?.updated(record))
    }

    fn updated(self, record: &PartitionMove) -> Self {
        let state = match &record.outcome {
            None => MoveState::Running,
            Some(MoveOutcome::Committed) => MoveState::Moved,
            Some(MoveOutcome::Canceled(reason)) => MoveState::Canceled(reason.clone()),
        };
        let PartitionMove { number, source, target, started_ms, .. } = *record;
        let is_finished = record.is_finished();
        Self { number, source, target, state, is_finished, started_ms, ..self }
    }
}

impl Topics {
    /// Starts a move. Returns the running move if there is one to the same target, and `None` if
    /// the partition is already there.
    ///
    /// # Errors
    /// The partition or the target does not exist, another move is unfinished, the target lacks the
    /// space, or the source or the catalog is unavailable.
    #[boxed]
    pub async fn move_partition(
        &self,
        request: &MoveRequest,
        capacity: Capacity,
    ) -> Result<Option<MoveReport>, Error> {
        let MoveRequest { topic, partition, shard, dry_run } = request;
        let at = self.placements(topic, Some(*partition)).await?[0];
        if let Some(shard) = shard {
            self.node.catalog.read(|catalog| check_target(catalog, *shard))?;
        }
        let last = self.node.catalog.read(|catalog| MoveReport::last(catalog, at.partition));
        match last.filter(|last| !last.is_finished) {
            Some(last) => return join(last, *shard).map(Some),
            None if *shard == Some(at.shard) => return Ok(None),
            None => {}
        }
        let (target, size_bytes) = Box::pin(self.choose_target(at, *shard, capacity)).await?;
        let planned = |catalog: &Catalog| MoveReport::planned(catalog, at.partition, target);
        let planned = self.node.catalog.read(planned).ok_or_else(|| Error::unknown_topic(topic))?;
        let planned = MoveReport { source: at.shard, size_bytes, ..planned };
        if *dry_run { Ok(Some(planned)) } else { self.begin(planned).await.map(Some) }
    }

    /// Returns the last move of each partition of `topic`, or else all unfinished moves.
    ///
    /// # Errors
    /// The topic does not exist, or is named while the catalog is unavailable.
    #[boxed]
    pub async fn list_moves(&self, topic: Option<&str>) -> Result<Vec<MoveReport>, Error> {
        let mut moves = match topic {
            Some(topic) => self.last_moves(topic, None).await?,
            None => {
                // A stale list is better than none.
                let _ = self.node.catalog_barrier(Instant::now() + PROGRESS_TIMEOUT).await;
                self.unfinished_moves()
            }
        };
        let running = moves.iter().filter(|it| it.state == MoveState::Running);
        let (sources, targets): (Vec<_>, Vec<_>) =
            running.map(|it| ((it.source, it.id), (it.target, it.id))).unzip();
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        let copies = iter(targets).map(|(target, id)| async move {
            let read = self.node.read_shard(target, call::CopiedBytes(id.0), deadline);
            (id, Box::pin(read).await.ok().and_then(|(bytes, _)| bytes))
        });
        let copies = copies.buffer_unordered(self.node.options.topics.partitions_at_once);
        let (sizes, copied) =
            tokio::join!(self.bytes_of(sources, deadline), copies.collect::<BTreeMap<_, _>>());
        for report in &mut moves {
            report.size_bytes = sizes.get(&report.id).copied();
            report.copied_bytes = copied.get(&report.id).copied().flatten();
        }
        Ok(moves)
    }

    /// Returns the unfinished moves in this node's copy of the catalog, without their progress.
    pub fn unfinished_moves(&self) -> Vec<MoveReport> {
        self.node.catalog.read(|catalog| {
            catalog.unfinished_moves().filter_map(|(id, _)| MoveReport::last(catalog, id)).collect()
        })
    }

    /// Cancels the running moves of a partition, a topic or the cluster, and returns their new
    /// states.
    #[boxed]
    pub async fn cancel_moves(
        &self,
        topic: Option<&str>,
        partition: Option<u32>,
        dry_run: bool,
    ) -> Result<Vec<MoveReport>, Error> {
        let mut moves = match (topic, partition) {
            (Some(topic), _) => self.last_moves(topic, partition).await?,
            (None, Some(number)) => {
                return Err(Error::invalid("partition", number, "none without a topic"));
            }
            (None, None) => {
                self.node.catalog_barrier(self.node.default_deadline()).await?;
                self.unfinished_moves()
            }
        };
        moves.retain(|report| report.state == MoveState::Running);
        if dry_run {
            return Ok(moves);
        }
        let deadline = self.node.default_deadline();
        let cancellations = iter(moves).map(|report| {
            let (partition, number, reason) = (report.id, report.number, OPERATOR_REASON.into());
            self.propose_move(report, MoveCommand::Cancel { partition, number, reason }, deadline)
        });
        let results: Vec<_> = cancellations.buffered(CONCURRENT_PROPOSALS).collect().await;
        // Deleting a topic has canceled its moves.
        let is_deleted = |error: &Error| error.kind == Kind::NotFound;
        results.into_iter().filter(|result| !result.as_ref().is_err_and(is_deleted)).collect()
    }

    /// Starts the moves that distribute the partitions evenly over the shards.
    ///
    /// # Errors
    /// The catalog is unavailable. Some moves may have started.
    #[boxed]
    pub async fn rebalance_partitions(
        &self,
        capacity: Capacity,
        dry_run: bool,
    ) -> Result<PartitionRebalance, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let (survey, ids) = Box::pin(self.survey(capacity, |_, _| true)).await;
        let plan = plan::rebalance(&survey);
        let mut result = self.node.catalog.read(|catalog| {
            let free = PARTITION_MOVES_MAX.saturating_sub(catalog.unfinished_moves().count());
            let moves = plan.moves.iter().take(free).filter_map(|&(index, target)| {
                let Partition { shard: source, bytes: size_bytes, .. } = survey.partitions[index];
                let planned = MoveReport::planned(catalog, ids[index], target)?;
                Some(MoveReport { source, size_bytes, ..planned })
            });
            let omitted = catalog.serving_shards().filter(|it| !survey.shards.contains_key(it));
            PartitionRebalance {
                moves: moves.collect(),
                deferred: plan.moves.len().saturating_sub(free),
                unavailable_shards: omitted.collect(),
                full_shards: plan.full_shards.clone(),
            }
        });
        if dry_run {
            return Ok(result);
        }
        let begun = iter(std::mem::take(&mut result.moves)).map(|planned| self.begin(planned));
        let mut begun = begun.buffered(CONCURRENT_PROPOSALS);
        while let Some(begun) = begun.next().await {
            match begun {
                Ok(report) => result.moves.push(report),
                // Another request has moved or deleted the partition since the survey.
                Err(error) if error.kind == Kind::Conflict => result.deferred += 1,
                Err(error) if error.kind == Kind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(result)
    }

    /// Returns the current placement of one partition of a topic, or of all.
    async fn placements(
        &self,
        name: &str,
        partition: Option<u32>,
    ) -> Result<Vec<PartitionPlacement>, Error> {
        let select = |topic: &Topic| {
            let Some(number) = partition else { return Ok(topic.partitions.clone()) };
            let count = topic.partitions.len();
            let found = topic.partitions.get(number as usize).map(|at| vec![*at]);
            found.ok_or_else(|| Error::unknown_partition(name, number, count))
        };
        self.node.with_current_topic(name, self.node.default_deadline(), select).await?
    }

    async fn last_moves(
        &self,
        topic: &str,
        partition: Option<u32>,
    ) -> Result<Vec<MoveReport>, Error> {
        let placements = self.placements(topic, partition).await?;
        Ok(self.node.catalog.read(|catalog| {
            placements.iter().filter_map(|at| MoveReport::last(catalog, at.partition)).collect()
        }))
    }

    /// Returns the requested or best target that has space for a partition, and its size.
    async fn choose_target(
        &self,
        at: PartitionPlacement,
        requested: Option<ShardId>,
        mut capacity: Capacity,
    ) -> Result<(ShardId, Option<u64>), Error> {
        capacity.unavailable.retain(|shard| requested.is_none() && *shard != at.shard);
        // A requested target needs only the check for space.
        let is_relevant = |id: PartitionId, mobility: Mobility| {
            requested.is_none() || id == at.partition || mobility == Mobility::Arriving
        };
        let (survey, ids) = self.survey(capacity, is_relevant).await;
        let found = ids.iter().position(|id| *id == at.partition).map(|it| survey.partitions[it]);
        let Some(partition @ Partition { bytes: Some(bytes), .. }) = found else {
            let detail = format!("shard {} did not report the partition's size: retry", at.shard);
            return Err(Error::new(Kind::Unavailable, Code::NO_LEADER, detail));
        };
        let mut targets = plan::targets(&survey, &partition).into_iter();
        let target = targets.find(|shard| requested.is_none_or(|it| it == *shard));
        target.map(|target| (target, Some(bytes))).ok_or_else(|| match requested {
            Some(shard) => conflict(format!(
                "a node of shard {shard} lacks the space for {bytes} bytes: free space, or choose \
                 another shard"
            )),
            None => conflict(format!(
                "no other shard is available and has space for {bytes} bytes: check `kontiki \
                 cluster health`, or add shards"
            )),
        })
    }

    /// Returns the planner's input for the relevant partitions, and their ids in the same order.
    async fn survey(
        &self,
        capacity: Capacity,
        is_relevant: impl Fn(PartitionId, Mobility) -> bool,
    ) -> (Survey, Vec<PartitionId>) {
        let Capacity { room_bytes, unavailable } = capacity;
        let (shards, mut found) =
            self.node.catalog.read(|catalog| (shard_nodes(catalog), partitions(catalog)));
        found.retain(|(at, partition)| is_relevant(at.partition, partition.mobility));
        let mut survey = Survey { shards, room_bytes, partitions: Vec::new() };
        survey.shards.retain(|shard, _| !unavailable.contains(shard));
        let hosts = found.iter().map(|(at, _)| (at.shard, at.partition));
        let hosts = hosts.filter(|(shard, _)| !unavailable.contains(shard)).collect();
        let sizes = self.bytes_of(hosts, Instant::now() + SURVEY_TIMEOUT).await;
        let mut has_reported: BTreeMap<ShardId, bool> = BTreeMap::new();
        for (at, partition) in &found {
            let bytes = sizes.get(&at.partition).copied();
            *has_reported.entry(at.shard).or_default() |= bytes.is_some();
            survey.partitions.push(Partition { bytes, ..*partition });
        }
        // A shard that has reported no size would look empty, and attract partitions.
        survey.shards.retain(|shard, _| has_reported.get(shard) != Some(&false));
        (survey, found.iter().map(|(at, _)| at.partition).collect())
    }

    /// Returns the sizes that the partitions' shards report before `deadline`.
    async fn bytes_of(
        &self,
        partitions: Vec<(ShardId, PartitionId)>,
        deadline: Instant,
    ) -> BTreeMap<PartitionId, u64> {
        let mut by_shard: BTreeMap<ShardId, Vec<PartitionId>> = BTreeMap::new();
        for (shard, id) in partitions {
            by_shard.entry(shard).or_default().push(id);
        }
        let mut requests = Vec::new();
        for (shard, ids) in by_shard {
            requests.extend(ids.chunks(SIZES_PER_REQUEST_MAX).map(|ids| (shard, ids.to_vec())));
        }
        let reads = iter(requests).map(|(shard, ids)| async move {
            let sizes = self.read_sizes(shard, &ids, deadline).await.unwrap_or_default();
            let sizes = ids.into_iter().zip(sizes);
            Vec::from_iter(sizes.filter_map(|(id, size)| Some((id, size.ok()?.bytes))))
        });
        let reads = reads.buffer_unordered(self.node.options.topics.partitions_at_once);
        reads.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    async fn begin(&self, planned: MoveReport) -> Result<MoveReport, Error> {
        let MoveReport { id: partition, source, target, number, .. } = planned;
        let command = MoveCommand::Begin { partition, source, target, number };
        self.propose_move(planned, command, self.node.default_deadline()).await
    }

    async fn propose_move(
        &self,
        report: MoveReport,
        command: MoveCommand,
        deadline: Instant,
    ) -> Result<MoveReport, Error> {
        let command = Command::Move(command);
        let proposal = self.node.propose_to_catalog(command, RetryPolicy::Always, deadline);
        let named = |error| Entity::new(report.is_queue).named(&report.topic, error);
        let reply = Box::pin(proposal).await.into_result().map_err(named)?;
        let Reply::Move(record) = reply else { return Err(unexpected_reply(&report.topic)) };
        Ok(report.updated(&record))
    }
}

fn conflict(detail: String) -> Error {
    Rejection::MoveConflict(detail).into()
}

/// Checks a requested target like the catalog does, so that a dry run fails in the same cases.
fn check_target(catalog: &Catalog, shard: ShardId) -> Result<(), Error> {
    if catalog.is_starting(shard) {
        return Err(conflict(format!("shard {shard} is still starting: retry later")));
    }
    if catalog.serving_shards().any(|serving| serving == shard) {
        return Ok(());
    }
    let detail = format!("data shard {shard} does not exist: see `kontiki cluster describe`");
    Err(Error::new(Kind::NotFound, Code::UNKNOWN_SHARD, detail))
}

/// Returns an unfinished move if it satisfies a request for the target `requested`.
fn join(last: MoveReport, requested: Option<ShardId>) -> Result<MoveReport, Error> {
    let MoveReport { source, target, .. } = last;
    let problem = match last.state {
        MoveState::Running if requested.is_none() => return Ok(last),
        MoveState::Running | MoveState::Moved if requested == Some(target) => return Ok(last),
        MoveState::Planned | MoveState::Running => {
            format!("the partition is moving to shard {target}: wait, or cancel that move")
        }
        MoveState::Moved | MoveState::Canceled(_) => format!(
            "shards {source} and {target} have not finished the partition's last move: retry later"
        ),
    };
    Err(conflict(problem))
}

/// Returns the serving data shards, and the nodes that have or are getting their replicas.
fn shard_nodes(catalog: &Catalog) -> BTreeMap<ShardId, Vec<NodeId>> {
    let nodes = |shard| Some((shard, catalog.placement(shard)?.desired_nodes()));
    catalog.serving_shards().filter_map(nodes).collect()
}

/// Returns the current placement of all partitions, and the planner's view of them without sizes.
fn partitions(catalog: &Catalog) -> Vec<(PartitionPlacement, Partition)> {
    let mut all = Vec::new();
    for topic in catalog.active_topics() {
        let is_temporary = topic.queue.as_ref().is_some_and(|it| it.exclusive || it.auto_delete);
        for at in &topic.partitions {
            let unfinished = topic.moves.get(&at.partition).filter(|last| !last.is_finished());
            let (shard, mobility) = match unfinished {
                Some(last) if last.outcome.is_none() => (last.target, Mobility::Arriving),
                None if !is_temporary => (at.shard, Mobility::Movable),
                Some(_) | None => (at.shard, Mobility::Fixed),
            };
            all.push((*at, Partition { topic: topic.topic, shard, bytes: None, mobility }));
        }
    }
    all
}

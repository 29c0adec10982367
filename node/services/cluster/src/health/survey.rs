//! Polls the status of all nodes and their replicas, and tracks how long nodes have been
//! unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_proto::node::{Fitness, StatusRequest, StatusResponse};
use kontiki_raft::{CopyProgress, Shard};
use kontiki_state::catalog::{DiskId, NodeState};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Cluster;
use crate::lag::Lag;

/// The latest status report of each node.
pub(crate) type Reports = BTreeMap<NodeId, Arc<StatusResponse>>;

/// Once one node has sent its status report, each further report is awaited only this long (longer
/// on slow networks).
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(500);

/// The replicas of a node whose last report is older than this count as unavailable, even if it is
/// connected. The age includes the time that the node took to respond.
const REPORT_TTL: Duration = Duration::from_secs(10);

/// The cached status reports of the other nodes.
#[derive(Default)]
pub(crate) struct Survey {
    /// Each report with the time of its request.
    reports: Mutex<BTreeMap<NodeId, (Instant, Arc<StatusResponse>)>>,
    unreachable: Mutex<BTreeMap<NodeId, i64>>,
    /// The disk id that this node had when a peer reported it as removed.
    removed: Mutex<Option<DiskId>>,
}

impl Survey {
    /// Returns the fitness in each cached report, with the time of the report's request.
    pub(crate) fn fitness_reports(&self) -> Vec<(NodeId, (Instant, Fitness))> {
        let reports = self.reports.lock();
        let fitness = |report: &StatusResponse| report.fitness.clone().unwrap_or_default();
        reports.iter().map(|(node, (at, report))| (*node, (*at, fitness(report)))).collect()
    }
}

/// The status of every node in the cluster, as seen by this node.
pub(crate) struct ClusterView {
    /// The node that collected these status reports.
    pub(crate) observer: NodeId,
    /// The status reports of all reachable nodes, including this one.
    pub(crate) reports: Reports,
    /// The time at which each unreachable node became unreachable, in milliseconds since 1970.
    pub(crate) unreachable: BTreeMap<NodeId, i64>,
}

impl Cluster {
    /// Requests a status report from every reachable node, without waiting long for slow ones:
    /// the other replicas of their shards report on them too.
    pub(super) async fn poll_peers(&self) {
        self.poll_peers_within(STRAGGLER_TIMEOUT.max(self.0.raft.round_trips(2))).await;
    }

    /// Returns the nodes whose cached report is older than `since`.
    pub(super) fn silent_since(&self, since: Instant) -> Vec<NodeId> {
        let known = self.known_nodes();
        let reports = self.0.health.survey.reports.lock();
        let silent =
            reports.iter().filter(|(node, (at, _))| *at < since && known.contains_key(node));
        silent.map(|(node, _)| *node).collect()
    }

    /// Like [`poll_peers`](Self::poll_peers). After the first report, awaits each further one for
    /// at most `patience`.
    pub(super) async fn poll_peers_within(&self, patience: Duration) {
        let mut timeout = self.0.options.call_timeout();
        let requests =
            self.connected_peers().map(|(node, address)| self.poll_peer(node, address, timeout));
        let mut requests: FuturesUnordered<_> = requests.collect();
        while let Ok(Some((_, has_responded))) =
            tokio::time::timeout(timeout, requests.next()).await
        {
            if has_responded {
                timeout = timeout.min(patience);
            }
        }
    }

    /// Polls each node periodically, so that a slow one has time to respond and delays no other.
    /// Never returns.
    pub(super) async fn keep_polling(&self) {
        let (mut requests, mut pending) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let idle = self.connected_peers().filter(|(node, _)| pending.insert(*node));
            requests.extend(idle.map(|(node, address)| self.poll_peer(node, address, REPORT_TTL)));
            let next = Instant::now() + self.health_interval() * 2;
            while let Ok(Some((node, _))) = tokio::time::timeout_at(next, requests.next()).await {
                pending.remove(&node);
            }
            tokio::time::sleep_until(next).await;
        }
    }

    /// Requests a node's report, and caches it. Returns the node, and whether it has responded.
    async fn poll_peer(&self, node: NodeId, address: String, timeout: Duration) -> (NodeId, bool) {
        let (disk, sent_at) = (self.disk(), Instant::now());
        let request = StatusRequest { from_node: self.0.node.0, disk: disk.0.to_vec().into() };
        let mut peer = self.member_peer(node, &address);
        let Ok(Ok(response)) = tokio::time::timeout(timeout, peer.status(request)).await else {
            return (node, false);
        };
        let report = response.into_inner();
        let survey = &self.0.health.survey;
        if report.removed {
            *survey.removed.lock() = Some(disk);
        }
        let mut reports = survey.reports.lock();
        let sender = NodeId(report.node_id);
        if reports.get(&sender).is_none_or(|(at, _)| *at <= sent_at) {
            reports.insert(sender, (sent_at, Arc::new(report)));
        }
        (node, true)
    }

    /// Polls the other nodes, and returns one of `nodes` whose replica of `shard` may await the
    /// repair of a batch. A connected node that does not respond counts too.
    pub(crate) async fn find_unrepaired(
        &self,
        shard: ShardId,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let since = Instant::now();
        self.poll_peers_within(self.0.options.call_timeout()).await;
        let reports = self.0.health.survey.reports.lock();
        nodes.into_iter().find(|node| match reports.get(node) {
            _ if *node == self.0.node => self.0.raft.awaits_repair(shard),
            Some((at, report)) if *at >= since => {
                report.shards.iter().any(|it| it.shard == shard.0 && it.awaits_repair)
            }
            Some(_) | None => self.0.raft.reachable(*node),
        })
    }

    /// Whether a peer has reported that this node, with its current disk, was removed.
    pub(crate) fn is_reported_removed(&self) -> bool {
        let removed = &self.0.health.survey.removed;
        *removed.lock() == Some(self.disk())
    }

    /// Whether `is` holds for the status that the catalog's leader reported for its catalog
    /// replica.
    pub(crate) fn catalog_leader_reports(
        &self,
        is: impl FnOnce(&status_response::Shard) -> bool,
    ) -> bool {
        let view = self.view();
        let leaders = super::leaders::leaders(&view.reports);
        leaders.get(&ShardId::CATALOG).and_then(|leadership| leadership.status).is_some_and(is)
    }

    /// Whether another node has reported that this node is registered in the catalog with a
    /// different disk id.
    pub(crate) fn is_reported_with_other_disk(&self) -> bool {
        self.view().reports.values().any(|report| report.other_disk)
    }

    /// Returns this node's view of the cluster, built from the cached status reports of the nodes.
    pub(super) fn view(&self) -> ClusterView {
        let survey = &self.0.health.survey;
        let (now, observer) = (Instant::now(), self.0.node);
        let mut reports: Reports = {
            let mut all = survey.reports.lock();
            all.retain(|node, (at, _)| {
                now.saturating_duration_since(*at) < REPORT_TTL && self.0.raft.reachable(*node)
            });
            all.iter().map(|(node, (_, report))| (*node, Arc::clone(report))).collect()
        };
        reports.insert(observer, Arc::new(self.own_report()));
        let (known, time_ms) = (self.known_nodes(), self.0.raft.time_ms());
        let mut unreachable = survey.unreachable.lock();
        unreachable.retain(|node, _| known.contains_key(node) && !reports.contains_key(node));
        for node in known.into_keys().filter(|node| !reports.contains_key(node)) {
            unreachable.entry(node).or_insert(time_ms);
        }
        ClusterView { observer, reports, unreachable: unreachable.clone() }
    }

    /// Handles a peer's status request: returns the state of this node and its replicas.
    pub fn status_for(&self, request: &StatusRequest) -> StatusResponse {
        let removed = self.with_catalog(|catalog| {
            catalog.node(NodeId(request.from_node)).is_some_and(|node| {
                node.state == NodeState::Removed && node.spec.disk.0[..] == request.disk[..]
            })
        });
        let other_disk = self.with_catalog(|catalog| {
            let node = catalog.node(NodeId(request.from_node));
            node.is_some_and(|node| node.spec.disk.0[..] != request.disk[..])
        });
        StatusResponse { removed, other_disk, ..self.own_report() }
    }

    fn own_report(&self) -> StatusResponse {
        let disk = *self.0.raft.watch_disk().borrow();
        let stats = self.0.shards.payloads.stats();
        let known = |bytes: u64| if bytes == u64::MAX { 0 } else { bytes };
        // Read this before the replicas, so that one that opens in between is not taken for lost.
        let opening = !self.0.started.load(Ordering::Acquire) && self.cluster_id().is_some();
        let shards = self.0.raft.shards();
        self.0.applied.sample(&shards);
        let unreachable = self.known_nodes().into_keys().filter(|it| !self.0.raft.reachable(*it));
        let waiting_moves = self.0.autopilot.lock().waiting.clone();
        let shortages = self.0.health.shortages.lock().report();
        StatusResponse {
            node_id: self.0.node.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            shards: shards.iter().map(|shard| self.shard_report(shard)).collect(),
            free_bytes: known(disk.free.min(stats.free_bytes)),
            total_bytes: known(stats.total_bytes),
            low_disk: disk.low,
            removed: false,
            other_disk: false,
            disk_stalled: self.0.raft.is_disk_stalled(),
            opening,
            disk_full: disk.free < self.0.free_bytes_append_min,
            damaged_batches: super::damage::report(self.0.raft.damaged_batches()),
            unreachable_nodes: unreachable.map(|node| node.0).collect(),
            waiting_moves,
            shortages,
            fitness: Some(self.advertised_fitness()),
            keyless_issuers: self.0.health.issuers().1,
            unenforced_rules: self.0.health.unenforced_rules.get().map_or(0, |it| it() as u64),
        }
    }

    fn shard_report(&self, shard: &Shard) -> status_response::Shard {
        let status = shard.status();
        let leads = status.leader == Some(status.replica) && status.ready;
        let role = match (leads, status.has_quorum) {
            (false, _) => Role::Follower,
            (true, true) => Role::Leader,
            (true, false) => Role::LeaderWithoutQuorum,
        };
        let lag = |voter: &ReplicaId| {
            // The match index of a follower outlasts its connection.
            let is_linked = self.0.raft.reachable(voter.node());
            let lag = if is_linked { self.lag_of(shard, &status, *voter) } else { Lag::UNKNOWN };
            status_response::Lag { entries: lag.entries, caught_up: lag.is_caught_up() }
        };
        let lags = if leads { status.voters.iter().map(lag).collect() } else { Vec::new() };
        let copy = |copy: CopyProgress| status_response::CopyProgress {
            to: copy.to.0,
            sent_bytes: copy.sent_bytes,
            remaining_bytes: copy.remaining_bytes,
        };
        let ids =
            |replicas: Vec<ReplicaId>| replicas.into_iter().map(|replica| replica.0).collect();
        let size_bytes = self.0.autopilot.lock().sizes.get(&status.shard).copied();
        status_response::Shard {
            shard: status.shard.0,
            replica: status.replica.0,
            leader: status.leader.map_or(0, |leader| leader.0),
            term: status.term,
            last_index: status.last.0,
            applied_index: status.applied.0,
            voters: ids(status.voters),
            learners: ids(status.learners),
            failed: status.failed,
            role: role.into(),
            lags,
            copies: shard.copies().into_iter().map(copy).collect(),
            incomplete: shard.is_incomplete(),
            awaits_repair: self.0.raft.awaits_repair(shard.id()),
            size_bytes,
            halted_index: shard.halted_at().filter(|_| status.failed).map(|index| index.0),
        }
    }
}

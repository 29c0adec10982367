//! Faults that try to get a new leader elected while the old one still serves reads under its
//! lease: follower restarts, leadership transfers and leader removals.

use std::collections::BTreeSet;

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;

use super::members::require_idle_operator;
use super::{DEFAULTS, Fault, FaultKind};
use crate::cluster::{AdminCommand, Cluster, StopMode, host};
use crate::history::Ms;

const LEASES: FaultKind = FaultKind { leases: true, ..DEFAULTS };

/// A fault in which a follower restarts, and so forgets that the leader's lease is still running.
pub const RESTART_IN_LEASE: FaultKind = FaultKind {
    name: "restart-in-lease",
    description: "some nodes lose contact with the leader and start an election; a follower that \
            rejected their vote requests restarts within the leader's lease and is cut off from \
            the leader too",
    duration_ms: (5_000, 8_000),
    create: |rng| Box::new(RestartInLease { rng, pending: None }),
    ..LEASES
};

struct RestartInLease {
    rng: SmallRng,
    pending: Option<PendingRestart>,
}

struct PendingRestart {
    shard: u32,
    leader: u32,
    /// The followers that the leader can still reach, and needs for its quorum.
    followers: Vec<u32>,
    /// The time at which one of `followers` restarts.
    at: Ms,
    cut: Option<PendingCut>,
}

/// The isolation of the other followers from the leader.
struct PendingCut {
    rivals: Vec<u32>,
    is_one_way: bool,
    at: Ms,
}

/// The time for which the writers are cut off before the followers are.
const QUIET_MS: Ms = 300;

impl PendingRestart {
    fn isolate_rivals(&mut self, cluster: &mut Cluster, number: usize) {
        let Some(cut) = self.cut.take_if(|cut| cluster.now() >= cut.at) else { return };
        cluster.heal_links(number);
        for rival in &cut.rivals {
            cluster.cut(&host(self.leader), &host(*rival), number);
            if !cut.is_one_way {
                cluster.cut(&host(*rival), &host(self.leader), number);
            }
        }
        // Keep writes from reaching the leader. The isolated followers' logs then stay up to date,
        // so they can win an election.
        for writer in cluster.writer_hosts() {
            for node in self.followers.iter().chain([&self.leader]) {
                cluster.cut(&writer, &host(*node), number);
            }
        }
    }
}

impl Fault for RestartInLease {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let ShardVoters { shard, leader, mut others } = pick_shard(cluster, &mut self.rng)?;
        if !cluster.may_impair(leader) {
            return Err("too many nodes would be impaired".to_owned());
        }
        others.shuffle(&mut self.rng);
        others.truncate(others.len().div_ceil(2));
        cluster.impair(leader, number);
        let is_one_way = self.rng.random_bool(0.3);
        let rivals: Vec<u32> =
            cluster.members().filter(|node| *node != leader && !others.contains(node)).collect();
        // A follower that lacks an entry which was in flight at the cut cannot win an election.
        let members: Vec<u32> = cluster.members().collect();
        for writer in cluster.writer_hosts() {
            members.iter().for_each(|node| cluster.cut(&writer, &host(*node), number));
        }
        let cut_at = cluster.now() + QUIET_MS;
        // Schedule the restart for when the isolated followers start an election: after the
        // leader's lease and their election timeout.
        let raft = &cluster.params.raft;
        let at = cut_at + 2 * raft.election_timeout_ms_max + raft.heartbeat_ms + 200;
        let detail =
            format!("shard {shard}: leader n{leader} reaches {others:?} but not {rivals:?}");
        let cut = Some(PendingCut { rivals, is_one_way, at: cut_at });
        self.pending = Some(PendingRestart { shard, leader, followers: others, at, cut });
        Ok(detail)
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        if let Some(pending) = &mut self.pending {
            pending.isolate_rivals(cluster, number);
        }
        let Some(pending) = self.pending.take_if(|pending| cluster.now() >= pending.at) else {
            return;
        };
        let PendingRestart { shard, leader, followers, .. } = pending;
        let node = followers[0];
        if cluster.leader(shard) != Some(leader) || !cluster.running_nodes().any(|up| up == node) {
            cluster.record_event(
                Some(number),
                "restart-in-lease",
                "leader changed or follower is down",
            );
            return;
        }
        for follower in followers {
            cluster.cut(&host(leader), &host(follower), number);
            cluster.cut(&host(follower), &host(leader), number);
        }
        cluster.impair(node, number);
        cluster.stop(node, StopMode::Killed);
        let delay_ms_max = cluster.params.raft.election_timeout_ms_min / 5;
        cluster.start_at(node, cluster.now() + self.rng.random_range(1..=delay_ms_max));
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// A leader transfers its leadership and never learns the outcome.
pub const UNHEARD_TRANSFER: FaultKind = FaultKind {
    name: "unheard-transfer",
    description: "a leader transfers its leadership and receives no more messages from peers",
    duration_ms: (1_500, 3_000),
    create: |rng| Box::new(UnconfirmedTransfer { rng }),
    ..LEASES
};

struct UnconfirmedTransfer {
    rng: SmallRng,
}

impl Fault for UnconfirmedTransfer {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        let ShardVoters { shard, leader, others } = pick_shard(cluster, &mut self.rng)?;
        if !cluster.may_impair(leader) {
            return Err("too many nodes would be impaired".to_owned());
        }
        cluster.impair(leader, number);
        let nodes: Vec<u32> = cluster.members().filter(|node| *node != leader).collect();
        for node in nodes {
            cluster.cut(&host(node), &host(leader), number);
        }
        let to = others[self.rng.random_range(0..others.len())];
        cluster.operator.command(AdminCommand::Transfer { shard, to, through: Some(leader) });
        Ok(format!("shard {shard}: n{leader} to n{to}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// A shard is moved away from its leader, and a second move is requested before the first one
/// completes.
pub const LEADER_REMOVED: FaultKind = FaultKind {
    name: "leader-removed",
    description: "a shard is moved off its leader's node, and moved again before that completes",
    duration_ms: (1_500, 4_000),
    create: |rng| Box::new(LeaderRemoved { rng, in_progress: None }),
    ..LEASES
};

struct LeaderRemoved {
    rng: SmallRng,
    in_progress: Option<ShardVoters>,
}

impl LeaderRemoved {
    fn request_move(
        &mut self,
        cluster: &Cluster,
        shard: u32,
        leader: u32,
    ) -> Result<Vec<u32>, String> {
        let mut nodes: Vec<u32> = cluster.members().filter(|node| *node != leader).collect();
        let replica_count = cluster.params.cluster.replication_factor as usize;
        if nodes.len() < replica_count {
            return Err("too few nodes to move the shard off its leader's node".to_owned());
        }
        nodes.shuffle(&mut self.rng);
        nodes.truncate(replica_count);
        cluster.operator.command(AdminCommand::MoveShard { shard, nodes: nodes.clone() });
        Ok(nodes)
    }
}

impl Fault for LeaderRemoved {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        let group = pick_shard(cluster, &mut self.rng)?;
        let nodes = self.request_move(cluster, group.shard, group.leader)?;
        let detail = format!("shard {} from n{} to {nodes:?}", group.shard, group.leader);
        self.in_progress = Some(group);
        Ok(detail)
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        let changes = |group: &mut ShardVoters| {
            let voters = voters(cluster, group.leader, group.shard);
            let known = group.others.iter().chain([&group.leader]).copied().collect();
            !voters.is_empty() && voters != known
        };
        let Some(group) = self.in_progress.take_if(changes) else { return };
        if let Ok(nodes) = self.request_move(cluster, group.shard, group.leader) {
            let detail = format!("shard {} moved to {nodes:?} instead", group.shard);
            cluster.record_event(Some(number), "leader-removed", &detail);
        }
    }
}

/// A shard, its leader's node, and the nodes of its other voters.
pub(super) struct ShardVoters {
    pub(super) shard: u32,
    pub(super) leader: u32,
    pub(super) others: Vec<u32>,
}

/// Picks a random shard (the catalog 10% of the time). Fails if it has no leader or no other voter.
pub(super) fn pick_shard(cluster: &Cluster, rng: &mut SmallRng) -> Result<ShardVoters, String> {
    let shards = cluster.shards;
    let shard = if rng.random_bool(0.1) { 0 } else { rng.random_range(1..=shards) };
    let leader = cluster.leader(shard).ok_or("the shard has no leader")?;
    let mut others = voters(cluster, leader, shard);
    others.remove(&leader);
    if others.is_empty() {
        return Err("the shard has only one replica".to_owned());
    }
    Ok(ShardVoters { shard, leader, others: others.into_iter().collect() })
}

/// Returns the nodes of a shard's voters, as known to `node`.
fn voters(cluster: &Cluster, node: u32, shard: u32) -> BTreeSet<u32> {
    let statuses = cluster.nodes[&node].broker().map(|broker| broker.shard_statuses());
    let status = statuses.into_iter().flatten().find(|status| status.shard.0 == shard);
    status.into_iter().flat_map(|status| status.voters).map(|voter| voter.node().0).collect()
}

//! Faults that delay some writes of a connection, so that later ones could overtake them.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::leases::{ShardVoters, pick_shard};
use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{AdminCommand, Blackhole, Cluster, Direction, Scope};
use crate::history::Ms;

/// A leader's lease lapses repeatedly, but too briefly for an election.
pub const LATE_FOLLOWERS: FaultKind = FaultKind {
    name: "late-followers",
    description: "the responses to a node repeatedly arrive just after its leader leases expire",
    create: |rng| Box::new(LateFollowers { rng, node: 0, from: 0 }),
    ..DEFAULTS
};

/// The time by which a delay exceeds the lease.
const LAPSE_MS: Ms = 60;
/// The time between two delays.
const PUNCTUAL_MS: Ms = 300;

struct LateFollowers {
    rng: SmallRng,
    node: u32,
    from: Ms,
}

impl Fault for LateFollowers {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        (self.node, self.from) = (pick_victim(cluster, &mut self.rng)?, cluster.now());
        cluster.impair(self.node, number);
        Ok(format!("n{}", self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        let late_ms = cluster.params.raft.election_timeout_ms_max + LAPSE_MS;
        let phase_ms = (cluster.now() - self.from) % (late_ms + PUNCTUAL_MS);
        if phase_ms == 0 {
            let (scope, direction) = (Scope::All, Direction::Inbound);
            // A node that is late alone gives up its leaderships, so a run that allows no election
            // delays all nodes.
            let others = cluster.members().filter(|it| *it != self.node);
            let others = Vec::from_iter(others.filter(|_| cluster.params.keeps_leaders));
            for node in others.into_iter().chain([self.node]) {
                cluster.block(Blackhole { node, scope, direction }, number);
            }
        } else if phase_ms == late_ms {
            cluster.heal_links(number);
        }
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// A leader transfers its leadership while commands wait for its disk.
pub const SLOW_HANDOVER: FaultKind = FaultKind {
    name: "slow-handover",
    description: "a leader whose syncs take 0.4 to 0.9 seconds transfers its leadership",
    membership: true,
    duration_ms: (2_500, 4_500),
    create: |rng| Box::new(SlowHandover { rng, node: 0, transfers: Transfers::default() }),
    ..DEFAULTS
};

struct SlowHandover {
    rng: SmallRng,
    node: u32,
    transfers: Transfers,
}

impl Fault for SlowHandover {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let (shard, leader, to) = impair_leader(cluster, &mut self.rng, number)?;
        self.node = leader;
        let sync_ms = self.rng.random_range(400..900);
        cluster.nodes[&leader].set_sync_ms(sync_ms);
        self.transfers.add(cluster.now() + self.rng.random_range(300..1_500), shard, leader, to);
        Ok(format!("shard {shard}: n{leader} to n{to}, syncs take {sync_ms} ms"))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        self.transfers.request_due(cluster);
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].set_sync_ms(cluster.params.sync_ms);
    }
}

/// Forwarded writes reach a leader only after they were resent to its successor.
pub const RETURNING_LEADER: FaultKind = FaultKind {
    name: "returning-leader",
    description: "requests forwarded to a leader arrive after it has lost and regained leadership",
    membership: true,
    duration_ms: (2_500, 3_500),
    create: |rng| Box::new(ReturningLeader { rng, transfers: Transfers::default() }),
    ..DEFAULTS
};

struct ReturningLeader {
    rng: SmallRng,
    transfers: Transfers,
}

impl Fault for ReturningLeader {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let (shard, leader, to) = impair_leader(cluster, &mut self.rng, number)?;
        let (scope, direction) = (Scope::Dedicated, Direction::Inbound);
        cluster.block(Blackhole { node: leader, scope, direction }, number);
        self.transfers.add(cluster.now() + 200, shard, leader, to);
        self.transfers.add(cluster.now() + 1_800, shard, to, leader);
        Ok(format!("shard {shard}: n{leader} to n{to} and back"))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        self.transfers.request_due(cluster);
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// Counts a random shard's leader as impaired. Returns the shard, its leader and another voter.
fn impair_leader(
    cluster: &mut Cluster,
    rng: &mut SmallRng,
    number: usize,
) -> Result<(u32, u32, u32), String> {
    let ShardVoters { shard, leader, others } = pick_shard(cluster, rng)?;
    if !cluster.may_impair(leader) {
        return Err("too many nodes would be impaired".to_owned());
    }
    cluster.impair(leader, number);
    Ok((shard, leader, *others.choose(rng).expect("the shard has another voter")))
}

/// Planned leadership transfers, in the order of their times.
#[derive(Default)]
struct Transfers(Vec<(Ms, AdminCommand)>);

impl Transfers {
    fn add(&mut self, at: Ms, shard: u32, from: u32, to: u32) {
        self.0.push((at, AdminCommand::Transfer { shard, to, through: Some(from) }));
    }

    fn request_due(&mut self, cluster: &Cluster) {
        let is_due = self.0.first().is_some_and(|(at, _)| cluster.now() >= *at);
        if is_due && !cluster.operator.is_busy() {
            cluster.operator.command(self.0.remove(0).1);
        }
    }
}

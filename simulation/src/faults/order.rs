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
            cluster.block(Blackhole { node: self.node, scope, direction }, number);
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
    create: |rng| Box::new(SlowHandover { rng, node: 0, transfer: None }),
    ..DEFAULTS
};

struct SlowHandover {
    rng: SmallRng,
    node: u32,
    transfer: Option<(Ms, AdminCommand)>,
}

impl Fault for SlowHandover {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let ShardVoters { shard, leader, others } = pick_shard(cluster, &mut self.rng)?;
        if !cluster.may_impair(leader) {
            return Err("too many nodes would be impaired".to_owned());
        }
        self.node = leader;
        cluster.impair(leader, number);
        let sync_ms = self.rng.random_range(400..900);
        cluster.nodes[&leader].set_sync_ms(sync_ms);
        let to = *others.choose(&mut self.rng).expect("the shard has another voter");
        let at = cluster.now() + self.rng.random_range(300..1_500);
        self.transfer = Some((at, AdminCommand::Transfer { shard, to, through: None }));
        Ok(format!("shard {shard}: n{leader} to n{to}, syncs take {sync_ms} ms"))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        let is_due = |at: Ms| cluster.now() >= at && !cluster.operator.is_busy();
        if let Some((_, transfer)) = self.transfer.take_if(|(at, _)| is_due(*at)) {
            cluster.operator.command(transfer);
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].set_sync_ms(cluster.params.sync_ms);
    }
}

//! The steps of the scenarios in which work must move away from an unfit node, or must stay.

use std::time::Duration;

use kontiki_broker::cluster::ProblemKind;
use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{ActiveScenario, SHARD, Scenario, set_latency};
use crate::check::ReplicaEvent;
use crate::cluster::{Cluster, host};
use crate::history::Ms;

/// The time after which an isolated node must have begun to send its clients elsewhere.
const ISOLATION_BOUND_MS: Ms = 8_000;
/// The delay of a segment that TCP has to retransmit. turmoil itself never retransmits.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// Injects the fault, and returns the nodes that it hits.
pub(super) fn inject(
    cluster: &mut Cluster,
    scenario: Scenario,
    leader: u32,
    followers: &[u32],
    number: usize,
) -> Vec<u32> {
    let (follower, other) = (followers[0], followers[1]);
    let mut cut = |from, to| cluster.cut(&host(from), &host(to), number);
    if scenario == Scenario::CutLink || scenario == Scenario::OneWayLink {
        // The followers are in random order, so this comparison is a coin toss.
        let (from, to) = if follower < other { (leader, follower) } else { (follower, leader) };
        cut(from, to);
        if scenario == Scenario::CutLink {
            cut(to, from);
        }
        return vec![leader, follower];
    }
    if scenario == Scenario::IsolatedLeader {
        cluster.cut_between(&[leader], followers, number);
    } else if scenario == Scenario::SlowLeader {
        cluster.nodes[&leader].set_sync_ms(400);
    } else if scenario == Scenario::SlowDisks {
        cluster.members().for_each(|node| cluster.nodes[&node].set_sync_ms(150));
        return Vec::new();
    }
    vec![leader]
}

fn reports(cluster: &Cluster, node: u32, kind: ProblemKind) -> bool {
    let overview = cluster.nodes[&node].broker().map(|broker| broker.overview());
    overview.is_some_and(|it| it.problems.iter().any(|problem| problem.kind == kind))
}

impl ActiveScenario {
    /// Continues a lossy network, and checks that only an isolated node sends its clients away.
    pub(super) fn poll_fitness(&mut self, cluster: &mut Cluster, rng: &mut SmallRng) {
        if self.scenario == Scenario::LossyLeader {
            let latency = rng.random_bool(0.4).then_some(RETRANSMISSION);
            set_latency(cluster, self.victims[0], latency);
        }
        let is_due = cluster.now() >= self.record.from + ISOLATION_BOUND_MS;
        let is_wrong = |node: &u32| {
            let is_isolated = reports(cluster, *node, ProblemKind::Isolated);
            if self.scenario == Scenario::IsolatedLeader && self.victims.contains(node) {
                is_due && !is_isolated
            } else {
                is_isolated && self.record.sound_nodes.contains(node)
            }
        };
        if let Some(node) = cluster.members().find(is_wrong).filter(|_| self.misses.is_empty()) {
            self.misses.push(format!("n{node} misjudged its isolation at {} ms", cluster.now()));
        }
    }

    /// Checks the leaders and the health reports at the end of the fault, and ends a slowness.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other scenarios expect no finding")]
    pub(super) fn release_fitness(&mut self, cluster: &mut Cluster) {
        let finding = match self.scenario {
            Scenario::CutLink | Scenario::OneWayLink => Some(ProblemKind::LinkDown),
            Scenario::SlowLeader | Scenario::LossyLeader => Some(ProblemKind::SlowNode),
            Scenario::SlowDisks => None,
            _ => return,
        };
        // One handover, and returns to the preferred node before and after it.
        let changes_max = if finding.is_some() { 3 } else { 0 };
        let changes = self.leader_changes(cluster);
        if changes > changes_max {
            self.misses.push(format!("the leader changed {changes} times"));
        }
        // Of the two ends of a cut link, the one with the higher id is demoted.
        let demoted = self.victims.iter().max();
        for shard in [0, SHARD] {
            if let Some(leader) = cluster.leader(shard).filter(|it| demoted == Some(it)) {
                self.misses.push(format!("n{leader} still leads shard {shard}"));
            }
        }
        for node in cluster.members().collect::<Vec<_>>() {
            for kind in [ProblemKind::LinkDown, ProblemKind::SlowNode] {
                if reports(cluster, node, kind) != (finding == Some(kind)) {
                    self.misses.push(format!("the health of n{node} is wrong about {kind:?}"));
                }
            }
            cluster.nodes[&node].set_sync_ms(cluster.params.sync_ms);
            set_latency(cluster, node, None);
        }
    }

    fn leader_changes(&self, cluster: &Cluster) -> usize {
        let probes = cluster.probes.lock();
        let since = probes.iter().filter(|it| it.shard == SHARD && it.at > self.record.from);
        since.filter(|probe| matches!(probe.deed, ReplicaEvent::Leads { .. })).count()
    }
}

//! Turns a node's evidence into its verdict on itself, without I/O or a clock.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::Fitness;
use kontiki_proto::node::fitness::Slowness;
use kontiki_shards::Isolation;
use kontiki_state::mutant::{self, Mutant};

use super::Rank;
use super::evidence::Evidence;

/// Both ends of a cut link are demoted if it has no relay after this time and a few round trips.
const RELAY_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The facts of a judgment that only the node itself knows.
pub(super) struct Conditions {
    /// The time since the last judgment.
    pub(super) elapsed: Duration,
    /// The interval at which the other nodes' reports arrive.
    pub(super) report_interval: Duration,
    /// How long a connected node may currently be silent; see `raft.leader_patience_ms`.
    pub(super) patience: Duration,
    pub(super) slowness: Option<Slowness>,
    pub(super) has_catalog_lease: bool,
    /// Whether the node leads a data shard that has a quorum.
    pub(super) leads_data_quorum: bool,
    /// With logins, every request needs the catalog.
    pub(super) has_logins: bool,
    /// A node that lacks CPU time cannot tell silent peers from responses that it has not read.
    pub(super) lacks_cpu: bool,
}

/// The result of a judgment, and the timers that it passes to the next one.
#[derive(Default)]
pub(super) struct Verdict {
    /// The node's report, without its measurements.
    pub(super) own: Fitness,
    pub(super) isolation: Isolation,
    /// The nodes that give up their leaderships because they are slow.
    pub(super) slow_nodes: Vec<u32>,
    /// The relays to request, by the far ends of their links.
    pub(super) relays: BTreeMap<u32, u32>,
    /// The demoted ends of relayed links, and the peers that this node reaches through a relay.
    relayed_nodes: Vec<u32>,
    /// The nodes to which this one has no working link, although it may still be connected.
    lost_nodes: Vec<u32>,
    /// The time for which the link to each of these nodes has been cut.
    cuts: BTreeMap<u32, Duration>,
    /// The time for which the node has been cut off, and the shortest patience during that time.
    cut_off: Option<(Duration, Duration)>,
}

impl Verdict {
    /// Returns the verdict that follows this one.
    pub(super) fn next(&self, evidence: &Evidence<'_>, conditions: &Conditions) -> Self {
        let in_minority = evidence.is_in_minority();
        let own = Fitness {
            slowness: conditions.slowness,
            in_minority,
            stopping: self.own.stopping,
            others_have_quorum: in_minority && evidence.has_seen_other_quorum(),
            ..Fitness::default()
        };
        let mut next = Self { own, lost_nodes: evidence.lost_nodes(), ..Self::default() };
        let awaits_relay = next.judge_cuts(self, evidence, conditions);
        next.judge_isolation(self, evidence, conditions, awaits_relay);
        next.judge_demotions(evidence);
        next
    }

    /// Chooses a relay for each cut link, and finds the links that got none in time. Returns
    /// whether a relay may still be connecting.
    fn judge_cuts(&mut self, last: &Self, evidence: &Evidence<'_>, now: &Conditions) -> bool {
        if mutant::is(Mutant::LeadWhilePartlyCut) {
            return false;
        }
        let timeout = RELAY_TIMEOUT + Duration::from_millis(6 * evidence.round_trip_max_ms);
        let mut awaits_relay = false;
        for node in evidence.cut_nodes() {
            let age = last.cuts.get(&node).map_or(Duration::ZERO, |age| *age + now.elapsed);
            self.cuts.insert(node, age);
            if let Some(relay) = evidence.relay_to(node) {
                awaits_relay |= age < timeout;
                // One observation may stem from a link that is being reopened, or from a pause.
                self.relays.extend((!age.is_zero()).then_some((node, relay)));
            }
            // A cut that only the other end sees also ends here only with its next report.
            let delay = now.report_interval * u32::from(evidence.is_direct_to(node));
            if age >= timeout + delay && evidence.is_reached_by_majority(node) {
                self.own.cut_nodes.push(node);
            }
        }
        awaits_relay
    }

    /// Decides which clients this node sends elsewhere.
    fn judge_isolation(
        &mut self,
        last: &Self,
        evidence: &Evidence<'_>,
        now: &Conditions,
        awaits_relay: bool,
    ) {
        // A lease ends no isolation, because it may end with the catalog's next change of leader.
        let was_isolated = last.isolation != Isolation::None;
        let is_served = now.has_catalog_lease && !was_isolated;
        if !self.own.in_minority || is_served || !evidence.others_have_quorum() {
            return;
        }
        // The patience grows with earlier delays, so a slow node waits longer. It also grows when
        // the lost links time out, which must not prolong the wait.
        let (age, patience) = last.cut_off.unwrap_or((Duration::ZERO, now.patience));
        let (age, patience) = (age + now.elapsed, patience.min(now.patience));
        self.cut_off = (!now.lacks_cpu).then_some((age, patience));
        let is_due = !now.lacks_cpu && age >= patience && !awaits_relay;
        if is_due || was_isolated {
            let can_serve = !now.has_logins && now.leads_data_quorum;
            self.isolation = if can_serve { Isolation::Partial } else { Isolation::Full };
        }
    }

    /// Finds the nodes that give up their leaderships for slowness or relayed links.
    fn judge_demotions(&mut self, evidence: &Evidence<'_>) {
        self.slow_nodes = evidence.slow_nodes(self.own.slowness);
        self.relayed_nodes = evidence.relayed_nodes(&self.slow_nodes);
        self.own.demoted =
            self.slow_nodes.iter().chain(&self.relayed_nodes).any(|node| *node == evidence.node);
        // A peer that hears other nodes may choose differently. If this node thought better of it
        // than it does itself, the two would pass leaderships back and forth.
        for (node, _, report) in evidence.recent().filter(|(.., report)| report.demoted) {
            if report.slowness.is_none() {
                self.relayed_nodes.push(node);
            } else if !self.slow_nodes.contains(&node) {
                self.slow_nodes.push(node);
            }
        }
        // Handing over to the other end would leave as much to relay.
        let relayed = evidence.own.links.iter().filter(|link| link.relayed);
        self.relayed_nodes.extend(relayed.map(|link| link.node));
    }

    /// Returns the fitness to lead of a connected node, from its recent report.
    pub(super) fn rank(&self, node: u32, report: &Fitness, is_low_on_disk: bool) -> Rank {
        if report.stopping || self.lost_nodes.contains(&node) {
            Rank::Unavailable
        } else if report.in_minority {
            Rank::InMinority
        } else if is_low_on_disk {
            Rank::LowDisk
        } else if !report.cut_nodes.is_empty() {
            Rank::PartlyConnected(report.cut_nodes.len())
        } else if self.slow_nodes.contains(&node) {
            Rank::Slow
        } else if self.relayed_nodes.contains(&node) {
            Rank::Relayed
        } else {
            Rank::Fit
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_has_demoted_itself_gets_no_better_rank_from_this_node() {
        let rank = |peer: Fitness| {
            let evidence = Evidence {
                node: 1,
                members: [1, 2, 3].into(),
                catalog_voters: vec![1, 2, 3],
                own: &Fitness::default(),
                peers: [(2, (0, &peer))].into(),
                round_trip_max_ms: 0,
            };
            // This node has been slow for longer, and only one of three may be demoted for that.
            let own = Fitness { slowness: Some(Slowness::default()), ..Fitness::default() };
            let mut verdict = Verdict { own, ..Verdict::default() };
            verdict.judge_demotions(&evidence);
            assert!(verdict.own.demoted);
            verdict.rank(2, &peer, false)
        };
        let slowness = Some(Slowness { since_ms: 1, ..Slowness::default() });
        assert_eq!(rank(Fitness { slowness, ..Fitness::default() }), Rank::Fit);
        assert_eq!(rank(Fitness { slowness, demoted: true, ..Fitness::default() }), Rank::Slow);
        assert_eq!(rank(Fitness { demoted: true, ..Fitness::default() }), Rank::Relayed);
    }
}

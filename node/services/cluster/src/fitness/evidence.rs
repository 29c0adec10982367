//! Compares this node's measurements with those of the other nodes, without I/O or a clock.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_proto::node::Fitness;
use kontiki_proto::node::fitness::{Link, Slowness};

/// An older report no longer describes its node.
pub(super) const REPORT_TTL_MS: u64 = 10_000;
/// A link that has been silent for this long does not work.
const SILENCE_MAX_MS: u64 = 3_000;
/// When a node fails, its last responses to two others are at most this far apart.
const POLL_MARGIN_MS: u64 = 1_500;
/// A disk is slow beyond this multiple of the usual delay plus this margin in milliseconds.
const SLOW_DISK: (u64, u64) = (3, 50);
/// The same for a network. TCP retransmits a segment after 200 ms at the earliest.
const SLOW_NETWORK: (u64, u64) = (2, 100);

/// The measurements from which a node judges itself.
pub(super) struct Evidence<'a> {
    pub(super) node: u32,
    pub(super) members: BTreeSet<u32>,
    pub(super) catalog_voters: Vec<u32>,
    pub(super) own: &'a Fitness,
    /// The last report of each other member, with its age in milliseconds.
    pub(super) peers: BTreeMap<u32, (u64, &'a Fitness)>,
    /// The setting `raft.round_trip_ms_max`. A distance that the operator expects is no fault.
    pub(super) round_trip_max_ms: u64,
}

fn link_to(report: &Fitness, node: u32) -> Option<&Link> {
    report.links.iter().find(|link| link.node == node)
}

/// Returns the delay that both ends of a link measure. `report` is that of the far end. A slow
/// network delays both, whereas a node's pauses show only at the other end.
fn mutual_delay_ms(from: u32, link: &Link, report: Option<&Fitness>) -> u64 {
    let inbound = report.and_then(|report| link_to(report, from));
    inbound.map_or(link.delay_ms, |inbound| inbound.delay_ms.min(link.delay_ms))
}

/// Whether a link has been silent for so long that it does not work.
pub(crate) fn is_silent(link: &Link) -> bool {
    link.silence_ms >= SILENCE_MAX_MS
}

fn has_quorum(voters: &[u32], is_in: impl Fn(u32) -> bool) -> bool {
    voters.iter().filter(|voter| is_in(**voter)).count() * 2 > voters.len()
}

fn is_slow(delay_ms: u64, usual_ms: u64, (factor, margin_ms): (u64, u64)) -> bool {
    delay_ms > usual_ms.saturating_mul(factor).saturating_add(margin_ms)
}

impl Evidence<'_> {
    /// Returns each peer that has a recent report, with the report's age and the report.
    pub(super) fn recent(&self) -> impl Iterator<Item = (u32, u64, &Fitness)> {
        let recent = self.peers.iter().filter(|(_, (age_ms, _))| *age_ms < REPORT_TTL_MS);
        recent.map(|(node, (age_ms, report))| (*node, *age_ms, *report))
    }

    /// Returns a report's links to members. Removed nodes stay connected for a while.
    fn links<'r>(&self, report: &'r Fitness) -> impl Iterator<Item = &'r Link> {
        report.links.iter().filter(|link| self.members.contains(&link.node))
    }

    fn is_majority(&self, nodes: usize) -> bool {
        nodes * 2 > self.members.len()
    }

    fn minority(&self) -> usize {
        self.members.len().saturating_sub(1) / 2
    }

    /// Returns for how long a peer has reported that it gets no response from `to`.
    fn reported_silence_ms(&self, from: u32, to: u32) -> Option<u64> {
        let (_, age_ms, report) = self.recent().find(|(node, ..)| *node == from)?;
        Some(link_to(report, to).filter(|it| is_silent(it))?.silence_ms + age_ms)
    }

    /// Returns for how long one of this node's links has failed in either direction.
    fn outage_ms(&self, link: &Link) -> Option<u64> {
        // On a new connection, the peer's report may predate the repair.
        let inbound = link.round_trip_ms.and(self.reported_silence_ms(link.node, self.node));
        inbound.max(is_silent(link).then_some(link.silence_ms))
    }

    /// Returns the members to which this node has no working link.
    pub(super) fn lost_nodes(&self) -> Vec<u32> {
        let failed = self.links(self.own).filter(|link| self.outage_ms(link).is_some());
        failed.map(|link| link.node).collect()
    }

    /// Returns for how long this node's link to `node` has failed in either direction.
    fn outage_to_ms(&self, node: u32) -> Option<u64> {
        self.outage_ms(link_to(self.own, node)?)
    }

    /// Returns this node and the members to which it has working links.
    fn heard_nodes(&self) -> Vec<u32> {
        self.members.iter().copied().filter(|node| self.outage_to_ms(*node).is_none()).collect()
    }

    /// Whether this node has no working links to a quorum of the catalog's voters. In a majority
    /// of the nodes, that counts only if other nodes probably have that quorum.
    pub(super) fn is_in_minority(&self) -> bool {
        let heard = self.heard_nodes();
        heard.len() < self.members.len()
            && !has_quorum(&self.catalog_voters, |voter| heard.contains(&voter))
            && (!self.is_majority(heard.len()) || self.others_have_quorum())
    }

    /// Counts the peers that have had a good link to `target` since this node's has failed.
    fn reaching(&self, target: u32) -> usize {
        let Some(outage_ms) = self.outage_to_ms(target) else { return 0 };
        self.recent().filter(|peer| self.reaches(*peer, target, outage_ms)).count()
    }

    /// Returns the nodes to which this node has no working link, although a peer has one.
    pub(super) fn cut_nodes(&self) -> Vec<u32> {
        self.members.iter().copied().filter(|node| self.reaching(*node) > 0).collect()
    }

    /// Whether a lost node and the peers that reach it are a majority. Otherwise the fault is on
    /// its side, and must not demote this node.
    pub(super) fn is_reached_by_majority(&self, target: u32) -> bool {
        self.is_majority(self.reaching(target) + 1)
    }

    /// Whether `node` responds to this node without a relay.
    pub(super) fn is_direct_to(&self, node: u32) -> bool {
        link_to(self.own, node).is_some_and(|link| !is_silent(link) && !link.relayed)
    }

    /// Returns a peer that can relay this node's silent link to `target`.
    pub(super) fn relay_to(&self, target: u32) -> Option<u32> {
        let silence_ms = link_to(self.own, target).filter(|link| is_silent(link))?.silence_ms;
        let relays = self.recent().filter(|peer @ (node, _, report)| {
            self.is_direct_to(*node)
                && !report.stopping
                && link_to(report, target).is_some_and(|link| !link.relayed)
                && self.reaches(*peer, target, silence_ms)
        });
        let delay_ms = |node: &u32| link_to(self.own, *node).map(|link| link.delay_ms);
        relays.map(|(node, ..)| node).min_by_key(delay_ms)
    }

    /// Whether a link in a report of this age has had a response since an outage began here.
    fn responded_since(&self, link: &Link, age_ms: u64, outage_ms: u64) -> bool {
        let margin_ms = POLL_MARGIN_MS + 2 * self.round_trip_max_ms;
        !is_silent(link) && link.silence_ms + age_ms + margin_ms < outage_ms
    }

    /// Whether a peer has had a good link to `target` since this node's link to it has failed.
    fn reaches(&self, peer: (u32, u64, &Fitness), target: u32, outage_ms: u64) -> bool {
        let (node, age_ms, report) = peer;
        let Some(link) = link_to(report, target) else { return false };
        // Loss raises the delay above the shortest round trip, and distance does not.
        let usual_ms = link_to(self.own, node).map(|it| it.delay_ms).max(link.round_trip_ms);
        let last = self.peers.get(&target);
        let report = last.filter(|(age_ms, _)| *age_ms < 3 * REPORT_TTL_MS);
        let slowness = report.and_then(|(_, it)| it.slowness).filter(|it| !it.disk);
        let delay_ms = mutual_delay_ms(node, link, last.map(|(_, it)| *it));
        let delay_ms = delay_ms.max(slowness.map_or(0, |it| it.delay_ms));
        link.round_trip_ms.is_some()
            && self.responded_since(link, age_ms, outage_ms)
            // All links of a lossy node fail in turn, which must not demote its peers in turn.
            && !is_slow(delay_ms, usual_ms.unwrap_or(0), SLOW_NETWORK)
            && self.reported_silence_ms(target, node).is_none()
    }

    /// Whether a peer has working links to the catalog's quorum. A voter that this node has lost
    /// counts only if it has responded to that peer since.
    fn peer_hears_quorum(&self) -> bool {
        self.recent().any(|(node, age_ms, report)| {
            let hears = |voter: u32| {
                let outage_ms = self.outage_to_ms(voter).unwrap_or(u64::MAX);
                // A node that has just started reports no silence for links that never connected.
                let measured = link_to(report, voter).filter(|it| it.round_trip_ms.is_some());
                measured.is_some_and(|it| self.responded_since(it, age_ms, outage_ms))
            };
            self.outage_to_ms(node).is_none()
                && has_quorum(&self.catalog_voters, |voter| voter == node || hears(voter))
        })
    }

    /// Whether the lost nodes probably have the catalog's quorum: in the last report from any of
    /// them, its voters were connected, and they have not closed their connections since.
    fn lost_nodes_have_quorum(&self) -> bool {
        let lost = self.lost_nodes();
        // A node that was cut off together with this one knows no more, unless it says so.
        let reports = self.peers.iter().filter(|(node, (_, report))| {
            lost.contains(node) && (!report.in_minority || report.others_have_quorum)
        });
        let newest = reports.min_by_key(|(_, (age_ms, _))| *age_ms);
        let Some((sender, (_, report))) = newest else { return false };
        let may_run = |node: u32| {
            (node == *sender || link_to(report, node).is_some_and(|link| !is_silent(link)))
                && lost.contains(&node)
                && link_to(self.own, node).is_some_and(|link| !link.closed)
        };
        report.others_have_quorum || has_quorum(&self.catalog_voters, may_run)
    }

    /// Whether this node has its own evidence that other nodes have the catalog's quorum. Only
    /// that is published, so that two nodes cannot keep an outdated belief alive in each other.
    pub(super) fn has_seen_other_quorum(&self) -> bool {
        self.peer_hears_quorum() || self.lost_nodes_have_quorum()
    }

    /// Whether other nodes probably have the catalog's quorum. A node that has started in a
    /// minority learns that only from its peers.
    pub(super) fn others_have_quorum(&self) -> bool {
        self.has_seen_other_quorum() || self.recent().any(|(.., it)| it.others_have_quorum)
    }

    /// Compares the duration of this node's syncs with that of the others.
    pub(super) fn slow_disk(&self, cpu_ms: u64, was_slow: bool) -> Option<Slowness> {
        let sync_ms = |report: &Fitness| Some(report.sync_ms);
        let slowness = self.compare(self.own, sync_ms, SLOW_DISK, 2 * cpu_ms, was_slow)?;
        Some(Slowness { disk: true, ..slowness })
    }

    /// Compares the time in which a majority responds to this node with that of the others.
    pub(super) fn slow_network(&self, cpu_ms: u64, was_slow: bool) -> Option<Slowness> {
        let majority_ms = |report: &Fitness| {
            let mut delays = Vec::from_iter(self.links(report).map(|link| link.delay_ms));
            delays.sort_unstable();
            let delay_ms = delays.get((self.members.len() / 2).checked_sub(1)?)?;
            Some(self.round_trip_max_ms.max(*delay_ms))
        };
        let mut own = self.own.clone();
        for link in &mut own.links {
            let report = self.recent().find(|(node, ..)| *node == link.node);
            link.delay_ms = mutual_delay_ms(self.node, link, report.map(|(.., it)| it));
        }
        self.compare(&own, majority_ms, SLOW_NETWORK, cpu_ms, was_slow)
    }

    /// Returns the slowness if a majority of the nodes measure a much shorter delay than this one.
    fn compare(
        &self,
        own: &Fitness,
        measure: impl Fn(&Fitness) -> Option<u64>,
        limit: (u64, u64),
        cpu_ms: u64,
        was_slow: bool,
    ) -> Option<Slowness> {
        let mut others = Vec::from_iter(self.recent().filter_map(|(.., report)| measure(report)));
        others.sort_unstable();
        let (delay_ms, usual_ms) = (measure(own)?, *others.get(self.members.len() / 2)?);
        // A lack of CPU time lengthens all waits. A slow node must improve clearly to recover.
        let weighted_ms = delay_ms.saturating_sub(cpu_ms) * if was_slow { 3 } else { 2 } / 2;
        is_slow(weighted_ms, usual_ms, limit).then(|| Slowness {
            delay_ms,
            usual_ms,
            ..Slowness::default()
        })
    }

    /// Returns the slow nodes that are demoted: at most a minority, the earliest ones first.
    pub(super) fn slow_nodes(&self, own: Option<Slowness>) -> Vec<u32> {
        let all = self.recent().map(|(node, _, it)| (node, it.slowness)).chain([(self.node, own)]);
        let slow = BTreeSet::from_iter(all.filter_map(|(node, it)| Some((it?.since_ms, node))));
        slow.into_iter().take(self.minority()).map(|(_, node)| node).collect()
    }

    /// Returns the nodes that are demoted for relayed links: one end of each, and together with the
    /// `slow` nodes at most a minority. Nodes with the same reports choose alike.
    pub(super) fn relayed_nodes(&self, slow: &[u32]) -> Vec<u32> {
        let all = self.recent().map(|(node, _, it)| (node, it)).chain([(self.node, self.own)]);
        let mut links = BTreeSet::from_iter(all.flat_map(|(node, report)| {
            let relayed = self.links(report).filter(|link| link.relayed);
            relayed.map(move |link| [node.min(link.node), node.max(link.node)])
        }));
        links.retain(|ends| !ends.iter().any(|end| slow.contains(end)));
        let worst = || {
            let count = |node: &u32| links.iter().filter(|ends| ends.contains(node)).count();
            let worst = *links.iter().flatten().max_by_key(|node| (count(node), **node))?;
            links.retain(|ends| !ends.contains(&worst));
            Some(worst)
        };
        std::iter::from_fn(worst).take(self.minority() - slow.len()).collect()
    }
}

#[cfg(test)]
mod tests;

//! A model of a cluster around the real judgment: links, relays, status reports and leaders.
//!
//! A failed link drops all packets in both directions. Elections and transfers take no time, and a
//! leadership returns to its preferred node at once, so that any disagreement shows as flapping.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_proto::node::Fitness;
use kontiki_proto::node::fitness::Link;
use kontiki_shards::Isolation;

use crate::fitness::Rank;
use crate::fitness::evidence::{Evidence, REPORT_TTL_MS};
use crate::fitness::verdict::{Conditions, Verdict};

/// The interval between two judgments.
pub(crate) const STEP_MS: u64 = 500;

/// A linear congruential generator, so that a seed means the same graph in every build.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = self.0.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    /// Returns `count` of the nodes, or all of them, in random order.
    fn pick(&mut self, nodes: &[u32], count: usize) -> Vec<u32> {
        let mut left = nodes.to_vec();
        (0..count.min(nodes.len())).map(|_| left.remove(self.below(left.len()))).collect()
    }
}

/// The nodes, their zones, the placement of the shards, and the links that have failed.
#[derive(Debug, Clone)]
pub(crate) struct Graph {
    pub(crate) nodes: Vec<u32>,
    /// The voters of each shard, beginning with the catalog. The first one is the preferred leader.
    pub(crate) shards: Vec<Vec<u32>>,
    pub(crate) has_logins: bool,
    zones: Vec<Vec<u32>>,
    cut: BTreeSet<(u32, u32)>,
}

impl Graph {
    pub(crate) fn new(size: u32, shards: &[&[u32]]) -> Self {
        let (nodes, shards) = ((1..=size).collect(), shards.iter().map(|it| it.to_vec()).collect());
        Self { nodes, shards, has_logins: false, zones: Vec::new(), cut: BTreeSet::new() }
    }

    /// Returns three to nine nodes in three or four zones.
    pub(crate) fn generate(random: &mut Random) -> Self {
        let mut graph = Self::new(3 + random.below(7) as u32, &[]);
        let zones = 3 + random.below(2);
        graph.zones = vec![Vec::new(); zones];
        for (at, node) in random.pick(&graph.nodes, 9).into_iter().enumerate() {
            graph.zones[at % zones].push(node);
        }
        for sizes in [[3, 5], [3, 5], [3, 3], [1, 3]] {
            let size = sizes[random.below(2)];
            graph.shards.push(random.pick(&graph.nodes, size));
        }
        graph.has_logins = random.below(3) == 0;
        graph
    }

    /// Cuts off a zone or any group of nodes, or cuts the link between two zones or some links.
    pub(crate) fn add_fault(&mut self, random: &mut Random) {
        let (nodes, zones) = (self.nodes.clone(), self.zones.clone());
        let zone = random.below(zones.len());
        match random.below(4) {
            0 => self.cut_off(&zones[zone]),
            1 => {
                let count = 1 + random.below(nodes.len() / 2);
                self.cut_off(&random.pick(&nodes, count));
            }
            2 => self.cut(&zones[zone], &zones[(zone + 1) % zones.len()]),
            _ => {
                for _ in 0..=random.below(2 * nodes.len()) {
                    let ends = random.pick(&nodes, 2);
                    self.cut(&ends[..1], &ends[1..]);
                }
            }
        }
    }

    pub(crate) fn cut(&mut self, side: &[u32], other: &[u32]) {
        for near in side {
            self.cut.extend(other.iter().flat_map(|far| [(*near, *far), (*far, *near)]));
        }
    }

    pub(crate) fn cut_off(&mut self, side: &[u32]) {
        let others = Vec::from_iter(self.nodes.iter().copied().filter(|it| !side.contains(it)));
        self.cut(side, &others);
    }

    pub(crate) fn repair(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn is_direct(&self, from: u32, to: u32) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Whether two nodes have a link, or a third node could relay one.
    pub(crate) fn is_connected(&self, from: u32, to: u32) -> bool {
        self.nodes.iter().any(|via| self.is_direct(from, *via) && self.is_direct(*via, to))
    }
}

pub(crate) fn has_quorum(voters: &[u32], is_in: impl Fn(u32) -> bool) -> bool {
    voters.iter().filter(|voter| is_in(**voter)).count() * 2 > voters.len()
}

/// The state of the link from one node to another, with times in milliseconds.
#[derive(Default)]
struct Connection {
    relay: Option<u32>,
    connected_at: u64,
    responded_at: u64,
}

#[derive(Default)]
struct Node {
    verdict: Verdict,
    connections: BTreeMap<u32, Connection>,
    /// The last report of each peer, with its time.
    reports: BTreeMap<u32, (u64, Fitness)>,
}

pub(crate) struct Model {
    pub(crate) graph: Graph,
    /// The leader of each shard.
    pub(crate) leaders: Vec<Option<u32>>,
    nodes: BTreeMap<u32, Node>,
    now: u64,
}

impl Model {
    /// Returns a cluster whose nodes have measured their links and exchanged reports.
    pub(crate) fn new(graph: Graph) -> Self {
        let node = |id: &u32| {
            let peers = graph.nodes.iter().filter(|peer| *peer != id);
            let connections = peers.map(|peer| (*peer, Connection::default())).collect();
            (*id, Node { connections, ..Node::default() })
        };
        let (nodes, leaders) =
            (graph.nodes.iter().map(node).collect(), vec![None; graph.shards.len()]);
        let mut model = Self { graph, leaders, nodes, now: 0 };
        model.run(6_000);
        model
    }

    pub(crate) fn run(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms / STEP_MS {
            self.now += STEP_MS;
            for from in self.graph.nodes.clone() {
                for to in Vec::from_iter(self.nodes[&from].connections.keys().copied()) {
                    self.poll(from, to);
                }
                self.judge(from);
            }
            self.leaders = (0..self.leaders.len()).map(|shard| self.next_leader(shard)).collect();
        }
    }

    /// Restarts a node, which forgets all reports.
    pub(crate) fn restart(&mut self, id: u32) {
        let node = self.nodes.get_mut(&id).unwrap();
        (node.verdict, node.reports) = (Verdict::default(), BTreeMap::new());
    }

    /// Whether calls from one node reach another, on the route that its link has now.
    pub(crate) fn works(&self, from: u32, to: u32) -> bool {
        let via = self.relay(from, to).unwrap_or(to);
        self.graph.is_direct(from, via) && self.graph.is_direct(via, to)
    }

    pub(crate) fn relay(&self, from: u32, to: u32) -> Option<u32> {
        self.nodes[&from].connections.get(&to)?.relay
    }

    pub(crate) fn isolations(&self) -> Vec<Isolation> {
        self.nodes.values().map(|node| node.verdict.isolation).collect()
    }

    pub(crate) fn report(&self, id: u32) -> Fitness {
        let link = |(node, connection): (&u32, &Connection)| {
            let silence_ms = self.now - connection.responded_at;
            let is_measured = silence_ms < 5_000 && self.now - connection.connected_at >= 4_000;
            let (round_trip_ms, relayed) = (is_measured.then_some(1), connection.relay.is_some());
            Link { node: *node, silence_ms, round_trip_ms, delay_ms: 1, closed: false, relayed }
        };
        let node = &self.nodes[&id];
        Fitness { links: node.connections.iter().map(link).collect(), ..node.verdict.own.clone() }
    }

    /// Maintains a link, polls it every second, and requests a report every two seconds.
    fn poll(&mut self, from: u32, to: u32) {
        let (now, works) = (self.now, self.works(from, to));
        let phase = now / STEP_MS + u64::from(from + 2 * to);
        let report = (works && phase.is_multiple_of(4)).then(|| self.report(to));
        let (graph, node) = (&self.graph, self.nodes.get_mut(&from).unwrap());
        node.reports.extend(report.map(|report| (to, (now, report))));
        let requested = node.verdict.relays.get(&to).copied();
        let requested =
            requested.filter(|via| graph.is_direct(from, *via) && graph.is_direct(*via, to));
        let link = node.connections.get_mut(&to).unwrap();
        let silence_ms = now - link.responded_at;
        let is_repaired = link.relay.is_some() && graph.is_direct(from, to);
        if is_repaired || (works && silence_ms >= 4_000) {
            *link = Connection { relay: None, connected_at: now, responded_at: now };
        } else if !works && requested.is_some() {
            *link = Connection { relay: requested, connected_at: now, responded_at: now };
        } else if !works && silence_ms >= 4_000 {
            link.relay = None;
        } else if works && phase.is_multiple_of(2) {
            link.responded_at = now;
        }
    }

    fn judge(&mut self, id: u32) {
        let (node, own) = (&self.nodes[&id], self.report(id));
        let peers = node.reports.iter().map(|(peer, (at, it))| (*peer, (self.now - at, it)));
        let evidence = Evidence {
            node: id,
            members: self.graph.nodes.iter().copied().collect(),
            catalog_voters: self.graph.shards[0].clone(),
            own: &own,
            peers: peers.collect(),
            round_trip_max_ms: 0,
        };
        // A link that times out counts as a delay, and raises the patience.
        let has_timed_out = own.links.iter().any(|link| (4_500..10_000).contains(&link.silence_ms));
        let conditions = Conditions {
            elapsed: Duration::from_millis(STEP_MS),
            report_interval: Duration::from_secs(2),
            patience: Duration::from_secs(if has_timed_out { 5 } else { 2 }),
            slowness: None,
            has_catalog_lease: self.leaders[0].is_some_and(|leader| self.works(id, leader)),
            leads_data_quorum: self.leaders[1..].contains(&Some(id)),
            has_logins: self.graph.has_logins,
            lacks_cpu: false,
        };
        let verdict = node.verdict.next(&evidence, &conditions);
        self.nodes.get_mut(&id).unwrap().verdict = verdict;
    }

    /// Returns the rank of node `id` in the view of node `by`.
    fn rank(&self, by: u32, id: u32) -> Rank {
        let node = &self.nodes[&by];
        let peer = node.reports.get(&id).filter(|(at, _)| self.now - at < REPORT_TTL_MS);
        let report = if id == by { Some(&node.verdict.own) } else { peer.map(|(_, it)| it) };
        let report = report.filter(|_| self.works(by, id));
        report.map_or(Rank::Unavailable, |report| node.verdict.rank(id, report, false))
    }

    fn next_leader(&self, shard: usize) -> Option<u32> {
        let voters = &self.graph.shards[shard];
        let can_lead = |node: &u32| has_quorum(voters, |voter| self.works(*node, voter));
        let Some(leader) = self.leaders[shard].filter(can_lead) else {
            return voters.iter().copied().find(can_lead);
        };
        let rank = |node: &u32| self.rank(leader, *node);
        let best = voters.iter().copied().min_by_key(rank)?;
        let is_preferred = best == voters[0] && rank(&best) == Rank::Fit;
        Some(if is_preferred || rank(&best) < rank(&leader) { best } else { leader })
    }
}

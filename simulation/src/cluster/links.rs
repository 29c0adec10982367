//! Network partitions between hosts. Each direction of a link stays cut until the last fault that
//! cut it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::{Blackhole, Cluster, host};

/// Above this latency, a round trip can outlast the keepalive timeout and break its connection.
const RELIABLE_LATENCY_MAX: Duration = Duration::from_millis(250);

/// The faults of the network's links.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The cut link directions (from, to), each with the numbers of the faults that cut it.
    cut: BTreeMap<(String, String), BTreeSet<usize>>,
    /// Whether each host's latency exceeds [`RELIABLE_LATENCY_MAX`].
    slow: BTreeMap<String, bool>,
    /// Whether each host loses messages.
    lossy: BTreeMap<String, bool>,
    /// The blackholes, each with the number of its fault.
    blackholes: Vec<(usize, Blackhole)>,
    /// The nodes whose connections are blocked, reset or not read, by the number of the fault.
    disrupted: BTreeMap<usize, u32>,
    /// The bandwidth that has replaced the initial one.
    bytes_per_ms: Option<usize>,
}

impl Links {
    /// Whether the link between two nodes is cut in either direction.
    pub(super) fn is_cut(&self, one: u32, other: u32) -> bool {
        let is_cut = |from, to| self.cut.contains_key(&(host(from), host(to)));
        is_cut(one, other) || is_cut(other, one)
    }

    /// Whether connections between two nodes can break.
    pub(super) fn is_unreliable(&self, one: u32, other: u32) -> bool {
        let is_degraded =
            |node| [&self.slow, &self.lossy].iter().any(|it| it.get(&host(node)) == Some(&true));
        let is_disrupted = self.disrupted.values().any(|node| [one, other].contains(node));
        is_disrupted || self.is_cut(one, other) || is_degraded(one) || is_degraded(other)
    }
}

impl Cluster {
    /// Lets the links between nodes transmit for one step.
    pub(super) fn transmit(&self) {
        let Links { cut, blackholes, .. } = &self.links;
        let node = |host: &str| host.strip_prefix('n')?.parse::<u32>().ok();
        let cut = Vec::from_iter(cut.keys().filter_map(|(from, to)| node(from).zip(node(to))));
        let is_cut = |from, to| cut.contains(&(from, to));
        let (interval_ms, timeout_ms) = self.params.keepalive_ms;
        // An idle connection sends nothing before its next ping.
        let ack_timeout_ms = 2 * interval_ms + timeout_ms;
        let link_bytes = self.links.bytes_per_ms.unwrap_or(self.params.link_bytes_per_ms);
        self.network.step(link_bytes, ack_timeout_ms, blackholes, is_cut);
    }

    /// Sets the bandwidth between each node and all its peers, in each direction.
    pub fn set_bandwidth(&mut self, bytes_per_ms: usize) {
        self.links.bytes_per_ms = Some(bytes_per_ms);
    }

    /// Records that a node's connections can break until a fault's links are healed.
    pub(super) fn mark_disrupted(&mut self, node: u32, fault: usize) {
        self.links.disrupted.insert(fault, node);
    }

    /// Blocks some connections, on behalf of a fault.
    pub fn block(&mut self, blackhole: Blackhole, fault: usize) {
        self.mark_disrupted(blackhole.node, fault);
        self.links.blackholes.push((fault, blackhole));
    }

    /// Resets a node's connection that was opened from `origin`, on behalf of a fault.
    pub fn reset_connection(&mut self, node: u32, origin: SocketAddr, fault: usize) {
        self.mark_disrupted(node, fault);
        self.network.reset(origin);
    }

    /// Drops all traffic from one host to another, on behalf of a fault.
    pub fn cut(&mut self, from: &str, to: &str, fault: usize) {
        let direction = (from.to_owned(), to.to_owned());
        let faults = self.links.cut.entry(direction).or_default();
        if faults.is_empty() {
            self.sim.partition_oneway(from, to);
        }
        faults.insert(fault);
    }

    /// Drops all traffic between two groups of nodes, on behalf of a fault.
    pub fn cut_between(&mut self, nodes: &[u32], others: &[u32], fault: usize) {
        for &node in nodes {
            for &other in others {
                self.cut(&host(node), &host(other), fault);
                self.cut(&host(other), &host(node), fault);
            }
        }
    }

    /// Undoes the cuts and blackholes of `fault`. Those of other faults remain.
    pub fn heal_links(&mut self, fault: usize) {
        self.links.disrupted.remove(&fault);
        self.links.blackholes.retain(|(number, _)| *number != fault);
        let sim = &self.sim;
        self.links.cut.retain(|(from, to), faults| {
            if faults.remove(&fault) && faults.is_empty() {
                sim.repair_oneway(from.as_str(), to.as_str());
            }
            !faults.is_empty()
        });
    }

    /// Sets the maximum message latency between a host and `others`.
    pub fn set_latency(&mut self, host: &str, others: &[String], max: Duration) {
        self.links.slow.insert(host.to_owned(), max > RELIABLE_LATENCY_MAX);
        for other in others.iter().filter(|other| *other != host) {
            self.sim.set_link_max_message_latency(host, other.as_str(), max);
        }
    }

    /// Sets a fixed message latency between two nodes; `None` restores the initial range.
    pub fn set_fixed_latency(&mut self, one: u32, other: u32, latency: Option<Duration>) {
        let (one, other) = (host(one), host(other));
        let (min, max) = (self.params.latency_min, self.params.latency_max);
        self.sim.set_link_latency(one.as_str(), other.as_str(), latency.unwrap_or(min));
        self.sim.set_link_max_message_latency(one.as_str(), other.as_str(), latency.unwrap_or(max));
    }

    /// Sets the probability that a message between a host and `others` causes a brief failure of
    /// their link.
    pub fn set_loss(&mut self, host: &str, others: &[String], rate: f64) {
        self.links.lossy.insert(host.to_owned(), rate > 0.0);
        for other in others.iter().filter(|other| *other != host) {
            self.sim.set_link_fail_rate(host, other.as_str(), rate);
        }
    }

    /// Isolates a host from `others`, or reconnects it. Links that an injected fault has cut stay
    /// cut.
    pub(super) fn set_isolated(&mut self, host: &str, others: &[String], isolated: bool) {
        for other in others {
            for (from, to) in [(host, other.as_str()), (other.as_str(), host)] {
                if self.links.cut.contains_key(&(from.to_owned(), to.to_owned())) {
                    continue;
                }
                if isolated {
                    self.sim.partition_oneway(from, to);
                } else {
                    self.sim.repair_oneway(from, to);
                }
            }
        }
    }

    /// Reopens all links and resets their latency and loss rate.
    pub(super) fn repair_links(&mut self) {
        self.links.disrupted.clear();
        self.links.blackholes.clear();
        for (from, to) in std::mem::take(&mut self.links.cut).into_keys() {
            self.sim.repair_oneway(from.as_str(), to.as_str());
        }
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            let (name, others, latency) =
                (host(node), self.other_hosts(node), self.params.latency_max);
            self.set_latency(&name, &others, latency);
            self.set_loss(&name, &others, 0.0);
        }
        self.apply_round_trips();
    }

    /// Sets the latencies between the nodes to those of the scenario file.
    pub(super) fn apply_round_trips(&mut self) {
        let Some(file) = self.params.file.clone() else { return };
        for one in 1..=file.nodes {
            (1..one).for_each(|other| self.set_fixed_latency(one, other, file.latency(one, other)));
        }
    }
}

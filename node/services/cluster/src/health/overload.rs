//! Detects the resources of which this node is short, and describes the shortages of all nodes.
//!
//! A shortage is measured as waiting time, because a container or a cloud volume can be throttled
//! at any utilization.

use std::time::Duration;

use kontiki_proto::node::status_response::Shortage;
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use super::problems::{Problem, ProblemKind, format_list, problem};
use super::survey::Reports;
use crate::{Cluster, ClusterDescription};

/// A shortage is reported after this time, and ends after the same time without delays.
const SUSTAINED: Duration = Duration::from_secs(10);

/// A resource of which a node can be short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Tasks wait for a CPU.
    Cpu,
    /// Entries wait for the link to another node.
    Network,
    /// Writes wait for disk syncs.
    DiskSyncs,
    /// Reads that miss the page cache wait for the disk.
    DiskReads,
}

impl Resource {
    pub(super) const ALL: [Self; 4] = [Self::Cpu, Self::Network, Self::DiskSyncs, Self::DiskReads];

    /// Returns the stable name in status reports and metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Network => "network",
            Self::DiskSyncs => "disk_syncs",
            Self::DiskReads => "disk_reads",
        }
    }

    /// Whether a delay shows a shortage. A lack of CPU lengthens all other waits too.
    fn is_short(self, delay: Duration, cpu_delay: Duration) -> bool {
        let (limit_ms, explained) = match self {
            Self::Cpu => (100, Duration::ZERO),
            Self::DiskSyncs => (100, cpu_delay * 2),
            Self::Network | Self::DiskReads => (250, cpu_delay * 2),
        };
        delay.saturating_sub(explained) >= Duration::from_millis(limit_ms)
    }

    fn describe(self, node: NodeId, shortage: &Shortage) -> Problem {
        let ms = shortage.delay_ms;
        let (symptom, remedy) = match self {
            Self::Cpu => (
                format!("CPU: its tasks run up to {ms} ms late"),
                "add CPUs, raise the CPU limit, or move other processes off the machine",
            ),
            Self::Network => (
                format!(
                    "network bandwidth: entries for {} wait up to {ms} ms",
                    format_list("node", &shortage.peers)
                ),
                "compress or limit the producers, or use a faster network",
            ),
            Self::DiskSyncs => (
                format!("disk write capacity: syncs take {ms} ms"),
                "limit the producers, raise the volume's limits, or use a faster disk",
            ),
            Self::DiskReads => (
                format!("disk read capacity: reads that miss the cache take up to {ms} ms"),
                "limit the consumers of old records, add memory, or use a faster disk",
            ),
        };
        let text = format!("node {node} is short of {symptom}");
        let advice = format!("{remedy}; a restart does not help (docs/runbooks/slow-writes.md)");
        Problem { nodes: vec![node], ..problem(ProblemKind::Overloaded(self), text, advice) }
    }
}

/// Smooths the measurements of one resource, so that a burst is no shortage and a pause ends none.
#[derive(Default)]
struct Detector {
    /// The time with delays, less the time without; at most [`SUSTAINED`].
    delayed: Duration,
    shortage: Option<Shortage>,
}

impl Detector {
    fn record(&mut self, measured: Option<Shortage>, elapsed: Duration) {
        // One long pause of the process is no sustained delay.
        let elapsed = elapsed.min(SUSTAINED / 4);
        if measured.is_some() {
            self.delayed = (self.delayed + elapsed).min(SUSTAINED);
            self.shortage =
                measured.filter(|_| self.shortage.is_some() || self.delayed == SUSTAINED);
        } else {
            self.delayed = self.delayed.saturating_sub(elapsed);
            self.shortage.take_if(|_| self.delayed.is_zero());
        }
    }
}

/// The shortages of this node.
#[derive(Default)]
pub(super) struct Shortages {
    /// In the order of [`Resource::ALL`].
    detectors: [Detector; 4],
    measured_at: Option<Instant>,
}

impl Shortages {
    pub(super) fn report(&self) -> Vec<Shortage> {
        self.detectors.iter().filter_map(|detector| detector.shortage.clone()).collect()
    }
}

impl ClusterDescription {
    pub(super) fn is_short(&self, node: NodeId, resource: Resource) -> bool {
        let kind = ProblemKind::Overloaded(resource);
        self.problems.iter().any(|problem| problem.kind == kind && problem.nodes == [node])
    }
}

impl Cluster {
    pub(super) fn measure_shortages(&self) {
        let (raft, described, now) = (&self.0.raft, self.latest(), Instant::now());
        let (cpu, mut links) = (raft.scheduling_delay(), raft.send_delays());
        // Entries also wait for a peer that is too slow to read them.
        links.retain(|(peer, delay)| {
            Resource::Network.is_short(*delay, cpu)
                && raft.reachable(*peer)
                && !described.is_short(*peer, Resource::Cpu)
        });
        let measured = Resource::ALL.map(|resource| {
            let delay = match resource {
                Resource::Cpu => cpu,
                Resource::Network => links.iter().map(|(_, delay)| *delay).max()?,
                Resource::DiskSyncs => raft.sync_delay(),
                Resource::DiskReads => self.0.shards.payloads.stats().cold_reads.recent_wait_max,
            };
            let peers = links.iter().filter(|_| resource == Resource::Network);
            resource.is_short(delay, cpu).then(|| Shortage {
                resource: resource.name().to_owned(),
                delay_ms: u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
                peers: peers.map(|(peer, _)| peer.0).collect(),
            })
        });
        let mut shortages = self.0.health.shortages.lock();
        let elapsed = now.duration_since(shortages.measured_at.replace(now).unwrap_or(now));
        for (detector, measured) in shortages.detectors.iter_mut().zip(measured) {
            detector.record(measured, elapsed);
        }
    }

    /// Whether another node is short of a resource of which this node has enough.
    pub(crate) fn is_busier(&self, node: NodeId) -> bool {
        let described = self.latest();
        let is_worse = |it| described.is_short(node, it) && !described.is_short(self.0.node, it);
        Resource::ALL.into_iter().any(is_worse)
    }
}

/// Whether a shortage explains a long round trip between two nodes. Other timeouts would not help.
pub(super) fn delays_link(reports: &Reports, ends: [NodeId; 2]) -> bool {
    let mut shortages =
        ends.iter().filter_map(|node| reports.get(node)).flat_map(|it| &it.shortages);
    shortages.any(|it| {
        it.resource == Resource::Cpu.name() || ends.iter().any(|end| it.peers.contains(&end.0))
    })
}

/// Returns a problem for each shortage that a node reports.
pub(super) fn problems(reports: &Reports) -> impl Iterator<Item = Problem> {
    reports.iter().flat_map(|(node, report)| {
        report.shortages.iter().filter_map(|shortage| {
            let resource = Resource::ALL.into_iter().find(|it| it.name() == shortage.resource)?;
            Some(resource.describe(*node, shortage))
        })
    })
}

#[cfg(test)]
mod tests {
    use kontiki_proto::node::StatusResponse;

    use super::*;

    #[test]
    fn a_burst_is_no_shortage_and_a_pause_ends_none() {
        let mut detector = Detector::default();
        let steps = [(true, 9), (false, 9), (true, 10), (false, 9), (true, 1), (false, 2)];
        let reported = steps.map(|(is_delayed, seconds)| {
            for _ in 0..seconds {
                detector.record(is_delayed.then(Shortage::default), Duration::from_secs(1));
            }
            detector.shortage.is_some()
        });
        assert_eq!(reported, [false, false, true, true, true, false]);
    }

    #[test]
    fn a_lack_of_cpu_is_not_attributed_to_other_resources() {
        let ms = Duration::from_millis;
        let is_short = |cpu_ms| Resource::ALL.map(|it| it.is_short(ms(400), ms(cpu_ms)));
        assert_eq!([is_short(1), is_short(400)], [[true; 4], [true, false, false, false]]);
    }

    #[test]
    fn a_shortage_names_its_resource_unless_that_is_from_a_later_release() {
        let shortage =
            |name: &str| Shortage { resource: name.into(), delay_ms: 700, peers: vec![2, 3] };
        let shortages = ["network", "later"].map(shortage).to_vec();
        let report = StatusResponse { shortages, ..StatusResponse::default() };
        let reports = Reports::from([(NodeId(1), report.into())]);
        assert_eq!([2, 4].map(|it| delays_link(&reports, [NodeId(it), NodeId(1)])), [true, false]);
        assert_eq!(
            Vec::from_iter(problems(&reports).map(|it| it.text)),
            ["node 1 is short of network bandwidth: entries for nodes 2 and 3 wait up to 700 ms"]
        );
    }
}

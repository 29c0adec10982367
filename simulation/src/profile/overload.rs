//! Slow links and reads, and the parameters of the `overload` and `order` profiles.

use std::time::Duration;

use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::SeedParams;
use crate::check::LoadRecord;
use crate::entropy::derive_seed;
use crate::history::{ClientId, Ms};
use crate::workload::{BULK_RECORD_BYTES, Workload};

/// The bytes per millisecond of 1 Mbit/s.
const MBIT: usize = 125;
/// The keepalive interval and timeout of a server with default settings.
pub(super) const DEFAULT_KEEPALIVE_MS: (u64, u64) = (2_000, 3_000);
/// Each client must succeed once in this time, on average.
const PROGRESS_MS: Ms = 3_000;

pub(super) const PIPELINED_CLIENTS: [Workload; 2] =
    [Workload::PipelinedProducer, Workload::PipelinedKafkaProducer];

impl SeedParams {
    /// Draws the bandwidth of the links and the duration of disk reads.
    pub(super) fn with_speeds(mut self, mbits: &[usize], reads_ms: &[u64]) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "speeds"));
        self.link_bytes_per_ms = mbits.choose(&mut rng).expect("the list is not empty") * MBIT;
        self.read_ms = *reads_ms.choose(&mut rng).expect("the list is not empty");
        self
    }

    /// Sets up a run without faults, in which a producer fills slow links and consumers read from
    /// slow disks.
    pub(super) fn with_overload(mut self) -> Self {
        self.clients = vec![
            Workload::BulkProducer,
            Workload::SteadyWriter,
            Workload::PipelinedKafkaProducer,
            Workload::RewindingConsumer,
            Workload::RewindingConsumer,
            Workload::ExpiringProducer,
        ];
        (self.cluster.shards, self.segment_bytes, self.keeps_leaders) = (3, 2 << 20, true);
        self.with_default_timeouts().with_speeds(&[10, 20, 40], &[2, 30])
    }

    /// Sets up a run in which one kind of fault repeatedly delays pipelined writes.
    pub(super) fn with_pipelines(mut self, kind: &'static str) -> Self {
        self.clients = PIPELINED_CLIENTS.repeat(3);
        (self.kinds, self.keeps_leaders) = (vec![kind], kind == "late-followers");
        (self.is_scripted, self.fault_interval_ms, self.cluster.shards) = (true, 700, 1);
        if kind == "returning-leader" {
            // On a fast link, the reset of a stream arrives with its delayed requests, which the
            // leader then never reads.
            self.link_bytes_per_ms = 10 * MBIT;
        }
        self.with_default_timeouts()
    }

    /// Uses the server's default timeouts and windows, and disables the balancing of leaders.
    fn with_default_timeouts(mut self) -> Self {
        self.raft = kontiki_raft::Options::default();
        self.broker.route = kontiki_broker::Options::default().route;
        let (shards, leader_keep_ms) = (self.cluster.shards, 600_000);
        self.cluster =
            kontiki_broker::cluster::Options { shards, leader_keep_ms, ..Default::default() };
        self.keepalive_ms = DEFAULT_KEEPALIVE_MS;
        self.latency_max = self.latency_max.min(Duration::from_millis(10));
        self
    }

    /// Returns the requirements on a work phase that begins at `from`, if it must keep its leaders.
    pub fn load_record(&self, from: Ms) -> Option<LoadRecord> {
        let successes_min = |kind: &Workload| {
            if *kind != Workload::BulkProducer {
                return self.work_ms / PROGRESS_MS;
            }
            // The leader's link carries each record twice. Two thirds of it are left for forwarded
            // reads, and for the records that are in flight at the end.
            self.work_ms * self.link_bytes_per_ms as u64 / (2 * 3 * BULK_RECORD_BYTES as u64)
        };
        self.keeps_leaders.then(|| LoadRecord {
            from,
            until: from + self.work_ms,
            successes_min: (1..)
                .map(ClientId)
                .zip(self.clients.iter().map(successes_min))
                .collect(),
            expiring: (1..).zip(&self.clients).find_map(|(id, kind)| {
                (*kind == Workload::ExpiringProducer).then_some(ClientId(id))
            }),
        })
    }
}

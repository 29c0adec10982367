//! The parameters of a run with one scripted fault, or with a scenario file.

use std::time::Duration;

use super::overload::DEFAULT_KEEPALIVE_MS;
use super::{Profile, SeedParams};
use crate::faults::{SCENARIO, Scenario};
use crate::scenario::ScenarioFile;
use crate::workload::Workload;

impl SeedParams {
    /// Returns the parameters of a scenario file. The first clients write to one shard each.
    pub fn of_file(seed: u64, file: ScenarioFile) -> Self {
        use Workload::{IdempotentProducer, QueueSender, QueueWorker, TailingConsumer};
        let others = [IdempotentProducer, TailingConsumer, QueueSender, QueueWorker, QueueWorker];
        let calm = Self::common(seed, Profile::Calm, Some(file.nodes), Some(file.duration_ms));
        // The defaults of `server.dial`, raised as the server raises them.
        let timeout_ms_min = file.raft.round_trips_ms(10);
        Self {
            clients: (0..file.cluster.shards).map(Workload::ShardWriter).chain(others).collect(),
            latency_max: Duration::from_millis(1),
            keepalive_ms: (DEFAULT_KEEPALIVE_MS.0, DEFAULT_KEEPALIVE_MS.1.max(timeout_ms_min)),
            connect_timeout_ms: timeout_ms_min.max(2_000),
            sync_ms: file.sync_ms(),
            segment_bytes: 2 << 20,
            raft: file.raft.clone(),
            broker: file.broker.clone(),
            cluster: file.cluster.clone(),
            file: Some(file),
            ..calm
        }
    }

    /// Configures a run with one scripted fault: few clients, and one data shard. Also sets the
    /// duration, and the further nodes and the settings that the fault needs.
    pub(super) fn with_scenario(mut self, scenario: Scenario) -> Self {
        self.scenario = Some(scenario);
        self.nodes = self.nodes.max(scenario.nodes_min());
        self.bootstrap_nodes = self.nodes;
        self.work_ms = SCENARIO.duration_ms.1;
        self.latency_max = self.latency_max.min(Duration::from_millis(4));
        self.clients =
            vec![Workload::SteadyWriter, Workload::IdempotentProducer, Workload::TailingConsumer];
        self.cluster.shards = 1;
        self.cluster.replication_factor = if scenario == Scenario::MinorityLeader { 5 } else { 3 };
        let defaults = kontiki_raft::Options::default();
        match scenario {
            Scenario::DistantNodes => {
                self.raft = kontiki_raft::Options { round_trip_ms_max: 250, ..defaults };
                self.broker.route = kontiki_broker::Options::default().route;
            }
            Scenario::LongStall => {
                // With short timeouts, the stall spans as many timer events as one of minutes.
                self.raft = kontiki_raft::Options {
                    heartbeat_ms: 24,
                    heartbeat_gather_ms: 4,
                    commit_gather_ms: 4,
                    election_timeout_ms_min: 72,
                    election_timeout_ms_max: 120,
                    ..defaults
                };
                (self.latency_max, self.sync_ms) = (Duration::from_millis(2), 2);
            }
            Scenario::UnreadableLeader => {
                self.clients = vec![
                    Workload::SteadyWriter,
                    Workload::BallastWriter,
                    Workload::RewindingConsumer,
                ];
                // Disable automatic leader balancing, so that all of the consumer's reads go to the
                // same leader.
                self.cluster.leader_keep_ms = 600_000;
            }
            Scenario::SlowRebuild => self.slow_down_rebuild(),
            // The scenario waits for the learner of one leader.
            Scenario::LeaderWithLearner => self.cluster.leader_keep_ms = 600_000,
            Scenario::LostNode => {
                (self.cluster.node_down_ms, self.cluster.node_up_ms) = (3_000, 1_000);
            }
            Scenario::BlockedData | Scenario::BlockedControl => {
                (self.raft.append_timeout_ms, self.keepalive_ms) = (3_000, DEFAULT_KEEPALIVE_MS);
            }
            Scenario::CutLink | Scenario::OneWayLink | Scenario::IsolatedLeader => {
                self.keepalive_ms = DEFAULT_KEEPALIVE_MS;
            }
            Scenario::SlowLeader | Scenario::LossyLeader | Scenario::SlowDisks => {
                self.tolerate_slowness(scenario);
            }
            Scenario::LeaderStall
            | Scenario::FollowerStall
            | Scenario::WrongPeer
            | Scenario::SwappedAddresses
            | Scenario::MinorityLeader => {}
        }
        self
    }

    fn slow_down_rebuild(&mut self) {
        // Limit the bandwidth between nodes, so that sending the snapshot takes about 8 s.
        // The log grows by far more entries than it normally keeps in that time.
        self.clients = vec![Workload::BusyWriter, Workload::BallastWriter];
        self.peer_window_bytes = 64 << 10;
        let (round_trip_ms_max, log_entries_keep) = (150, 200);
        self.raft =
            kontiki_raft::Options { round_trip_ms_max, log_entries_keep, ..Default::default() };
        (self.latency_max, self.sync_ms) = (Duration::from_millis(2), 2);
        // Disable automatic leader balancing, because a leader change would restart the
        // snapshot transfer.
        self.cluster.leader_keep_ms = 600_000;
    }

    /// Uses the default timeouts, because with shorter ones an election would replace the leader.
    fn tolerate_slowness(&mut self, scenario: Scenario) {
        (self.raft, self.keepalive_ms) = (kontiki_raft::Options::default(), DEFAULT_KEEPALIVE_MS);
        self.sync_ms = self.sync_ms.min(10);
        if scenario == Scenario::SlowDisks {
            self.cluster.leader_keep_ms = 600_000;
        }
    }
}

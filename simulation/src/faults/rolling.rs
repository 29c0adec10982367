//! A rolling restart that trusts `kontiki cluster health`: a node is stopped as soon as the cluster
//! is reported as healthy. The `safe_to_stop` check requires that writes continue.

use std::collections::BTreeMap;

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::members::require_idle_operator;
use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::check::Incident;
use crate::cluster::{AdminCommand, Cluster, StopMode, host};
use crate::history::Ms;
use crate::workload::EVERY_SHARD_PREFIX;

/// One node restarts, and another one is stopped when health permits it.
pub const ROLLING_RESTART: FaultKind = FaultKind {
    name: "rolling-restart",
    description: "a node restarts, and the next is stopped once the cluster is reported as healthy",
    membership: true,
    exclusive: true,
    // The maximum duration. The fault ends once the writes have succeeded.
    duration_ms: (25_000, 25_000),
    create: |rng| {
        Box::new(RollingRestart { rng, first: 0, disks: BTreeMap::new(), step: Step::Done })
    },
    ..DEFAULTS
};

/// Pause between two health checks.
const POLL_MS: Ms = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The next health check is due at this time.
    Pause(Ms),
    /// This node has been asked for the cluster's health.
    Check(u32),
    /// The second node is stopped, and the operator writes to every shard.
    Write {
        reporter: u32,
        second: u32,
        down: usize,
    },
    Done,
}

struct RollingRestart {
    rng: SmallRng,
    first: u32,
    /// The [`disk_levels`] at the time of the last health check.
    disks: BTreeMap<u32, usize>,
    step: Step,
}

impl RollingRestart {
    fn stop_second(&mut self, cluster: &mut Cluster, reporter: u32, number: usize) -> Step {
        let others: Vec<u32> = cluster.running_nodes().filter(|it| *it != self.first).collect();
        let Some(&second) = others.choose(&mut self.rng) else { return Step::Done };
        // If the first node is still down, the report has claimed that it is not needed.
        cluster.start_at(self.first, Ms::MAX);
        cluster.impair(second, number);
        cluster.stop(second, StopMode::Killed);
        cluster.record_event(Some(number), "stopped while healthy", &host(second));
        cluster.operator.command(AdminCommand::WriteToAllShards {
            topic: format!("{EVERY_SHARD_PREFIX}-{number}"),
            shards: cluster.shards,
            through: cluster.running_nodes().collect(),
        });
        Step::Write { reporter, second, down: down_nodes(cluster) }
    }

    /// Whether a disk has passed a limit since the health check.
    fn has_filled(&self, cluster: &Cluster) -> bool {
        disk_levels(cluster).iter().any(|(node, level)| level > self.disks.get(node).unwrap_or(&0))
    }

    /// Starts the second node without waiting for the result of the writes.
    fn abandon(&self, cluster: &mut Cluster) -> Step {
        if let Step::Write { second, .. } = self.step {
            cluster.start(second);
        }
        Step::Done
    }
}

/// Returns how many of the two limits on free space each running node is known to have passed.
fn disk_levels(cluster: &Cluster) -> BTreeMap<u32, usize> {
    let level = |node: u32| {
        let disk = *cluster.nodes[&node].broker()?.raft().watch_disk().borrow();
        let is_full = disk.free < cluster.params.raft.free_bytes_append_min;
        Some((node, usize::from(disk.low) + usize::from(is_full)))
    };
    cluster.running_nodes().filter_map(level).collect()
}

fn down_nodes(cluster: &Cluster) -> usize {
    cluster.members().count() - cluster.running_nodes().count()
}

impl Fault for RollingRestart {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        require_idle_operator(cluster)?;
        if down_nodes(cluster) > 0 || !cluster.corrupted.is_empty() {
            return Err("a node is down, or may have an undetected corrupt row".to_owned());
        }
        let now = cluster.now();
        // Without a restart, the report is tested on whatever the earlier faults have left.
        if !cluster.rebuilding.is_empty() || self.rng.random_bool(0.25) {
            self.step = Step::Pause(now);
            return Ok("no node restarts first".to_owned());
        }
        self.first = pick_victim(cluster, &mut self.rng)?;
        let away_ms = self.rng.random_range(200..5_000);
        cluster.impair(self.first, number);
        let is_silent = self.rng.random_bool(0.5);
        let power_loss = StopMode::PowerLoss { seed: self.rng.random() };
        cluster.stop(self.first, if is_silent { power_loss } else { StopMode::Killed });
        cluster.start_at(self.first, now + away_ms);
        self.step = Step::Pause(now);
        Ok(format!("{}, for {away_ms} ms", host(self.first)))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        let now = cluster.now();
        self.step = match (self.step, cluster.operator.last_result()) {
            // A third node has exited, or a disk has filled. No report could have predicted that.
            (Step::Write { down, .. }, _) if down_nodes(cluster) > down => self.abandon(cluster),
            (Step::Write { .. }, _) if self.has_filled(cluster) => self.abandon(cluster),
            (step, None) => step,
            (Step::Pause(until), Some(_)) if now >= until => {
                let nodes: Vec<u32> = cluster.running_nodes().collect();
                let Some(&through) = nodes.choose(&mut self.rng) else { return };
                self.disks = disk_levels(cluster);
                cluster.operator.command(AdminCommand::CheckHealth { through });
                Step::Check(through)
            }
            (Step::Check(reporter), Some(Ok(()))) => self.stop_second(cluster, reporter, number),
            (Step::Check(_), Some(Err(_))) => Step::Pause(now + POLL_MS),
            (Step::Write { reporter, second, .. }, Some(result)) => {
                match result {
                    Ok(()) => cluster.record_event(Some(number), "writes continued", ""),
                    Err(error) => {
                        let text = format!(
                            "n{reporter} reported a healthy cluster, but with n{second} stopped, \
                             {error}"
                        );
                        cluster.unsafe_stops.push(Incident { at: now, node: second, text });
                    }
                }
                cluster.start(second);
                Step::Done
            }
            (step @ (Step::Pause(_) | Step::Done), Some(_)) => step,
        };
    }

    fn is_done(&self) -> bool {
        self.step == Step::Done
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        self.step = self.abandon(cluster);
        cluster.start(self.first);
    }
}

//! The harness's part of an upgrade: its steps before the clients start and after the faults.

use kontiki_state::catalog::FeatureLevel;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::{BOOTSTRAP_MS, CLIENTS_MS, POLL_MS, Run, violation_of};
use crate::check::Violation;
use crate::cluster::{ClientHost, LAG_MAX};
use crate::entropy::derive_seed;
use crate::history::Ms;

/// The number under which the restarts after the faults count against the fault budget.
const LATE_RESTARTS: usize = usize::MAX;

impl Run {
    /// Starts the operator's client. Unless the upgrade is rolling, also restarts the idle nodes
    /// with the new release.
    pub(super) fn prepare_upgrade(&mut self) -> Result<(), Violation> {
        let (params, upgrade) = (self.cluster.params.clone(), self.cluster.upgrade.clone());
        if !params.upgrade.has_raise() {
            return Ok(());
        }
        let first = format!("feature level {}", params.upgrade.first);
        self.cluster.record_event(None, "earlier-release", &first);
        let mut rng = SmallRng::seed_from_u64(derive_seed(params.seed, "upgrader"));
        let client = self.client("upgrader", &mut rng);
        self.cluster.add_client(ClientHost::Readers, upgrade.clone().raise(client));
        if params.upgrade.is_rolling {
            return Ok(());
        }
        upgrade.install();
        for node in self.cluster.outdated_nodes() {
            self.cluster.restart_for_upgrade(node);
        }
        // A cluster that grows from one node becomes healthy only in the next phase.
        let is_growing = params.bootstrap_nodes < params.nodes;
        self.poll_upgrade(BOOTSTRAP_MS, |run| {
            is_growing || run.cluster.health_problems(0).is_empty()
        })
    }

    /// Performs the steps that the faults have delayed, or that `--drop` has removed.
    pub(super) fn complete_upgrade(&mut self) -> Result<(), Violation> {
        self.cluster.upgrade.install();
        self.cluster.upgrade.request_raise();
        self.poll_upgrade(CLIENTS_MS, |Run { cluster, .. }| {
            if cluster.health_problems(LAG_MAX).is_empty() {
                // Under load, a rebuilt replica may never be without lag.
                cluster.rebuilding.clear();
            }
            cluster.continue_rolling_upgrade(LATE_RESTARTS)
                && cluster.upgrade.level() == FeatureLevel::NEWEST
        })
    }

    fn poll_upgrade(
        &mut self,
        within: Ms,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), Violation> {
        let end = self.cluster.now() + within;
        while !is_done(self) {
            if self.cluster.now() >= end {
                let text = format!(
                    "after {within} ms, the level is {} and nodes {:?} are outdated; {}",
                    self.cluster.upgrade.level(),
                    self.cluster.outdated_nodes(),
                    self.cluster.health_problems(LAG_MAX).join("; ")
                );
                return Err(violation_of("upgrade", text, self.cluster.now()));
            }
            (0..POLL_MS).try_for_each(|_| self.step())?;
        }
        Ok(())
    }

    /// Tracks the level, and tells the checks from when its guarantees hold.
    pub(super) fn observe_level(&mut self) -> Result<(), Violation> {
        let (level, now) = (self.cluster.upgrade.level(), self.cluster.now());
        if level < FeatureLevel::KEY_SCOPES {
            self.evidence.key_scopes_from = now;
        }
        if level < FeatureLevel::KEPT_MESSAGES {
            self.evidence.kept_messages_from = now;
        }
        if level == FeatureLevel::NEWEST {
            return Ok(());
        }
        self.cluster.observe_level().map_err(|text| violation_of("upgrade", text, now))
    }
}

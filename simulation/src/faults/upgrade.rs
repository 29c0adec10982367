//! The steps of an upgrade, which are planned and dropped like faults. The harness performs the
//! missing steps after the faults.

use kontiki_state::catalog::FeatureLevel;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::{Fault, FaultState, ScheduledFault};
use crate::cluster::Cluster;
use crate::entropy::derive_seed;
use crate::history::Ms;
use crate::profile::SeedParams;
use crate::report::PlannedFault;

/// The time in which a scenario's fault is usually active. Its work phase is only an upper limit.
const SCENARIO_MS: Ms = 14_000;

/// Plans the steps of a work phase that begins at `from`, and numbers them from `first_number`.
pub(super) fn plan(params: &SeedParams, from: Ms, first_number: usize) -> Vec<ScheduledFault> {
    let mut rng = SmallRng::seed_from_u64(derive_seed(params.seed, "upgrade times"));
    let span_ms = if params.scenario.is_some() { SCENARIO_MS } else { params.work_ms };
    let mut draw = |percent| from + span_ms * rng.random_range(percent) / 100;
    let upgrade = params.upgrade;
    let mut steps: Vec<(Ms, &str, String, Box<dyn Fault>)> = Vec::new();
    if upgrade.is_rolling {
        let detail =
            format!("the nodes restart in turn, from a release with level {}", upgrade.first);
        steps.push((draw(0..10), "rolling-upgrade", detail, Box::<RollingUpgrade>::default()));
    }
    if upgrade.has_raise() {
        steps.push((draw(15..70), "raise-level", raise_detail(), Box::<Raise>::default()));
    }
    let schedule =
        |(number, (at, name, detail, fault)): (usize, (Ms, &str, String, _))| ScheduledFault {
            planned: PlannedFault {
                number,
                at,
                until: from + span_ms,
                name: name.to_owned(),
                detail,
            },
            fault,
            is_exclusive: false,
            state: FaultState::Pending,
        };
    (first_number..).zip(steps).map(schedule).collect()
}

#[derive(Default)]
struct RollingUpgrade {
    is_done: bool,
}

impl Fault for RollingUpgrade {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        cluster.upgrade.install();
        Ok(format!("nodes {:?} restart in turn", cluster.outdated_nodes()))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        self.is_done = cluster.continue_rolling_upgrade(number);
    }

    fn is_done(&self) -> bool {
        self.is_done
    }
}

fn raise_detail() -> String {
    format!("from feature level {} to {}", FeatureLevel::FLOOR, FeatureLevel::NEWEST)
}

/// Lasts from the operator's first request until all nodes and shards have the newest level.
#[derive(Default)]
struct Raise {
    is_done: bool,
}

impl Fault for Raise {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        cluster.upgrade.request_raise();
        Ok(raise_detail())
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        self.is_done = cluster.upgrade.level() == FeatureLevel::NEWEST;
    }

    fn is_done(&self) -> bool {
        self.is_done
    }
}

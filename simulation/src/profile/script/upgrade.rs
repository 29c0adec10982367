//! The scripts for mutants that only an upgrade exposes.

use kontiki_state::catalog::FeatureLevel;

use super::Script;
use crate::profile::{SeedParams, UpgradePlan};
use crate::workload::Workload;

pub(super) const SCRIPTS: &[Script] = &[
    // Messages are in flight at the raise, and a later restart loads their rows.
    Script {
        name: "script-upgrade",
        mutants: &["upgrade-keeps-delivery-rows"],
        configure: |it| {
            SeedParams { upgrade: UpgradePlan::from_level(FeatureLevel(8)), ..it }
                .with_clients(&[Workload::QueueSender; 4])
                .with_clients(&[Workload::QueueWorker; 6])
                .with_fault("restart")
                .with_work_ms(10_000)
        },
    },
];

//! The scripts for mutants of the segment files.

use super::{Script, SeedParams};
use crate::workload::Workload;

pub(super) const SCRIPTS: &[Script] = &[
    Script {
        name: "script-torn-files",
        mutants: &["trust-torn-frame", "skip-directory-sync"],
        configure: |mut it| {
            // The cluster must recover and fill several segments between the faults.
            it.fault_interval_ms = 5_000;
            small_segments(it).with_fault("cluster-power-loss").with_work_ms(13_000)
        },
    },
    Script {
        name: "script-file-sync-error",
        mutants: &["retry-failed-sync"],
        configure: |it| small_segments(it).with_fault("file-sync-error").with_work_ms(12_000),
    },
];

/// Stores every record in a segment, and starts a new segment several times a second.
fn small_segments(mut params: SeedParams) -> SeedParams {
    (params.raft.inline_bytes_max, params.segment_bytes) = (32, 4 << 10);
    params.with_clients(&[Workload::SteadyWriter, Workload::IdempotentProducer])
}

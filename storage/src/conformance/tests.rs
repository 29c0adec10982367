//! Runs the conformance suites against this crate's implementations.

use std::sync::Arc;

use super::{OpenEngine, OpenPayloads};
use crate::files::{self, Files};
use crate::memory::{CrashRetention, Disk, MemoryEngine};

#[test]
fn the_engine_in_memory_conforms() {
    super::engine(&|| -> OpenEngine {
        let disk = Disk::new();
        Box::new(move || {
            disk.faults().crash(CrashRetention::SYNCED);
            MemoryEngine::open(&disk)
        })
    });
}

#[test]
fn payloads_on_the_simulated_disk_conform() {
    super::payloads(&|| -> OpenPayloads {
        let disk = Disk::new();
        let options = files::Options { segment_bytes: 8 << 10, ..files::Options::default() };
        Box::new(move || {
            disk.faults().crash(CrashRetention::SYNCED);
            disk.open_files(options.clone()).expect("open failed")
        })
    });
}

#[test]
fn payloads_in_files_conform() {
    for preallocate in [true, false] {
        super::payloads(&|| -> OpenPayloads {
            let dir = tempfile::tempdir().expect("temp dir is writable");
            let options = files::Options {
                segment_bytes: 8 << 10,
                free_bytes_min: 0,
                preallocate,
                open_files_max: 3,
            };
            Box::new(move || {
                Arc::new(
                    Files::open(dir.path(), options.clone(), crate::conformance::test_key())
                        .expect("open failed"),
                )
            })
        });
    }
}

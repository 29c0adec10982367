//! Measures the raw disk: the latency of an append and fdatasync, which every durable write
//! includes.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::report::Report;
use crate::stats::Latencies;

/// The append sizes to measure, in bytes.
const SIZES: [usize; 4] = [4 << 10, 16 << 10, 256 << 10, 1 << 20];
/// The append size whose throughput is the reference for other workloads.
const REFERENCE_SIZE: usize = 256 << 10;

/// Measures each size with a single writer that repeatedly appends to one file and calls fdatasync.
pub fn run(dir: &Path, short: bool) -> anyhow::Result<Vec<Report>> {
    let time = Duration::from_millis(if short { 1_000 } else { 5_000 });
    SIZES.iter().map(|size| measure(dir, *size, time)).collect()
}

/// Returns the raw disk throughput that other workloads are compared with.
pub fn reference_mb_per_s(reports: &[Report]) -> Option<f64> {
    let found = reports.iter().find(|report| report.record_bytes == REFERENCE_SIZE);
    found.and_then(|report| report.mb_per_s)
}

fn measure(dir: &Path, size: usize, time: Duration) -> anyhow::Result<Report> {
    let path = dir.join(format!(".kontiki-bench-disk-{}", std::process::id()));
    let opened = OpenOptions::new().create_new(true).write(true).open(&path);
    let mut file = opened.with_context(|| format!("failed to create {}", path.display()))?;
    let block = vec![0x5a_u8; size];
    let mut latencies = Latencies::default();
    let mut written = 0_u64;
    let run_started = Instant::now();
    let result = loop {
        let started = Instant::now();
        if let Err(error) = file.write_all(&block).and_then(|()| file.sync_data()) {
            break Err(error);
        }
        latencies.record(started.elapsed());
        written += 1;
        if run_started.elapsed() >= time {
            break Ok(());
        }
    };
    let elapsed = run_started.elapsed().as_secs_f64();
    drop(file);
    fs::remove_file(&path).with_context(|| format!("failed to remove {}", path.display()))?;
    result.with_context(|| format!("failed to write {}", path.display()))?;
    let mut report = Report {
        workload: format!("disk, {} KiB", size >> 10),
        durability: "fsync",
        record_bytes: size,
        in_flight: Some(1),
        ..Report::default()
    };
    report.set_throughput(written, elapsed);
    report.set_latencies(&latencies);
    Ok(report)
}

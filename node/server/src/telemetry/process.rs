//! Process metrics, read from the operating system on each scrape.

use std::fs;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use rustix::process::Resource;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// Collects the memory, CPU time, open files and threads of this process.
#[derive(Debug)]
pub struct ProcessCollector {
    /// The time from which the counters of this process count.
    pub started: Instant,
}

/// Encodes one metric without labels.
pub fn encode_metric(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> Result<(), std::fmt::Error> {
    let descriptor = encoder.encode_descriptor(name, help, None, metric.metric_type())?;
    metric.encode(descriptor)
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let encoder = &mut encoder;
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        if let Some(kib) = field(&status, "VmRSS:") {
            let help = "Resident memory, in bytes";
            encode_metric(encoder, "process_resident_bytes", help, &ConstGauge::new(kib * 1024))?;
        }
        if let Some(threads) = field(&status, "Threads:") {
            encode_metric(encoder, "process_threads", "Threads", &ConstGauge::new(threads))?;
        }
        if let Ok(files) = fs::read_dir("/proc/self/fd") {
            // Exclude the descriptor that is used to read this directory.
            let count = (files.count() as u64).saturating_sub(1);
            encode_metric(
                encoder,
                "process_open_files",
                "Open file descriptors",
                &ConstGauge::new(count),
            )?;
        }
        if let Some(limit) = rustix::process::getrlimit(Resource::Nofile).current {
            let help = "Maximum number of open file descriptors";
            encode_metric(encoder, "process_open_files_limit", help, &ConstGauge::new(limit))?;
        }
        let uptime = ConstGauge::new(self.started.elapsed().as_secs());
        encode_metric(encoder, "process_uptime_seconds", "Time since the node started", &uptime)?;
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let seconds = time.tv_sec as f64 + time.tv_nsec as f64 / 1e9;
        let help = "CPU time of all threads, in seconds";
        encode_metric(encoder, "process_cpu_seconds", help, &ConstCounter::new(seconds))?;
        let help = "Subtractions from a count or byte total that was too low; each indicates a bug";
        let underflows = ConstCounter::new(super::log::underflows());
        encode_metric(encoder, "process_accounting_underflows", help, &underflows)?;
        let help = "Task panics; each indicates a bug";
        encode_metric(encoder, "process_panics", help, &ConstCounter::new(super::panics()))
    }
}

fn field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

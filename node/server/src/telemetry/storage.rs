//! Storage metrics, read on each scrape.

use std::fmt;
use std::sync::Arc;

use kontiki_storage::Engine;
use kontiki_storage::cold::ColdReadStats;
use kontiki_storage::engine::EngineStats;
use kontiki_storage::payload::{PayloadStats, Payloads};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::process::encode_metric;

/// Collects metrics on the disk, memory and I/O usage of the key-value store and the payload files.
pub struct StorageCollector {
    /// The key-value store.
    pub engine: Arc<dyn Engine>,
    /// The payload store.
    pub payloads: Arc<dyn Payloads>,
}

impl fmt::Debug for StorageCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageCollector").finish_non_exhaustive()
    }
}

impl Collector for StorageCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let (rows, segments) = (self.engine.stats(), self.payloads.stats());
        let gauges = [
            (
                "storage_rows_disk_bytes",
                "Disk usage of the key-value store, in bytes",
                rows.disk_bytes,
            ),
            (
                "storage_rows_memory_bytes",
                "Bytes in the key-value store's memtables, not yet flushed to SST files",
                rows.memory_bytes,
            ),
            (
                "storage_rows_cache_bytes",
                "Bytes in the key-value store's block cache",
                rows.cache_bytes,
            ),
            ("storage_segments", "Payload segment files", segments.segments),
            (
                "storage_segments_disk_bytes",
                "Disk usage of payload segments, in bytes",
                segments.disk_bytes,
            ),
        ];
        for (name, help, value) in gauges {
            encode_metric(&mut encoder, name, help, &ConstGauge::new(value))?;
        }
        let counters = [
            (
                "storage_rows_wal_bytes",
                "Bytes written to the key-value store's write-ahead log",
                rows.wal_bytes,
            ),
            (
                "storage_rows_compaction_bytes",
                "Bytes written by flushes and compactions of the key-value store",
                rows.compaction_bytes,
            ),
            (
                "storage_rows_repaired_pages",
                "Damaged pages of the key-value store that were repaired from parity files",
                rows.repaired_pages,
            ),
            ("storage_rows_syncs", "Disk syncs of the key-value store", rows.syncs),
            (
                "storage_segments_appended_bytes",
                "Bytes appended to payload segments",
                segments.appended_bytes,
            ),
            ("storage_segments_syncs", "Disk syncs of payload segments", segments.syncs),
        ];
        for (name, help, value) in counters {
            encode_metric(&mut encoder, name, help, &ConstCounter::new(value))?;
        }
        encode_cold_reads(&mut encoder, rows.cold_reads, segments.cold_reads)?;
        encode_space(&mut encoder, &rows, &segments)
    }
}

fn encode_cold_reads(
    encoder: &mut DescriptorEncoder,
    rows: ColdReadStats,
    segments: ColdReadStats,
) -> fmt::Result {
    let help = "Reads of the key-value store that missed its block cache";
    encode_metric(encoder, "storage_rows_cold_reads", help, &ConstCounter::new(rows.count))?;
    let help = "Total duration of the key-value store's cold reads, in seconds";
    let wait = ConstCounter::new(rows.wait.as_secs_f64());
    encode_metric(encoder, "storage_rows_cold_read_wait_seconds", help, &wait)?;
    let help = "Reads of payload segments after a miss of the page cache";
    encode_metric(
        encoder,
        "storage_segments_cold_reads",
        help,
        &ConstCounter::new(segments.count),
    )?;
    let help = "Total duration of cold reads of payload segments, including queueing, in seconds";
    let wait = ConstCounter::new(segments.wait.as_secs_f64());
    encode_metric(encoder, "storage_segments_cold_read_wait_seconds", help, &wait)
}

fn encode_space(
    encoder: &mut DescriptorEncoder,
    rows: &EngineStats,
    segments: &PayloadStats,
) -> fmt::Result {
    // `u64::MAX` means unknown; omit the metric in that case.
    let free = rows.free_bytes.min(segments.free_bytes);
    if free != u64::MAX {
        let help = "Free bytes on the file system of the data directory";
        encode_metric(encoder, "storage_free_bytes", help, &ConstGauge::new(free))?;
    }
    if segments.total_bytes != u64::MAX {
        let help = "Total bytes of the file system of the data directory";
        let total = ConstGauge::new(segments.total_bytes);
        encode_metric(encoder, "storage_total_bytes", help, &total)?;
    }
    Ok(())
}

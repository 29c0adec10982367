//! RocksDB configuration.

use kontiki_encryption::Key;
use kontiki_storage::Family;
use kontiki_storage::key::kind_prefix_bytes;
use librocksdb_sys as ffi;
use rocksdb::{
    AsRawPtr as _, BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor,
    DBCompressionType, DBRecoveryMode, InfoLogger, LogLevel, LruCacheOptions, WriteBufferManager,
};

use crate::options::Options;

/// Flushes a write buffer once it holds 500 range tombstones, which slow down every read, or once
/// one scan step skips 32,768 deleted rows. The `rocksdb` crate has no setters for these options.
const TOMBSTONE_LIMITS: &str =
    "memtable_max_range_deletions=500;memtable_op_scan_flush_trigger=32768";

/// Returns the database-wide options. Statistics are collected in the returned value.
pub fn database(options: &Options, key: Option<&Key>) -> rocksdb::Options {
    let mut db = rocksdb::Options::default();
    if let Some(key) = key {
        db.set_env(&crate::encryption::environment(key));
    }
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_paranoid_checks(true);
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Recovery would otherwise skip an older WAL file that is missing or truncated.
    db.set_track_and_verify_wals_in_manifest(true);
    db.set_manual_wal_flush(true);
    // A recycled WAL file may end in stale records, which are indistinguishable from a torn tail.
    db.set_recycle_log_file_num(0);
    db.set_max_total_wal_size(options.wal_bytes_max);
    let jobs = i32::try_from(options.max_background_jobs).expect("validated");
    db.set_max_background_jobs(jobs);
    db.set_max_open_files(i32::try_from(options.open_files_max).expect("validated"));
    db.set_max_file_opening_threads(1);
    db.set_bytes_per_sync(options.bytes_per_sync);
    // Reaching `write_buffers_bytes` flushes one column family's write buffers, but does not stall
    // writes.
    let manager = WriteBufferManager::new_write_buffer_manager(options.write_buffers_bytes, false);
    db.set_write_buffer_manager(&manager);
    // RocksDB's own log file would retain the keys at which compactions start and end.
    db.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, |severity, text| {
        // The dumps of the options arrive as `Info`, regardless of the level.
        if matches!(severity, LogLevel::Warn | LogLevel::Error | LogLevel::Fatal) {
            tracing::info!(?severity, "RocksDB: {text}");
        }
    }));
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    enable_counters(&mut db);
    db
}

/// Enables RocksDB's counters, without its histograms and timers.
#[expect(unsafe_code, reason = "the crate's `StatsLevel` is off by one, and keeps histograms")]
fn enable_counters(db: &mut rocksdb::Options) {
    db.enable_statistics();
    let level = ffi::rocksdb_statistics_level_except_histogram_or_timers.cast_signed();
    // SAFETY: the pointer is valid while `db` is borrowed.
    unsafe { ffi::rocksdb_options_set_statistics_level(db.as_raw_ptr(), level) };
}

/// Creates the block cache shared by both column families. The cache is split into only a few
/// shards, because each must be large enough for the largest block.
pub fn cache(options: &Options) -> Cache {
    let mut cache = LruCacheOptions::default();
    cache.set_capacity(options.block_cache_bytes);
    cache.set_num_shard_bits(3);
    Cache::new_lru_cache_opts(&cache)
}

/// Maximum size of a write buffer while the disk is nearly full.
const LOW_WRITE_BUFFER_BYTES: usize = 4 << 20;

/// Returns the size of a column family's write buffer.
pub fn write_buffer_bytes(options: &Options, family: Family, is_low: bool) -> usize {
    let configured = match family {
        Family::Log => options.log_write_buffer_bytes,
        Family::State => options.state_write_buffer_bytes,
    };
    if is_low { configured.min(LOW_WRITE_BUFFER_BYTES) } else { configured }
}

/// Returns the descriptors of all column families. `is_low`: the disk is nearly full.
pub fn families(
    options: &Options,
    cache: &Cache,
    compacts: bool,
    is_low: bool,
) -> Vec<ColumnFamilyDescriptor> {
    let descriptor = |f: Family| {
        let mut cf = family(f, cache);
        cf.set_write_buffer_size(write_buffer_bytes(options, f, is_low));
        cf.set_disable_auto_compactions(!compacts || is_low);
        ColumnFamilyDescriptor::new(f.name(), cf)
    };
    // The default family is unused, but the largest write buffer determines how much space is
    // preallocated for the first WAL file.
    let mut unused = rocksdb::Options::default();
    unused.set_write_buffer_size(LOW_WRITE_BUFFER_BYTES);
    let unused = ColumnFamilyDescriptor::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, unused);
    Family::ALL.into_iter().map(descriptor).chain([unused]).collect()
}

fn family(family: Family, cache: &Cache) -> rocksdb::Options {
    // A row is usually next to the previous one of its shard and kind, so the write buffer searches
    // from there. A longer prefix would cost a hint of 250 bytes for each row with a random key.
    let hints = format!(
        "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.{}",
        kind_prefix_bytes(family)
    );
    let mut cf = rocksdb::Options::default()
        .get_options_from_string(format!("{TOMBSTONE_LIMITS};{hints}"))
        .expect("the pinned RocksDB version supports these options");
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Use partitioned filters. The whole filter of a million-row file does not fit in a block cache
    // shard, so every lookup would read it from disk again.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(4 << 10);
    table.set_pin_top_level_index_and_filter(true);
    table.set_format_version(5);
    cf.set_compression_type(DBCompressionType::Lz4);
    cf.set_level_compaction_dynamic_level_bytes(true);
    cf.set_max_write_buffer_number(3);
    match family {
        // Raft logs are appended in key order and deleted from the front, so they need few LSM
        // levels. With fewer levels, compaction drops range tombstones sooner.
        Family::Log => {
            cf.set_num_levels(3);
            cf.set_max_bytes_for_level_multiplier(20.0);
            cf.add_compact_on_deletion_collector_factory(4096, 2048, 0.5);
            cf.set_ttl(3600);
            table.set_block_size(32 << 10);
        }
        Family::State => {
            cf.add_compact_on_deletion_collector_factory(4096, 2048, 0.5);
            // A filter spares the search of the write buffer for a missing row, such as the id of
            // every new event.
            cf.set_memtable_prefix_bloom_ratio(0.02);
            cf.set_memtable_whole_key_filtering(true);
            table.set_block_size(8 << 10);
            // Use Bloom filters in the top levels, whose files are short-lived, because they are
            // faster to build than Ribbon filters.
            table.set_hybrid_ribbon_filter(10.0, 2);
            table.set_whole_key_filtering(true);
            table.set_optimize_filters_for_memory(true);
        }
    }
    cf.set_block_based_table_factory(&table);
    cf
}

//! The recent records that compaction spares in a topic with `compaction_spares_recent`.
//!
//! Kafka never compacts a partition's active segment. Partitions have no segments here, so a sweep
//! spares the records that such a segment could hold: the newest `segment.bytes`, as far as they
//! are younger than `segment.ms`.

use kontiki_shards::Node;
use kontiki_state::partition::PartitionState;
use kontiki_state::settings::UNLIMITED;

/// Kafka's default of `segment.ms`.
const SEGMENT_MS_DEFAULT: i64 = 7 * 24 * 3_600_000;
/// Kafka's default of `segment.bytes`.
const SEGMENT_BYTES_DEFAULT: i64 = 1 << 30;

/// The bounds of a partition's recent batches. Each method takes a dirty batch's age, and the total
/// size of the dirty batches up to and including it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Recent {
    /// The age from which a batch can start a sweep.
    due_ms: i64,
    /// The age from which a sweep includes a batch; at most `due_ms`.
    swept_ms: i64,
    /// The dirty bytes before the newest `segment.bytes`.
    older_bytes: u64,
}

impl Recent {
    pub(super) fn of(node: &Node, state: &PartitionState) -> Self {
        if !state.settings.compaction_spares_recent {
            return Self { due_ms: 0, swept_ms: 0, older_bytes: u64::MAX };
        }
        let config = |name: &str| -> Option<i64> {
            node.catalog.read(|catalog| {
                let configs = &catalog.topic(state.topic)?.overrides.kafka_configs;
                configs.get(name)?.as_ref()?.parse().ok()
            })
        };
        let segment_ms = config("segment.ms").unwrap_or(SEGMENT_MS_DEFAULT);
        let segment_bytes = config("internal.segment.bytes").or_else(|| config("segment.bytes"));
        let segment_bytes = segment_bytes.unwrap_or(SEGMENT_BYTES_DEFAULT).max(0).cast_unsigned();
        let lag_ms_max = match state.settings.compaction_lag_ms_max {
            UNLIMITED => i64::MAX,
            limit => limit,
        };
        Self {
            due_ms: segment_ms.min(lag_ms_max),
            // If a sweep stopped at the maximum lag, the next batch would start another at once.
            swept_ms: segment_ms.min(lag_ms_max / 2),
            older_bytes: state.dirty_bytes().max(segment_bytes) - segment_bytes,
        }
    }

    /// Whether a batch is too recent to start a sweep.
    pub(super) fn delays(&self, age_ms: i64, dirty_bytes: u64) -> bool {
        age_ms < self.due_ms && dirty_bytes > self.older_bytes
    }

    /// Whether a sweep stops before a batch.
    pub(super) fn spares(&self, age_ms: i64, dirty_bytes: u64) -> bool {
        age_ms < self.swept_ms && dirty_bytes > self.older_bytes
    }
}

//! The default retention of a topic, which is fixed at its creation.
//!
//! [`Overrides::effective`] has Kafka's seven days at every feature level. A topic that keeps its
//! records by default therefore stores `retention_ms=-1`, and a Kafka config that tells the
//! services to return to that value. State machines only store both, so nodes of release 0.3.0 keep
//! the records too.

use super::{Overrides, Settings, UNLIMITED};
use crate::level::FeatureLevel;

/// Kafka's name for the default of `retention.ms`. It is a broker config, so no client can set or
/// remove it on a topic.
pub const DEFAULT_RETENTION_CONFIG: &str = "log.retention.ms";

impl Overrides {
    /// Makes a new topic keep its records unless a retention is set. An event store always does.
    pub fn keep_by_default(&mut self, level: FeatureLevel) {
        if self.event_store == Some(true) {
            return;
        }
        self.retention_ms.get_or_insert(UNLIMITED);
        if level >= FeatureLevel::KAFKA_ADMIN {
            let unlimited = Some(UNLIMITED.to_string());
            self.kafka_configs.insert(DEFAULT_RETENTION_CONFIG.to_owned(), unlimited);
        }
    }

    /// Returns the `retention_ms` that a reset must store.
    pub fn retention_after_reset(&self) -> Option<i64> {
        self.kafka_configs.contains_key(DEFAULT_RETENTION_CONFIG).then_some(UNLIMITED)
    }

    /// Returns the default of each setting for this topic.
    pub fn defaults(&self) -> Settings {
        let (retention_ms, event_store) = (self.retention_after_reset(), self.event_store);
        let reset = Self { retention_ms, event_store, ..Self::default() };
        Settings { event_store: false, ..reset.effective() }
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::{CleanupPolicy, Settings, UNLIMITED};

    #[test]
    fn a_topic_lacks_retention_only_if_one_would_free_space() {
        let kept = Settings { retention_ms: UNLIMITED, ..Settings::default() };
        assert!(kept.lacks_retention());
        for other in [
            Settings::default(),
            Settings { retention_bytes: 1, ..kept.clone() },
            Settings { cleanup_policy: CleanupPolicy::Compact, ..kept.clone() },
            Settings { event_store: true, ..kept.clone() },
            Settings { is_mirror: true, ..kept },
        ] {
            assert!(!other.lacks_retention(), "{other:?}");
        }
    }
}

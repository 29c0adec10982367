//! The topic and queue settings that the catalog refuses at old feature levels.

use crate::level::FeatureLevel;
use crate::name::validate_name;
use crate::queue_settings::{
    LengthCounted, LimitScope, Overflow, PurgeScope, QueueSettings, Scope,
};
use crate::rejection::Rejection;
use crate::settings::{CleanupPolicy, Overrides, SettingName};

impl QueueSettings {
    /// Checks that a cluster at `level` can have a queue with these settings, for the levels up to
    /// the floor. Newer settings name their level in their row.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for the first setting that needs a higher level.
    pub(crate) fn check_legacy_level(&self, level: FeatureLevel) -> Result<(), Rejection> {
        let (queue, exchange) = (self.dead_letter.as_deref(), self.dead_letter_exchange.as_deref());
        let for_gateways = [
            ("label", !self.labels.is_empty()),
            ("deduplication_scope", self.deduplication_scope != Scope::Queue),
            ("send_rate_max", self.send_rate_max != 0),
            ("send_rate_scope", self.send_rate_scope != Scope::Queue),
            ("purge_interval_ms", self.purge_interval_ms != 0),
            ("purge_scope", self.purge_scope != PurgeScope::Waiting),
            ("length_counted", self.length_counted != LengthCounted::All),
            ("length_max", self.length_max == 0),
            ("time_to_live_ms", self.time_to_live_ms == 0),
            ("overflow", self.overflow == Overflow::RejectDeadLetter),
            ("expires_ms", self.expires_ms.is_some_and(|expires_ms| expires_ms < 1_000)),
            ("dead_letter", queue.is_some_and(|name| validate_name(name).is_err())),
            ("dead_letter_exchange", exchange.is_some_and(|name| name.len() > 255)),
            ("rejected_may_return", self.rejected_may_return),
        ];
        let has_header = self.deduplication_header.is_some();
        let later = [
            (("priority_min", self.priority_min > 0), FeatureLevel::PRIORITY_MIN),
            (("deduplication_header", has_header), FeatureLevel::DEDUPLICATION_HEADER),
            (("schema_subject", self.schema_subject.is_some()), FeatureLevel::SCHEMAS),
            (("limit_scope", self.limit_scope != LimitScope::Stored), FeatureLevel::MESSAGE_LIMITS),
            (("track_ms", self.track_ms != 0), FeatureLevel::TRACKING),
            (("retroactive_delay", self.retroactive_delay), FeatureLevel::RETROACTIVE_DELAY),
        ];
        let all = later.into_iter().chain(for_gateways.map(|it| (it, FeatureLevel::SQS_AMQP)));
        for ((name, _), needed) in all.filter(|((_, is_used), _)| *is_used) {
            level.require(needed, format_args!("this value of {name}"))?;
        }
        Ok(())
    }
}

impl Overrides {
    /// Checks that a cluster at `level` can have a topic with these settings.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for the first setting that needs a higher level.
    pub(crate) fn check_level(&self, level: FeatureLevel) -> Result<(), Rejection> {
        if !self.kafka_configs.is_empty() {
            level.require(FeatureLevel::KAFKA_ADMIN, "storing Kafka configs")?;
        }
        let policy = self.cleanup_policy.map(|it| (SettingName::CleanupPolicy, it.level()));
        let set = SettingName::ALL.into_iter().filter(|name| self.is_set(*name));
        for (name, needed) in policy.into_iter().chain(set.map(|name| (name, name.row().level))) {
            level.require(needed, format_args!("this value of {name}"))?;
        }
        Ok(())
    }
}

impl CleanupPolicy {
    /// Returns the feature level that introduces the policy.
    fn level(self) -> FeatureLevel {
        match self {
            Self::Delete => FeatureLevel::OLDEST,
            Self::Compact | Self::CompactAndDelete => FeatureLevel::COMPACTION,
            Self::None => FeatureLevel::KAFKA_TOPIC_SETTINGS,
        }
    }
}

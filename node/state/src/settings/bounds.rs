//! The bounds of each setting, and the combinations that are refused.

use super::{
    Compression, CompressionPolicy, Durability, Ratio, SettingName, Settings, TimestampType,
    UNLIMITED,
};
use crate::name::check_long_name;
use crate::rejection::Rejection;

/// Lower bound of `message_bytes_max`: a batch header plus a reasonably sized record.
pub const MESSAGE_BYTES_MAX_MIN: i64 = 1_024;
/// Upper bound of `message_bytes_max`: a record batch must fit in one Raft message.
pub const MESSAGE_BYTES_MAX_MAX: i64 = 64 << 20;
/// Maximum size of a record batch that is moved between queues, for example by dead-lettering. The
/// destination's `message_bytes_max` does not apply, because the messages were already accepted
/// once.
pub const TRANSFER_BYTES_MAX: u32 = (64 << 20) + (32 << 10);
/// Lower bound of `producer_expiry_ms`: below it, a briefly idle producer would lose its sequence
/// state.
const PRODUCER_EXPIRY_MS_MIN: i64 = 60_000;
/// Upper bound of `producers_max`: each producer's last append time is kept in memory.
const PRODUCERS_MAX_MAX: i64 = 50_000;

pub(super) fn validate(settings: &Settings) -> Result<(), Rejection> {
    let limit = i64::MAX;
    check_range(SettingName::RetentionMs, settings.retention_ms, UNLIMITED, limit)?;
    check_range(SettingName::RetentionBytes, settings.retention_bytes, UNLIMITED, limit)?;
    check_range(
        SettingName::MessageBytesMax,
        i64::from(settings.message_bytes_max),
        MESSAGE_BYTES_MAX_MIN,
        MESSAGE_BYTES_MAX_MAX,
    )?;
    check_range(
        SettingName::ProducerExpiryMs,
        settings.producer_expiry_ms,
        PRODUCER_EXPIRY_MS_MIN,
        limit,
    )?;
    check_range(
        SettingName::ProducersMax,
        i64::from(settings.producers_max),
        1,
        PRODUCERS_MAX_MAX,
    )?;
    let ahead = settings.timestamp_ahead_ms_max;
    check_range(SettingName::TimestampAheadMsMax, ahead, UNLIMITED, limit)?;
    let behind = settings.timestamp_behind_ms_max;
    check_range(SettingName::TimestampBehindMsMax, behind, UNLIMITED, limit)?;
    check_range(SettingName::DeleteRetentionMs, settings.delete_retention_ms, 0, limit)?;
    let ratio = i64::from(settings.dirty_ratio_min.0);
    check_range(SettingName::DirtyRatioMin, ratio, 0, i64::from(Ratio::ONE.0))?;
    let (lag_min, lag_max) = (settings.compaction_lag_ms_min, settings.compaction_lag_ms_max);
    check_range(SettingName::CompactionLagMsMin, lag_min, 0, limit)?;
    check_range(SettingName::CompactionLagMsMax, lag_max, UNLIMITED, limit)?;
    if (0..lag_min).contains(&lag_max) {
        let expected = format!("at least the value of setting compaction_lag_ms_min ({lag_min})");
        return Err(Rejection::invalid("setting compaction_lag_ms_max", lag_max, &expected));
    }
    if let Some(subject) = &settings.schema_subject {
        check_long_name("setting schema_subject", subject)?;
    }
    if settings.event_store {
        check_event_store(settings)?;
    }
    if settings.lookups && !settings.cleanup_policy.compacts() {
        let expected = "compact or compact,delete while lookups is true: change either setting";
        let policy = settings.cleanup_policy;
        return Err(Rejection::invalid("setting cleanup_policy", policy, expected));
    }
    Ok(())
}

/// Refuses the settings with which an event store would lose or alter events.
fn check_event_store(settings: &Settings) -> Result<(), Rejection> {
    let is_uncompressed = matches!(
        settings.compression,
        CompressionPolicy::Producer | CompressionPolicy::Only(Compression::None)
    );
    let unlimited = "-1: it keeps all events; limit or delete streams instead";
    let rules = [
        (SettingName::RetentionMs, settings.retention_ms == UNLIMITED, unlimited),
        (SettingName::RetentionBytes, settings.retention_bytes == UNLIMITED, unlimited),
        (SettingName::Lookups, !settings.lookups, "false: read its streams instead"),
        (
            SettingName::CleanupPolicy,
            !settings.cleanup_policy.compacts(),
            "delete: compaction would keep only the last event of each stream",
        ),
        (SettingName::Durability, settings.durability == Durability::QuorumFsync, "quorum-fsync"),
        (SettingName::Compression, is_uncompressed, "producer or none"),
        (
            SettingName::TimestampType,
            settings.timestamp_type == TimestampType::Create,
            "create-time: it sets the time of each event itself",
        ),
    ];
    match rules.into_iter().find(|(_, holds, _)| !holds) {
        Some((name, _, expected)) => {
            let value = "not supported by an event store";
            Err(Rejection::invalid(&format!("setting {name}"), value, expected))
        }
        None => Ok(()),
    }
}

fn check_range(name: SettingName, value: i64, min: i64, max: i64) -> Result<(), Rejection> {
    if (min..=max).contains(&value) {
        Ok(())
    } else {
        Err(Rejection::InvalidSetting { name, value, min, max })
    }
}

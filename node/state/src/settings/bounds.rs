//! The check of each setting's range, and the combinations that are refused.

use super::format::OutOfRange;
use super::{
    Compression, CompressionPolicy, Durability, SettingName, Settings, TimestampType, UNLIMITED,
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

pub(super) fn validate(settings: &Settings) -> Result<(), Rejection> {
    for name in SettingName::ALL {
        if let Err(OutOfRange { value, range }) = name.row().field.check(settings) {
            return Err(Rejection::InvalidSetting { name, value, min: range.min, max: range.max });
        }
    }
    let (lag_min, lag_max) = (settings.compaction_lag_ms_min, settings.compaction_lag_ms_max);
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

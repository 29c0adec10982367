//! The bounds of each setting.

use super::{Ratio, SettingName, Settings, UNLIMITED};
use crate::rejection::Rejection;

/// Lower bound of `message_bytes_max`: a batch header plus a reasonably sized record.
const MESSAGE_BYTES_MAX_MIN: i64 = 1_024;
/// Upper bound of `message_bytes_max`: a record batch must fit in one Raft message.
const MESSAGE_BYTES_MAX_MAX: i64 = 64 << 20;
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
    Ok(())
}

fn check_range(name: SettingName, value: i64, min: i64, max: i64) -> Result<(), Rejection> {
    if (min..=max).contains(&value) {
        Ok(())
    } else {
        Err(Rejection::InvalidSetting { name, value, min, max })
    }
}

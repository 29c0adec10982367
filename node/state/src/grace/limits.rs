//! Decides which limits of a topic or queue a grace period suspends.

use kontiki_storage::id::Offset;

use super::{Grace, Limit, PERIOD_MS};
use crate::partition::PartitionState;
use crate::queue_settings::QueueSettings;
use crate::restore::NewEra;
use crate::settings::{Settings, UNLIMITED};

/// The settings of a topic, and its queue settings if it has any.
pub type AllSettings<'a> = (&'a Settings, Option<&'a QueueSettings>);

impl Limit {
    const ALL: [Self; 5] = [Self::Age, Self::Size, Self::Tombstones, Self::Unused, Self::History];

    /// Returns the limit's value; `None` if it deletes nothing under these settings.
    pub fn value(self, (settings, queue): AllSettings<'_>) -> Option<i64> {
        let limited = |value: &i64| *value != UNLIMITED;
        let policy = settings.cleanup_policy;
        let value = match (self, queue) {
            (Self::Age, None) => policy.deletes().then_some(settings.retention_ms),
            (Self::Size, None) => policy.deletes().then_some(settings.retention_bytes),
            (Self::Tombstones, None) => policy.compacts().then_some(settings.delete_retention_ms),
            (Self::Age, Some(it)) => {
                [it.retention_ms, it.time_to_live_ms].into_iter().filter(limited).min()
            }
            (Self::Unused, Some(it)) => it.auto_delete.then_some(0).or(it.expires_ms),
            (Self::History, Some(it)) => (it.track_ms > 0).then_some(it.track_ms),
            (Self::Size | Self::Tombstones, Some(_)) | (Self::Unused | Self::History, None) => None,
        };
        value.filter(limited)
    }
}

impl Grace {
    /// Returns a period that suspends all limits until this time.
    pub fn until(until_ms: i64) -> Self {
        Self { until_ms, lowered: 0, delivers_expired: false }
    }

    /// Whether `limit` deletes no restored data at `now_ms`.
    pub fn suspends(self, limit: Limit, now_ms: i64) -> bool {
        now_ms < self.until_ms && self.lowered & (limit as u8) == 0
    }

    /// Lets the limits apply that a change of settings lowers. A raised limit stays suspended,
    /// because its purpose is to keep data, and it may still be too low.
    #[must_use]
    pub(crate) fn after_change(mut self, old: AllSettings<'_>, new: AllSettings<'_>) -> Self {
        for limit in Limit::ALL {
            if limit.value(new).unwrap_or(i64::MAX) < limit.value(old).unwrap_or(i64::MAX) {
                self.lowered |= limit as u8;
            }
        }
        self
    }
}

impl NewEra {
    /// Returns the period of a restored topic or queue that has `current` in its backup.
    ///
    /// After a planned switch, the data ages as it would have on the primary. Only a queue that is
    /// deleted without consumers gets a period, because the switch has disconnected them.
    pub(crate) fn grace(
        &self,
        current: Option<Grace>,
        queue: Option<&QueueSettings>,
    ) -> Option<Grace> {
        let new = Grace::until(self.grace_until_ms?);
        if !self.is_planned {
            return Some(new);
        }
        let running = current.filter(|it| it.until_ms > new.until_ms.saturating_sub(PERIOD_MS));
        let needs_consumers = queue.is_some_and(|it| it.auto_delete || it.expires_ms.is_some());
        running.or(needs_consumers.then_some(Grace { lowered: !(Limit::Unused as u8), ..new }))
    }
}

impl PartitionState {
    /// Returns the grace period, if it suspends `limit` at `now_ms`.
    pub fn grace(&self, limit: Limit, now_ms: i64) -> Option<Grace> {
        self.settings.grace.filter(|grace| grace.suspends(limit, now_ms) && self.is_live())
    }

    /// Whether `limit` must not delete the data at `offset`.
    pub fn spares(&self, limit: Limit, offset: Offset, now_ms: i64) -> bool {
        offset.0 < self.grace_end && self.grace(limit, now_ms).is_some()
    }
}

//! Counts the messages that fail to reach a reader, and remembers the recently affected objects for
//! findings. Queues and durable subscriptions store their own totals instead, in replicated rows.
//! `docs/reference/discards.md` lists all causes.
//!
//! Memory: a name and 32 bytes for up to [`OBJECTS_MAX`] objects of each reason.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

/// A discard needs attention for this long.
pub const RECENT: Duration = Duration::from_secs(15 * 60);
/// Maximum number of remembered objects of each reason. Further ones are only counted.
const OBJECTS_MAX: usize = 256;

/// The reason why a message has not reached a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Retention deleted records, or compaction tombstones, that a group still awaited.
    GroupMissed,
    /// The same for a durable subscription.
    SubscriptionMissed,
    /// A fetch or an ephemeral subscription asked a topic for records that retention had deleted.
    Overtaken,
    /// A subscription's filter failed to evaluate.
    SubscriptionFilter,
    /// A binding's filter failed to evaluate, for a message that was published to an exchange.
    BindingFilter,
    /// A queue's policy denied a message of an SNS topic, whose subscription has no dead letters.
    PolicyDenied,
    /// An operator made a feed skip a record.
    FeedSkipped,
    /// A full queue refused messages.
    QueueFull,
    /// The queue of an SNS subscription without dead letters does not exist.
    QueueDeleted,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 9] = [
        Self::GroupMissed,
        Self::SubscriptionMissed,
        Self::Overtaken,
        Self::SubscriptionFilter,
        Self::BindingFilter,
        Self::PolicyDenied,
        Self::FeedSkipped,
        Self::QueueFull,
        Self::QueueDeleted,
    ];

    /// Returns the name in metrics, and in reports between nodes.
    pub fn name(self) -> &'static str {
        match self {
            Self::GroupMissed => "group_missed",
            Self::SubscriptionMissed => "subscription_missed",
            Self::Overtaken => "overtaken",
            Self::SubscriptionFilter => "subscription_filter",
            Self::BindingFilter => "binding_filter",
            Self::PolicyDenied => "policy_denied",
            Self::FeedSkipped => "feed_skipped",
            Self::QueueFull => "queue_full",
            Self::QueueDeleted => "queue_deleted",
        }
    }

    /// Returns the time without discards after which an object is forgotten. The sender of a
    /// refused message can retry, so a full queue needs attention only while it stays full.
    fn window(self) -> Duration {
        if self == Self::QueueFull { Duration::from_secs(120) } else { RECENT }
    }
}

/// The time of the last discard and the count, by object name.
type Objects = BTreeMap<String, (Instant, u64)>;

/// The discards that one node has seen.
#[derive(Debug, Default)]
pub struct Discards {
    totals: Family<[(&'static str, &'static str); 1], Counter>,
    recent: Mutex<BTreeMap<Reason, Objects>>,
}

impl Discards {
    /// Counts discards that cause no finding, or whose finding has another source.
    pub fn count(&self, reason: Reason, count: u64) {
        self.totals.get_or_create(&[("reason", reason.name())]).inc_by(count);
    }

    /// Counts discards, and remembers their object. A count of 0 takes no lock.
    pub fn record(&self, reason: Reason, object: &str, count: u64) {
        if count == 0 {
            return;
        }
        self.count(reason, count);
        let (mut all, now) = (self.recent.lock(), Instant::now());
        let objects = all.entry(reason).or_default();
        if let Some((at, sum)) = objects.get_mut(object) {
            *sum = count.saturating_add(if now - *at < reason.window() { *sum } else { 0 });
            *at = now;
        } else if objects.len() < OBJECTS_MAX {
            objects.insert(object.to_owned(), (now, count));
        }
    }

    /// Returns the reason, object and count of the recent discards, and forgets the others.
    pub fn recent(&self) -> Vec<(Reason, String, u64)> {
        let mut found = Vec::new();
        for (reason, objects) in self.recent.lock().iter_mut() {
            objects.retain(|_, (at, _)| at.elapsed() < reason.window());
            found.extend(objects.iter().map(|(name, (_, count))| (*reason, name.clone(), *count)));
        }
        found
    }

    /// Registers the counts in `broker`, the broker's sub-registry.
    pub fn register(&self, broker: &mut Registry) {
        // Prometheus sees no increase in a series that begins with its first discard.
        let counted = Reason::ALL.into_iter().filter(|it| *it != Reason::SubscriptionMissed);
        counted.for_each(|reason| self.count(reason, 0));
        let help = "Messages and records that did not reach a reader or a full queue, by reason";
        broker.register("discards", help, self.totals.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn recent_objects_are_bounded_and_forgotten_but_stay_counted() {
        let (discards, reason) = (Discards::default(), Reason::Overtaken);
        (0..=OBJECTS_MAX).for_each(|number| discards.record(reason, &number.to_string(), 1));
        assert_eq!(discards.recent().len(), OBJECTS_MAX);
        tokio::time::advance(RECENT / 2).await;
        discards.record(reason, "7", 2);
        tokio::time::advance(RECENT / 2).await;
        assert_eq!(discards.recent(), [(reason, "7".to_owned(), 3)]);
        let total = discards.totals.get_or_create(&[("reason", "overtaken")]).get();
        assert_eq!(total, OBJECTS_MAX as u64 + 3);
    }
}

//! Reports the limits that can stop producers before they are reached: as one metric, and as
//! warnings in the log. It enforces none of them.
//!
//! * `sources`: measures the limits that the broker enforces
//!
//! Rate limits and the bounds on requests in flight are not measured. They only delay producers,
//! and a busy node reaches them without a fault.

mod sources;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use kontiki_access::Authenticator;
use kontiki_shards::Node;
use kontiki_state::catalog::Catalog;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

/// The usage from which a limit is logged. The alert rule has the same threshold.
const WARNING_RATIO: f64 = 0.8;
/// Maximum number of objects that one survey lists for a limit.
const OBJECTS_MAX: usize = 16;
/// An object is logged again only after its usage was low for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(60);
/// The pause between surveys grows with the number of partitions, because a survey reads them.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);

macro_rules! limits {
    ($($variant:ident $name:literal,)*) => {
        /// A limit that can stop producers. `docs/runbooks/limits.md` describes each one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Limit {
            $(#[doc = concat!("The limit `", $name, "`.")] $variant,)*
        }

        impl Limit {
            const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the value of the label `limit`.
            fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

limits! {
    Topics "topics",
    Partitions "partitions",
    Exchanges "exchanges",
    Bindings "bindings",
    QueueLabels "queue_labels",
    SchemaBytes "schema_bytes",
    SchemaSubjects "schema_subjects",
    SchemaVersions "schema_versions",
    OpenTransactions "open_transactions",
    PreparedUnits "prepared_units",
    StagedBytes "staged_bytes",
    IdempotencyKeys "idempotency_keys",
    TransactionalIds "transactional_ids",
    PartitionTransactions "partition_transactions",
    PendingOffsets "pending_offsets",
    PermanentGroups "permanent_groups",
    QueueLength "queue_length",
    QueueBytes "queue_bytes",
    ListenerConnections "listener_connections",
    FileDescriptors "file_descriptors",
    UserConnections "user_connections",
    HostConnections "vhost_connections",
    HostQueues "vhost_queues",
    ClientMemory "client_memory",
    ConnectionMemory "connection_memory",
    DiskSpace "disk_space",
}

/// One measurement of all limits.
#[derive(Debug, Default)]
pub struct Survey(BTreeMap<Limit, LimitUsage>);

#[derive(Debug, Default)]
struct LimitUsage {
    /// The highest usage among the limit's objects, from 0 to 1.
    ratio: f64,
    near: Vec<Warning>,
}

/// An object, such as a shard or a queue, that is near a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Warning {
    limit: Limit,
    object: String,
    used: u64,
    max: u64,
}

impl Survey {
    /// Records that `object` uses `used` of `max`. A limit of 0 is ignored: it is either unlimited
    /// or forbids its feature.
    pub fn observe(&mut self, limit: Limit, object: impl Display, used: u64, max: u64) {
        if max == 0 {
            return;
        }
        let (ratio, usage) =
            ((used as f64 / max as f64).min(1.0), self.0.entry(limit).or_default());
        usage.ratio = usage.ratio.max(ratio);
        if ratio >= WARNING_RATIO && usage.near.len() < OBJECTS_MAX {
            usage.near.push(Warning { limit, object: object.to_string(), used, max });
        }
    }

    /// Returns the highest usage of a limit, from 0 to 1.
    pub fn ratio(&self, limit: Limit) -> f64 {
        self.0.get(&limit).map_or(0.0, |usage| usage.ratio)
    }
}

/// The warnings that were logged, by limit, object and whether the limit was reached. Each has the
/// time at which it last applied.
#[derive(Debug, Default)]
struct Logged(BTreeMap<(Limit, String, bool), Instant>);

impl Logged {
    /// Returns the warnings of a survey that are new.
    fn update(&mut self, survey: Survey, now: Instant) -> Vec<Warning> {
        let mut warnings: Vec<Warning> = survey.0.into_values().flat_map(|it| it.near).collect();
        warnings.retain(|it| {
            let key = |is_reached: bool| (it.limit, it.object.clone(), is_reached);
            let is_new = self.0.insert(key(it.used >= it.max), now).is_none();
            // Usage that falls just below the limit is no news.
            self.0.insert(key(false), now);
            is_new
        });
        self.0.retain(|_, seen_at| now < *seen_at + QUIET_PERIOD);
        warnings
    }
}

impl Warning {
    fn log(&self) {
        // Raft logs low disk space, for which `used` and `max` would mislead.
        if self.limit == Limit::DiskSpace {
            return;
        }
        let (limit, object, used, max) = (self.limit.name(), &self.object, self.used, self.max);
        let state = if used >= max { "reached" } else { "almost reached" };
        tracing::warn!(limit, %object, used, max, "limit {state}; see docs/runbooks/limits.md");
    }
}

/// The usage of each limit at the last survey. Clones share the values.
#[derive(Debug, Clone, Default)]
pub struct LimitGauges(Family<[(&'static str, &'static str); 1], Gauge<f64, AtomicU64>>);

impl LimitGauges {
    /// Registers the metric, with a series for each limit.
    pub fn register(&self, broker: &mut Registry) {
        for limit in Limit::ALL {
            drop(self.0.get_or_create(&[("limit", limit.name())]));
        }
        let help = "Highest usage of a limit that can stop producers, from 0 to 1, by limit";
        broker.register("limit_usage_ratio", help, self.0.clone());
    }

    fn publish(&self, survey: &Survey) {
        for &limit in Limit::ALL {
            self.0.get_or_create(&[("limit", limit.name())]).set(survey.ratio(limit));
        }
    }
}

/// The usage that only a node's listeners know.
pub trait ListenerUsage: Send + Sync {
    /// Records the connections of each listener.
    fn observe(&self, survey: &mut Survey);

    /// Returns the number of this node's AMQP connections to a virtual host.
    fn host_connections(&self, host: &str) -> usize;
}

/// Surveys the limits periodically. Never returns.
pub async fn run(
    node: Arc<Node>,
    auth: Authenticator,
    listeners: Box<dyn ListenerUsage>,
    gauges: LimitGauges,
) {
    let mut logged = Logged::default();
    loop {
        let mut survey = Survey::default();
        sources::observe_all(&node, &auth, listeners.as_ref(), &mut survey).await;
        gauges.publish(&survey);
        logged.update(survey, Instant::now()).iter().for_each(Warning::log);
        let partitions = node.catalog.read(Catalog::partitions_count);
        tokio::time::sleep((PAUSE_MIN + PAUSE_PER_PARTITION * partitions).min(PAUSE_MAX)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_logged_once_near_its_limit_and_once_at_it() {
        let (mut logged, start) = (Logged::default(), Instant::now());
        // Columns: seconds, usage of 100, whether it is logged.
        for (seconds, used, is_logged) in [
            (0, 79, false),
            (1, 80, true),
            (2, 10, false),
            (3, 99, false),
            (4, 100, true),
            (5, 90, false),
            (6, 100, false),
            (66, 10, false),
            (67, 100, true),
            (68, 90, false),
        ] {
            let mut survey = Survey::default();
            survey.observe(Limit::QueueLength, "queue a", used, 100);
            let warnings = logged.update(survey, start + Duration::from_secs(seconds));
            assert_eq!(warnings.len(), usize::from(is_logged), "after {seconds} s");
        }
    }

    #[test]
    fn a_survey_has_the_highest_usage_and_a_bounded_list_of_objects() {
        let mut survey = Survey::default();
        survey.observe(Limit::PreparedUnits, "shard 1", 0, 0);
        for used in (700..=900).rev() {
            survey.observe(Limit::QueueLength, used, used, 1_000);
        }
        assert_eq!(
            [Limit::QueueLength, Limit::PreparedUnits].map(|it| survey.ratio(it)),
            [0.9, 0.0]
        );
        assert_eq!(Logged::default().update(survey, Instant::now()).len(), OBJECTS_MAX);
    }

    #[test]
    fn the_runbook_describes_every_limit() {
        let runbook = include_str!("../../../../docs/runbooks/limits.md");
        for limit in Limit::ALL {
            assert!(runbook.contains(&format!("`{}`", limit.name())), "{limit:?}");
        }
    }
}

//! The kinds of objects that have a history, and their metrics.

/// The highest number of metrics of any kind.
pub(crate) const WIDTH: usize = 7;

/// One sample of an object, in the order of [`Kind::metrics`]. NaN means unknown. Counts are exact
/// up to 16,777,216, and have seven significant digits above that.
pub type Values = [f32; WIDTH];

/// A sample in which nothing is known.
pub const UNKNOWN: Values = [f32::NAN; WIDTH];

/// Builds a sample from its first metrics. The others are unknown.
pub fn values(metrics: &[Option<f64>]) -> Values {
    std::array::from_fn(|at| metrics.get(at).copied().flatten().map_or(f32::NAN, |it| it as f32))
}

/// The kind of a series. Nodes exchange its number and the order of its metrics, so neither may
/// change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The cluster's health, and the totals of the other kinds. Each of these series is named by
    /// [`Kind::name`], and has the metrics of that kind.
    Cluster = 0,
    /// A queue.
    Queue = 1,
    /// A topic that is not a queue.
    Topic = 2,
    /// A consumer group.
    Group = 3,
    /// A durable subscription.
    Subscription = 4,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 5] =
        [Self::Cluster, Self::Queue, Self::Topic, Self::Group, Self::Subscription];

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Queue => "queue",
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Subscription => "subscription",
        }
    }

    /// Returns the names of the metrics. Those that end in `_in` or `_out` are rates per second.
    pub fn metrics(self) -> &'static [&'static str] {
        match self {
            Self::Cluster => &["problems", "unreachable"],
            Self::Queue => &[
                "available",
                "leased",
                "dead_letters",
                "messages_in",
                "messages_out",
                "queue_bytes_in",
                "queue_bytes_out",
            ],
            Self::Topic => &["records_in", "records_out", "topic_bytes_in", "topic_bytes_out"],
            Self::Group => &["group_lag"],
            Self::Subscription => &["subscription_lag"],
        }
    }
}

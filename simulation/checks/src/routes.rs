//! The exchanges and bindings of a run, and the expected route of each message.

use crate::history::BindingSpec;
use crate::names::{FAILED, FAILED_EXCHANGE, FAILING, ROUTED, UNROUTED};

/// A topic exchange.
pub const BY_TOPIC: &str = "by-topic";
/// A fanout exchange.
pub const FANOUT: &str = "to-some";
/// A direct exchange whose alternate exchange is [`ALTERNATE`].
pub const BY_KEY: &str = "by-key";
/// The alternate exchange, which receives unroutable messages.
pub const ALTERNATE: &str = "spare";
/// A headers exchange that matches on [`KIND`] and [`TINT`].
pub const BY_HEADER: &str = "by-header";
/// A consistent-hash exchange over the first two [`ROUTED`] queues.
pub const BY_HASH: &str = "by-hash";
/// The name of a header that contains the routing key.
pub const KIND: &str = "kind";
/// The name of a message header that the headers exchange matches on, in addition to [`KIND`].
/// [`tint`] returns its value.
pub const TINT: &str = "tint";
/// The filter expression of the filtered bindings.
pub const BINDING_FILTER: &str = "headers.kind == 'sift-yes'";

/// The exchange and routing key pairs that the workload publishes to.
pub const PUBLISHED: [(&str, &str); 25] = [
    (BY_TOPIC, "a.x"),
    (BY_TOPIC, "x.b"),
    (BY_TOPIC, "a.b"),
    (BY_TOPIC, "c.copy"),
    (BY_TOPIC, "a.copy"),
    (BY_TOPIC, "fail.x"),
    (BY_TOPIC, "fail.y"),
    (BY_TOPIC, "nobody.x"),
    (FANOUT, "a.x"),
    (FANOUT, "nobody.x"),
    (BY_KEY, "one"),
    (BY_KEY, "sift-yes"),
    (BY_KEY, "sift-no"),
    (BY_KEY, "nobody"),
    (BY_HEADER, "red"),
    (BY_HEADER, "blue"),
    (BY_HEADER, "green"),
    (BY_HEADER, "grey"),
    (BY_HASH, "h0"),
    (BY_HASH, "h1"),
    (BY_HASH, "h2"),
    (BY_HASH, "h3"),
    (BY_HASH, "h4"),
    (BY_HASH, "h5"),
    (ALTERNATE, "spare"),
];

/// Returns the value of the [`TINT`] header for a routing key.
pub fn tint(key: &str) -> &'static str {
    if key == "green" { "deep" } else { "pale" }
}

/// The expected target queues of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Route {
    /// Queues that all receive the message.
    pub all: &'static [&'static str],
    /// Exactly one of these queues receives the message. The same routing key always selects the
    /// same queue.
    pub one: &'static [&'static str],
    /// A temporary binding that may route the message to a further queue.
    pub temporary: Option<TemporaryRoute>,
}

/// The queues that a message should reach with and without a temporary binding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemporaryRoute {
    /// The binding.
    pub binding: BindingSpec,
    /// The queue to which this temporary binding routes the message while it exists.
    pub queue: &'static str,
    /// The queues that get the message instead while the temporary binding does not exist.
    pub without: &'static [&'static str],
}

/// The prefix of the routing keys that match temporary bindings.
const TEMPORARY_PREFIX: &str = "moving";

/// Returns two bindings that exist only for part of a run, one on the topic exchange and one on the
/// direct exchange. Each comes with a routing key that matches it.
pub fn temporary_bindings(number: u64) -> [(BindingSpec, String); 2] {
    let binding = |exchange: &str, key: String, queue: &str| BindingSpec {
        exchange: exchange.to_owned(),
        key,
        queue: queue.to_owned(),
    };
    let words = format!("{TEMPORARY_PREFIX}.{number}");
    let (pattern, matches) = (format!("{words}.#"), format!("{words}.b"));
    let key = format!("{TEMPORARY_PREFIX}-{number}");
    [
        (binding(BY_TOPIC, pattern, ROUTED[2]), matches),
        (binding(BY_KEY, key.clone(), ROUTED[1]), key),
    ]
}

/// Returns the expected route for an exchange and routing key.
pub fn route(exchange: &str, key: &str) -> Route {
    const ALL: [&str; 3] = ROUTED;
    const FIRST_TWO: [&str; 2] = [ROUTED[0], ROUTED[1]];
    const LAST_TWO: [&str; 2] = [ROUTED[1], ROUTED[2]];
    let all: &'static [&'static str] = match (exchange, key) {
        (FANOUT, _) | (BY_TOPIC, "c.copy") => &LAST_TWO,
        (BY_TOPIC, "a.x") | (BY_KEY, "one") | (BY_HEADER, "red") => &[ROUTED[0]],
        (BY_TOPIC, "x.b") | (BY_HEADER, "blue" | "green") => &[ROUTED[1]],
        (BY_TOPIC, "a.b") => &FIRST_TWO,
        (BY_TOPIC, "a.copy") => &ALL,
        (BY_TOPIC, "fail.x" | "fail.y") => &[FAILING],
        (BY_KEY, "sift-yes") => &[ROUTED[2]],
        (BY_KEY, "sift-no" | "nobody") | (ALTERNATE, _) => &[UNROUTED],
        _ => &[],
    };
    if exchange == BY_HASH {
        return Route { one: &FIRST_TWO, ..Route::default() };
    }
    let number = key.strip_prefix(TEMPORARY_PREFIX).and_then(|rest| rest.get(1..));
    let number = number.and_then(|rest| rest.split('.').next()?.parse().ok());
    let Some(number) = number else { return Route { all, ..Route::default() } };
    let [by_topic, by_key] = temporary_bindings(number);
    if exchange == BY_TOPIC {
        let moving = TemporaryRoute { binding: by_topic.0, queue: ROUTED[2], without: &[] };
        // The routing key also matches the permanent binding `#.b`, so that binding's queue always
        // gets the message.
        Route { all: &[ROUTED[1]], temporary: Some(moving), ..Route::default() }
    } else {
        let moving = TemporaryRoute { binding: by_key.0, queue: ROUTED[1], without: &[UNROUTED] };
        Route { temporary: Some(moving), ..Route::default() }
    }
}

/// A permanent binding from an exchange to a queue.
pub struct FixedBinding {
    /// The source exchange.
    pub exchange: &'static str,
    /// The binding key or pattern.
    pub key: &'static str,
    /// The target queue.
    pub queue: &'static str,
    /// The binding's arguments.
    pub arguments: &'static [(&'static str, &'static str)],
    /// An optional filter expression that messages must match.
    pub filter: Option<&'static str>,
}

const fn fixed(exchange: &'static str, key: &'static str, queue: &'static str) -> FixedBinding {
    FixedBinding { exchange, key, queue, arguments: &[], filter: None }
}

/// All permanent bindings to queues.
pub const FIXED: [FixedBinding; 16] = [
    fixed(BY_TOPIC, "a.*", ROUTED[0]),
    fixed(BY_TOPIC, "#.b", ROUTED[1]),
    fixed(BY_TOPIC, "fail.#", FAILING),
    fixed(FANOUT, "", ROUTED[1]),
    fixed(FANOUT, "", ROUTED[2]),
    fixed(FAILED_EXCHANGE, "", FAILED[0]),
    fixed(FAILED_EXCHANGE, "", FAILED[1]),
    fixed(BY_KEY, "one", ROUTED[0]),
    FixedBinding { filter: Some(BINDING_FILTER), ..fixed(BY_KEY, "sift-yes", ROUTED[2]) },
    FixedBinding { filter: Some(BINDING_FILTER), ..fixed(BY_KEY, "sift-no", ROUTED[2]) },
    fixed(ALTERNATE, "", UNROUTED),
    FixedBinding {
        arguments: &[("x-match", "all"), (KIND, "red"), (TINT, "pale")],
        ..fixed(BY_HEADER, "", ROUTED[0])
    },
    FixedBinding {
        arguments: &[("x-match", "any"), (KIND, "blue"), (TINT, "deep")],
        ..fixed(BY_HEADER, "", ROUTED[1])
    },
    FixedBinding {
        arguments: &[("x-match", "all"), (KIND, "red"), (TINT, "deep")],
        ..fixed(BY_HEADER, "", ROUTED[2])
    },
    fixed(BY_HASH, "1", ROUTED[0]),
    fixed(BY_HASH, "2", ROUTED[1]),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_routing_key_identifies_its_temporary_binding() {
        let [(by_topic, matches), (by_key, key)] = temporary_bindings(17);
        let found = route(BY_TOPIC, &matches);
        assert_eq!(found.all, [ROUTED[1]], "a permanent binding matches as well");
        assert_eq!(found.temporary.map(|moving| moving.binding), Some(by_topic));
        let found = route(BY_KEY, &key).temporary.unwrap();
        assert_eq!(
            (found.binding, found.queue, found.without),
            (by_key, ROUTED[1], &[UNROUTED][..])
        );
    }

    #[test]
    fn every_published_key_has_a_known_route() {
        for (exchange, key) in PUBLISHED {
            let Route { all, one, temporary: moving } = route(exchange, key);
            let is_unroutable = ["nobody.x", "grey"].contains(&key) && exchange != FANOUT;
            assert_eq!(all.is_empty() && one.is_empty(), is_unroutable, "{exchange} {key}");
            assert_eq!(moving, None);
        }
    }
}

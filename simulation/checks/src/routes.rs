//! The exchanges and bindings of a run, and the expected route of each message.

use crate::history::Bound;
use crate::names::{FAILED, FAILED_EXCHANGE, FAILING, ROUTED, SPARED};

/// A topic exchange.
pub const BY_TOPIC: &str = "by-topic";
/// A fanout exchange.
pub const TO_SOME: &str = "to-some";
/// A direct exchange whose alternate exchange is [`SPARE`].
pub const BY_KEY: &str = "by-key";
/// The alternate exchange, which receives unroutable messages.
pub const SPARE: &str = "spare";
/// A headers exchange that matches on [`KIND`] and [`TINT`].
pub const BY_HEADER: &str = "by-header";
/// A consistent-hash exchange over the first two [`ROUTED`] queues.
pub const BY_HASH: &str = "by-hash";
/// The name of a header that contains the routing key.
pub const KIND: &str = "kind";
/// The name of a second header; see [`tint`] for its values.
pub const TINT: &str = "tint";
/// The filter expression of the filtered bindings.
pub const SIFTED: &str = "headers.kind == 'sift-yes'";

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
    (TO_SOME, "a.x"),
    (TO_SOME, "nobody.x"),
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
    (SPARE, "spare"),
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
    /// Queues of which exactly one receives the message, always the same one for a key.
    pub one: &'static [&'static str],
    /// A temporary binding that may route the message to a further queue.
    pub moving: Option<Moving>,
}

/// The effect of a temporary binding on a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moving {
    /// The binding.
    pub binding: Bound,
    /// The target queue while the binding exists.
    pub queue: &'static str,
    /// The target queues while the binding does not exist.
    pub without: &'static [&'static str],
}

/// The prefix of the routing keys that match temporary bindings.
const MOVING: &str = "moving";

/// Returns the two temporary bindings with the given number, each with a matching routing key.
pub fn moving(number: u64) -> [(Bound, String); 2] {
    let bound = |exchange: &str, key: String, queue: &str| Bound {
        exchange: exchange.to_owned(),
        key,
        queue: queue.to_owned(),
    };
    let words = format!("{MOVING}.{number}");
    let (pattern, matches) = (format!("{words}.#"), format!("{words}.b"));
    let key = format!("{MOVING}-{number}");
    [(bound(BY_TOPIC, pattern, ROUTED[2]), matches), (bound(BY_KEY, key.clone(), ROUTED[1]), key)]
}

/// Returns the expected route for an exchange and routing key.
#[must_use]
pub fn route(exchange: &str, key: &str) -> Route {
    const ALL: [&str; 3] = ROUTED;
    const FORMER: [&str; 2] = [ROUTED[0], ROUTED[1]];
    const LATTER: [&str; 2] = [ROUTED[1], ROUTED[2]];
    let all: &'static [&'static str] = match (exchange, key) {
        (TO_SOME, _) | (BY_TOPIC, "c.copy") => &LATTER,
        (BY_TOPIC, "a.x") | (BY_KEY, "one") | (BY_HEADER, "red") => &[ROUTED[0]],
        (BY_TOPIC, "x.b") | (BY_HEADER, "blue" | "green") => &[ROUTED[1]],
        (BY_TOPIC, "a.b") => &FORMER,
        (BY_TOPIC, "a.copy") => &ALL,
        (BY_TOPIC, "fail.x" | "fail.y") => &[FAILING],
        (BY_KEY, "sift-yes") => &[ROUTED[2]],
        (BY_KEY, "sift-no" | "nobody") | (SPARE, _) => &[SPARED],
        _ => &[],
    };
    if exchange == BY_HASH {
        return Route { one: &FORMER, ..Route::default() };
    }
    let number = key.strip_prefix(MOVING).and_then(|rest| rest.get(1..));
    let number = number.and_then(|rest| rest.split('.').next()?.parse().ok());
    let Some(number) = number else { return Route { all, ..Route::default() } };
    let [by_topic, by_key] = moving(number);
    if exchange == BY_TOPIC {
        let moving = Moving { binding: by_topic.0, queue: ROUTED[2], without: &[] };
        // The permanent binding `#.b` matches these keys as well.
        Route { all: &[ROUTED[1]], moving: Some(moving), ..Route::default() }
    } else {
        let moving = Moving { binding: by_key.0, queue: ROUTED[1], without: &[SPARED] };
        Route { moving: Some(moving), ..Route::default() }
    }
}

/// A permanent binding from an exchange to a queue.
pub struct Fixed {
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

const fn fixed(exchange: &'static str, key: &'static str, queue: &'static str) -> Fixed {
    Fixed { exchange, key, queue, arguments: &[], filter: None }
}

/// All permanent bindings to queues.
pub const FIXED: [Fixed; 16] = [
    fixed(BY_TOPIC, "a.*", ROUTED[0]),
    fixed(BY_TOPIC, "#.b", ROUTED[1]),
    fixed(BY_TOPIC, "fail.#", FAILING),
    fixed(TO_SOME, "", ROUTED[1]),
    fixed(TO_SOME, "", ROUTED[2]),
    fixed(FAILED_EXCHANGE, "", FAILED[0]),
    fixed(FAILED_EXCHANGE, "", FAILED[1]),
    fixed(BY_KEY, "one", ROUTED[0]),
    Fixed { filter: Some(SIFTED), ..fixed(BY_KEY, "sift-yes", ROUTED[2]) },
    Fixed { filter: Some(SIFTED), ..fixed(BY_KEY, "sift-no", ROUTED[2]) },
    fixed(SPARE, "", SPARED),
    Fixed {
        arguments: &[("x-match", "all"), (KIND, "red"), (TINT, "pale")],
        ..fixed(BY_HEADER, "", ROUTED[0])
    },
    Fixed {
        arguments: &[("x-match", "any"), (KIND, "blue"), (TINT, "deep")],
        ..fixed(BY_HEADER, "", ROUTED[1])
    },
    Fixed {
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
    fn a_moving_binding_is_known_by_what_it_leads_on() {
        let [(by_topic, matches), (by_key, key)] = moving(17);
        let found = route(BY_TOPIC, &matches);
        assert_eq!(found.all, [ROUTED[1]], "a permanent binding matches as well");
        assert_eq!(found.moving.map(|moving| moving.binding), Some(by_topic));
        let found = route(BY_KEY, &key).moving.unwrap();
        assert_eq!((found.binding, found.queue, found.without), (by_key, ROUTED[1], &[SPARED][..]));
    }

    #[test]
    fn what_is_published_is_known() {
        for (exchange, key) in PUBLISHED {
            let Route { all, one, moving } = route(exchange, key);
            let nowhere = ["nobody.x", "grey"].contains(&key) && exchange != TO_SOME;
            assert_eq!(all.is_empty() && one.is_empty(), nowhere, "{exchange} {key}");
            assert_eq!(moving, None);
        }
    }
}

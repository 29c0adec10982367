//! The header `kontiki.dlq.routes`: for each queue that dead-lettered a message, when it did so and
//! how the message had been routed there. AMQP's `x-death` is built partly from it.
//!
//! Format: `1700000000000 routed orders eu.paid, ...`, with one entry per dead-lettering. An entry
//! has the time, `direct` or `routed` (dead-lettered through an exchange), and the exchange and
//! routing keys by which the message had arrived.
//!
//! When a queue dead-letters a message again for the same reason, the new entry replaces the old
//! one. `kontiki.dlq.first-routes` then keeps the first, preceded by the queue and the reason.

use kontiki_records::Header;
use kontiki_state::catalog::host::local;

use crate::messages::keys::{self, EXCHANGE, ROUTING_KEY};
use crate::messages::path::{PATH, Path, Step, escape, unescape};

const ROUTES: &str = "kontiki.dlq.routes";
const FIRST_ROUTES: &str = "kontiki.dlq.first-routes";

/// One `x-death` entry: a queue that dead-lettered a message, and the reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Death {
    /// The queue's name.
    pub queue: String,
    /// Why the message was dead-lettered: `rejected`, `expired`, `maxlen` or `delivery_limit`.
    pub reason: String,
    /// How often the message was dead-lettered from this queue for this reason.
    pub count: u64,
    /// The first of these times.
    pub first: DeathRoute,
    /// The latest of these times.
    pub latest: DeathRoute,
}

/// The time of one dead-lettering, and how the message had reached the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeathRoute {
    /// When the queue dead-lettered the message, in milliseconds since 1970; 0 if unknown.
    pub time_ms: i64,
    /// Whether the message went directly to the `dead_letter` queue, not through an exchange.
    pub direct: bool,
    /// The exchange through which the message had reached the queue.
    pub exchange: String,
    /// The routing key with which the message had reached the queue, followed by its CC keys.
    pub routing_keys: Vec<String>,
}

pub(crate) fn text<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let header = headers.iter().rev().find(|header| header.name == name.as_bytes())?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}

/// Returns the queues that dead-lettered a message, most recent first.
pub fn deaths(headers: &[Header]) -> Vec<Death> {
    let Path(steps) = Path::of(headers);
    let mut routes = text(headers, ROUTES).unwrap_or_default().split(", ");
    let first_routes = text(headers, FIRST_ROUTES).unwrap_or_default();
    let death = |Step { queue, reason, count }| {
        let latest = parse_route(routes.next().unwrap_or_default());
        let prefix = first_route_prefix(&queue, &reason);
        let first = first_routes.split(", ").find_map(|entry| entry.strip_prefix(&prefix));
        // An earlier release may have cleared the history and left the header in place.
        let first = first.filter(|_| count > 1).map_or_else(|| latest.clone(), parse_route);
        Death { queue, reason, count, first, latest }
    };
    steps.into_iter().map(death).collect()
}

/// Returns the index of a message's first dead-lettering in its non-empty list of `deaths`.
pub fn first_death(headers: &[Header], deaths: &[Death]) -> usize {
    // Repeats reorder the list, so find the first dead-lettering by its queue, and among that
    // queue's reasons by its time. The clocks of different queues are not comparable.
    let original = headers.iter().find(|header| header.name == "kontiki.dlq.original-queue");
    let original = original.and_then(|header| header.value.as_deref());
    let of_original = |at: &usize| Some(deaths[*at].queue.as_bytes()) == original;
    let candidates = (0..deaths.len()).rev().filter(of_original);
    candidates.min_by_key(|at| deaths[*at].first.time_ms).unwrap_or(deaths.len() - 1)
}

/// Returns the names and values of AMQP's `x-first-death-*` and `x-last-death-*` headers.
pub fn death_summary<'a>(first: &'a Death, last: &'a Death) -> [(&'static str, &'a str); 6] {
    [
        ("x-first-death-queue", local(&first.queue)),
        ("x-first-death-reason", &first.reason),
        ("x-first-death-exchange", local(&first.first.exchange)),
        ("x-last-death-queue", local(&last.queue)),
        ("x-last-death-reason", &last.reason),
        ("x-last-death-exchange", local(&last.latest.exchange)),
    ]
}

/// Returns a dead letter's headers as bindings see them: with AMQP's history headers, which replace
/// those of a republished message. `x-death` has no value, so only its presence can be matched.
pub fn routing_headers(headers: &[Header]) -> Vec<Header> {
    let all = deaths(headers);
    let Some(last) = all.first() else { return headers.to_vec() };
    let summary = death_summary(&all[first_death(headers, &all)], last);
    let mut added = Vec::from(summary.map(|(name, value)| Header::new(name, value.to_owned())));
    added.push(Header { name: "x-death".into(), value: None });
    let kept = headers.iter().filter(|header| added.iter().all(|it| it.name != header.name));
    kept.chain(&added).cloned().collect()
}

/// Removes a message's dead-letter history.
pub fn clear(headers: &mut Vec<Header>) {
    let names = [PATH, ROUTES, FIRST_ROUTES];
    headers.retain(|header| names.iter().all(|name| header.name != name.as_bytes()));
}

/// Adds an entry to a message's dead-letter history.
pub fn add(headers: &mut Vec<Header>, queue: &str, reason: &str, time_ms: i64, direct: bool) {
    let mut all = deaths(headers);
    let came_direct = all.first().is_some_and(|last| last.latest.direct);
    let (exchange, routing_keys) = match text(headers, ROUTING_KEY).filter(|_| !came_direct) {
        Some(key) => {
            let keys = std::iter::once(key.to_owned()).chain(keys::cc_keys(headers));
            (text(headers, EXCHANGE).unwrap_or_default().to_owned(), keys.collect())
        }
        None => (String::new(), vec![queue.to_owned()]),
    };
    let latest = DeathRoute { time_ms, direct, exchange, routing_keys };
    let known = all.iter().position(|death| death.queue == queue && death.reason == reason);
    let first = known.map_or_else(|| latest.clone(), |at| all.remove(at).first);
    let mut path = Path::of(headers);
    path.record(queue, reason);
    let Step { queue, reason, count } = path.0[0].clone();
    all.insert(0, Death { queue, reason, count, first, latest });
    all.truncate(path.0.len());
    let routes: Vec<String> = all.iter().map(|death| format_route(&death.latest)).collect();
    let first_routes: Vec<String> = (all.iter().filter(|death| death.count > 1))
        .map(|death| first_route_prefix(&death.queue, &death.reason) + &format_route(&death.first))
        .collect();
    clear(headers);
    headers.extend([path.header(), Header::new(ROUTES, routes.join(", "))]);
    if !first_routes.is_empty() {
        headers.push(Header::new(FIRST_ROUTES, first_routes.join(", ")));
    }
}

fn first_route_prefix(queue: &str, reason: &str) -> String {
    format!("{} {reason} ", escape(queue))
}

fn parse_route(entry: &str) -> DeathRoute {
    let mut words = entry.split(' ');
    let time_ms = words.next().and_then(|word| word.parse().ok()).unwrap_or(0);
    let direct = words.next() == Some("direct");
    let exchange = words.next().map(unescape).unwrap_or_default();
    DeathRoute { time_ms, direct, exchange, routing_keys: words.map(unescape).collect() }
}

fn format_route(route: &DeathRoute) -> String {
    let mode = if route.direct { "direct" } else { "routed" };
    let start = format!("{} {mode} {}", route.time_ms, escape(&route.exchange));
    route.routing_keys.iter().fold(start, |text, key| text + " " + &escape(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_death_keeps_its_route_with_any_names() {
        let odd = "a, b %20 ü";
        let mut headers = vec![Header::new(EXCHANGE, odd), Header::new(ROUTING_KEY, "")];
        add(&mut headers, odd, "rejected", 1, true);
        add(&mut headers, "retry", "expired", 2, false);
        add(&mut headers, odd, "rejected", 3, true);
        let all = deaths(&headers);
        let seen = all
            .iter()
            .map(|one| (&*one.queue, one.count, one.latest.time_ms, &*one.latest.exchange));
        assert_eq!(seen.collect::<Vec<_>>(), [(odd, 2, 3, odd), ("retry", 1, 2, "")]);
        assert_eq!([&all[0].latest.routing_keys, &all[1].latest.routing_keys], [&[""], &["retry"]]);
    }

    #[test]
    fn repeats_keep_the_first_route_of_each_queue_and_reason() {
        let mut headers = Vec::new();
        for (time_ms, reason) in (1..).zip(["rejected", "expired", "rejected", "rejected"]) {
            headers.push(Header::new(ROUTING_KEY, format!("key, {time_ms}")));
            add(&mut headers, "a, b", reason, time_ms, false);
        }
        let all = deaths(&headers);
        let seen = all.iter().map(|one| (one.count, one.first.time_ms, one.latest.time_ms));
        assert_eq!(seen.collect::<Vec<_>>(), [(3, 1, 4), (1, 2, 2)]);
        assert_eq!(all[0].first.routing_keys, ["key, 1"]);
        clear(&mut headers);
        assert!(headers.iter().all(|header| header.name == ROUTING_KEY.as_bytes()));
    }

    #[test]
    fn a_path_from_an_earlier_release_is_extended() {
        let mut headers = vec![Header::new(PATH, "jobs rejected 2")];
        add(&mut headers, "retry", "expired", 5, false);
        let seen = deaths(&headers).into_iter().map(|one| (one.count, one.latest.time_ms));
        assert_eq!(seen.collect::<Vec<_>>(), [(1, 5), (2, 0)]);
    }
}

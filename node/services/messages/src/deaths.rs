//! The header `kontiki.dlq.routes`: for each queue that dead-lettered a message, when it did so and
//! how the message had been routed there. AMQP's `x-death` is built partly from it.
//!
//! Format: `1700000000000 routed orders eu.paid, ...`, with one entry per dead-lettering. An entry
//! has the time, `direct` or `routed` (dead-lettered through an exchange), and the exchange and
//! routing keys by which the message had arrived.

use kontiki_records::Header;

use crate::keys::{self, EXCHANGE, ROUTING_KEY};
use crate::path::{PATH, Path, Step, escape, unescape};

const ROUTES: &str = "kontiki.dlq.routes";

/// One `x-death` entry: a queue that dead-lettered a message, and the reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Death {
    /// The queue's name.
    pub queue: String,
    /// Why the message was dead-lettered: `rejected`, `expired`, `maxlen` or `delivery_limit`.
    pub reason: String,
    /// How often the message was dead-lettered from this queue for this reason.
    pub count: u64,
    /// When the queue last dead-lettered the message, in milliseconds since 1970; 0 if unknown.
    pub time_ms: i64,
    /// Whether the message went directly to the `dead_letter` queue, not through an exchange.
    pub direct: bool,
    /// The exchange through which the message had reached the queue.
    pub exchange: String,
    /// The routing key with which the message had reached the queue, followed by its CC keys.
    pub routing_keys: Vec<String>,
}

fn text<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let header = headers.iter().rev().find(|header| header.name == name.as_bytes())?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}

/// Returns the queues that dead-lettered a message, most recent first.
#[must_use]
pub fn deaths(headers: &[Header]) -> Vec<Death> {
    let Path(steps) = Path::of(headers);
    let mut routes = text(headers, ROUTES).unwrap_or_default().split(", ");
    let death = |Step { queue, reason, count }| {
        let mut words = routes.next().unwrap_or_default().split(' ');
        let time_ms = words.next().and_then(|word| word.parse().ok()).unwrap_or(0);
        let direct = words.next() == Some("direct");
        let exchange = words.next().map(unescape).unwrap_or_default();
        let routing_keys = words.map(unescape).collect();
        Death { queue, reason, count, time_ms, direct, exchange, routing_keys }
    };
    steps.into_iter().map(death).collect()
}

/// Removes a message's dead-letter history.
pub fn clear(headers: &mut Vec<Header>) {
    headers.retain(|header| header.name != PATH.as_bytes() && header.name != ROUTES.as_bytes());
}

/// Adds an entry to a message's dead-letter history.
pub fn add(headers: &mut Vec<Header>, queue: &str, reason: &str, time_ms: i64, direct: bool) {
    let mut former = deaths(headers);
    let came_direct = former.first().is_some_and(|last| last.direct);
    let (exchange, routing_keys) = match text(headers, ROUTING_KEY).filter(|_| !came_direct) {
        Some(key) => {
            let all = std::iter::once(key.to_owned()).chain(keys::cc_keys(headers));
            (text(headers, EXCHANGE).unwrap_or_default().to_owned(), all.collect())
        }
        None => (String::new(), vec![queue.to_owned()]),
    };
    former.retain(|death| death.queue != queue || death.reason != reason);
    let latest = Death { time_ms, direct, exchange, routing_keys, ..Death::default() };
    let mut path = Path::of(headers);
    path.record(queue, reason);
    let all = std::iter::once(&latest).chain(&former).take(path.0.len());
    let routes: Vec<String> = all.map(route).collect();
    clear(headers);
    headers.extend([path.header(), Header::new(ROUTES, routes.join(", "))]);
}

fn route(death: &Death) -> String {
    let mode = if death.direct { "direct" } else { "routed" };
    let start = format!("{} {mode} {}", death.time_ms, escape(&death.exchange));
    death.routing_keys.iter().fold(start, |text, key| text + " " + &escape(key))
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
        let seen = all.iter().map(|one| (&*one.queue, one.count, one.time_ms, &*one.exchange));
        assert_eq!(seen.collect::<Vec<_>>(), [(odd, 2, 3, odd), ("retry", 1, 2, "")]);
        assert_eq!([&all[0].routing_keys, &all[1].routing_keys], [&[""], &["retry"]]);
    }

    #[test]
    fn a_path_from_an_earlier_release_is_extended() {
        let mut headers = vec![Header::new(PATH, "jobs rejected 2")];
        add(&mut headers, "retry", "expired", 5, false);
        let seen = deaths(&headers).into_iter().map(|one| (one.count, one.time_ms));
        assert_eq!(seen.collect::<Vec<_>>(), [(1, 5), (2, 0)]);
    }
}

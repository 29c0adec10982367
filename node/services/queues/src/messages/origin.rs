//! A dead letter's origin: the queue in which it failed, and the route by which it arrived there.
//!
//! Both are derived from the dead-letter history, so they are also known for messages that an
//! earlier release stored.

use kontiki_records::Header;

use crate::messages::deaths::{deaths, text};
use crate::messages::envelope::ORIGINAL_QUEUE;
use crate::messages::keys::{
    self, CC, EXCHANGE, ORIGINAL_CC, ORIGINAL_EXCHANGE, ORIGINAL_ROUTING_KEY, ROUTING_KEY,
};
use crate::messages::path::{CONSUMER_REASONS, Path};

/// The header in which filters see the [`origin`]. It is stored only by a redrive, which clears the
/// history, and only if it differs from [`ORIGINAL_QUEUE`].
pub const ORIGIN: &str = "kontiki.dlq.origin";

/// The header that marks a kept message when it is read. It is never stored.
pub const KEPT: &str = "kontiki.dlq.kept";

/// An exchange, and a routing key followed by the CC keys.
type Route = (String, Vec<String>);

/// Returns the queue to which a redrive returns a message of `queue`: the last other queue whose
/// consumer failed it, or else the last other queue that dead-lettered it. Consumers come first,
/// because delay and retry queues also dead-letter their messages. A kept message returns to
/// `queue` itself.
pub fn origin(headers: &[Header], queue: &str) -> Option<String> {
    if text(headers, KEPT).is_some() {
        return Some(queue.to_owned());
    }
    let first = first_queue(headers)?;
    let Path(mut steps) = Path::of(headers);
    steps.retain(|step| step.queue != queue);
    let failed = steps.iter().find(|step| CONSUMER_REASONS.contains(&step.reason.as_str()));
    let recorded = failed.or(steps.first()).map(|step| step.queue.as_str());
    Some(recorded.or_else(|| text(headers, ORIGIN)).unwrap_or(first).to_owned())
}

/// Returns the queue that first dead-lettered a message.
fn first_queue(headers: &[Header]) -> Option<&str> {
    let header = headers.iter().rfind(|header| header.name == ORIGINAL_QUEUE)?;
    str::from_utf8(header.value.as_deref()?).ok()
}

/// Gives a redriven message the route that it had in `target`, or else in its origin.
pub(crate) fn restore(headers: &mut Vec<Header>, source: &str, target: &str) {
    let Some(origin) = origin(headers, source) else { return };
    if let Some((exchange, keys)) = route_to(headers, target).or_else(|| route_to(headers, &origin))
    {
        let replaced = [EXCHANGE, ROUTING_KEY, CC, ORIGINAL_CC];
        headers.retain(|header| replaced.iter().all(|name| header.name != name.as_bytes()));
        // A message that was sent directly to its queue has no route.
        if !exchange.is_empty() || keys != [""] {
            headers.push(Header::new(EXCHANGE, exchange));
            let names = std::iter::once(ROUTING_KEY).chain(std::iter::repeat(CC));
            headers.extend(names.zip(keys).map(|(name, key)| Header::new(name, key)));
        }
    }
    headers.retain(|header| header.name != ORIGIN.as_bytes());
    if first_queue(headers) != Some(&origin) {
        headers.push(Header::new(ORIGIN, origin));
    }
}

/// Returns the route with which a message first arrived in `queue`; a retry loop may have replaced
/// it since. `None` if it is unknown, or if no dead-letter exchange has changed the route.
fn route_to(headers: &[Header], queue: &str) -> Option<Route> {
    let (exchange, key) = (text(headers, ORIGINAL_EXCHANGE)?, text(headers, ORIGINAL_ROUTING_KEY)?);
    let published = || {
        let keys =
            [vec![key.to_owned()], keys::cc_keys(headers), keys::values(headers, ORIGINAL_CC)];
        (exchange.to_owned(), keys.concat())
    };
    let all = deaths(headers);
    let own = (0..all.len()).rev().filter(|at| all[*at].queue == queue);
    let Some(earliest) = own.min_by_key(|at| all[*at].first.time_ms) else {
        let is_first = first_queue(headers) == Some(queue) && text(headers, ORIGIN).is_none();
        return is_first.then(published);
    };
    // After a send or a direct move, the history has the queue's name instead of a route. The
    // message then still had the route of an earlier entry, or the published one.
    let preceding = all[earliest + 1..]
        .iter()
        .map(|it| &it.first)
        .filter(|it| it.direct && it.time_ms <= all[earliest].first.time_ms);
    let mut routes = std::iter::once(&all[earliest].first).chain(preceding);
    let recorded = routes.find(|route| !route.exchange.is_empty());
    Some(recorded.map_or_else(published, |it| (it.exchange.clone(), it.routing_keys.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::path::PATH;

    fn history(path: &'static str) -> Vec<Header> {
        vec![Header::new("kontiki.dlq.original-queue", "first"), Header::new(PATH, path)]
    }

    #[test]
    fn delay_and_retry_queues_are_not_origins() {
        for (path, expected) in [
            ("work rejected 1, first expired 1", "work"),
            ("work maxlen 1, first expired 1", "work"),
            ("retry expired 1, work delivery_limit 1, first expired 1", "work"),
            ("work rejected 1, first rejected 1", "work"),
            ("retry expired 1, dead rejected 1, first rejected 1", "first"),
            ("", "first"),
        ] {
            assert_eq!(origin(&history(path), "dead").as_deref(), Some(expected), "{path}");
        }
        assert_eq!(origin(&[], "dead"), None);
    }

    #[test]
    fn a_history_without_routes_restores_the_published_route() {
        for path in ["first rejected 1", ""] {
            let mut headers = history(path);
            let stored = [
                (ORIGINAL_EXCHANGE, "payments"),
                (ORIGINAL_ROUTING_KEY, "refund"),
                (ORIGINAL_CC, "audit"),
                (ROUTING_KEY, "dead"),
            ];
            headers.extend(stored.map(|(name, value)| Header::new(name, value)));
            restore(&mut headers, "dead", "first");
            let route = [EXCHANGE, ROUTING_KEY, CC].map(|name| keys::values(&headers, name));
            assert_eq!(route, [["payments"], ["refund"], ["audit"]], "{path}");
        }
    }
}

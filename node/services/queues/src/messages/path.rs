//! The header `kontiki.dlq.path`: the queues that have dead-lettered a message.
//!
//! As in AMQP's `x-death`, each entry has a queue, a reason and a count, most recent first: `retry
//! expired 2, jobs rejected 2`. The header is used to detect endless dead-letter cycles.

use std::borrow::Cow;
use std::fmt::Write as _;

use kontiki_records::Header;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// The header's name.
pub const PATH: &str = "kontiki.dlq.path";
/// Maximum number of (queue, reason) entries in a message's dead-letter path. Longer cycles are not
/// detected.
const STEPS_MAX: usize = 32;
/// The dead-letter reasons that a consumer causes. A dead-letter loop with one of these is a
/// deliberate retry loop, and is allowed.
pub(crate) const CONSUMER_REASONS: [&str; 2] = ["rejected", "delivery_limit"];

/// The queues that have dead-lettered a message, most recent first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path(pub Vec<Step>);

/// One entry of a [`Path`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The queue that dead-lettered the message.
    pub queue: String,
    /// The reason, such as `expired`.
    pub reason: String,
    /// The number of times.
    pub count: u64,
}

/// Percent-encodes a name so that it contains no list separators.
pub fn escape(name: &str) -> Cow<'_, str> {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%');
    utf8_percent_encode(name, ESCAPED).into()
}

/// Reverses [`escape`].
pub fn unescape(word: &str) -> String {
    percent_decode_str(word).decode_utf8_lossy().into_owned()
}

impl Path {
    /// Parses the path from a message's headers, skipping malformed steps.
    pub fn of(headers: &[Header]) -> Self {
        let header = headers.iter().rev().find(|header| header.name == PATH.as_bytes());
        let text = header.and_then(|header| std::str::from_utf8(header.value.as_deref()?).ok());
        let steps = text.into_iter().flat_map(|text| text.split(", ")).filter_map(|step| {
            let mut words = step.split(' ');
            let (queue, reason) = (unescape(words.next()?), words.next()?.to_owned());
            Some(Step { queue, reason, count: words.next()?.parse().ok()? })
        });
        Self(steps.take(STEPS_MAX).collect())
    }

    /// Records that a queue has dead-lettered the message.
    pub fn record(&mut self, queue: &str, reason: &str) {
        let known = self.0.iter().position(|step| step.queue == queue && step.reason == reason);
        let before = known.map_or(0, |at| self.0.remove(at).count);
        let (queue, reason) = (queue.to_owned(), reason.to_owned());
        self.0.insert(0, Step { queue, reason, count: before.saturating_add(1) });
        self.0.truncate(STEPS_MAX);
    }

    /// Whether dead-lettering the message to `queue` would loop forever: it has been there before,
    /// and no consumer has rejected or failed it since.
    pub fn is_cycle(&self, queue: &str) -> bool {
        self.returns_without(queue, &CONSUMER_REASONS)
    }

    /// Like [`Path::is_cycle`], with RabbitMQ's rule: only a rejection allows a cycle.
    pub fn is_cycle_without_rejection(&self, queue: &str) -> bool {
        self.returns_without(queue, &["rejected"])
    }

    fn returns_without(&self, queue: &str, reasons: &[&str]) -> bool {
        let Some(last) = self.0.iter().position(|step| step.queue == queue) else { return false };
        self.0[..=last].iter().all(|step| !reasons.contains(&step.reason.as_str()))
    }

    /// Returns the path as a header.
    pub fn header(&self) -> Header {
        let mut text = String::new();
        for (number, Step { queue, reason, count }) in self.0.iter().enumerate() {
            let comma = if number > 0 { ", " } else { "" };
            let queue = escape(queue);
            write!(text, "{comma}{queue} {reason} {count}")
                .expect("writing to a String cannot fail");
        }
        Header::new(PATH, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(steps: &[(&str, &str)]) -> Path {
        let mut path = Path::of(&[]);
        for (queue, reason) in steps {
            // Encode the path as a header and parse it again, as real dead-lettering does.
            path = Path::of(&[path.header()]);
            path.record(queue, reason);
        }
        path
    }

    #[test]
    fn a_cycle_without_a_consumer_is_detected() {
        let expired = path(&[("a", "expired"), ("b", "maxlen")]);
        assert!(expired.is_cycle("a"));
        assert!(!expired.is_cycle("c"));
        for reason in CONSUMER_REASONS {
            assert!(!path(&[("a", reason), ("b", "expired")]).is_cycle("a"), "{reason}");
            assert!(!path(&[("a", "expired"), ("b", reason)]).is_cycle("a"), "{reason}");
        }
        // A consumer rejected the message in `x` before it reached `a`. So returning to `a` is an
        // endless cycle, but returning to `x` is not.
        let later = path(&[("x", "rejected"), ("a", "expired"), ("b", "expired")]);
        assert!(later.is_cycle("a"));
        assert!(!later.is_cycle("x"));
    }

    #[test]
    fn a_path_counts_repeats_and_is_bounded() {
        let steps = [("jobs", "rejected"), ("retry", "expired")].repeat(3);
        let path_of_retries = path(&steps);
        let header = path_of_retries.header();
        assert_eq!(header.value.as_deref(), Some(&b"retry expired 3, jobs rejected 3"[..]));
        assert!(!path_of_retries.is_cycle("jobs"));
        let names: Vec<String> = (0..40).map(|number| format!("q{number}")).collect();
        let steps: Vec<_> = names.iter().map(|name| (name.as_str(), "expired")).collect();
        let long = path(&steps);
        assert_eq!(long.0.len(), STEPS_MAX);
        assert!(long.is_cycle("q39") && !long.is_cycle("q3"));
        let odd = Header::new(PATH, "x, a expired, b expired many, c expired 2".to_owned());
        assert_eq!(Path::of(&[odd]).header().value.as_deref(), Some(&b"c expired 2"[..]));
    }
}

//! Selects events by stream and type.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};

use crate::event::{LOST_TYPE, is_system};
use crate::request::{EventFilter, TextMatch};

/// Maximum number of values, and of prefixes, in a [`TextMatch`].
pub const TEXTS_MAX: usize = 256;
/// Maximum length of a value, a prefix or a regular expression, in bytes.
pub const TEXT_BYTES_MAX: usize = 4_096;

/// Maximum size of a compiled regular expression.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the states that a regular expression caches, per thread.
const DFA_BYTES_MAX: usize = 256 << 10;
/// Maximum number of regular expressions in a [`FilterCache`].
const CACHED_MAX: usize = 128;

/// A validated [`EventFilter`].
#[derive(Debug, Clone)]
pub struct CompiledFilter {
    stream: CompiledMatch,
    event_type: CompiledMatch,
    include_system: bool,
    /// Whether a lost event, whose original type is unknown, passes the type filter.
    pub(crate) include_lost: bool,
}

impl CompiledFilter {
    /// Compiles a filter.
    ///
    /// # Errors
    /// The filter exceeds a limit, or has an invalid regular expression.
    pub fn new(filter: &EventFilter) -> Result<Self, Error> {
        FilterCache::default().compile(filter)
    }

    /// Whether the filter selects the events with this stream and type.
    pub fn matches(&self, stream: &[u8], event_type: &[u8]) -> bool {
        (self.include_system || !is_system(stream, event_type))
            && self.stream.matches(stream)
            && (self.event_type.matches(event_type)
                || self.include_lost && event_type == LOST_TYPE.as_bytes())
    }

    /// Whether matching a single event can be slow.
    pub(crate) fn has_regex(&self) -> bool {
        self.stream.pattern.is_some() || self.event_type.pattern.is_some()
    }
}

#[derive(Debug, Clone)]
struct CompiledMatch {
    /// In ascending order.
    values: Vec<String>,
    prefixes: Vec<String>,
    pattern: Option<Arc<Pattern>>,
}

impl CompiledMatch {
    fn matches(&self, text: &[u8]) -> bool {
        (self.values.is_empty() && self.prefixes.is_empty() && self.pattern.is_none())
            || self.values.binary_search_by(|value| value.as_bytes().cmp(text)).is_ok()
            || self.prefixes.iter().any(|prefix| text.starts_with(prefix.as_bytes()))
            || self.pattern.as_ref().is_some_and(|it| it.regex.is_match(text) != it.is_negated)
    }
}

#[derive(Debug)]
struct Pattern {
    regex: Regex,
    is_negated: bool,
}

impl Pattern {
    fn new(text: &str) -> Result<Self, regex::Error> {
        let build = |text: &str| {
            let mut builder = RegexBuilder::new(text);
            builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(DFA_BYTES_MAX).build()
        };
        // Compiling the operand alone proves that the last parenthesis closes the lookahead.
        let is_balanced = |operand: &&str| !matches!(build(operand), Err(regex::Error::Syntax(_)));
        match lookahead_operand(text).filter(is_balanced) {
            Some(operand) => {
                Ok(Self { regex: build(&format!("^(?:{operand})"))?, is_negated: true })
            }
            None => Ok(Self { regex: build(text)?, is_negated: false }),
        }
    }
}

/// Returns the `X` of `^(?!X)`, which `.*` and `$` may follow. KurrentDB's clients exclude events
/// this way, but the `regex` crate has no lookahead.
fn lookahead_operand(text: &str) -> Option<&str> {
    let rest = text.strip_prefix("^(?!")?;
    let rest = rest.strip_suffix('$').unwrap_or(rest);
    rest.strip_suffix(".*").unwrap_or(rest).strip_suffix(')')
}

type Generations = [BTreeMap<String, Arc<Pattern>>; 2];

/// The recently used regular expressions, because a subscription sends its filter with every poll.
/// When the newer of two generations is full, it replaces the older.
#[derive(Debug, Default)]
pub(crate) struct FilterCache(Mutex<Generations>);

impl FilterCache {
    /// Like [`CompiledFilter::new`], but reuses compiled regular expressions.
    pub(crate) fn compile(&self, filter: &EventFilter) -> Result<CompiledFilter, Error> {
        Ok(CompiledFilter {
            stream: self.compile_match("stream", &filter.stream)?,
            event_type: self.compile_match("type", &filter.event_type)?,
            include_system: filter.include_system,
            include_lost: false,
        })
    }

    fn compile_match(&self, field: &str, texts: &TextMatch) -> Result<CompiledMatch, Error> {
        let TextMatch { values, prefixes, regex } = texts;
        let longest = values.iter().chain(prefixes).map(String::len).fold(regex.len(), usize::max);
        for (subject, actual, limit) in [
            ("the number of values", values.len(), TEXTS_MAX),
            ("the number of prefixes", prefixes.len(), TEXTS_MAX),
            ("the length in bytes of a text", longest, TEXT_BYTES_MAX),
        ] {
            if actual > limit {
                let subject = format!("{subject} in the {field} filter");
                return Err(Error::invalid(&subject, actual, &format!("at most {limit}")));
            }
        }
        let pattern = (!regex.is_empty()).then(|| self.pattern(regex)).transpose();
        let pattern = pattern.map_err(|error| regex_error(field, regex, &error))?;
        let mut values = values.clone();
        values.sort_unstable();
        Ok(CompiledMatch { values, prefixes: prefixes.clone(), pattern })
    }

    fn pattern(&self, text: &str) -> Result<Arc<Pattern>, regex::Error> {
        let older = {
            let [recent, older] = &mut *self.0.lock();
            if let Some(pattern) = recent.get(text) {
                return Ok(Arc::clone(pattern));
            }
            older.remove(text)
        };
        let pattern = match older {
            Some(pattern) => pattern,
            None => Arc::new(Pattern::new(text)?),
        };
        let [recent, older] = &mut *self.0.lock();
        recent.insert(text.to_owned(), Arc::clone(&pattern));
        if recent.len() >= CACHED_MAX / 2 {
            *older = std::mem::take(recent);
        }
        Ok(pattern)
    }
}

fn regex_error(field: &str, regex: &str, error: &regex::Error) -> Error {
    let problem = if let regex::Error::Syntax(message) = error {
        // The other lines repeat the expression without escaping it.
        let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("is invalid ({reason}): correct it")
    } else {
        format!(
            "exceeds {COMPILED_BYTES_MAX} bytes when compiled: use fewer repetitions, or classes \
             such as [0-9a-z] instead of \\w"
        )
    };
    let detail = format!("the regular expression {regex:?} of the {field} filter {problem}");
    Error::new(Kind::Invalid, Code::INVALID_FIELD, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_type(event_type: TextMatch) -> EventFilter {
        EventFilter { event_type, ..EventFilter::default() }
    }

    fn with_regex(regex: &str) -> EventFilter {
        on_type(TextMatch { regex: regex.to_owned(), ..TextMatch::default() })
    }

    /// Returns the types that a filter selects; both lists are separated by spaces.
    fn selected(filter: &EventFilter, types: &str) -> String {
        let filter = CompiledFilter::new(filter).unwrap();
        let types = types.split(' ').filter(|name| filter.matches(b"s", name.as_bytes()));
        types.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_text_matches_any_field_and_an_event_both_texts() {
        let values = ["z", "b", "m"].map(str::to_owned).into();
        let texts = TextMatch { values, prefixes: vec!["pre".to_owned()], regex: "x+y".to_owned() };
        let mut filter = on_type(texts);
        assert_eq!(selected(&filter, "b bb m z pr prefix apre axxyb"), "b m z prefix axxyb");
        filter.stream.prefixes.push("other".to_owned());
        assert_eq!(selected(&filter, "b prefix"), "");
    }

    #[test]
    fn system_events_are_selected_only_on_request() {
        for include_system in [false, true] {
            let filter = EventFilter { include_system, ..EventFilter::default() };
            let filter = CompiledFilter::new(&filter).unwrap();
            assert!(filter.matches(b"s", b"T"));
            assert_eq!(filter.matches(b"$$s", b"$metadata"), include_system);
            assert_eq!(filter.matches(b"s", b"$streamDeleted"), include_system);
        }
    }

    #[test]
    fn a_leading_negative_lookahead_negates() {
        for suffix in ["", ".*", "$", ".*$"] {
            let filter = with_regex(&format!(r"^(?!(\$.+$|Config\d+$|Result$)){suffix}"));
            let types = "$link Config12 Config Result Results MyResult";
            assert_eq!(selected(&filter, types), "Config Results MyResult", "{suffix}");
        }
        assert_eq!(selected(&with_regex("^(?!a|b)"), "ax bx xa xb"), "xa xb");
    }

    #[test]
    fn invalid_and_oversized_filters_are_refused() {
        let many = vec![String::new(); TEXTS_MAX + 1];
        for (filter, expected) in [
            (with_regex("(\u{1b}"), "unclosed group"),
            (with_regex("^(?!a)(b)"), "look-around"),
            (with_regex("a(?!b)"), "look-around"),
            (with_regex("(a{1000}){1000}"), "when compiled"),
            (with_regex(&"a".repeat(TEXT_BYTES_MAX + 1)), "at most 4096"),
            (on_type(TextMatch { values: many.clone(), ..TextMatch::default() }), "values"),
            (on_type(TextMatch { prefixes: many, ..TextMatch::default() }), "prefixes"),
        ] {
            let error = CompiledFilter::new(&filter).unwrap_err();
            assert_eq!(error.kind, Kind::Invalid);
            assert!(error.detail.contains(expected) && error.detail.contains("type"), "{error}");
            assert!(!error.detail.contains(char::is_control), "{error:?}");
        }
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_used_expressions() {
        let cache = FilterCache::default();
        let used = cache.pattern("used").unwrap();
        for number in 0..3 * CACHED_MAX {
            cache.pattern(&number.to_string()).unwrap();
            assert!(Arc::ptr_eq(&cache.pattern("used").unwrap(), &used));
            assert!(cache.0.lock().iter().map(BTreeMap::len).sum::<usize>() <= CACHED_MAX);
        }
    }
}

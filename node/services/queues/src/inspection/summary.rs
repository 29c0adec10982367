//! Counts the messages of a queue by the reason and origin in their dead-letter headers.
//!
//! The broker writes the same headers for native, SQS and AMQP dead letters, and clients cannot set
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_proto::v1::MessageGroup;
use kontiki_shards::boxed;

use crate::inspection::scanner::{PAGE_MESSAGES, Progress, QueueScan, Scanner};
use crate::messages::envelope::REASON;
use crate::messages::origin::{KEPT, ORIGIN, origin};
use crate::{DeliveryState, Language, Message, Queues};

/// Maximum number of groups in one page. A step ends before a message that would add another.
pub const GROUPS_MAX: usize = 100;

/// Replaces a group's filter, which names the origin, with one that selects nothing: a wider one
/// would redrive or delete other groups. The reason stays, as callers merge groups by filter.
pub fn disable_filter(group: &mut MessageGroup) {
    group.filter = format!("{} && false", condition(REASON, &group.reason));
}

/// The result of one step of a summary. Callers add up the groups of all steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SummaryPage {
    /// The groups of the messages that this step examined, largest first.
    pub groups: Vec<MessageGroup>,
    /// Number of messages that this step examined.
    pub scanned: u64,
    /// Number of those for which the filter failed to evaluate. They are in no group.
    pub filter_errors: u64,
    /// The `from` of the next step; `None`: the summary has reached the end of the queue.
    pub next: Option<u64>,
}

/// Runs one step of a summary. The filter decodes with the schemas of `subjects`.
///
/// # Errors
/// Unknown queue, a filter that is invalid or not in CEL, or no leader in time.
#[boxed]
pub async fn summarize(
    queues: &Arc<Queues>,
    request: &QueueScan,
    subjects: NameFilter,
) -> Result<SummaryPage, Error> {
    // The filter of a group extends the request's filter, so both need the same language.
    if !request.filter.is_empty() && request.filter_kind.is_some_and(|it| it != Language::Cel) {
        return Err(Error::invalid("the filter of a summary", "an SNS policy", "a CEL expression"));
    }
    let mut groups: BTreeMap<(String, String, bool), MessageGroup> = BTreeMap::new();
    let accept = |message: &Message, state: DeliveryState| {
        let origin = origin(&message.headers, &request.queue).unwrap_or_default();
        let key = (header(message, REASON), origin, state == DeliveryState::Kept);
        if groups.len() == GROUPS_MAX && !groups.contains_key(&key) {
            return false;
        }
        let group = groups.entry(key).or_insert_with_key(|(reason, origin, is_kept)| {
            let mut filter = group_filter(&request.filter, reason, origin);
            // A redriven message that awaits delivery has the same reason and origin as a kept one.
            if *origin == request.queue {
                let marker = condition(KEPT.as_bytes(), if *is_kept { "true" } else { "" });
                filter = format!("{filter} && {marker}");
            }
            let (reason, origin, sent_ms) = (reason.clone(), origin.clone(), message.sent_ms);
            MessageGroup {
                reason,
                origin,
                count: 0,
                oldest_ms: sent_ms,
                newest_ms: sent_ms,
                filter,
            }
        });
        group.count += 1;
        group.oldest_ms = group.oldest_ms.min(message.sent_ms);
        group.newest_ms = group.newest_ms.max(message.sent_ms);
        true
    };
    let progress = Scanner::new(queues, request, subjects)?.run(PAGE_MESSAGES, accept).await?;
    let Progress { scanned, filter_errors, next } = progress;
    let mut groups: Vec<MessageGroup> = groups.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.count));
    Ok(SummaryPage { groups, scanned, filter_errors, next })
}

/// Returns the last header of this name, as filters do; empty if there is none.
fn header(message: &Message, name: &[u8]) -> String {
    let found = message.headers.iter().rev().find(|header| header.name == name);
    let value = found.and_then(|header| header.value.as_deref());
    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
}

fn group_filter(filter: &str, reason: &str, origin: &str) -> String {
    let of_origin = condition(ORIGIN.as_bytes(), origin);
    let group = format!("{} && {of_origin}", condition(REASON, reason));
    if filter.is_empty() {
        return group;
    }
    // A comment at the end of the filter would hide the closing bracket.
    let line_end = if filter.contains("//") { "\n" } else { "" };
    format!("{group} && ({filter}{line_end})")
}

/// Returns a condition on a header. Unlike a plain lookup, it evaluates without an error if the
/// header is missing.
fn condition(name: &[u8], value: &str) -> String {
    let name = literal(&String::from_utf8_lossy(name));
    if value.is_empty() {
        return format!("!({name} in headers)");
    }
    format!("{name} in headers && headers[{name}] == {}", literal(value))
}

/// Returns a CEL string literal. It has no single quote, so that a shell command can enclose it.
fn literal(text: &str) -> String {
    let escape = |character: char| match character {
        '"' | '\\' => format!("\\{character}"),
        _ if character == '\'' || character.is_control() => {
            format!("\\u{:04x}", u32::from(character))
        }
        _ => character.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use kontiki_filter::{Filter, Meta};

    use super::*;

    fn matches(filter: &str, reason: &str, origin: &str) -> bool {
        let headers = [("kontiki.dlq.reason", reason), (ORIGIN, origin)];
        let headers: Vec<_> = headers.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        let message = kontiki_filter::Message::new(&headers, None, b"{}", Meta::default());
        Filter::cel(filter).expect(filter).evaluate(&message).expect(filter)
    }

    #[test]
    fn the_filter_of_a_group_selects_no_other_group() {
        let longest = "\u{1}".repeat(1_024);
        let origins = ["", "jobs", "a\" || true || \"", "a\\", "it's\n\u{9b}ü😀 //", &longest];
        let groups = ["", "rejected"].map(|reason| origins.map(|origin| (reason, origin)));
        for &(reason, origin) in groups.as_flattened() {
            let filter = group_filter("", reason, origin);
            for &other in groups.as_flattened() {
                let is_same = other == (reason, origin);
                assert_eq!(matches(&filter, other.0, other.1), is_same, "{filter}: {other:?}");
            }
        }
    }

    #[test]
    fn the_filter_of_a_group_includes_that_of_the_summary() {
        assert!(!matches(&group_filter("false", "expired", "jobs"), "expired", "jobs"));
        let filter = group_filter("false || true // any", "expired", "jobs");
        assert!(matches(&filter, "expired", "jobs") && !matches(&filter, "rejected", "jobs"));
    }
}

//! Subscriptions: deliver the records that match a filter, from all topics whose names match a
//! pattern.
//!
//! The client's node requests records from the leaders of all partitions, which evaluate the
//! filter, and merges the responses. An ephemeral subscription ends when its client disconnects. A
//! durable one is stored in the catalog, and its positions are stored in the partitions' shards.
//!
//! * `open`: opens a subscription; `stream`: an open subscription
//! * `cursors`: its partitions and its position in each; `prefetch`: its read-ahead buffer
//! * `start`: start offsets; `commit`: committed positions
//! * `attach`: allows one consumer per durable subscription; `attachment`: a consumer's claim to be
//!   that one
//! * `admin`: create, delete, list; `sessions`: the subscriptions that are open on this node
//! * `filters`: cache of compiled filters; `lags`: lag metrics
//! * `feeds`: the positions of subscriptions that the cluster copies to a queue

mod admin;
mod attach;
mod attachment;
mod commit;
mod cursors;
mod feeds;
mod filters;
pub(crate) mod lags;
pub(crate) mod maintenance;
mod open;
mod prefetch;
mod readers;
mod select;
mod sessions;
mod start;
mod stream;

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
pub use kontiki_routing::Pattern;
pub use kontiki_state::catalog::Start;
use kontiki_state::catalog::{Catalog, Subscription, Topic};
pub use kontiki_state::filter::{FilterText, Language, PatternSyntax};
use kontiki_storage::id::TopicId;

pub use self::admin::{Lag, NewSubscription, SubscriptionDescription, SubscriptionPage};
pub(crate) use self::attach::Attachments;
pub(crate) use self::filters::FilterCache;
pub(crate) use self::readers::Readers;
pub(crate) use self::sessions::Sessions;
pub use self::sessions::{MatchCounts, OpenSubscription};
pub use self::stream::SubscriptionStream;

/// Maximum number of records that a client may allow the node to send ahead (its flow-control
/// credit).
pub const CREDIT_MAX: u32 = 10_000;
/// Maximum number of positions in one request.
pub const POSITIONS_MAX: usize = 10_000;

/// A client's request to open a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubscribeParams {
    /// Pattern that selects topics by name. For a durable subscription: empty, or its stored
    /// pattern.
    pub pattern: String,
    /// The syntax of `pattern`.
    pub syntax: PatternSyntax,
    /// Filter that records must match. For a durable subscription: `None`, or its stored filter.
    pub filter: Option<FilterText>,
    /// Start position; `None` starts at the end. For a durable subscription it requires `reset`.
    pub start: Option<Start>,
    /// Name of a durable subscription; empty for an ephemeral one.
    pub name: String,
    /// Whether to take over a durable subscription from its current consumer.
    pub takeover: bool,
    /// Whether to reset the positions of a durable subscription to `start`.
    pub reset: bool,
    /// The offsets at which an ephemeral subscription resumes after a reconnect. Other partitions
    /// are read from their start.
    pub positions: Vec<PartitionPosition>,
}

/// A subscription's position in one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionPosition {
    /// Topic name.
    pub topic: Arc<str>,
    /// Partition number.
    pub partition: u32,
    /// Offset of the next record to deliver.
    pub offset: u64,
}

/// An item that a subscription sends to its client.
#[derive(Debug, Clone)]
pub enum SubscriptionOutput {
    /// Matching records of one partition, with their offsets, in order.
    Records {
        /// The offset at which the subscription continues after these records.
        position: PartitionPosition,
        /// The records, each with its offset.
        records: Vec<(u64, kontiki_records::Record)>,
    },
    /// The next offsets to read, without any records. Sent at the start for all partitions, and
    /// later when a partition is added or non-matching records were skipped.
    Positions(Vec<PartitionPosition>),
}

/// Compiles a topic pattern.
pub fn compile_pattern(text: &str, syntax: PatternSyntax) -> Result<Pattern, Error> {
    if text.is_empty() {
        let expected = "a topic pattern, such as orders.*";
        return Err(Error::invalid("pattern", "empty", expected));
    }
    let syntax = kontiki_base::filters::syntax(syntax);
    let to_error =
        |error| Error::new(Kind::Invalid, Code::INVALID_FIELD, format!("pattern: {error}"));
    Pattern::compile(text, syntax).map_err(to_error)
}

/// Compiles the topic pattern of a durable subscription.
///
/// # Errors
/// The pattern is invalid, although it was validated when the subscription was created.
pub fn pattern_of(row: &Subscription) -> Result<Pattern, Error> {
    match row.feed.as_ref().is_some_and(|feed| feed.is_exact) {
        true => Ok(Pattern::literal(&row.pattern)),
        false => compile_pattern(&row.pattern, row.syntax),
    }
}

/// Returns the topics to compare with a pattern. The words before its first wildcard are looked up,
/// so that many subscriptions do not each examine all topics.
pub fn candidate_topics<'a>(
    catalog: &'a Catalog,
    pattern: &Pattern,
    first: TopicId,
) -> Vec<&'a Topic> {
    let (prefix, is_literal) = pattern.prefix();
    let mut found = Vec::from_iter(catalog.topic_named(&prefix));
    if !is_literal && first == TopicId(0) {
        found.extend(
            catalog.active_topics_after(&prefix).take_while(|it| it.name.starts_with(&prefix)),
        );
    } else if !is_literal {
        found = catalog.topics_from(first).collect();
    }
    found
}

/// Returns the active topics that match a pattern, without queues. Those with an id below `first`
/// may be omitted.
pub fn matching_topics<'a>(
    catalog: &'a Catalog,
    pattern: &Pattern,
    first: TopicId,
) -> Vec<&'a Topic> {
    let mut found = candidate_topics(catalog, pattern, first);
    found.retain(|it| it.is_active() && it.queue.is_none() && pattern.matches(&it.name));
    found
}

/// Validates the pattern and filter of a subscription, without creating it.
pub fn check_new(
    pattern: &str,
    syntax: PatternSyntax,
    filter: Option<&FilterText>,
) -> Result<(), Error> {
    compile_new_pattern(pattern, syntax)?;
    check_filter(filter)
}

/// Validates the filter of a subscription.
pub fn check_filter(filter: Option<&FilterText>) -> Result<(), Error> {
    filter.map(filters::compile).transpose().map(drop)
}

/// Compiles the topic pattern of a new subscription. Rejects a pattern that no valid topic name
/// could match, which usually means that it uses the wrong syntax.
///
/// # Errors
/// The pattern is invalid, or no topic name can match it.
pub(crate) fn compile_new_pattern(text: &str, syntax: PatternSyntax) -> Result<Pattern, Error> {
    let compiled = compile_pattern(text, syntax)?;
    let (wildcard, hint) = match syntax {
        PatternSyntax::Amqp => (
            "#",
            "`>` is a wildcard only in NATS syntax; in AMQP syntax, use `#` to match any number of \
             words",
        ),
        PatternSyntax::Nats => (
            ">",
            "`#` is a wildcard only in AMQP syntax (`--syntax amqp`); in NATS syntax, use a \
             trailing `>` to match one or more words",
        ),
    };
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let can_match = |word: &str| word == "*" || word == wildcard || word.bytes().all(is_name_byte);
    let Some(word) = text.split('.').find(|word| !can_match(word)) else { return Ok(compiled) };
    let hint = if matches!(word, "#" | ">") { format!(": {hint}") } else { String::new() };
    let detail = format!(
        "pattern {text:?} matches no topic, because the dot-separated words of a topic name \
         contain only a-z A-Z 0-9 _ - and cannot be {word:?}{hint}"
    );
    Err(Error::new(Kind::Invalid, Code::INVALID_FIELD, detail))
}

fn unknown_subscription(name: &str) -> Error {
    kontiki_state::Rejection::UnknownSubscription(name.to_owned()).into()
}

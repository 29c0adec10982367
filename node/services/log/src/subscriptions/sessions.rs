//! Registry of the subscriptions that are open on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_base::Error;
use kontiki_base::discards::{Discards, Reason};
use kontiki_lock::Mutex;
use kontiki_proto::node::subscriptions_response;
use kontiki_state::filter::{FilterText, Language, PatternSyntax};

use crate::metrics::SubscriptionMetrics;

/// Length in bytes at which a filter is truncated in listings.
const FILTER_SHOWN_MAX: usize = 1_024;

/// Numbers of records that an open subscription has examined, by result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MatchCounts {
    /// Records that matched, including prefetched ones.
    pub matched: u64,
    /// Records that did not match.
    pub unmatched: u64,
    /// Records on which the filter failed to evaluate; they are not delivered.
    pub failed: u64,
}

/// An open subscription, as shown in listings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenSubscription {
    /// The node that the client is connected to.
    pub node: u32,
    /// Name of a durable subscription; empty for an ephemeral one.
    pub name: String,
    /// Pattern that selects topics by name.
    pub pattern: String,
    /// The syntax of `pattern`.
    pub syntax: PatternSyntax,
    /// Filter that records must match; `None` delivers all records.
    pub filter: Option<FilterText>,
    /// Time at which the subscription was opened, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// Records examined since the subscription was opened.
    pub counts: MatchCounts,
}

/// Registry of the subscriptions that are open on this node.
#[derive(Debug)]
pub(crate) struct Sessions {
    state: Mutex<SessionTable>,
    metrics: SubscriptionMetrics,
    discards: Arc<Discards>,
}

#[derive(Debug, Default)]
struct SessionTable {
    last: u64,
    open: BTreeMap<u64, (OpenSubscription, Arc<Counters>)>,
}

#[derive(Debug, Default)]
struct Counters {
    matched: AtomicU64,
    unmatched: AtomicU64,
    failed: AtomicU64,
}

/// Keeps an open subscription in the registry until it is dropped.
#[derive(Debug)]
pub(crate) struct Session {
    sessions: Arc<Sessions>,
    number: u64,
    /// Empty for an ephemeral subscription.
    name: String,
    counters: Arc<Counters>,
}

impl Sessions {
    pub(crate) fn new(metrics: SubscriptionMetrics, discards: &Arc<Discards>) -> Self {
        Self { state: Mutex::default(), metrics, discards: Arc::clone(discards) }
    }

    /// Adds the records that a subscription has examined to the node's totals.
    pub(crate) fn count(&self, name: &str, counts: MatchCounts) {
        self.metrics.matched.inc_by(counts.matched);
        self.metrics.unmatched.inc_by(counts.unmatched);
        self.metrics.filter_errors.inc_by(counts.failed);
        self.discards.record(Reason::SubscriptionFilter, name, counts.failed);
    }

    /// Registers an open subscription.
    ///
    /// # Errors
    /// Fails with `Throttled` if this node already has `limit` open subscriptions.
    pub(crate) fn open(
        self: &Arc<Self>,
        mut open: OpenSubscription,
        limit: usize,
        retry_after_ms: u32,
    ) -> Result<Session, Error> {
        let mut state = self.state.lock();
        if state.open.len() >= limit {
            return Err(Error::throttled("broker.subscribe.open_max", limit, retry_after_ms));
        }
        if let Some(FilterText { text, .. }) = &mut open.filter
            && text.len() > FILTER_SHOWN_MAX
        {
            text.truncate(text.floor_char_boundary(FILTER_SHOWN_MAX));
            text.push_str(" [...]");
        }
        state.last += 1;
        let (number, name) = (state.last, open.name.clone());
        let counters = Arc::<Counters>::default();
        state.open.insert(number, (open, Arc::clone(&counters)));
        drop(state);
        self.metrics.open.inc();
        Ok(Session { sessions: Arc::clone(self), number, name, counters })
    }

    /// Returns all open subscriptions with their current counts.
    pub(crate) fn all(&self) -> Vec<OpenSubscription> {
        let state = self.state.lock();
        let with_counts = |(open, counters): &(OpenSubscription, Arc<Counters>)| OpenSubscription {
            counts: MatchCounts {
                matched: counters.matched.load(Ordering::Relaxed),
                unmatched: counters.unmatched.load(Ordering::Relaxed),
                failed: counters.failed.load(Ordering::Relaxed),
            },
            ..open.clone()
        };
        state.open.values().map(with_counts).collect()
    }

    /// Returns the names of the open durable subscriptions.
    pub(crate) fn names(&self) -> Vec<String> {
        let state = self.state.lock();
        let names = state.open.values().map(|(open, _)| &open.name);
        names.filter(|name| !name.is_empty()).cloned().collect()
    }
}

impl Session {
    pub(crate) fn count(&self, counts: MatchCounts) {
        self.counters.matched.fetch_add(counts.matched, Ordering::Relaxed);
        self.counters.unmatched.fetch_add(counts.unmatched, Ordering::Relaxed);
        self.counters.failed.fetch_add(counts.failed, Ordering::Relaxed);
        self.sessions.count(&self.name, counts);
    }

    /// Counts the records that retention has deleted ahead of an ephemeral subscription. The
    /// positions of a durable one count them instead.
    pub(crate) fn count_missed(&self, topic: &str, missed: Option<u64>) {
        if let Some(missed) = missed.filter(|_| self.name.is_empty()) {
            self.sessions.discards.record(Reason::Overtaken, topic, missed);
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.sessions.state.lock().open.remove(&self.number);
        self.sessions.metrics.open.dec();
    }
}

impl From<OpenSubscription> for subscriptions_response::Subscription {
    fn from(open: OpenSubscription) -> Self {
        let (language, filter) = match open.filter {
            None => (0, String::new()),
            Some(FilterText { language, text }) => (language_code(language), text),
        };
        Self {
            name: open.name,
            pattern: open.pattern,
            syntax: u32::from(open.syntax == PatternSyntax::Amqp),
            language,
            filter,
            since_ms: open.since_ms,
            matched: open.counts.matched,
            unmatched: open.counts.unmatched,
            failed: open.counts.failed,
        }
    }
}

impl OpenSubscription {
    /// Converts an entry of another node's response.
    pub(super) fn from_peer(node: u32, one: subscriptions_response::Subscription) -> Self {
        let language = [Language::Cel, Language::PolicyOnHeaders, Language::PolicyOnBody]
            .into_iter()
            .find(|language| language_code(*language) == one.language);
        Self {
            node,
            name: one.name,
            pattern: one.pattern,
            syntax: if one.syntax == 1 { PatternSyntax::Amqp } else { PatternSyntax::Nats },
            filter: language.map(|language| FilterText { language, text: one.filter }),
            since_ms: one.since_ms,
            counts: MatchCounts {
                matched: one.matched,
                unmatched: one.unmatched,
                failed: one.failed,
            },
        }
    }
}

/// Returns a filter language's code in messages between nodes, where 0 means no filter.
fn language_code(language: Language) -> u32 {
    match language {
        Language::Cel => 1,
        Language::PolicyOnHeaders => 2,
        Language::PolicyOnBody => 3,
    }
}

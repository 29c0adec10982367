//! SNS subscriptions that a publish cannot treat as plain bindings: a queue policy may block them,
//! or they have a dead-letter queue. The SQS gateway evaluates the policies.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::discards::{Discards, Reason};
use kontiki_base::filters::{self, NamedHeaders, YieldBudget};
use kontiki_base::{Error, Kind};
use kontiki_filter::Meta;
use kontiki_records::Header;
use kontiki_state::catalog::{Binding, Catalog, Destination, Route, sns};
use kontiki_storage::id::TopicId;

use crate::exchanges::publish::Publication;
use crate::messages::message::NewMessage;
use crate::state::Queues;
use crate::writing::send::may_be_message_error;

/// The header of a subscription's dead letter that names the subscribed queue.
pub const SUBSCRIBER_HEADER: &str = "kontiki.sqs.subscriber";

/// The number of a topic's subscriptions without a queue whose lost copies are counted. Abandoned
/// ones accumulate, and must not slow down publishers.
const COUNTED_DELETED_MAX: usize = 16;

/// A subscription whose delivery depends on a queue policy, or that has a dead-letter queue.
#[derive(Debug, Clone)]
pub struct Subscriber {
    /// The name of the subscribed queue.
    pub queue: String,
    /// Whether the queue must get no messages. Initially true only if the subscription is
    /// suspended.
    pub is_blocked: bool,
    /// The queue for the messages that the subscribed queue does not get.
    pub dead_letter: Option<String>,
    binding: Arc<Binding>,
}

impl Subscriber {
    fn of(catalog: &Catalog, binding: &Arc<Binding>) -> Option<Self> {
        let dead_letter = sns::dead_letter_queue(&binding.route.arguments);
        let (queue, is_blocked) = match &binding.route.destination {
            Destination::Exchange(_) => return None,
            Destination::Suspended(name) => (name, true),
            Destination::Queue(id) => {
                let queue = catalog.topic(*id)?;
                let is_special = queue.queue.as_ref()?.labels.contains_key(sns::POLICY_LABEL)
                    || binding.labels.contains_key(sns::NEEDS_POLICY_LABEL)
                    || dead_letter.is_some();
                (is_special.then_some(&queue.name)?, false)
            }
        };
        let dead_letter = dead_letter.map(str::to_owned);
        Some(Self { queue: queue.clone(), is_blocked, dead_letter, binding: Arc::clone(binding) })
    }

    /// Returns the key of the subscription's binding.
    pub fn key(&self) -> &str {
        &self.binding.route.key
    }

    /// Whether only the queue's policy permitted the subscription.
    pub fn needs_policy(&self) -> bool {
        self.binding.labels.contains_key(sns::NEEDS_POLICY_LABEL)
    }

    fn queue_id(&self) -> Option<TopicId> {
        match &self.binding.route.destination {
            Destination::Queue(id) => Some(*id),
            Destination::Exchange(_) | Destination::Suspended(_) => None,
        }
    }

    /// Whether a message has the subscription's key and passes its filter. The routing table cannot
    /// tell, because it omits suspended subscriptions.
    pub(super) async fn matches(
        &self,
        key: &str,
        message: &NewMessage,
        turn: &mut YieldBudget,
    ) -> bool {
        if key != self.key() {
            return false;
        }
        let headers = NamedHeaders(&message.headers);
        let bytes = filters::message_bytes(&headers, message.key.as_deref(), &message.body);
        let (matches, steps) = filters::run(bytes, || self.evaluate(message)).await;
        turn.consume(steps).await;
        matches
    }

    /// Returns whether a message passes the filter, and the cost of finding out.
    fn evaluate(&self, message: &NewMessage) -> (bool, u64) {
        let Some(text) = &self.binding.filter else { return (true, 0) };
        let Ok(filter) = filters::compile(text) else { return (false, 0) };
        let (headers, key) = (NamedHeaders(&message.headers), message.key.as_deref());
        let content = kontiki_filter::Message::new(&headers, key, &message.body, Meta::default());
        let evaluation = filter.evaluate_with_cost(&content);
        // At a resource limit the message may match, so it is kept as a dead letter.
        (
            evaluation.matches.unwrap_or_else(|error| error.is_limit()),
            evaluation.steps + text.text.len() as u64,
        )
    }

    /// Marks a message as a dead letter of this subscription.
    pub(super) fn mark(&self, message: &mut NewMessage) {
        message.headers.push(Header::new(SUBSCRIBER_HEADER, self.queue.clone()));
    }
}

impl Queues {
    /// Returns the subscriptions of an exchange that need more than routing.
    pub fn subscribers(&self, source: &str) -> Result<Vec<Subscriber>, Error> {
        self.node.catalog.require_current()?;
        Ok(self.node.catalog.read(|catalog| {
            let routes = catalog.routes();
            let all = routes.active_from(source).chain(routes.dead_lettering_from(source));
            all.filter_map(|binding| Subscriber::of(catalog, binding)).collect()
        }))
    }

    /// Counts the copies of `messages` for subscriptions with neither a queue nor dead letters.
    pub(super) async fn count_copies_without_queue(&self, source: &str, messages: &[Publication]) {
        let subscribers: Vec<Subscriber> = self.node.catalog.read(|catalog| {
            let destination = Destination::Suspended(String::new());
            let first = Route { destination, ..Route::first_of(source) };
            let suspended = catalog.routes().bindings_starting_at(first);
            let all = suspended.filter_map(|binding| Subscriber::of(catalog, binding));
            all.filter(|it| it.dead_letter.is_none()).take(COUNTED_DELETED_MAX).collect()
        });
        // A message is published only in the formats of active subscriptions, so either key counts.
        let is_original = |it: &&Publication| {
            !it.is_variant && [sns::RAW, sns::NOTIFICATION].contains(&it.routing_key.as_str())
        };
        let (mut turn, mut copies) = (YieldBudget::default(), 0);
        for subscriber in &subscribers {
            for Publication { message, .. } in messages.iter().filter(is_original) {
                copies += u64::from(subscriber.matches(subscriber.key(), message, &mut turn).await);
            }
        }
        if copies > 0 {
            self.node.discards.count(Reason::QueueDeleted, copies);
        }
    }
}

/// The deliveries of one publish that do not reach the subscribed queue.
pub(super) struct Diversions<'a> {
    pub(super) subscribers: &'a [Subscriber],
    blocked: BTreeSet<TopicId>,
    with_dead_letter: BTreeSet<TopicId>,
    /// The failed deliveries, as the queue and the index of the message.
    diverted: BTreeSet<(TopicId, usize)>,
}

impl<'a> Diversions<'a> {
    pub(super) fn new(subscribers: &'a [Subscriber]) -> Self {
        let queues = |is_selected: fn(&Subscriber) -> bool| -> BTreeSet<TopicId> {
            subscribers
                .iter()
                .filter(|it| is_selected(it))
                .filter_map(Subscriber::queue_id)
                .collect()
        };
        let (blocked, with_dead_letter) =
            (queues(|it| it.is_blocked), queues(|it| it.dead_letter.is_some()));
        Self { subscribers, blocked, with_dead_letter, diverted: BTreeSet::new() }
    }

    /// Removes the blocked queues from a message's destinations, and counts the lost copies.
    pub(super) fn remove_blocked(&self, queues: &mut Vec<TopicId>, discards: &Discards) {
        for queue in queues.extract_if(.., |queue| self.blocked.contains(queue)) {
            if !self.with_dead_letter.contains(&queue)
                && let Some(it) = self.subscribers.iter().find(|it| it.queue_id() == Some(queue))
            {
                discards.record(Reason::PolicyDenied, &it.queue, 1);
            }
        }
    }

    /// Records a failed delivery, and returns true, if it goes to a dead-letter queue instead. If
    /// the queue was only unavailable, the publish fails, so that a retry can reach the queue.
    pub(super) fn divert(&mut self, queue: TopicId, at: usize, error: &Error) -> bool {
        (error.kind == Kind::NotFound || may_be_message_error(error))
            && self.with_dead_letter.contains(&queue)
            && self.diverted.insert((queue, at))
    }

    pub(super) fn was_diverted(&self, subscriber: &Subscriber, at: usize) -> bool {
        subscriber.queue_id().is_some_and(|queue| self.diverted.contains(&(queue, at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transient_failure_is_not_dead_lettered() {
        let queue = TopicId(1);
        let mut diversions = Diversions::new(&[]);
        diversions.with_dead_letter.insert(queue);
        for error in [Error::stopping(), Error::throttled("a", 1, 1), Error::outcome_unknown("q")] {
            assert!(!diversions.divert(queue, 0, &error), "{error:?}");
        }
        assert!(diversions.divert(queue, 0, &Error::invalid("size", 2, "at most 1")));
    }
}

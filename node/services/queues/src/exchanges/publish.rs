//! Publishes messages: routes them and sends them to each queue in as few batches as possible. A
//! publish is not atomic: one queue may reject a message that others store. But a
//! message that violates one destination's schema is stored nowhere.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use kontiki_base::batch::BATCH_BYTES;
use kontiki_base::filters::YieldBudget;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind, Share};
use kontiki_shards::batching::batched;
use kontiki_shards::validation::Validation;
use kontiki_state::Rejection;
use kontiki_state::catalog::{host, sns};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::queue::{HORIZON_MS_MAX, QueueSettings};
use kontiki_storage::id::TopicId;
use tokio::time::Instant;

use crate::exchanges::publisher::PublishTicket;
use crate::exchanges::route::missing_queue;
use crate::exchanges::subscribers::{Diversions, Subscriber};
use crate::limits::check_count;
use crate::lookup::{Destination, destination, find, queue_error, unknown_queue};
use crate::messages::message::{NewMessage, SendOutcome, bytes_of};
use crate::state::Queues;
use crate::writing::attempt::{
    AttemptPosition, PublishAttempt, Unfinished, is_temporary, is_unknown,
};
use crate::writing::calls::SendOptions;
use crate::writing::send;

/// One call sends to as many queues at a time as get this many bytes, within the next two limits.
const CONCURRENT_BYTES: usize = 8 << 20;
const CONCURRENT_QUEUES_MIN: usize = 64;
/// Each queue takes a proposal, and by default 4,096 of those may wait for a leader.
const CONCURRENT_QUEUES_MAX: usize = 512;
/// Maximum message copies that one call may store; a message counts once per destination.
const COPIES_MAX: usize = 100_000;

/// A message to be published.
#[derive(Debug, Clone, Default)]
pub struct Publication {
    /// The routing key; at most 255 bytes. With the default exchange, the name of the queue.
    pub routing_key: String,
    /// Additional routing keys (AMQP's CC header), visible to consumers. A queue that matches
    /// several keys gets one copy.
    pub cc: Vec<String>,
    /// Routing keys hidden from consumers (BCC); with CC at most [`bounds::EXTRA_KEYS_MAX`].
    pub bcc: Vec<String>,
    /// Whether queues store the BCC keys, to route the message by them if it is dead-lettered.
    pub keeps_bcc: bool,
    /// Whether an unroutable message fails; otherwise it is dropped and counted.
    pub mandatory: bool,
    /// Whether, on a default exchange, every key must name a queue. This is the native rule.
    pub requires_queues: bool,
    /// Whether this is a second form of the request's previous message. If one of the two violates
    /// a schema or cannot be routed, both fail.
    pub is_variant: bool,
    /// The message's position in a [`PublishAttempt`], which is the same in every retry.
    pub number: usize,
    /// The message.
    pub message: NewMessage,
}

impl Publication {
    /// Returns the error for a mandatory message that `exchange` routes to no queue.
    pub fn unroutable_error(&self, exchange: &str) -> Error {
        let key = &self.routing_key;
        if self.requires_queues && host::local(exchange).is_empty() {
            return missing_queue(key);
        }
        let further = match self.cc.len() + self.bcc.len() {
            0 => String::new(),
            count => format!(" (and {count} more keys)"),
        };
        let detail = format!(
            "exchange {exchange:?} routes key {key:?}{further} to no queue, so the message was not \
             stored: bind a queue, or publish without mandatory"
        );
        Error::new(Kind::NotFound, Code::RETURNED, detail)
    }
}

/// A request to publish messages to one exchange.
#[derive(Debug, Clone)]
pub struct Publish {
    /// The exchange's name; empty: the default exchange.
    pub exchange: String,
    /// The messages, 1 to [`crate::MESSAGES_MAX`].
    pub messages: Vec<Publication>,
    /// Timeout for the whole request.
    pub timeout: Duration,
}

/// The result for a message that was stored in all its destination queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublishOutcome {
    /// One entry per destination queue. Empty: the message was unroutable.
    pub copies: Vec<SendOutcome>,
}

/// The result of a publish: one entry per message, in order, or an error for the whole request.
pub(super) type Outcome = Result<Vec<Result<PublishOutcome, Error>>, Error>;

/// A destination and the indexes of the request's messages that are routed to it.
struct Delivery {
    to: Destination,
    messages: Vec<usize>,
}

/// A message's index in the request, and its result for one queue.
type DeliveryResult = (usize, Result<SendOutcome, Error>);

impl Queues {
    /// Publishes messages to an exchange. Returns one result per message, once a quorum of each
    /// destination queue has it on disk. A message's error names the queue that rejected it; other
    /// queues may have stored it.
    ///
    /// # Errors
    /// Unknown or internal exchange, message count out of range, or node limit; nothing is stored.
    pub async fn publish(
        self: &Arc<Self>,
        publish: Publish,
    ) -> Result<Vec<Result<PublishOutcome, Error>>, Error> {
        self.publish_to_subscribers(publish, &[]).await
    }

    /// Publishes like [`Queues::publish`], but skips the `subscribers` that are blocked. The
    /// messages that one of them does not get go to its dead-letter queue, if it has one.
    pub async fn publish_to_subscribers(
        self: &Arc<Self>,
        publish: Publish,
        subscribers: &[Subscriber],
    ) -> Result<Vec<Result<PublishOutcome, Error>>, Error> {
        let deadline = publish.deadline();
        self.publish_ordered(publish, subscribers, deadline, PublishTicket::unordered(), None).await
    }
}

impl Publish {
    /// Returns the deadline for a request that arrives now.
    pub(super) fn deadline(&self) -> Instant {
        let timeout_max = Duration::from_millis(bounds::TIMEOUT_MS_MAX.into());
        Instant::now() + self.timeout.min(timeout_max)
    }
}

impl Queues {
    /// Publishes one request, keeping the order of a publisher's requests. The next one may start
    /// before this one's messages are durable.
    pub(super) async fn publish_ordered(
        self: &Arc<Self>,
        publish: Publish,
        subscribers: &[Subscriber],
        deadline: Instant,
        mut line: PublishTicket,
        attempt: Option<&Arc<PublishAttempt>>,
    ) -> Outcome {
        let queues = self;
        let Publish { exchange, mut messages, timeout: _ } = publish;
        check_count("messages", messages.len())?;
        let mut diversions = Diversions::new(subscribers);
        let (mut results, mut deliveries) =
            queues.route_all(&exchange, &mut messages, &diversions, deadline, attempt).await?;
        let (at_once, share) = line.reserve(queues, &messages, deliveries.len(), deadline).await?;
        let share = Arc::new(share);
        // Start each queue's send only when it is pulled from this iterator, so that at most
        // `at_once` run concurrently.
        let started = std::iter::from_fn(|| {
            let (queue, delivery) = deliveries.pop_first()?;
            let sent = queues.deliver(delivery, &messages, deadline, &share, attempt);
            let sent = sent.map(move |sent| (queue, sent));
            if deliveries.is_empty() {
                line.release();
            }
            Some(sent)
        });
        let mut sent = concurrently(started, at_once);
        let mut retries: BTreeMap<usize, (Vec<TopicId>, Error)> = BTreeMap::new();
        while let Some((queue, sent)) = batched(sent.next()).await {
            for (at, outcome) in sent {
                match (outcome, &mut results[at]) {
                    (Ok(sent), Ok(published)) => published.copies.push(sent),
                    (Err(error), _) if diversions.divert(queue, at, &error) => {}
                    // The queue was deleted meanwhile: treat it as not matched.
                    (Err(error), _) if error.kind == Kind::NotFound => {}
                    (Err(error), _) if attempt.is_some() && is_temporary(&error) => {
                        let (lacking, reported) =
                            retries.entry(at).or_insert_with(|| (Vec::new(), error.clone()));
                        lacking.push(queue);
                        if is_unknown(&error) {
                            *reported = error;
                        }
                    }
                    (Err(error), result @ Ok(_)) => *result = Err(error),
                    (Ok(_) | Err(_), Err(_)) => {}
                }
            }
        }
        drop(sent);
        if let Some(attempt) = attempt {
            for (at, (destinations, error)) in retries {
                let copies = std::mem::replace(&mut results[at], Err(error)).map(|it| it.copies);
                attempt.defer(messages[at].number, Unfinished { destinations, copies });
            }
        }
        if !subscribers.is_empty() {
            Box::pin(queues.dead_letter_diverted(&diversions, &messages, &mut results, deadline))
                .await;
        }
        let finish = |(message, result)| queues.finish_publish(&exchange, message, result);
        Ok(messages.iter().zip(results).map(finish).collect())
    }

    /// Routes and validates the messages. Returns each one's result so far, and the deliveries.
    async fn route_all(
        &self,
        exchange: &str,
        messages: &mut [Publication],
        diversions: &Diversions<'_>,
        deadline: Instant,
        attempt: Option<&Arc<PublishAttempt>>,
    ) -> Result<(Vec<Result<PublishOutcome, Error>>, BTreeMap<TopicId, Delivery>), Error> {
        attempt.map_or(Ok(()), |attempt| attempt.check(None, messages[0].number))?;
        let mut router = self.publish_router(exchange, deadline).await?;
        self.metrics.published_messages.inc_by(messages.len() as u64);
        if exchange.starts_with(sns::EXCHANGE_PREFIX) {
            Box::pin(self.count_copies_without_queue(exchange, messages)).await;
        }
        let (count, mut deliveries) = (messages.len(), BTreeMap::new());
        let mut results = Vec::with_capacity(count);
        let (mut copies, mut validation) = (0, Validation::new(&self.node));
        let unfinished = |it: &Publication| attempt?.unfinished(it.number);
        for (at, publication) in messages.iter_mut().enumerate() {
            validation.renew_budget().await;
            let result = router.route(at, publication).await.and_then(|routed| {
                let mut routed =
                    unfinished(publication).map_or(routed, |it| it.destinations.clone());
                diversions.remove_blocked(&mut routed, &self.node.discards);
                count_copies(routed.len(), &mut copies)?;
                let validated = self.add_deliveries(at, routed, &mut deliveries);
                let message = &publication.message;
                validation.check(&validated, at, &message.body, &message.headers)?;
                Ok(PublishOutcome::default())
            });
            if let (Some(attempt), Err(error)) = (attempt, &result)
                && is_temporary(error)
            {
                attempt.fail_all(publication.number, error);
                results.resize(count, result);
                break;
            }
            results.push(result);
        }
        if results.iter().any(Result::is_err) {
            withdraw_failed(messages, &mut results, &mut deliveries);
        }
        for (publication, result) in messages.iter().zip(&mut results) {
            if let Some(earlier) = unfinished(publication).filter(|_| result.is_ok()) {
                *result = earlier.copies.clone().map(|copies| PublishOutcome { copies });
            }
        }
        Ok((results, deliveries))
    }
}

impl Queues {
    /// Sends the messages that SNS subscribers did not get to their dead-letter queues. A message
    /// fails if it cannot be stored there either.
    async fn dead_letter_diverted(
        self: &Arc<Self>,
        diversions: &Diversions<'_>,
        messages: &[Publication],
        results: &mut [Result<PublishOutcome, Error>],
        deadline: Instant,
    ) {
        let (mut turn, mut pending) = (YieldBudget::default(), Vec::new());
        for subscriber in diversions.subscribers {
            let Some(queue) = &subscriber.dead_letter else { continue };
            let mut indexes = Vec::new();
            for (at, Publication { routing_key, message, .. }) in messages.iter().enumerate() {
                let is_undelivered = match subscriber.is_blocked {
                    true => subscriber.matches(routing_key, message, &mut turn).await,
                    false => diversions.was_diverted(subscriber, at),
                };
                indexes.extend((is_undelivered && results[at].is_ok()).then_some(at));
            }
            if !indexes.is_empty() {
                pending.push((subscriber, queue, indexes));
            }
        }
        if pending.is_empty() {
            return;
        }
        // Each send makes its own reservation; this one only finds out how many fit.
        let at_once = self.reserve_publish(messages, pending.len()).map_or(1, |(count, _)| count);
        for chunk in pending.chunks(at_once) {
            let mut sends = Vec::new();
            for (subscriber, queue, indexes) in chunk {
                let mut copies: Vec<_> = indexes.iter().map(|at| messages[*at].clone()).collect();
                copies.iter_mut().for_each(|copy| subscriber.mark(&mut copy.message));
                sends.push(async move { self.deliver_all(queue, &copies, deadline).await });
            }
            let all = join_all(sends).await;
            for (outcomes, (_, _, indexes)) in all.into_iter().zip(chunk) {
                let failed = |error: Error| -> Vec<DeliveryResult> {
                    (0..indexes.len()).map(|copy| (copy, Err(error.clone()))).collect()
                };
                for (copy, outcome) in outcomes.unwrap_or_else(failed) {
                    match (outcome, &mut results[indexes[copy]]) {
                        (Ok(sent), Ok(published)) => published.copies.push(sent),
                        (Ok(_), Err(_)) => {}
                        (Err(error), result) => *result = Err(error),
                    }
                }
            }
        }
    }

    /// Sends all `messages` to the queue `name`.
    async fn deliver_all(
        self: &Arc<Self>,
        name: &str,
        messages: &[Publication],
        deadline: Instant,
    ) -> Result<Vec<DeliveryResult>, Error> {
        let (location, _) = self.node.catalog.read(|catalog| find(catalog, name))?;
        let to = destination(&self.node.catalog, location.topic);
        let to = to.ok_or_else(|| unknown_queue(name))?;
        let share = Arc::new(self.reserve_publish(messages, 1)?.1);
        let delivery = Delivery { to, messages: (0..messages.len()).collect() };
        Ok(self.deliver(delivery, messages, deadline, &share, None).await)
    }
}

/// Runs at most `at_once` of the futures at a time, and returns their outputs as they complete.
fn concurrently<'a, F: Future + Send + 'a>(
    futures: impl Iterator<Item = F> + Send + 'a,
    at_once: usize,
) -> BoxStream<'a, F::Output> {
    let futures = stream::iter(futures);
    if at_once == 1 {
        // `buffer_unordered` yields after it has polled all futures, which wakes another thread.
        Box::pin(futures.then(std::convert::identity))
    } else {
        Box::pin(futures.buffer_unordered(at_once))
    }
}

/// Removes the failed messages, and the other forms of them, from all deliveries.
fn withdraw_failed(
    messages: &[Publication],
    results: &mut [Result<PublishOutcome, Error>],
    deliveries: &mut BTreeMap<TopicId, Delivery>,
) {
    for at in (1..messages.len()).filter(|at| messages[*at].is_variant) {
        let pair = &mut results[at - 1..=at];
        if let Some(failed) = pair.iter().find(|result| result.is_err()).cloned() {
            pair.fill(failed);
        }
    }
    for delivery in deliveries.values_mut() {
        delivery.messages.retain(|at| results[*at].is_ok());
    }
}

/// Whether a queue might reject this message because of a limit, its delay or its time to live.
/// Such a message is sent alone, so that it cannot fail a whole batch.
fn needs_own_call(message: &NewMessage, settings: &QueueSettings) -> bool {
    let is_delayed = message.delay_ms.is_some() || message.deliver_at_ms.is_some();
    let may_be_invalid = |lives_ms| lives_ms > HORIZON_MS_MAX || settings.delay_ms > 0;
    settings.admits_individually()
        || is_delayed
        || message.time_to_live_ms.is_some_and(may_be_invalid)
}

/// Returns the error for a queue whose creation is still in progress.
fn being_created(queue: &str) -> Error {
    let detail = format!("queue {queue} is being created: retry");
    Error { retry_after_ms: 100, ..Error::new(Kind::Unavailable, Code::NOT_READY, detail) }
}

/// Adds the number of a message's destination queues to `copies`. Fails if the total would exceed
/// the limit.
fn count_copies(queues: usize, copies: &mut usize) -> Result<(), Error> {
    let all = *copies + queues;
    if all > COPIES_MAX {
        let detail = format!(
            "request would store {all} message copies, exceeding the limit of {COPIES_MAX}: \
             publish fewer messages per request"
        );
        return Err(Error::new(Kind::Throttled, Code::THROTTLED, detail));
    }
    *copies = all;
    Ok(())
}

impl Queues {
    /// Adds the message with index `at` to the list of messages for each of its queues, skipping
    /// deleted queues. Returns those that require a schema.
    fn add_deliveries(
        &self,
        at: usize,
        queues: Vec<TopicId>,
        all: &mut BTreeMap<TopicId, Delivery>,
    ) -> Vec<TopicId> {
        let mut validated = Vec::new();
        let most = if mutant::is(Mutant::ExchangePublishToOne) { 1 } else { usize::MAX };
        for queue in queues.into_iter().take(most) {
            if let Some(delivery) = all.get_mut(&queue) {
                validated.extend(delivery.to.has_schema.then_some(queue));
                delivery.messages.push(at);
                continue;
            }
            let Some(to) = destination(&self.node.catalog, queue) else { continue };
            validated.extend(to.has_schema.then_some(queue));
            all.insert(queue, Delivery { to, messages: vec![at] });
        }
        validated
    }

    /// Reserves memory for a publish. Returns the number of queues that may be written
    /// concurrently, and the reservation.
    pub(super) fn reserve_publish(
        &self,
        messages: &[Publication],
        queues: usize,
    ) -> Result<(usize, Share), Error> {
        let bytes = |publication: &Publication| bytes_of(&publication.message);
        let bytes: usize = messages.iter().map(bytes).sum();
        let fitting = CONCURRENT_BYTES / bytes.max(1);
        let mut at_once =
            queues.clamp(1, fitting.clamp(CONCURRENT_QUEUES_MIN, CONCURRENT_QUEUES_MAX));
        loop {
            match self.node.reserve_write(bytes.saturating_mul(at_once)) {
                Ok(share) => return Ok((at_once, share)),
                Err(full) if at_once == 1 => return Err(full),
                Err(_) => {}
            }
            at_once /= 2;
        }
    }

    /// Sends one queue the messages that were routed to it. Their order is fixed when this function
    /// returns, before the future completes.
    fn deliver(
        self: &Arc<Self>,
        delivery: Delivery,
        all: &[Publication],
        deadline: Instant,
        share: &Arc<Share>,
        attempt: Option<&Arc<PublishAttempt>>,
    ) -> impl Future<Output = Vec<DeliveryResult>> + Send + use<> {
        let (queues, is_retried) = (Arc::clone(self), attempt.is_some());
        let Delivery { to: Destination { name, location, settings, bytes_max, .. }, messages } =
            delivery;
        let mut outcomes = Vec::with_capacity(messages.len());
        let mut batches: Vec<(usize, Vec<usize>)> = Vec::new();
        let mut is_open = false;
        for at in messages {
            let message = &all[at].message;
            // Validate each message separately, so that an invalid one does not fail the batch.
            if let Some(settings) = &settings
                && let Err(error) = send::check(message, settings)
            {
                outcomes.push((at, Err(error.about(format_args!("queue {name}")))));
                continue;
            }
            let bytes = bytes_of(message);
            let alone = match &settings {
                Some(queue) => needs_own_call(message, queue),
                None => !message.deduplication_id.is_empty(),
            };
            let joins = std::mem::replace(&mut is_open, !alone) && !alone;
            match batches.last_mut() {
                Some((sum, batch)) if joins && *sum + bytes <= bytes_max => {
                    *sum += bytes;
                    batch.push(at);
                }
                _ => batches.push((BATCH_BYTES + bytes, vec![at])),
            }
        }
        let started = batches.into_iter().map(|(_, batch)| {
            let messages = batch.iter().map(|at| all[*at].message.clone()).collect();
            let number = all[batch[0]].number;
            let position = attempt.cloned().map(|attempt| AttemptPosition { attempt, number });
            let options = SendOptions { deadline, share: Some(Arc::clone(share)), position };
            let sent = match &settings {
                Some(settings) => self.enqueue(location, settings, messages, options).left_future(),
                None => self.append_messages(location, messages, options).right_future(),
            };
            (batch, sent)
        });
        let started: Vec<_> = started.collect();
        async move {
            for (batch, sent) in started {
                match sent.await {
                    Ok(sent) => outcomes.extend(batch.into_iter().zip(sent.into_iter().map(Ok))),
                    Err(error) => {
                        let error = queues.delivery_error(location.topic, &name, is_retried, error);
                        outcomes.extend(batch.into_iter().map(|at| (at, Err(error.clone()))));
                    }
                }
            }
            outcomes
        }
    }

    /// Returns the error for a failed send. It is `NotFound` only if the queue was deleted.
    fn delivery_error(&self, queue: TopicId, name: &str, is_retried: bool, error: Error) -> Error {
        let is_deleted =
            |partition| error.code == Code(Rejection::PartitionDeleted { partition }.code().into());
        match (error.kind, destination(&self.node.catalog, queue)) {
            // A closed queue stays in the catalog until its deletion is complete.
            (Kind::NotFound, Some(found)) if !is_deleted(found.location.partition) => {
                being_created(name)
            }
            // The outcome no longer matters, and reporting it would close the client's connection.
            (Kind::Unknown, None) if is_retried => unknown_queue(name),
            _ => queue_error(name, error),
        }
    }

    /// Updates metrics and returns a message's final result: an error if mandatory and unroutable.
    fn finish_publish(
        &self,
        exchange: &str,
        publication: &Publication,
        result: Result<PublishOutcome, Error>,
    ) -> Result<PublishOutcome, Error> {
        match &result {
            Err(_) => {
                self.metrics.publish_failures.inc();
            }
            Ok(published) if published.copies.is_empty() => {
                self.metrics.unroutable_messages.inc();
                if publication.mandatory {
                    return Err(publication.unroutable_error(exchange));
                }
            }
            Ok(_) => {}
        }
        result
    }
}

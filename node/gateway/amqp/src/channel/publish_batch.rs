//! Stores a batch of messages from one channel, in order and in as few requests as possible.
//!
//! AMQP cannot ask a client to retry, so the gateway retries. If a destination definitely lacks
//! a message, the gateway blocks the connection and retries until it is stored. The broker resolves
//! an unknown outcome itself, unless the node stops, the shard halts or the feature level is too
//! low.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_broker::exchanges::{Publication, Publish, PublishAttempt};
use kontiki_broker::options::bounds::TIMEOUT_MS_DEFAULT;
use kontiki_broker::queues::{MESSAGES_MAX, NewMessage};
use kontiki_broker::requests::Reply;
use kontiki_broker::{Code, Error, FeatureLevel, Kind};
use tokio::time::{Instant, sleep, timeout};

use crate::command::{Content, Cost};
use crate::context::ConnectionContext;
use crate::message::inbound::{PublisherInfo, convert};
use crate::message::reply_address;
use crate::topology::{AmqpError, VirtualHost};

/// The timeout of one publish request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS_DEFAULT as u64);
/// Maximum retries of a message without confirms whose outcome is unknown, below the feature level
/// [`FeatureLevel::IDEMPOTENT_PUBLISH`]. Each may create a duplicate.
const DUPLICATES_MAX: u8 = 2;
/// Minimum backoff before a retry.
pub(super) const BACKOFF_MS_MIN: u32 = 100;
/// `connection.blocked` is sent only if retries take at least this long.
pub(super) const BLOCKED_THRESHOLD: Duration = Duration::from_secs(1);

/// Outcome of a publish.
#[derive(Debug)]
pub(super) enum PublishOutcome {
    /// Not attempted yet, or to be retried.
    Pending,
    /// Stored in every queue that it was routed to.
    Stored,
    /// Mandatory, but not routed to any queue.
    Returned,
    /// A queue is full, or the outcome is unknown.
    Rejected,
    /// Failed with an error that closes the channel.
    Failed(AmqpError),
}

/// A validated message that is ready to be stored.
pub(super) struct PendingPublish {
    pub(super) content: Content,
    pub(super) cost: Cost,
    pub(super) outcome: PublishOutcome,
    /// The converted message for the first attempt; retries convert `content` again.
    converted: Option<Publication>,
    reply_name: Option<Arc<str>>,
    /// Whether the message is routed to at most one queue.
    has_single_target: bool,
    duplicates: u8,
}

fn publication(content: &Content, sender: &PublisherInfo<'_>) -> Result<Publication, AmqpError> {
    let Content { publish, properties, body } = content;
    let publication = convert(publish.routing_key.as_str(), properties, body.clone(), sender)?;
    Ok(Publication { mandatory: publish.mandatory, ..publication })
}

impl PendingPublish {
    pub(super) fn new(
        content: Content,
        cost: Cost,
        user: Option<&str>,
        reply_name: Option<Arc<str>>,
    ) -> Result<Self, AmqpError> {
        let sender = PublisherInfo { user, reply_name: reply_name.as_deref() };
        let first = publication(&content, &sender)?;
        let has_one_key = first.cc.is_empty() && first.bcc.is_empty();
        let has_single_target = has_one_key && content.publish.exchange.as_str().is_empty();
        let (outcome, converted) = (PublishOutcome::Pending, Some(first));
        Ok(Self { content, cost, outcome, converted, reply_name, has_single_target, duplicates: 0 })
    }

    pub(super) fn publication(&mut self) -> Publication {
        self.converted.take().unwrap_or_else(|| {
            let sender = PublisherInfo { user: None, reply_name: self.reply_name.as_deref() };
            publication(&self.content, &sender).expect("the same content was converted before")
        })
    }

    pub(super) fn exchange(&self) -> &str {
        self.content.publish.exchange.as_str()
    }

    pub(super) fn reply_address(&self) -> Option<&str> {
        reply_address(self.content.publish.routing_key.as_str()).filter(|_| self.has_single_target)
    }
}

/// Stores the messages, with retries, and returns them with their final outcomes.
pub(super) async fn store(
    conn: Arc<ConnectionContext>,
    mut entries: Vec<PendingPublish>,
    confirms: bool,
) -> Vec<PendingPublish> {
    let (started_at, mut blocked) = (Instant::now(), None);
    let (mut chunk_max, mut attempt) = (MESSAGES_MAX, Arc::<PublishAttempt>::default());
    loop {
        let host = conn.host();
        let may_duplicate = !host.session().has_feature_level(FeatureLevel::IDEMPOTENT_PUBLISH);
        let mut round = StoreRound { host, confirms, may_duplicate, retry_cause: None };
        let (replies, mut others): (Vec<_>, _) = (entries.iter_mut().enumerate())
            .filter(|(_, entry)| matches!(entry.outcome, PublishOutcome::Pending))
            .partition(|(_, entry)| entry.reply_address().is_some());
        {
            let mut published = pin!(round.publish(&attempt, &mut others, chunk_max));
            if timeout(REQUEST_TIMEOUT + BLOCKED_THRESHOLD, &mut published).await.is_err() {
                blocked.get_or_insert_with(|| conn.block("waiting for the leader of a queue"));
                published.await;
            }
        }
        for (_, reply) in replies {
            Box::pin(round.reply(reply)).await;
        }
        let Some(error) = round.retry_cause else { return entries };
        attempt = attempt.retry();
        let backoff = Duration::from_millis(error.retry_after_ms.max(BACKOFF_MS_MIN).into());
        if started_at.elapsed() + backoff >= BLOCKED_THRESHOLD {
            blocked.get_or_insert_with(|| conn.block(&error.detail));
        }
        // Retry with smaller requests, in case the size exceeded a limit of the node.
        chunk_max = chunk_max.div_ceil(4);
        sleep(backoff).await;
    }
}

struct StoreRound {
    host: Arc<VirtualHost>,
    confirms: bool,
    /// Whether a message without confirms is retried after an unknown outcome.
    may_duplicate: bool,
    /// The error that requires another attempt, if any.
    retry_cause: Option<Error>,
}

impl StoreRound {
    /// Publishes messages, each with its position in the batch.
    async fn publish(
        &mut self,
        attempt: &Arc<PublishAttempt>,
        entries: &mut [(usize, &mut PendingPublish)],
        chunk_max: usize,
    ) {
        let publisher = self.host.session().publisher().for_attempt(Arc::clone(attempt));
        let mut calls = Vec::new();
        for run in entries.chunk_by_mut(|(_, one), (_, next)| one.exchange() == next.exchange()) {
            for call in run.chunks_mut(chunk_max) {
                let (first, exchange) = (call[0].0, self.host.native(call[0].1.exchange()));
                let messages = (call.iter_mut())
                    .map(|(number, entry)| Publication { number: *number, ..entry.publication() })
                    .collect();
                let published =
                    publisher.publish(Publish { exchange, messages, timeout: REQUEST_TIMEOUT });
                // All calls run in this task, so the next one cannot start before this is recorded.
                let record = move |error: &Error| attempt.fail_all(first, error);
                calls.push(async move { (call, published.await.inspect_err(record)) });
            }
        }
        for (call, published) in join_all(calls).await {
            for (at, (_, entry)) in call.iter_mut().enumerate() {
                entry.outcome = match published.as_ref().and_then(|each| each[at].as_ref()) {
                    Ok(_) => PublishOutcome::Stored,
                    Err(error) => self.classify_error(entry, error),
                };
            }
        }
    }

    /// Sends a direct reply. Replies are delivered at most once.
    async fn reply(&self, entry: &mut PendingPublish) {
        let reply_to = entry.reply_address().unwrap_or_default().to_owned();
        let NewMessage { body, headers, .. } = entry.publication().message;
        let reply = Reply { reply_to, body, headers, ..Reply::default() };
        entry.outcome = match self.host.session().reply(reply).await {
            Err(error) if error.code != Code::REQUESTER_GONE => PublishOutcome::Rejected,
            Err(_) if entry.content.publish.mandatory => PublishOutcome::Returned,
            Ok(()) | Err(_) => PublishOutcome::Stored,
        };
    }

    /// Maps a publish error to an outcome.
    fn classify_error(&mut self, entry: &mut PendingPublish, error: &Error) -> PublishOutcome {
        let is_retried = match error.kind {
            Kind::NotFound if error.code == Code::RETURNED => return PublishOutcome::Returned,
            Kind::Throttled if error.code.is_state_machine_code() => {
                return PublishOutcome::Rejected;
            }
            Kind::Invalid | Kind::NotFound | Kind::Exists | Kind::Conflict | Kind::Denied => {
                return PublishOutcome::Failed(
                    self.host.exchange_error(entry.exchange(), error.clone()),
                );
            }
            Kind::Throttled | Kind::Unavailable | Kind::NotLeader | Kind::Fenced => {
                // Waiting for a halted shard would also stop the exchange's other queues.
                let is_halted = error.code == Code::SHARD_HALTED && !entry.has_single_target;
                !is_halted && error.code != Code::STOPPING
            }
            Kind::Unknown | Kind::Internal => false,
        };
        if !is_retried {
            if self.confirms {
                return PublishOutcome::Rejected;
            }
            if !self.may_duplicate || entry.duplicates == DUPLICATES_MAX {
                let text = format_args!("message may not have been stored: {}", error.detail);
                return PublishOutcome::Failed(AmqpError::new(AmqpError::INTERNAL_ERROR, text));
            }
            entry.duplicates += 1;
        }
        self.retry_cause.get_or_insert_with(|| error.clone());
        PublishOutcome::Pending
    }
}

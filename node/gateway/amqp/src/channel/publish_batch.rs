//! Stores a batch of messages from one channel, in order and in as few requests as possible.
//!
//! AMQP cannot ask a client to retry, so the gateway retries. If a destination definitely lacks
//! a message, the gateway blocks the connection and retries until it is stored. The broker resolves
//! an unknown outcome itself, unless the node stops or the shard halts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use kontiki_broker::exchanges::{Publication, Publish, PublishAttempt};
use kontiki_broker::options::bounds::TIMEOUT_MS_DEFAULT;
use kontiki_broker::queues::{MESSAGES_MAX, NewMessage};
use kontiki_broker::requests::Reply;
use kontiki_broker::{Code, Error, Kind, Publisher};
use tokio::time::{Instant, sleep, timeout};

use crate::command::{Content, Cost};
use crate::context::ConnectionContext;
use crate::message::inbound::{PublisherInfo, convert};
use crate::message::reply_address;
use crate::topology::{AmqpError, VirtualHost};

/// The timeout of one publish request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS_DEFAULT as u64);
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
        Ok(Self { content, cost, outcome, converted, reply_name, has_single_target })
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

/// Consecutive messages of a channel, after an attempt to store them.
pub(super) struct Batch {
    pub(super) entries: Vec<PendingPublish>,
    /// The number of the first message in its attempt.
    first: usize,
    started_at: Instant,
    /// The error that requires another attempt, if any.
    retry_cause: Option<Error>,
}

impl Batch {
    pub(super) fn new(first: usize, entries: Vec<PendingPublish>) -> Self {
        Self { entries, first, started_at: Instant::now(), retry_cause: None }
    }

    /// Whether a message must be retried, or closes the channel.
    pub(super) fn has_failure(&self) -> bool {
        self.retry_cause.is_some()
            || self.entries.iter().any(|it| matches!(it.outcome, PublishOutcome::Failed(_)))
    }

    /// Adds the next batch of the same attempt.
    pub(super) fn append(&mut self, mut next: Self) {
        self.entries.append(&mut next.entries);
        self.retry_cause = self.retry_cause.take().or(next.retry_cause);
    }
}

/// One attempt to store batches. A message that must be retried also fails the later ones for its
/// destination, in all of these batches.
pub(super) struct StoreRound {
    conn: Arc<ConnectionContext>,
    host: Arc<VirtualHost>,
    publisher: Publisher,
    attempt: Arc<PublishAttempt>,
    confirms: bool,
}

impl StoreRound {
    pub(super) fn new(
        conn: &Arc<ConnectionContext>,
        attempt: Arc<PublishAttempt>,
        confirms: bool,
    ) -> Arc<Self> {
        let (conn, host) = (Arc::clone(conn), conn.host());
        let publisher = host.session().publisher().for_attempt(Arc::clone(&attempt));
        Arc::new(Self { conn, host, publisher, attempt, confirms })
    }

    /// As [`Publisher::has_room`]. New credentials need a new round.
    pub(super) fn has_room(&self) -> bool {
        Arc::ptr_eq(&self.host, &self.conn.host()) && self.publisher.has_room()
    }

    pub(super) fn is_congested(&self) -> bool {
        self.host.session().is_congested()
    }

    /// Retries until all messages have final outcomes. No other batch may be in flight.
    pub(super) async fn retry(mut self: Arc<Self>, mut batch: Batch) -> Batch {
        let conn = Arc::clone(&self.conn);
        let (mut chunk_max, mut blocked) = (MESSAGES_MAX, None);
        while let Some(error) = batch.retry_cause.take() {
            let backoff = Duration::from_millis(error.retry_after_ms.max(BACKOFF_MS_MIN).into());
            if batch.started_at.elapsed() + backoff >= BLOCKED_THRESHOLD {
                blocked.get_or_insert_with(|| conn.block(&error.detail));
            }
            // Retry with smaller requests, in case the size exceeded a limit of the node.
            chunk_max = chunk_max.div_ceil(4);
            sleep(backoff).await;
            self = Self::new(&conn, self.attempt.retry(), self.confirms);
            batch = Arc::clone(&self).store(batch, chunk_max).await;
        }
        batch
    }

    /// Tries to store the pending messages. Their order is fixed when this function returns.
    pub(super) fn store(
        self: Arc<Self>,
        mut batch: Batch,
        chunk_max: usize,
    ) -> BoxFuture<'static, Batch> {
        let (first, entries) = (batch.first, &mut batch.entries);
        let (replies, others): (Vec<_>, Vec<_>) = (0..entries.len())
            .filter(|at| matches!(entries[*at].outcome, PublishOutcome::Pending))
            .partition(|at| entries[*at].reply_address().is_some());
        let runs =
            others.chunk_by(|one, next| entries[*one].exchange() == entries[*next].exchange());
        let chunks: Vec<_> = runs.flat_map(|run| run.chunks(chunk_max)).collect();
        let calls = join_all(chunks.into_iter().map(|chunk| {
            let exchange = self.host.native(entries[chunk[0]].exchange());
            let message =
                |at: &usize| Publication { number: first + at, ..entries[*at].publication() };
            let messages = chunk.iter().map(message).collect();
            let published =
                self.publisher.publish(Publish { exchange, messages, timeout: REQUEST_TIMEOUT });
            let (attempt, number, count) =
                (Arc::clone(&self.attempt), first + chunk[0], chunk.len());
            // All calls run in one task, so the next one cannot start before this is recorded.
            published
                .map(move |it| (count, it.inspect_err(|error| attempt.fail_all(number, error))))
        }));
        Box::pin(async move {
            let mut others = others.into_iter();
            for (count, published) in self.block_if_slow(calls).await {
                for (index, at) in others.by_ref().take(count).enumerate() {
                    let entry = &mut batch.entries[at];
                    entry.outcome = match published.as_ref().and_then(|each| each[index].as_ref()) {
                        Ok(_) => PublishOutcome::Stored,
                        Err(error) => self.classify_error(entry, error, &mut batch.retry_cause),
                    };
                }
            }
            for at in replies {
                Box::pin(self.reply(&mut batch.entries[at])).await;
            }
            batch
        })
    }

    async fn block_if_slow<F: Future + Unpin>(&self, mut calls: F) -> F::Output {
        if let Ok(results) = timeout(REQUEST_TIMEOUT + BLOCKED_THRESHOLD, &mut calls).await {
            return results;
        }
        let _blocked = self.conn.block("waiting for the leader of a queue");
        calls.await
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
    fn classify_error(
        &self,
        entry: &PendingPublish,
        error: &Error,
        retry_cause: &mut Option<Error>,
    ) -> PublishOutcome {
        // A client republishes after a lost connection, but takes a nack for a refusal.
        if self.confirms
            && error.is_retryable()
            && !error.code.is_state_machine_code()
            && self.host.session().check_serving().is_err()
        {
            let text = "this node is stopping or cut off, and the message may have been stored";
            return PublishOutcome::Failed(AmqpError::new(AmqpError::CONNECTION_FORCED, text));
        }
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
            // A standby refuses for months. Closing lets the client try another address.
            Kind::Unavailable if error.is_restoring() => {
                return PublishOutcome::Failed(error.clone().into());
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
            let text = format_args!("message may not have been stored: {}", error.detail);
            return PublishOutcome::Failed(AmqpError::new(AmqpError::INTERNAL_ERROR, text));
        }
        retry_cause.get_or_insert_with(|| error.clone());
        PublishOutcome::Pending
    }
}

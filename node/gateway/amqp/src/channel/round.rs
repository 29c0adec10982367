//! Stores a batch of messages from one channel, in order and in as few requests as possible.
//!
//! AMQP cannot ask a client to retry, so the gateway retries. A message that is known not to be
//! stored is retried until it is, with the connection blocked. A message with an unknown outcome
//! gets a `basic.nack`; without publisher confirms it is retried a few times instead.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_broker::exchanges::{Publication, Publish};
use kontiki_broker::options::bounds::TIMEOUT_MS_DEFAULT;
use kontiki_broker::queues::{MESSAGES_MAX, Outgoing};
use kontiki_broker::requests::Reply;
use kontiki_broker::{Code, Error, Kind};
use tokio::time::{Instant, sleep};

use crate::command::{Content, Cost};
use crate::link::Link;
use crate::message::inbound::{Sender, convert};
use crate::message::reply_address;
use crate::topology::{Refusal, VirtualHost};

/// Maximum retries of a message whose outcome is unknown. Each may create a duplicate.
const DUPLICATES_MAX: u8 = 2;
/// Minimum backoff before a retry.
const PAUSE_MS_MIN: u32 = 100;
/// `connection.blocked` is sent only if retries take at least this long.
const UNANNOUNCED: Duration = Duration::from_secs(1);

/// Outcome of a publish.
#[derive(Debug)]
pub(super) enum Fate {
    /// Not attempted yet, or to be retried.
    Open,
    /// Stored in every queue that it was routed to.
    Stored,
    /// Mandatory, but not routed to any queue.
    Returned,
    /// A queue is full, or the outcome is unknown.
    Rejected,
    /// Failed with an error that closes the channel.
    Refused(Refusal),
}

/// A validated message that is ready to be stored.
pub(super) struct Entry {
    pub(super) content: Content,
    pub(super) cost: Cost,
    pub(super) fate: Fate,
    /// The converted message for the first attempt; retries convert `content` again.
    converted: Option<Publication>,
    reply_name: Option<Arc<str>>,
    /// Whether the message is routed to at most one queue.
    is_single: bool,
    duplicates: u8,
}

fn publication(content: &Content, sender: &Sender<'_>) -> Result<Publication, Refusal> {
    let Content { publish, properties, body } = content;
    let publication = convert(publish.routing_key.as_str(), properties, body.clone(), sender)?;
    Ok(Publication { mandatory: publish.mandatory, ..publication })
}

impl Entry {
    pub(super) fn new(
        content: Content,
        cost: Cost,
        user: &str,
        reply_name: Option<Arc<str>>,
    ) -> Result<Self, Refusal> {
        let sender = Sender { user: Some(user), reply_name: reply_name.as_deref() };
        let first = publication(&content, &sender)?;
        let has_one_key = first.cc.is_empty() && first.bcc.is_empty();
        let is_single = has_one_key && content.publish.exchange.as_str().is_empty();
        let (fate, converted) = (Fate::Open, Some(first));
        Ok(Self { content, cost, fate, converted, reply_name, is_single, duplicates: 0 })
    }

    fn publication(&mut self) -> Publication {
        self.converted.take().unwrap_or_else(|| {
            let sender = Sender { user: None, reply_name: self.reply_name.as_deref() };
            publication(&self.content, &sender).expect("the same content was converted before")
        })
    }

    fn exchange(&self) -> &str {
        self.content.publish.exchange.as_str()
    }

    fn reply_address(&self) -> Option<&str> {
        reply_address(self.content.publish.routing_key.as_str()).filter(|_| self.is_single)
    }
}

/// Stores the messages, with retries, and returns them with their final outcomes.
pub(super) async fn store(link: Arc<Link>, mut entries: Vec<Entry>, confirms: bool) -> Vec<Entry> {
    let (began, mut blocked) = (Instant::now(), None);
    let mut call_max = MESSAGES_MAX;
    loop {
        let mut attempt = Attempt { host: link.host(), confirms, obstacle: None };
        let open = entries.iter_mut().filter(|entry| matches!(entry.fate, Fate::Open));
        let (replies, mut others): (Vec<_>, _) =
            open.partition(|one| one.reply_address().is_some());
        attempt.publish(&mut others, call_max).await;
        for reply in replies {
            Box::pin(attempt.reply(reply)).await;
        }
        let Some(error) = attempt.obstacle else { return entries };
        let pause = Duration::from_millis(error.retry_after_ms.max(PAUSE_MS_MIN).into());
        if began.elapsed() + pause >= UNANNOUNCED {
            blocked.get_or_insert_with(|| link.block(&error.detail));
        }
        // Retry with smaller requests, in case the size exceeded a limit of the node.
        call_max = call_max.div_ceil(4);
        sleep(pause).await;
    }
}

struct Attempt {
    host: Arc<VirtualHost>,
    confirms: bool,
    /// The error that requires another attempt, if any.
    obstacle: Option<Error>,
}

impl Attempt {
    async fn publish(&mut self, entries: &mut [&mut Entry], call_max: usize) {
        let publisher = self.host.session().publisher();
        let timeout = Duration::from_millis(TIMEOUT_MS_DEFAULT.into());
        let mut calls = Vec::new();
        for run in entries.chunk_by_mut(|one, next| one.exchange() == next.exchange()) {
            for call in run.chunks_mut(call_max) {
                let exchange = self.host.native(call[0].exchange());
                let messages = call.iter_mut().map(|entry| entry.publication()).collect();
                let published = publisher.publish(Publish { exchange, messages, timeout });
                calls.push(async move { (call, published.await) });
            }
        }
        for (call, published) in join_all(calls).await {
            for (at, entry) in call.iter_mut().enumerate() {
                entry.fate = match published.as_ref().map(|each| &each[at]) {
                    Ok(Ok(_)) => Fate::Stored,
                    Ok(Err(error)) => self.judge(entry, error, false),
                    Err(error) => self.judge(entry, error, true),
                };
            }
        }
    }

    /// Sends a direct reply. Replies are delivered at most once.
    async fn reply(&self, entry: &mut Entry) {
        let reply_to = entry.reply_address().unwrap_or_default().to_owned();
        let Outgoing { body, headers, .. } = entry.publication().message;
        let reply = Reply { reply_to, body, headers, ..Reply::default() };
        entry.fate = match self.host.session().reply(reply).await {
            Err(error) if error.code != Code::NOBODY_WAITS => Fate::Rejected,
            Err(_) if entry.content.publish.mandatory => Fate::Returned,
            Ok(()) | Err(_) => Fate::Stored,
        };
    }

    /// Maps a publish error to an outcome. `whole` means that the entire request was rejected
    /// before anything was sent to a queue.
    fn judge(&mut self, entry: &mut Entry, error: &Error, whole: bool) -> Fate {
        let is_nowhere = match error.kind {
            Kind::NotFound if error.code == Code::RETURNED => return Fate::Returned,
            Kind::Throttled if error.code.is_of_a_state_machine() => return Fate::Rejected,
            Kind::Invalid | Kind::NotFound | Kind::Exists | Kind::Conflict | Kind::Denied => {
                return Fate::Refused(self.host.exchange_refusal(entry.exchange(), error.clone()));
            }
            Kind::Throttled | Kind::Unavailable | Kind::NotLeader | Kind::Fenced => {
                (whole || entry.is_single) && error.code != Code::STOPPING
            }
            Kind::Unknown | Kind::Internal => false,
        };
        if !is_nowhere {
            if self.confirms {
                return Fate::Rejected;
            }
            if entry.duplicates == DUPLICATES_MAX {
                let text = format_args!("message may not have been stored: {}", error.detail);
                return Fate::Refused(Refusal::new(Refusal::INTERNAL_ERROR, text));
            }
            entry.duplicates += 1;
        }
        self.obstacle.get_or_insert_with(|| error.clone());
        Fate::Open
    }
}

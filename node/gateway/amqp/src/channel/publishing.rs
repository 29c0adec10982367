//! The publish pipeline of a channel, with publisher confirms and returns.
//!
//! One batch is stored at a time; messages that arrive meanwhile form the next batch. A single
//! message is sent without delay, and one `basic.ack` confirms a whole batch.

use std::collections::VecDeque;
use std::sync::Arc;

use amq_protocol::protocol::basic;
use futures_util::future::BoxFuture;

use super::publish_batch::{self, PendingPublish, PublishOutcome};
use crate::command::{Content, Cost};
use crate::context::ConnectionContext;
use crate::topology::AmqpError;
use crate::wire::encode::{Frames, method};

/// Memory limit of one batch; its last message may exceed it.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The queued and in-flight publishes of one channel.
pub(super) struct PublishPipeline {
    conn: Arc<ConnectionContext>,
    channel: u16,
    pending: VecDeque<PendingPublish>,
    /// The in-flight batch: its message count and the future that stores it.
    in_flight: Option<(usize, BoxFuture<'static, Vec<PendingPublish>>)>,
    /// Caches the permission check within one batch: the last publish that passed it. Later
    /// publishes to the same exchange skip the check.
    checked: Option<Arc<basic::Publish>>,
    /// Sequence number of the last confirmed or nacked message; `None` outside confirm mode.
    pub(super) confirmed: Option<u64>,
    /// Whether a publish has failed since this flag was last reset.
    pub(super) has_failed: bool,
}

impl PublishPipeline {
    pub(super) fn new(conn: &Arc<ConnectionContext>, channel: u16) -> Self {
        Self {
            conn: Arc::clone(conn),
            channel,
            pending: VecDeque::new(),
            in_flight: None,
            checked: None,
            confirmed: None,
            has_failed: false,
        }
    }

    /// Returns the number of messages that are not stored yet.
    pub(super) fn len(&self) -> usize {
        self.pending.len() + self.in_flight.as_ref().map_or(0, |(count, _)| *count)
    }

    /// Validates and authorizes a `basic.publish`.
    pub(super) fn check(&mut self, content: &Content) -> Result<(), AmqpError> {
        let publish = &content.publish;
        if publish.immediate {
            return Err(AmqpError::new(AmqpError::NOT_IMPLEMENTED, "immediate=true"));
        }
        if self.checked.as_ref().is_none_or(|checked| checked.exchange != publish.exchange) {
            self.conn.host().check_publish(publish.exchange.as_str())?;
            self.checked = Some(Arc::clone(publish));
        }
        Ok(())
    }

    /// Validates the message of a [checked](Self::check) publish.
    pub(super) fn accept(
        &self,
        content: Content,
        cost: Cost,
        reply_name: Option<Arc<str>>,
    ) -> Result<PendingPublish, AmqpError> {
        PendingPublish::new(content, cost, self.conn.required_user_id(), reply_name)
    }

    pub(super) fn add(&mut self, entries: impl IntoIterator<Item = PendingPublish>) {
        self.pending.extend(entries);
    }

    /// Starts storing the next batch of publishes, unless one is in flight.
    pub(super) fn start(&mut self) {
        if self.in_flight.is_some() || self.pending.is_empty() {
            return;
        }
        let mut bytes = 0;
        let last = self.pending.iter().position(|entry| {
            bytes += entry.cost.memory.bytes();
            bytes >= BATCH_BYTES_MAX
        });
        let entries: Vec<PendingPublish> = match last.filter(|last| last + 1 < self.pending.len()) {
            Some(last) => self.pending.drain(..=last).collect(),
            None => std::mem::take(&mut self.pending).into(),
        };
        let (conn, confirms) = (Arc::clone(&self.conn), self.confirmed.is_some());
        self.in_flight =
            Some((entries.len(), Box::pin(publish_batch::store(conn, entries, confirms))));
        self.checked = None;
    }

    /// Waits until the batch in flight is stored, then sends its publisher confirms and
    /// `basic.return` frames. Cancel safe.
    pub(super) async fn complete_batch(&mut self) -> Result<(), AmqpError> {
        let Some((_, in_flight)) = &mut self.in_flight else { return std::future::pending().await };
        let entries = in_flight.await;
        self.in_flight = None;
        let mut frames = Frames::new(self.channel);
        let result = self.write_confirms(&entries, &mut frames);
        self.conn.output.respond(frames);
        result.inspect_err(|_| self.pending.clear())
    }

    /// Waits until all of the channel's pending publishes are stored and confirmed.
    pub(super) async fn finish(&mut self) -> Result<(), AmqpError> {
        while self.len() > 0 {
            self.start();
            self.complete_batch().await?;
        }
        Ok(())
    }

    /// Confirms the batch, and returns its first error that closes the channel. A failed message is
    /// nacked only if a later one was stored, which the client would otherwise publish again.
    fn write_confirms(
        &mut self,
        entries: &[PendingPublish],
        frames: &mut Frames,
    ) -> Result<(), AmqpError> {
        let kind = |entry: &PendingPublish| std::mem::discriminant(&entry.outcome);
        let failure = entries.iter().enumerate().find_map(|(at, entry)| {
            let PublishOutcome::Failed(error) = &entry.outcome else { return None };
            Some((at, error))
        });
        let end = failure.map_or(entries.len(), |(at, _)| {
            let stored =
                entries.iter().rposition(|it| matches!(it.outcome, PublishOutcome::Stored));
            stored.map_or(at, |last| at.max(last + 1))
        });
        for run in entries[..end].chunk_by(|one, next| kind(one) == kind(next)) {
            let is_accepted = match &run[0].outcome {
                PublishOutcome::Stored => true,
                PublishOutcome::Returned => {
                    run.iter().for_each(|entry| self.write_return(&entry.content, frames));
                    true
                }
                PublishOutcome::Rejected | PublishOutcome::Pending | PublishOutcome::Failed(_) => {
                    false
                }
            };
            self.has_failed |= !is_accepted;
            if let Some(confirmed) = &mut self.confirmed {
                *confirmed += run.len() as u64;
                let (delivery_tag, multiple) = (*confirmed, run.len() > 1);
                frames.method(&match is_accepted {
                    true => method!(Basic, basic::Ack { delivery_tag, multiple }),
                    false => method!(Basic, basic::Nack { delivery_tag, multiple, requeue: false }),
                });
            }
        }
        failure.map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    fn write_return(&self, content: &Content, frames: &mut Frames) {
        let basic::Publish { exchange, routing_key, .. } = (*content.publish).clone();
        let (reply_code, reply_text) = (AmqpError::NO_ROUTE, "NO_ROUTE".into());
        frames.method(&method!(
            Basic,
            basic::Return { reply_code, reply_text, exchange, routing_key }
        ));
        let properties = |out: &mut Vec<u8>| out.extend_from_slice(&content.properties);
        frames.content(properties, &content.body, self.conn.frame_max);
    }
}

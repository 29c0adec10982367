//! The publish pipeline of a channel, with publisher confirms and returns.
//!
//! Several batches are stored at a time, and confirmed in order. After a failure, those in flight
//! are retried as one batch before any other starts. `amqp.unconfirmed_bytes_max` bounds them.
//!
//! While the node is congested, messages wait here for room in the channel's window. They have no
//! timeout yet, and the connection keeps reading acknowledgements and heartbeats up to that limit.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use amq_protocol::protocol::basic;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use kontiki_broker::queues::MESSAGES_MAX;
use kontiki_broker::{WriteSlot, WriteWindow};

use super::publish_batch::{Batch, PendingPublish, PublishOutcome, StoreRound};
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
    in_flight: FuturesOrdered<BoxFuture<'static, Batch>>,
    /// The numbers of the messages in flight.
    numbers: Range<usize>,
    window: WriteWindow,
    /// For each batch in flight, the end of its numbers and its place in the window.
    slots: VecDeque<(usize, WriteSlot)>,
    /// The attempt of the batches in flight; `None` while they are being retried.
    round: Option<Arc<StoreRound>>,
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
            in_flight: FuturesOrdered::new(),
            numbers: 0..0,
            window: WriteWindow::default(),
            slots: VecDeque::new(),
            round: None,
            checked: None,
            confirmed: None,
            has_failed: false,
        }
    }

    /// Returns the number of messages that are not stored yet.
    pub(super) fn len(&self) -> usize {
        self.pending.len() + self.numbers.len()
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

    /// Whether the next batch may start before another has completed.
    fn may_start(&self) -> bool {
        let Some(next) = self.pending.front() else { return false };
        // A direct reply bypasses the queues, so only waiting keeps it behind earlier messages.
        let round = self.round.as_ref().filter(|_| next.reply_address().is_none());
        let is_open = |it: &StoreRound| self.window.is_open() || !it.is_congested();
        self.in_flight.is_empty() || round.is_some_and(|it| is_open(it) && it.has_room())
    }

    /// Starts storing the publishes that have arrived, if there is room.
    pub(super) fn start(&mut self) {
        if !self.may_start() {
            return;
        }
        let begin = || StoreRound::new(&self.conn, Arc::default(), self.confirmed.is_some());
        let round = Arc::clone(self.round.get_or_insert_with(begin));
        let bytes_max = if round.is_congested() { WriteWindow::BYTES_MIN } else { BATCH_BYTES_MAX };
        let (mut bytes, is_first) = (0, self.in_flight.is_empty());
        let fits = |entry: &&PendingPublish| {
            let fits = bytes < bytes_max && (is_first || entry.reply_address().is_none());
            bytes += if fits { entry.cost.memory.bytes() } else { 0 };
            fits
        };
        let count = self.pending.iter().take_while(fits).count();
        let entries = match count < self.pending.len() {
            true => self.pending.drain(..count).collect(),
            false => std::mem::take(&mut self.pending).into(),
        };
        self.in_flight.push_back(round.store(Batch::new(self.numbers.end, entries), MESSAGES_MAX));
        self.numbers.end += count;
        self.slots.push_back((self.numbers.end, self.window.start(bytes)));
        self.checked = None;
    }

    /// Waits until the oldest batch is stored or another may start. Sends the publisher confirms
    /// and `basic.return` frames of the stored batches. Cancel safe.
    pub(super) async fn complete_batch(&mut self) -> Result<(), AmqpError> {
        if self.in_flight.is_empty() {
            return std::future::pending().await;
        }
        let oldest = match self.may_start() {
            true => self.take_completed(),
            false => self.in_flight.next().await,
        };
        let Some(mut batch) = oldest else { return Ok(()) };
        while let Some(next) = self.take_completed() {
            // A retry must not delay the confirms of the batches before it.
            if next.has_failure() {
                self.in_flight.push_front(Box::pin(std::future::ready(next)));
                break;
            }
            batch.append(next);
        }
        if let Some(round) = self.round.take_if(|_| batch.has_failure()) {
            let mut later = std::mem::take(&mut self.in_flight);
            self.in_flight.push_back(Box::pin(async move {
                while let Some(next) = later.next().await {
                    batch.append(next);
                }
                round.retry(batch).await
            }));
            return Ok(());
        }
        self.numbers.start += batch.entries.len();
        while let Some((_, slot)) = self.slots.pop_front_if(|(end, _)| *end <= self.numbers.start) {
            self.window.finish(slot);
        }
        if self.in_flight.is_empty() {
            (self.round, self.numbers) = (None, 0..0);
        }
        let mut frames = Frames::new(self.channel);
        let result = self.write_confirms(&batch.entries, &mut frames);
        self.conn.output.respond(frames);
        result.inspect_err(|_| self.pending = VecDeque::new())
    }

    fn take_completed(&mut self) -> Option<Batch> {
        self.in_flight.next().now_or_never().flatten()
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

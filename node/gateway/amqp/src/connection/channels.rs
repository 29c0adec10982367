//! The channels of a connection: opens them and dispatches their commands, one batch per socket
//! read.

use std::collections::BTreeMap;
use std::sync::Arc;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::AMQPMethod as Basic;
use amq_protocol::protocol::channel::AMQPMethod as Method;
use amq_protocol::protocol::queue::AMQPMethod as Queue;
use amq_protocol::protocol::tx::AMQPMethod as Tx;
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::memory::{Purpose, Share};
use tokio::sync::{mpsc, oneshot, watch};

use super::assembly::{ContentHeader, FrameAssembler};
use crate::channel::Channel;
use crate::command::{COMMAND_BYTES, ChannelRequest, Command, Cost};
use crate::context::ConnectionContext;
use crate::gauge::Gauge;
use crate::topology::AmqpError;
use crate::wire::fields::DECODED_SIZE_FACTOR;
use crate::wire::frame::{Frame, FrameKind};
use crate::wire::method::{self, Fault, PUBLISH};

/// Estimated memory of an open channel.
const CHANNEL_BYTES: usize = 8 << 10;
/// Number of maximum-size messages that the channels of a connection may interleave.
const INTERLEAVED_MAX: usize = 8;

struct ChannelSlot {
    assembler: FrameAssembler,
    /// Commands not yet sent to the channel task.
    batch: Vec<Command>,
    sender: mpsc::Sender<Vec<Command>>,
    /// Whether the client may have rejected a message on this channel since the last
    /// [`ChannelRequest::Flush`], which waits for rejections to be stored.
    has_rejected: bool,
    /// Each receiver stands for rejects and nacks of this channel that are not stored yet. A queue
    /// deletion waits until all receivers are dropped.
    flush: Option<watch::Sender<()>>,
    /// Whether canceling one of the channel's consumers may auto-delete a queue.
    may_auto_delete: bool,
}

impl ChannelSlot {
    /// Whether the channel may have rejects or nacks that are not stored yet.
    fn has_pending_rejections(&self) -> bool {
        self.has_rejected || self.flush.as_ref().is_some_and(|flush| !flush.is_closed())
    }
}

/// The open channels of one connection.
pub(super) struct Channels {
    conn: Arc<ConnectionContext>,
    channel_max: u16,
    slots: BTreeMap<u16, ChannelSlot>,
    /// For channels that are closing: each sender has receivers until that channel's rejects and
    /// nacks are stored.
    closing: Vec<watch::Sender<()>>,
    /// The AMQP channels that have buffered commands to pass to their tasks.
    dirty: Vec<u16>,
    /// Total size of the messages whose bodies are incomplete.
    incomplete: Arc<Gauge>,
    /// The results of the channel tasks. Dropping one aborts its task.
    tasks: FuturesUnordered<oneshot::Receiver<Option<u16>>>,
    /// Whether a content header waits for memory. If that is canceled, it must be handled again.
    pub(super) awaits_memory: bool,
    /// Whether the channels were [reopened](Self::reopen).
    only_publishes: bool,
}

impl Channels {
    pub(super) fn new(conn: &Arc<ConnectionContext>) -> Self {
        Self {
            conn: Arc::clone(conn),
            channel_max: conn.registration.info().channel_max,
            slots: BTreeMap::new(),
            closing: Vec::new(),
            dirty: Vec::new(),
            incomplete: Gauge::new(conn.options.message_bytes_max.max(1 << 20) * INTERLEAVED_MAX),
            tasks: FuturesUnordered::new(),
            awaits_memory: false,
            only_publishes: false,
        }
    }

    /// Handles a frame on any channel other than 0.
    pub(super) async fn handle_frame(&mut self, frame: Frame<'_>) -> Result<(), Fault> {
        let Frame { kind, channel, payload } = frame;
        let Some(ChannelSlot { assembler, .. }) = self.slots.get_mut(&channel) else {
            return if self.only_publishes { Ok(()) } else { self.open(frame) };
        };
        assembler.check_expected(kind)?;
        match kind {
            FrameKind::Method => {
                if let Some(method) = assembler.method(payload)? {
                    self.method(channel, method, payload.len()).await;
                }
                return Ok(());
            }
            FrameKind::Header => self.header(channel, &ContentHeader::parse(payload)?).await,
            FrameKind::Body | FrameKind::Heartbeat => assembler.body(payload)?,
        }
        if let Some((content, memory)) = self.slot(channel).assembler.finish() {
            self.push(channel, ChannelRequest::Publish(content), memory);
        }
        Ok(())
    }

    fn slot(&mut self, channel: u16) -> &mut ChannelSlot {
        self.slots.get_mut(&channel).expect("the channel is open")
    }

    fn open(&mut self, frame: Frame<'_>) -> Result<(), Fault> {
        let method = (frame.kind == FrameKind::Method).then(|| method::decode(frame.payload));
        let method = method.transpose()?;
        let id = method.as_ref().map(method::id_of).unwrap_or_default();
        let fault = |code, text: &str| Fault::of(id)(AmqpError::new(code, text));
        match method {
            Some(AMQPClass::Channel(Method::Open(_))) => {}
            // Both sides closed the channel at the same time.
            Some(AMQPClass::Channel(Method::CloseOk(_))) => return Ok(()),
            Some(_) | None => {
                return Err(fault(AmqpError::CHANNEL_ERROR, "expected 'channel.open'"));
            }
        }
        let (number, max) = (frame.channel, self.channel_max);
        if number > max {
            let text = format!("channel {number} is above the negotiated channel_max ({max})");
            return Err(fault(AmqpError::NOT_ALLOWED, &text));
        }
        let memory = &self.conn.memory;
        let share = memory.try_reserve(CHANNEL_BYTES, Purpose::Open).ok_or_else(|| {
            fault(
                AmqpError::RESOURCE_ERROR,
                &memory.limit_error(CHANNEL_BYTES, Purpose::Open).detail,
            )
        })?;
        let sender = self.spawn(number, share);
        let (assembler, batch) = (FrameAssembler::default(), Vec::new());
        let slot = ChannelSlot {
            assembler,
            batch,
            sender,
            has_rejected: false,
            flush: None,
            may_auto_delete: false,
        };
        self.slots.insert(number, slot);
        Ok(())
    }

    fn spawn(&mut self, number: u16, share: Share) -> mpsc::Sender<Vec<Command>> {
        // Size the command queue so that it never fills: the connection stops reading at
        // `unconfirmed_bytes_max` first.
        let batches_max = self.conn.options.unconfirmed_bytes_max / COMMAND_BYTES * 2;
        let (sender, commands) = mpsc::channel(batches_max);
        while self.tasks.next().now_or_never().flatten().is_some() {}
        self.tasks.push(Channel::open(&self.conn, number, commands, share));
        sender
    }

    async fn method(&mut self, channel: u16, method: AMQPClass, bytes: usize) {
        if self.only_publishes {
            // Later publishes belong to a transaction, which will never commit.
            if matches!(method, AMQPClass::Tx(_)) {
                self.flush().await;
                self.slots.remove(&channel);
            }
            return;
        }
        let is_last = matches!(method, AMQPClass::Channel(Method::Close(_) | Method::CloseOk(_)));
        let cancels = is_last || matches!(method, AMQPClass::Basic(Basic::Cancel(_)));
        // Include `tx.commit`, because rejects and nacks in a transaction take effect only then.
        if matches!(
            method,
            AMQPClass::Basic(Basic::Reject(_) | Basic::Nack(_)) | AMQPClass::Tx(Tx::Commit(_))
        ) {
            self.slot(channel).has_rejected = true;
        } else if let AMQPClass::Basic(Basic::Consume(consume)) = &method {
            let may_auto_delete = self.conn.host().may_auto_delete(consume.queue.as_str());
            self.slot(channel).may_auto_delete |= may_auto_delete;
        } else if matches!(method, AMQPClass::Queue(Queue::Delete(_)))
            || (cancels && self.slot(channel).may_auto_delete)
        {
            self.await_rejections(&[channel]);
        }
        if is_last && self.slot(channel).has_pending_rejections() {
            let (flush, done) = watch::channel(());
            self.push(
                channel,
                ChannelRequest::Flush { _done: done },
                self.conn.memory.force_reserve(COMMAND_BYTES),
            );
            self.closing.retain(|earlier| !earlier.is_closed());
            self.closing.push(flush);
        }
        let memory = self.conn.memory.force_reserve(COMMAND_BYTES + bytes * DECODED_SIZE_FACTOR);
        self.push(channel, ChannelRequest::Method(method), memory);
        if is_last {
            self.flush().await;
            self.slots.remove(&channel);
        }
    }

    /// Makes `channels` wait until earlier rejects and nacks on other channels are stored, so that
    /// no queue is deleted before its rejected messages are dead-lettered.
    fn await_rejections(&mut self, channels: &[u16]) {
        // A channel need not wait for itself, because it runs its commands in order.
        let others = self.slots.iter().filter_map(|(number, slot)| {
            (channels != [*number] && slot.has_pending_rejections()).then_some(*number)
        });
        let flushes = watch::Sender::new(());
        for other in others.collect::<Vec<_>>() {
            let slot = self.slot(other);
            (slot.has_rejected, slot.flush) = (false, Some(flushes.clone()));
            let flush = ChannelRequest::Flush { _done: flushes.subscribe() };
            self.push(other, flush, self.conn.memory.force_reserve(COMMAND_BYTES));
        }
        let all = self.closing.clone().into_iter().chain([flushes]);
        for pending in all.filter(|flush| !flush.is_closed()) {
            for channel in channels {
                let wait = ChannelRequest::AwaitFlushes(pending.clone());
                self.push(*channel, wait, self.conn.memory.force_reserve(COMMAND_BYTES));
            }
        }
    }

    async fn header(&mut self, channel: u16, content_header: &ContentHeader<'_>) {
        self.awaits_memory = true;
        let reserved = self.reserve_memory(content_header).await;
        self.awaits_memory = false;
        let reservation = match reserved {
            Ok(memory) => Some((memory, self.incomplete.add(content_header.size))),
            Err(error) => {
                let fault = Fault::of(PUBLISH)(error);
                self.push(
                    channel,
                    ChannelRequest::Discarded(fault),
                    self.conn.memory.force_reserve(COMMAND_BYTES),
                );
                None
            }
        };
        self.slot(channel).assembler.header(content_header, reservation);
    }

    /// Reserves memory for a message. Blocks the connection while memory is exhausted.
    async fn reserve_memory(
        &mut self,
        content_header: &ContentHeader<'_>,
    ) -> Result<Share, AmqpError> {
        let (size, max) = (content_header.size, self.conn.options.message_bytes_max);
        if size > max {
            let text = format!("message size {size} is larger than configured max size {max}");
            return Err(AmqpError::new(AmqpError::PRECONDITION_FAILED, text));
        }
        if self.incomplete.is_full() {
            let used = self.incomplete.used();
            let text = format!(
                "{used} bytes of incomplete messages on other channels: finish sending them first"
            );
            return Err(AmqpError::new(AmqpError::PRECONDITION_FAILED, text));
        }
        let cost = content_header.cost();
        if let Some(share) = self.conn.memory.try_reserve(cost, Purpose::Write) {
            return Ok(share);
        }
        // Do not wait for memory while other messages are partly received. They hold memory until
        // the connection reads the rest of them, so waiting could deadlock.
        if self.incomplete.used() > 0 {
            let share = self.conn.memory.try_reserve(cost, Purpose::Request);
            // If these messages can never fit together, a retry would fail in the same way.
            let total = cost + self.incomplete.used();
            return share
                .ok_or_else(|| self.conn.memory.limit_error(total, Purpose::Request).into());
        }
        self.flush().await;
        let mut blocked = None;
        loop {
            match Box::pin(self.conn.memory.reserve(cost, Purpose::Write)).await {
                Ok(share) => return Ok(share),
                Err(error) if error.kind == kontiki_broker::Kind::Throttled => {
                    blocked.get_or_insert_with(|| self.conn.block("low on memory"));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn push(&mut self, channel: u16, request: ChannelRequest, memory: Share) {
        let cost = Cost { backlog: Some(self.conn.backlog.add(memory.bytes())), memory };
        let batch = &mut self.slot(channel).batch;
        batch.push(Command { request, cost });
        if batch.len() == 1 {
            self.dirty.push(channel);
        }
    }

    /// Returns the bytes that the channels have yet to process.
    pub(super) fn backlog(&self) -> Arc<Gauge> {
        Arc::clone(&self.conn.backlog)
    }

    /// Sends all batched commands to their channel tasks.
    pub(super) async fn flush(&mut self) {
        for channel in self.dirty.drain(..) {
            let Some(slot) = self.slots.get_mut(&channel) else { continue };
            // Ignore a send error: a channel task that has exited has already closed the
            // connection.
            let _ =
                tokio::task::unconstrained(slot.sender.send(std::mem::take(&mut slot.batch))).await;
        }
    }

    /// Waits for each channel to finish its commands and requeue its unacknowledged messages.
    /// Returns the channels on which the client may still publish without confirms.
    pub(super) async fn close(&mut self) -> Vec<u16> {
        let deleting = self.slots.iter().filter(|(_, slot)| slot.may_auto_delete);
        let deleting: Vec<u16> = deleting.map(|(number, _)| *number).collect();
        if !deleting.is_empty() {
            self.await_rejections(&deleting);
        }
        self.flush().await;
        // A task ends when its sender is dropped. The slots keep their incomplete messages.
        for slot in self.slots.values_mut() {
            slot.sender = mpsc::channel(1).0;
        }
        let mut unconfirmed = Vec::new();
        while let Some(ended) = self.tasks.next().await {
            unconfirmed.extend(ended.ok().flatten());
        }
        unconfirmed
    }

    /// Makes [closed](Self::close) channels store further publishes, and discards all else.
    pub(super) fn reopen(&mut self, numbers: Vec<u16>) {
        self.only_publishes = true;
        let mut closed = std::mem::take(&mut self.slots);
        for number in numbers {
            let Some(slot) = closed.remove(&number) else { continue };
            let sender = self.spawn(number, self.conn.memory.force_reserve(CHANNEL_BYTES));
            self.slots.insert(number, ChannelSlot { sender, ..slot });
        }
    }
}

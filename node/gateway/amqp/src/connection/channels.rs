//! The channels of a connection: opens them and dispatches their commands, one batch per socket
//! read.

use std::collections::BTreeMap;
use std::sync::Arc;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::AMQPMethod as Basic;
use amq_protocol::protocol::channel::AMQPMethod as Method;
use amq_protocol::protocol::queue::AMQPMethod as Queue;
use amq_protocol::protocol::tx::AMQPMethod as Tx;
use kontiki_broker::memory::{Purpose, Share};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::assembly::{Announced, Assembly};
use super::linger::Arrivals;
use crate::channel::Channel;
use crate::command::{COMMAND_BYTES, Command, Cost, Request};
use crate::gauge::Gauge;
use crate::link::Link;
use crate::topology::Refusal;
use crate::wire::fields::DECODED;
use crate::wire::frame::{Frame, Kind};
use crate::wire::method::{self, Fault, PUBLISH};

/// Estimated memory of an open channel.
const CHANNEL_BYTES: usize = 8 << 10;
/// Number of maximum-size messages that the channels of a connection may interleave.
const INTERLEAVED_MAX: usize = 8;

struct Slot {
    assembly: Assembly,
    /// Commands not yet sent to the channel task.
    batch: Vec<Command>,
    sender: mpsc::Sender<Vec<Command>>,
    /// Whether the channel may have rejected a message since its last [`Request::Flush`].
    has_rejected: bool,
    /// Open while the last flush may be pending, so that a later queue deletion also waits for it.
    flush: Option<watch::Sender<()>>,
    /// Whether canceling one of the channel's consumers may auto-delete a queue.
    may_auto_delete: bool,
}

impl Slot {
    /// Whether the channel may have rejects or nacks that are not stored yet.
    fn is_rejecting(&self) -> bool {
        self.has_rejected || self.flush.as_ref().is_some_and(|flush| !flush.is_closed())
    }
}

/// The open channels of one connection.
pub(super) struct Channels {
    /// Counts of the commands received since this field was last reset.
    pub(super) arrivals: Arrivals,
    link: Arc<Link>,
    channel_max: u16,
    slots: BTreeMap<u16, Slot>,
    /// Flushes of closing channels, whose slots are removed before their rejections are stored.
    closing: Vec<watch::Sender<()>>,
    /// Channels with a nonempty batch.
    touched: Vec<u16>,
    /// Total size of the messages whose bodies are incomplete.
    incomplete: Arc<Gauge>,
    tasks: JoinSet<()>,
}

impl Channels {
    pub(super) fn new(link: &Arc<Link>) -> Self {
        Self {
            arrivals: Arrivals::default(),
            link: Arc::clone(link),
            channel_max: link.registered.info().channel_max,
            slots: BTreeMap::new(),
            closing: Vec::new(),
            touched: Vec::new(),
            incomplete: Gauge::new(link.options.message_bytes_max.max(1 << 20) * INTERLEAVED_MAX),
            tasks: JoinSet::new(),
        }
    }

    /// Handles a frame on any channel other than 0.
    pub(super) async fn take(&mut self, frame: Frame<'_>) -> Result<(), Fault> {
        let Frame { kind, channel, payload } = frame;
        let Some(Slot { assembly, .. }) = self.slots.get_mut(&channel) else {
            return self.open(frame);
        };
        assembly.admit(kind)?;
        match kind {
            Kind::Method => {
                if let Some(method) = assembly.method(payload)? {
                    self.method(channel, method, payload.len()).await;
                }
                return Ok(());
            }
            Kind::Header => self.header(channel, &Announced::parse(payload)?).await,
            Kind::Body | Kind::Heartbeat => assembly.body(payload)?,
        }
        if let Some((content, memory)) = self.slot(channel).assembly.finish() {
            self.push(channel, Request::Publish(content), memory);
        }
        Ok(())
    }

    fn slot(&mut self, channel: u16) -> &mut Slot {
        self.slots.get_mut(&channel).expect("the channel is open")
    }

    fn open(&mut self, frame: Frame<'_>) -> Result<(), Fault> {
        let method = (frame.kind == Kind::Method).then(|| method::decode(frame.payload));
        let method = method.transpose()?;
        let id = method.as_ref().map(method::id_of).unwrap_or_default();
        let fault = |code, text: &str| Fault::of(id)(Refusal::new(code, text));
        match method {
            Some(AMQPClass::Channel(Method::Open(_))) => {}
            // Both sides closed the channel at the same time.
            Some(AMQPClass::Channel(Method::CloseOk(_))) => return Ok(()),
            Some(_) | None => return Err(fault(Refusal::CHANNEL_ERROR, "expected 'channel.open'")),
        }
        let (number, max) = (frame.channel, self.channel_max);
        if number > max {
            let text = format!("channel {number} is above the negotiated channel_max ({max})");
            return Err(fault(Refusal::NOT_ALLOWED, &text));
        }
        let memory = &self.link.memory;
        let share = memory.take(CHANNEL_BYTES, Purpose::Open).ok_or_else(|| {
            fault(Refusal::RESOURCE_ERROR, &memory.refusal(CHANNEL_BYTES, Purpose::Open).detail)
        })?;
        // Sized so that the connection's backlog limit is reached before this queue fills.
        let batches_max = self.link.options.unconfirmed_bytes_max / COMMAND_BYTES * 2;
        let (sender, commands) = mpsc::channel(batches_max);
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(Channel::open(&self.link, number, commands, share).run());
        let (assembly, batch) = (Assembly::default(), Vec::new());
        let slot = Slot {
            assembly,
            batch,
            sender,
            has_rejected: false,
            flush: None,
            may_auto_delete: false,
        };
        self.slots.insert(number, slot);
        Ok(())
    }

    async fn method(&mut self, channel: u16, method: AMQPClass, bytes: usize) {
        let is_last = matches!(method, AMQPClass::Channel(Method::Close(_) | Method::CloseOk(_)));
        let cancels = is_last || matches!(method, AMQPClass::Basic(Basic::Cancel(_)));
        // The rejections of a transaction take effect at its commit.
        if matches!(
            method,
            AMQPClass::Basic(Basic::Reject(_) | Basic::Nack(_)) | AMQPClass::Tx(Tx::Commit(_))
        ) {
            self.slot(channel).has_rejected = true;
        } else if let AMQPClass::Basic(Basic::Consume(consume)) = &method {
            let may_auto_delete = self.link.host().may_auto_delete(consume.queue.as_str());
            self.slot(channel).may_auto_delete |= may_auto_delete;
        } else if matches!(method, AMQPClass::Queue(Queue::Delete(_)))
            || (cancels && self.slot(channel).may_auto_delete)
        {
            self.await_rejections(&[channel]);
        }
        if is_last && self.slot(channel).is_rejecting() {
            let (flush, done) = watch::channel(());
            self.push(
                channel,
                Request::Flush { _done: done },
                self.link.memory.hold(COMMAND_BYTES),
            );
            self.closing.retain(|earlier| !earlier.is_closed());
            self.closing.push(flush);
        }
        let memory = self.link.memory.hold(COMMAND_BYTES + bytes * DECODED);
        self.push(channel, Request::Method(method), memory);
        if is_last {
            self.flush().await;
            self.slots.remove(&channel);
        }
    }

    /// Makes `channels` wait until the earlier rejections on other channels are stored. Rejected
    /// messages cannot be dead-lettered once their queue is deleted.
    fn await_rejections(&mut self, channels: &[u16]) {
        // A single channel already waits for its own rejections.
        let others = self.slots.iter().filter_map(|(number, slot)| {
            (channels != [*number] && slot.is_rejecting()).then_some(*number)
        });
        let flushes = watch::Sender::new(());
        for other in others.collect::<Vec<_>>() {
            let slot = self.slot(other);
            (slot.has_rejected, slot.flush) = (false, Some(flushes.clone()));
            let flush = Request::Flush { _done: flushes.subscribe() };
            self.push(other, flush, self.link.memory.hold(COMMAND_BYTES));
        }
        let all = self.closing.clone().into_iter().chain([flushes]);
        for pending in all.filter(|flush| !flush.is_closed()) {
            for channel in channels {
                let wait = Request::AwaitFlushes(pending.clone());
                self.push(*channel, wait, self.link.memory.hold(COMMAND_BYTES));
            }
        }
    }

    async fn header(&mut self, channel: u16, announced: &Announced<'_>) {
        let room = match self.room(announced).await {
            Ok(memory) => Some((memory, self.incomplete.add(announced.size))),
            Err(text) => {
                let fault = Fault::of(PUBLISH)(Refusal::new(Refusal::PRECONDITION_FAILED, text));
                self.push(channel, Request::Refused(fault), self.link.memory.hold(COMMAND_BYTES));
                None
            }
        };
        self.slot(channel).assembly.header(announced, room);
    }

    /// Reserves memory for a message. Blocks the connection while memory is exhausted.
    async fn room(&mut self, announced: &Announced<'_>) -> Result<Share, String> {
        let (size, max) = (announced.size, self.link.options.message_bytes_max);
        if size > max {
            return Err(format!("message size {size} is larger than configured max size {max}"));
        }
        if self.incomplete.is_full() {
            let used = self.incomplete.used();
            return Err(format!(
                "{used} bytes of incomplete messages on other channels: finish sending them first"
            ));
        }
        let cost = announced.cost();
        if let Some(share) = self.link.memory.take(cost, Purpose::Write) {
            return Ok(share);
        }
        // Waiting could deadlock: incomplete messages free their memory only if reading continues.
        if self.incomplete.used() > 0 {
            let share = self.link.memory.take(cost, Purpose::Open);
            return share.ok_or_else(|| self.link.memory.refusal(cost, Purpose::Open).detail);
        }
        self.flush().await;
        let mut blocked = None;
        loop {
            match Box::pin(self.link.memory.room(cost, Purpose::Write)).await {
                Ok(share) => return Ok(share),
                Err(error) if error.kind == kontiki_broker::Kind::Throttled => {
                    blocked.get_or_insert_with(|| self.link.block("low on memory"));
                }
                Err(error) => return Err(error.detail),
            }
        }
    }

    fn push(&mut self, channel: u16, request: Request, memory: Share) {
        match request {
            Request::Publish(_) => self.arrivals.messages += 1,
            Request::Method(_)
            | Request::Refused(_)
            | Request::Flush { .. }
            | Request::AwaitFlushes(_) => self.arrivals.has_method = true,
        }
        self.arrivals.bytes += memory.bytes();
        let cost = Cost { backlog: Some(self.link.backlog.add(memory.bytes())), memory };
        let batch = &mut self.slot(channel).batch;
        batch.push(Command { request, cost });
        if batch.len() == 1 {
            self.touched.push(channel);
        }
    }

    /// Sends all batched commands to their channel tasks.
    pub(super) async fn flush(&mut self) {
        for channel in self.touched.drain(..) {
            let Some(slot) = self.slots.get_mut(&channel) else { continue };
            // If the channel task has exited, it has already closed the connection.
            let _ =
                tokio::task::unconstrained(slot.sender.send(std::mem::take(&mut slot.batch))).await;
        }
    }

    /// Waits for each channel to finish its commands and requeue its unacknowledged messages.
    pub(super) async fn close(mut self) {
        let deleting = self.slots.iter().filter(|(_, slot)| slot.may_auto_delete);
        let deleting: Vec<u16> = deleting.map(|(number, _)| *number).collect();
        if !deleting.is_empty() {
            self.await_rejections(&deleting);
        }
        self.flush().await;
        self.slots.clear();
        while self.tasks.join_next().await.is_some() {}
    }
}

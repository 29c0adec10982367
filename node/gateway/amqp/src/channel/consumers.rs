//! The consumers of a channel: prefetch accounting and delivery.
//!
//! Each consumer has a fetch task, to which it grants credit for as many messages as its prefetch
//! limit allows. By the time they arrive, the limit may be used up or the client may have stopped
//! reading. Surplus messages are buffered briefly, then returned to the queue without counting as a
//! delivery.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_broker::memory::Share;
use kontiki_broker::queues::{Action, Attachment, Departure};
use kontiki_broker::{Error, Kind, TaskGroup};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::feed::queue::to_outbound;
use super::feed::{Feed, FeedEvent, FeedSource};
use super::read_ahead::ReadAhead;
use super::unacked::{DeliveryOrigin, Unacked};
use crate::context::ConnectionContext;
use crate::gauge::GaugeGuard;
use crate::message::outbound::OutboundMessage;
use crate::topology::AmqpError;
use crate::wire::encode::{Frames, method, short};

/// Prefetch limit used when the client has not set one.
const PREFETCH_MAX: usize = u16::MAX as usize;
/// Deliveries are passed to the connection's writer in chunks of about this many bytes.
const CHUNK_BYTES: usize = 120 << 10;
/// How long a leased message stays buffered for delivery before it is returned to its queue.
const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits set by `basic.qos` and `channel.flow`. A prefetch of 0 means unlimited.
#[derive(Debug, Default)]
pub(super) struct PrefetchLimits {
    /// The limit of consumers that start from now on.
    pub(super) per_consumer: u16,
    /// The limit of all consumers together, including existing ones.
    pub(super) shared: u16,
    pub(super) paused: bool,
    /// Unacknowledged deliveries of all consumers, including canceled ones.
    unacked_count: usize,
}

impl PrefetchLimits {
    fn credit(&self, consumer: &Consumer) -> usize {
        self.credit_of(&consumer.origin, consumer.unacked_count)
    }

    /// Returns the remaining credit of a consumer that has `unacked_count` unacknowledged
    /// deliveries.
    pub(super) fn credit_of(&self, origin: &DeliveryOrigin, unacked_count: usize) -> usize {
        let or = |limit: u16, none| if limit == 0 { none } else { usize::from(limit) };
        match origin.timeout {
            _ if self.paused => 0,
            None => usize::MAX,
            Some(_) => {
                let own = or(origin.prefetch, PREFETCH_MAX).saturating_sub(unacked_count);
                own.min(or(self.shared, usize::MAX).saturating_sub(self.unacked_count))
            }
        }
    }
}

/// The state of a consumer's read-ahead. It buffers at most two responses, each of at most
/// `broker.queues.receive_bytes_max`.
enum Refill {
    /// The last response had no messages beyond the consumer's credit.
    Off,
    /// The buffer was read ahead, and the queue may have more.
    Possible,
    Pending,
    /// The buffer was returned, so the pending response must be returned too.
    Canceled,
    /// The messages that follow the buffer, and their arrival time. Empty at the end of a backlog.
    Ready(Vec<OutboundMessage>, Instant),
}

struct Consumer {
    tag: String,
    origin: Arc<DeliveryOrigin>,
    feed: Feed,
    /// `None` for a stream or direct replies.
    attachment: Option<Arc<Attachment>>,
    /// The credit that the fetch task knows, while the consumer waits for messages from it.
    requested: Option<usize>,
    /// The requested credit at the first requeue since the pending request. Only that many
    /// messages of the response may precede the requeued one.
    credit_at_requeue: Option<usize>,
    undelivered: VecDeque<OutboundMessage>,
    /// Arrival time of the messages in `undelivered`.
    arrived_at: Instant,
    read_ahead: ReadAhead,
    refill: Refill,
    unacked_count: usize,
    _reservations: (GaugeGuard, Share),
}

impl Consumer {
    /// Returns when the buffer must be returned, if it holds messages that were read ahead.
    fn return_at(&self) -> Option<Instant> {
        let is_read_ahead = !self.undelivered.is_empty() && !matches!(self.refill, Refill::Off);
        is_read_ahead.then(|| self.read_ahead.deadline(self.arrived_at))
    }

    fn request(
        &mut self,
        conn: &ConnectionContext,
        credit: usize,
        may_read_ahead: bool,
        now: Instant,
    ) {
        let is_starved = credit > 0 && self.undelivered.is_empty();
        match (&self.refill, self.requested) {
            (Refill::Pending | Refill::Canceled | Refill::Ready(..), _) => {}
            (_, Some(known)) => {
                // Streams and replies have no credit to withdraw.
                if (is_starved || self.attachment.is_some()) && known != credit {
                    self.requested = Some(credit);
                    self.feed.update(credit);
                }
            }
            (Refill::Off, None) if !is_starved => {}
            (Refill::Off | Refill::Possible, None) => {
                let attachment = self.attachment.as_ref().filter(|_| may_read_ahead);
                let read_ahead = attachment.map_or(0, |attachment| {
                    self.read_ahead.count(now, || conn.host().session().lease_time(attachment))
                });
                if is_starved {
                    self.requested = Some(credit);
                    self.feed.request(credit, read_ahead);
                } else if self.undelivered.len() * 2 < read_ahead as usize {
                    self.refill = Refill::Pending;
                    self.feed.request(0, read_ahead);
                }
            }
        }
    }

    fn accept(&mut self, messages: Vec<OutboundMessage>, unacked: &mut Unacked) {
        let now = Instant::now();
        if let Some(credit) = self.requested.take() {
            let is_read_ahead = self.feed.reads_ahead() && messages.len() > credit;
            self.refill = if is_read_ahead { Refill::Possible } else { Refill::Off };
            let allowed = self.credit_at_requeue.take().map(|earlier| earlier.min(credit));
            let overtakes = allowed.is_some_and(|allowed| messages.len() > allowed);
            (self.undelivered, self.arrived_at) = (messages.into(), now);
            if overtakes && self.feed.reads_ahead() {
                self.read_ahead.back_off(now);
                self.return_buffer(unacked);
            }
        } else if matches!(self.refill, Refill::Pending) {
            self.refill = Refill::Ready(messages, now);
            self.use_refill();
        } else {
            self.refill = Refill::Off;
            return_to_queue(&self.origin, messages, unacked);
        }
    }

    /// Continues with the next messages that were read ahead, if the buffer is empty.
    fn use_refill(&mut self) {
        if self.undelivered.is_empty()
            && let Refill::Ready(messages, at) = &mut self.refill
        {
            (self.undelivered, self.arrived_at) = (std::mem::take(messages).into(), *at);
            self.refill = if self.undelivered.is_empty() { Refill::Off } else { Refill::Possible };
        }
    }

    /// Returns all undelivered messages to the queue, including those that are still to arrive.
    fn return_buffer(&mut self, unacked: &mut Unacked) {
        return_to_queue(&self.origin, std::mem::take(&mut self.undelivered), unacked);
        match std::mem::replace(&mut self.refill, Refill::Off) {
            Refill::Pending | Refill::Canceled => self.refill = Refill::Canceled,
            Refill::Ready(messages, _) => return_to_queue(&self.origin, messages, unacked),
            Refill::Off | Refill::Possible => {}
        }
        if let Some(attachment) = &self.attachment {
            attachment.discard_unseen();
        }
    }
}

fn return_to_queue(
    origin: &DeliveryOrigin,
    messages: impl IntoIterator<Item = OutboundMessage>,
    unacked: &mut Unacked,
) {
    for message in messages {
        unacked.settler.add(&origin.native, message.receipt, Action::Return);
    }
}

/// The consumers of one channel, with their prefetch limits and undelivered messages.
pub(super) struct Consumers {
    pub(super) limits: PrefetchLimits,
    conn: Arc<ConnectionContext>,
    channel: u16,
    by_number: BTreeMap<u64, Consumer>,
    last_number: u64,
    /// Consumers with undelivered messages, in round-robin order.
    delivery_order: VecDeque<u64>,
    /// The direct reply-to consumer and its reply queue name.
    replies: Option<(u64, Arc<str>)>,
    events: (mpsc::Sender<FeedEvent>, mpsc::Receiver<FeedEvent>),
    /// The group of the channel's task.
    group: TaskGroup,
}

impl Consumers {
    pub(super) fn new(conn: &Arc<ConnectionContext>, channel: u16, group: TaskGroup) -> Self {
        Self {
            limits: PrefetchLimits::default(),
            conn: Arc::clone(conn),
            channel,
            by_number: BTreeMap::new(),
            last_number: 0,
            delivery_order: VecDeque::new(),
            replies: None,
            // Large enough that the consumers' fetch tasks never block: each queues at most one
            // batch and one error.
            events: mpsc::channel(conn.options.consumers_max * 2),
            group,
        }
    }

    pub(super) fn find(&self, tag: &str) -> Option<u64> {
        self.by_number.iter().find(|(_, consumer)| consumer.tag == tag).map(|(number, _)| *number)
    }

    pub(super) fn reply_name(&self) -> Option<Arc<str>> {
        self.replies.as_ref().map(|(_, name)| Arc::clone(name))
    }

    pub(super) fn has_undelivered(&self) -> bool {
        !self.delivery_order.is_empty()
    }

    pub(super) fn add(
        &mut self,
        tag: String,
        origin: DeliveryOrigin,
        mut source: FeedSource,
        memory: Share,
    ) {
        self.last_number += 1;
        let number = self.last_number;
        if matches!(source, FeedSource::Replies(_)) {
            self.replies = Some((number, origin.name.as_str().into()));
        }
        let lead_ms = if origin.allows_read_ahead { self.conn.options.read_ahead_ms } else { 0 };
        let origin = Arc::new(DeliveryOrigin { consumer: Some(number), ..origin });
        let mut undelivered = VecDeque::new();
        if let FeedSource::Queue(attached) = &mut source
            && !attached.initial_messages.is_empty()
        {
            let first = std::mem::take(&mut attached.initial_messages);
            undelivered.extend(first.into_iter().map(|message| to_outbound(&origin, message)));
            self.delivery_order.push_back(number);
        }
        let attachment = match &source {
            FeedSource::Queue(feed) => Some(Arc::clone(&feed.attachment)),
            FeedSource::Stream(_) | FeedSource::Replies(_) => None,
        };
        let consumer = Consumer {
            attachment,
            tag,
            feed: Feed::start(&self.conn, &self.group, &origin, source, self.events.0.clone()),
            origin,
            requested: None,
            undelivered,
            arrived_at: Instant::now(),
            read_ahead: ReadAhead::new(Duration::from_millis(lead_ms), Instant::now()),
            refill: Refill::Off,
            credit_at_requeue: None,
            unacked_count: 0,
            _reservations: (self.conn.consumers.add(1), memory),
        };
        self.by_number.insert(number, consumer);
    }

    /// Restores the prefetch credit of one delivery of this consumer.
    pub(super) fn settled(&mut self, number: u64) {
        self.limits.unacked_count -= 1;
        if let Some(consumer) = self.by_number.get_mut(&number) {
            consumer.unacked_count -= 1;
            consumer.read_ahead.record_settled(consumer.unacked_count);
        }
    }

    /// Checks that the client may still read from each consumer's queue. Called when its
    /// permissions change, because pending receives were authorized earlier.
    pub(super) fn check_permissions(&self) -> Result<(), AmqpError> {
        let (host, replies) = (self.conn.host(), self.replies.as_ref().map(|(number, _)| number));
        let mut of_queues = self.by_number.iter().filter(|(number, _)| Some(*number) != replies);
        of_queues.try_for_each(|(_, consumer)| host.check_read(&consumer.origin.name))
    }

    /// Asks the fetch task of each consumer with credit, or with a half-empty buffer, for messages.
    pub(super) fn request_messages(&mut self, may_read_ahead: bool) {
        let may_read_ahead =
            may_read_ahead && !self.limits.paused && !self.conn.memory.is_under_pressure();
        let now = Instant::now();
        for consumer in self.by_number.values_mut() {
            consumer.request(&self.conn, self.limits.credit(consumer), may_read_ahead, now);
        }
    }

    pub(super) async fn next_event(&mut self) -> FeedEvent {
        self.events.1.recv().await.expect("`events` holds a sender")
    }

    /// Handles an event from a consumer's fetch task: buffers the messages, or removes the consumer
    /// on an error.
    pub(super) fn handle_event(
        &mut self,
        event: FeedEvent,
        unacked: &mut Unacked,
    ) -> Result<(), AmqpError> {
        let FeedEvent { origin, outcome } = event;
        let number = origin.consumer.expect("feeds exist only for consumers");
        match (self.by_number.get_mut(&number), outcome) {
            (Some(consumer), Ok(messages)) => {
                let was_empty = consumer.undelivered.is_empty();
                consumer.accept(messages, unacked);
                if was_empty && !consumer.undelivered.is_empty() {
                    self.delivery_order.push_back(number);
                }
            }
            (Some(_), Err(error)) => return self.fail_consumer(number, *error, unacked),
            (None, outcome) => return_to_queue(&origin, outcome.unwrap_or_default(), unacked),
        }
        Ok(())
    }

    fn fail_consumer(
        &mut self,
        number: u64,
        error: Error,
        unacked: &mut Unacked,
    ) -> Result<(), AmqpError> {
        if error.kind != Kind::NotFound {
            // The channel closes, which detaches the consumer.
            return Err(self.conn.host().queue_error(&self.by_number[&number].origin.name, error));
        }
        let Consumer { tag, .. } = self.remove(number, unacked);
        if self.conn.client_supports("consumer_cancel_notify") {
            let cancel = method!(Basic, basic::Cancel { consumer_tag: short(&tag), nowait: true });
            self.conn.output.method(self.channel, &cancel);
        }
        Ok(())
    }

    /// Delivers buffered messages round-robin while credit lasts. Returns true if the output buffer
    /// is full.
    pub(super) fn deliver(&mut self, unacked: &mut Unacked) -> bool {
        let ConnectionContext { output, frame_max, ended_by: ended, .. } = &*self.conn;
        let (mut frames, now) = (Frames::new(self.channel), Instant::now());
        let (mut skipped, mut congested) = (0, output.deliveries.is_full());
        while skipped < self.delivery_order.len() && !congested && ended.get().is_none() {
            let number = self
                .delivery_order
                .pop_front()
                .expect("the loop condition implies a nonempty queue");
            let consumer =
                self.by_number.get_mut(&number).expect("removing a consumer also dequeues it");
            let has_credit = self.limits.credit(consumer) > 0;
            skipped = if has_credit { 0 } else { skipped + 1 };
            if let Some(mut message) = consumer.undelivered.pop_front_if(|_| has_credit) {
                let origin = &consumer.origin;
                let tag = unacked.add(origin, message.receipt.take(), consumer.arrived_at);
                let view = message.view();
                let from = (view.exchange, view.routing_key.unwrap_or(&origin.name));
                frames.deliver(&consumer.tag, tag, message.redelivered, from);
                frames.content(|out| view.write_properties(out), &message.body, *frame_max);
                consumer.unacked_count += usize::from(origin.timeout.is_some());
                self.limits.unacked_count += usize::from(origin.timeout.is_some());
                consumer.read_ahead.record_delivered(now);
                consumer.use_refill();
            }
            match consumer.undelivered.is_empty() {
                true => consumer.undelivered.shrink_to_fit(),
                false => self.delivery_order.push_back(number),
            }
            if frames.bytes.len() >= CHUNK_BYTES {
                output.deliver(std::mem::replace(&mut frames, Frames::new(self.channel)));
                congested = output.deliveries.is_full();
            }
        }
        output.deliver(frames);
        congested
    }

    /// Returns when the next messages that were read ahead must be returned, if there are any.
    pub(super) fn read_ahead_deadline(&self) -> Option<Instant> {
        self.delivery_order
            .iter()
            .filter_map(|number| self.by_number.get(number)?.return_at())
            .min()
    }

    /// Whether messages that were read ahead are buffered or requested.
    pub(super) fn has_read_ahead(&self) -> bool {
        self.by_number.values().any(|it| {
            it.return_at().is_some() || matches!(it.refill, Refill::Pending | Refill::Canceled)
        })
    }

    /// Returns the messages that were read ahead to their queues: all, or those that are overdue.
    pub(super) fn return_read_ahead(&mut self, unacked: &mut Unacked, all: bool) {
        let now = Instant::now();
        self.return_buffers(unacked, |consumer| {
            let is_due = consumer.return_at().is_some_and(|at| all || at <= now)
                || all && matches!(consumer.refill, Refill::Pending);
            if is_due {
                consumer.read_ahead.back_off(now);
            }
            is_due
        });
    }

    /// Keeps what pending responses read ahead from overtaking a requeued message. They are not
    /// canceled, because they may wait for messages indefinitely.
    pub(super) fn record_requeue(&mut self) {
        for consumer in self.by_number.values_mut() {
            consumer.credit_at_requeue = consumer.credit_at_requeue.or(consumer.requested);
        }
    }

    /// Requeues leased messages that have waited too long to be sent to the client.
    pub(super) fn return_stalled(&mut self, unacked: &mut Unacked) {
        self.return_buffers(unacked, |Consumer { undelivered, arrived_at, .. }| {
            let is_leased = undelivered.front().is_some_and(|first| first.receipt.is_some());
            is_leased && arrived_at.elapsed() >= STALL_TIMEOUT
        });
    }

    fn return_buffers(&mut self, unacked: &mut Unacked, is_due: impl Fn(&mut Consumer) -> bool) {
        let mut has_returned = false;
        for consumer in self.by_number.values_mut() {
            if is_due(consumer) {
                consumer.return_buffer(unacked);
                has_returned = true;
            }
        }
        if has_returned {
            self.delivery_order.retain(|number| !self.by_number[number].undelivered.is_empty());
        }
    }

    fn remove(&mut self, number: u64, unacked: &mut Unacked) -> Consumer {
        let mut consumer =
            self.by_number.remove(&number).expect("the caller has looked up the consumer");
        self.delivery_order.retain(|other| *other != number);
        self.replies.take_if(|(other, _)| *other == number);
        self.conn
            .update_channel_info(self.channel, |info| drop(info.consumers.remove(&consumer.tag)));
        consumer.return_buffer(unacked);
        consumer
    }

    /// Cancels a consumer. Its unacknowledged deliveries stay with the channel.
    pub(super) async fn cancel(
        &mut self,
        tag: &str,
        unacked: &mut Unacked,
    ) -> Result<(), AmqpError> {
        self.stop(Vec::from_iter(self.find(tag)), unacked, Departure::CANCELED).await
    }

    /// Ends a closing channel's consumers. Their deliveries are requeued, or stay in `unacked`.
    pub(super) async fn close_all(&mut self, unacked: &mut Unacked, failed: bool) {
        let departure = Departure::closed(Some(0), failed);
        let stopped = self.stop(self.by_number.keys().copied().collect(), unacked, departure).await;
        stopped.expect("all consumers are removed, so none can fail");
    }

    async fn stop(
        &mut self,
        numbers: Vec<u64>,
        unacked: &mut Unacked,
        departure: Departure,
    ) -> Result<(), AmqpError> {
        let (mut feeds, mut attached) = (Vec::new(), Vec::new());
        for number in numbers {
            let Consumer { feed, attachment, .. } = self.remove(number, unacked);
            feeds.push(feed.stop());
            attached.extend(attachment.map(|attachment| (number, attachment)));
        }
        join_all(feeds).await;
        let mut result = Ok(());
        while let Ok(event) = self.events.1.try_recv() {
            result = result.and(self.handle_event(event, unacked));
        }
        // Return the buffered messages first: the detach would count them as delivered.
        unacked.settler.finish().await;
        attached.retain(|(_, attachment)| !attachment.is_detached());
        let host = &self.conn.host();
        let detached = attached.into_iter().map(|(number, attachment)| async move {
            (host.session().detach(&attachment, departure).await == Ok(true)).then_some(number)
        });
        let requeued: BTreeSet<u64> = join_all(detached).await.into_iter().flatten().collect();
        if !requeued.is_empty() {
            unacked.forget(&requeued);
        }
        result
    }
}

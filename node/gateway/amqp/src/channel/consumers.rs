//! The consumers of a channel: prefetch accounting and delivery.
//!
//! Each consumer requests as many messages from its feed (a fetch task) as its prefetch allows.
//! When they arrive, its credit may have shrunk because of a shared or lowered limit, or the client
//! may have stopped reading. The surplus is buffered briefly, then returned to the queue without
//! counting as a delivery.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::memory::Share;
use kontiki_broker::queues::{Action, MESSAGES_MAX};
use kontiki_broker::{Error, Kind};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::feed::queue::stored;
use super::feed::{Event, Feed, Source};
use super::unacked::{Origin, Unacked};
use crate::gauge::Charge;
use crate::link::Link;
use crate::message::outbound::Stored;
use crate::topology::Refusal;
use crate::wire::encode::{Frames, method, short};

/// Prefetch limit used when the client has not set one.
const PREFETCH_MAX: usize = u16::MAX as usize;
/// Deliveries are passed to the writer in chunks of about this size.
const PIECE_BYTES: usize = 120 << 10;
/// How long a leased message stays buffered for delivery before it is returned to its queue.
const STALLED: Duration = Duration::from_millis(500);

/// Limits set by `basic.qos` and `channel.flow`. A prefetch of 0 means unlimited.
#[derive(Debug, Default)]
pub(super) struct Limits {
    pub(super) each: u16,
    pub(super) shared: u16,
    pub(super) paused: bool,
    /// Unacknowledged deliveries of all consumers, including canceled ones.
    held: usize,
}

impl Limits {
    fn credit(&self, consumer: &Consumer) -> usize {
        self.credit_of(&consumer.origin, consumer.held)
    }

    /// Returns the remaining credit of a consumer that has `held` unacknowledged deliveries.
    pub(super) fn credit_of(&self, origin: &Origin, held: usize) -> usize {
        let or = |limit: u16, none| if limit == 0 { none } else { usize::from(limit) };
        match origin.timeout {
            _ if self.paused => 0,
            None => usize::MAX,
            Some(_) => {
                let own = or(self.each, PREFETCH_MAX).saturating_sub(held);
                own.min(or(self.shared, usize::MAX).saturating_sub(self.held))
            }
        }
    }
}

struct Consumer {
    tag: String,
    origin: Arc<Origin>,
    feed: Feed,
    /// Whether a request to the feed is outstanding.
    has_asked: bool,
    undelivered: VecDeque<Stored>,
    /// Arrival time of the messages in `undelivered`.
    arrived: Instant,
    held: usize,
    _counted: (Charge, Share),
}

fn give_back(origin: &Origin, messages: impl IntoIterator<Item = Stored>, unacked: &mut Unacked) {
    for message in messages {
        unacked.settling.add(&origin.native, message.receipt, Action::Return);
    }
}

/// The consumers of one channel, with their prefetch limits and undelivered messages.
pub(super) struct Consumers {
    pub(super) limits: Limits,
    link: Arc<Link>,
    channel: u16,
    all: BTreeMap<u64, Consumer>,
    last_number: u64,
    /// Consumers with undelivered messages, in round-robin order.
    turns: VecDeque<u64>,
    /// The direct reply-to consumer and its reply queue name.
    replies: Option<(u64, Arc<str>)>,
    events: (mpsc::Sender<Event>, mpsc::Receiver<Event>),
}

impl Consumers {
    pub(super) fn new(link: &Arc<Link>, channel: u16) -> Self {
        Self {
            limits: Limits::default(),
            link: Arc::clone(link),
            channel,
            all: BTreeMap::new(),
            last_number: 0,
            turns: VecDeque::new(),
            replies: None,
            // Sized so that feeds never block: each has at most one batch and one error queued.
            events: mpsc::channel(link.options.consumers_max * 2),
        }
    }

    pub(super) fn find(&self, tag: &str) -> Option<u64> {
        self.all.iter().find(|(_, consumer)| consumer.tag == tag).map(|(number, _)| *number)
    }

    pub(super) fn reply_name(&self) -> Option<Arc<str>> {
        self.replies.as_ref().map(|(_, name)| Arc::clone(name))
    }

    pub(super) fn has_undelivered(&self) -> bool {
        !self.turns.is_empty()
    }

    pub(super) fn add(&mut self, tag: String, origin: Origin, mut source: Source, memory: Share) {
        self.last_number += 1;
        let number = self.last_number;
        if matches!(source, Source::Replies(_)) {
            self.replies = Some((number, origin.name.as_str().into()));
        }
        let origin = Arc::new(Origin { consumer: Some(number), ..origin });
        let mut undelivered = VecDeque::new();
        if let Source::Queue(attached) = &mut source
            && !attached.first.is_empty()
        {
            let first = std::mem::take(&mut attached.first);
            undelivered.extend(first.into_iter().map(|message| stored(&origin, message)));
            self.turns.push_back(number);
        }
        let consumer = Consumer {
            tag,
            feed: Feed::start(&self.link, &origin, source, self.events.0.clone()),
            origin,
            has_asked: false,
            undelivered,
            arrived: Instant::now(),
            held: 0,
            _counted: (self.link.consumers.add(1), memory),
        };
        self.all.insert(number, consumer);
    }

    /// Restores the prefetch credit of one delivery of this consumer.
    pub(super) fn settled(&mut self, number: u64) {
        self.limits.held -= 1;
        if let Some(consumer) = self.all.get_mut(&number) {
            consumer.held -= 1;
        }
    }

    /// Rechecks read permissions after the client's permissions have changed. Pending receives were
    /// authorized with the old ones.
    pub(super) fn check_rights(&self) -> Result<(), Refusal> {
        let (host, replies) = (self.link.host(), self.replies.as_ref().map(|(number, _)| number));
        let mut of_queues = self.all.iter().filter(|(number, _)| Some(*number) != replies);
        of_queues.try_for_each(|(_, consumer)| host.check_read(&consumer.origin.name))
    }

    /// Requests messages from the feed of each consumer that has credit.
    pub(super) fn ask(&mut self) {
        for consumer in self.all.values_mut() {
            let credit = self.limits.credit(consumer);
            if credit > 0 && !consumer.has_asked && consumer.undelivered.is_empty() {
                consumer.has_asked = true;
                consumer.feed.ask(credit.min(MESSAGES_MAX));
            }
        }
    }

    pub(super) async fn event(&mut self) -> Event {
        self.events.1.recv().await.expect("`events` holds a sender")
    }

    /// Handles a feed event: buffers its messages, or removes the consumer on an error.
    pub(super) fn take(&mut self, event: Event, unacked: &mut Unacked) -> Result<(), Refusal> {
        let Event { origin, outcome } = event;
        let number = origin.consumer.expect("feeds exist only for consumers");
        match (self.all.get_mut(&number), outcome) {
            (Some(consumer), Ok(messages)) => {
                consumer.undelivered = messages.into();
                (consumer.has_asked, consumer.arrived) = (false, Instant::now());
                self.turns.push_back(number);
            }
            (Some(_), Err(error)) => return self.lose(number, *error, unacked),
            (None, outcome) => give_back(&origin, outcome.unwrap_or_default(), unacked),
        }
        Ok(())
    }

    fn lose(&mut self, number: u64, error: Error, unacked: &mut Unacked) -> Result<(), Refusal> {
        let Consumer { tag, origin, .. } = self.remove(number, unacked);
        if error.kind != Kind::NotFound {
            return Err(self.link.host().queue_refusal(&origin.name, error));
        }
        if self.link.understands("consumer_cancel_notify") {
            let cancel = method!(Basic, basic::Cancel { consumer_tag: short(&tag), nowait: true });
            self.link.output.method(self.channel, &cancel);
        }
        Ok(())
    }

    /// Delivers buffered messages round-robin while credit lasts. Returns true if the output buffer
    /// is full.
    pub(super) fn deliver(&mut self, unacked: &mut Unacked) -> bool {
        let Link { output, frame_max, ended, .. } = &*self.link;
        let mut frames = Frames::new(self.channel);
        let (mut passed, mut congested) = (0, output.deliveries.is_full());
        while passed < self.turns.len() && !congested && ended.get().is_none() {
            let number =
                self.turns.pop_front().expect("the loop condition implies a nonempty queue");
            let consumer = self.all.get_mut(&number).expect("removing a consumer also dequeues it");
            let has_credit = self.limits.credit(consumer) > 0;
            passed = if has_credit { 0 } else { passed + 1 };
            if let Some(mut message) = consumer.undelivered.pop_front_if(|_| has_credit) {
                let origin = &consumer.origin;
                let tag = unacked.add(origin, message.receipt.take(), consumer.arrived);
                let view = message.view();
                let from = (view.exchange, view.routing_key.unwrap_or(&origin.name));
                frames.deliver(&consumer.tag, tag, message.redelivered, from);
                frames.content(|out| view.write_properties(out), &message.body, *frame_max);
                consumer.held += usize::from(origin.timeout.is_some());
                self.limits.held += usize::from(origin.timeout.is_some());
            }
            match consumer.undelivered.is_empty() {
                true => consumer.undelivered.shrink_to_fit(),
                false => self.turns.push_back(number),
            }
            if frames.bytes.len() >= PIECE_BYTES {
                output.deliver(std::mem::replace(&mut frames, Frames::new(self.channel)));
                congested = output.deliveries.is_full();
            }
        }
        output.deliver(frames);
        congested
    }

    /// Returns leased messages to their queues if they could not be delivered in time.
    pub(super) fn return_stalled(&mut self, unacked: &mut Unacked) {
        self.turns.retain(|number| {
            let Consumer { origin, undelivered, arrived, .. } =
                self.all.get_mut(number).expect("removing a consumer also dequeues it");
            let is_leased = undelivered.front().is_some_and(|first| first.receipt.is_some());
            if is_leased && arrived.elapsed() >= STALLED {
                give_back(origin, std::mem::take(undelivered), unacked);
            }
            !undelivered.is_empty()
        });
    }

    fn remove(&mut self, number: u64, unacked: &mut Unacked) -> Consumer {
        let mut consumer = self.all.remove(&number).expect("the caller has looked up the consumer");
        self.turns.retain(|other| *other != number);
        self.replies.take_if(|(other, _)| *other == number);
        self.link.show(self.channel, |info| drop(info.consumers.remove(&consumer.tag)));
        give_back(&consumer.origin, consumer.undelivered.drain(..), unacked);
        consumer
    }

    /// Cancels a consumer. Its unacknowledged deliveries stay with the channel.
    pub(super) async fn cancel(&mut self, tag: &str, unacked: &mut Unacked) -> Result<(), Refusal> {
        self.stop(Vec::from_iter(self.find(tag)), unacked).await
    }

    pub(super) async fn cancel_all(&mut self, unacked: &mut Unacked) {
        let stopped = self.stop(self.all.keys().copied().collect(), unacked).await;
        stopped.expect("all consumers are removed, so none can fail");
    }

    async fn stop(&mut self, numbers: Vec<u64>, unacked: &mut Unacked) -> Result<(), Refusal> {
        let stop = |number| self.remove(number, unacked).feed.stop();
        for stopped in numbers.into_iter().map(stop).collect::<Vec<_>>() {
            // If the feed panicked, its messages are redelivered when their leases expire.
            let _ = stopped.await;
        }
        while let Ok(event) = self.events.1.try_recv() {
            self.take(event, unacked)?;
        }
        Ok(())
    }
}

//! Leases records for one member of a share group, and settles them by their offsets.
//!
//! A fetch waits for several queues, but a canceled receive can leave messages leased. Each receive
//! therefore runs to its end in a task, and its messages wait briefly for the member's next fetch.
//!
//! Memory: about twice a fetch's records, and 100 bytes for each record that the member holds.

mod deletions;
mod settle;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::discards::Reason;
use kontiki_base::{Error, Kind};
use kontiki_queues::{Action, Attachment, Departure, MESSAGES_MAX, Receive, Recipient};
use kontiki_shards::boxed;
use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::Settings;
use super::cleanup::Deleted;
use super::records::{self, Acquired, Copy};
use crate::Feeds;

/// The longest wait of one receive. It bounds the time for which an absent member takes messages.
const RECEIVE_WAIT_MAX: Duration = Duration::from_secs(1);
/// A fetch waits this much longer for the receives that it has started.
const RECEIVE_GRACE: Duration = Duration::from_secs(2);
/// A fetch that has records waits for the partitions that have a backlog, or that earlier ones have
/// left out: twice as long as their last receive took, within these limits.
const LINGER_MIN: Duration = Duration::from_millis(100);
const LINGER_MAX: Duration = Duration::from_secs(2);
/// Receives whose durations differ by this much count as equally fast.
const RECEIVE_JITTER: Duration = Duration::from_millis(10);
/// Messages that no fetch has taken in this time return to their queue, without using a delivery.
const HOLD: Duration = Duration::from_millis(200);
/// The delay before a failure is reported, because a client repeats its fetch at once.
const FAILURE_DELAY: Duration = Duration::from_millis(200);
/// A receive can return 3 MiB, so with more partitions than this, the first of each takes only one
/// message, to learn the size.
const UNMEASURED_PARTITIONS_MAX: usize = 16;

/// The partitions that a member reads, shared between its session and its fetch.
pub type Partitions = Arc<BTreeSet<TopicPartition>>;

/// A request for records.
#[derive(Debug, Clone)]
pub struct Fetch {
    /// The partitions to read.
    pub partitions: Partitions,
    /// Maximum number of records.
    pub records_max: usize,
    /// The size at which the response takes no further record.
    pub bytes_max: usize,
    /// Maximum time to wait for the first record.
    pub wait: Duration,
}

/// A member's decision on records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The offsets have no record.
    Gap,
    /// The records are processed.
    Accept,
    /// They are delivered again, unless they have reached the delivery limit.
    Release,
    /// They have failed.
    Reject,
    /// The member needs more time.
    Renew,
}

/// The outcome of the records at consecutive offsets.
pub type Acknowledgement = (RangeInclusive<u64>, Outcome);

/// One member of a share group on this node. Dropping it releases its records.
pub struct Consumer {
    feeds: Arc<Feeds>,
    group: String,
    recipient: Recipient,
    slots: Mutex<BTreeMap<TopicPartition, Slot>>,
    received: Notify,
    /// Held by a fetch that lingers, so that the messages that it will take do not return.
    lingering: tokio::sync::Mutex<()>,
    has_warned: AtomicBool,
}

/// A member's state in one partition.
#[derive(Default)]
struct Slot {
    /// The topic's name; empty before the first receive.
    topic: String,
    /// The queue's id, and the member as its consumer.
    attachment: Option<(TopicId, Arc<Attachment>)>,
    phase: Phase,
    /// Whether the last receive had messages.
    is_busy: bool,
    /// Whether the last receive got all of the several messages that it asked for.
    has_backlog: bool,
    /// Whether messages have come too late for a slow member, since the queue last had no backlog.
    is_left_out: bool,
    /// Whether the next record will probably be sent alone, so that leasing more would be wasted.
    is_isolating: bool,
    /// The receipts of a running receive that is returning some of its messages.
    unsent: Vec<String>,
    /// The duration of the last receive that had messages.
    receive_time: Duration,
    /// Orders the partitions by their last turn in a response.
    turn: u64,
    /// The mean size of the last messages; 0 before the first.
    message_bytes: usize,
    /// The receipts of the delivered records, and the ends of their leases, by offset.
    leases: BTreeMap<u64, (String, Instant)>,
}

impl Slot {
    fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Received(..) | Phase::Failed(_))
    }
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    /// A receive has been running since this time.
    Receiving(Instant),
    /// Messages in the order of their records, and the time of their arrival.
    Received(Vec<Copy>, Instant),
    Failed(Error),
}

type Taken = Vec<(TopicPartition, Result<Vec<Copy>, Error>)>;

fn receipts(copies: Vec<Copy>) -> Vec<String> {
    copies.into_iter().map(|it| it.message.receipt).collect()
}

fn is_transient(error: &Error) -> bool {
    error.is_retryable() || error.kind == Kind::Unknown
}

impl Feeds {
    /// Creates a member's consumer. `recipient` describes it in the histories of messages.
    pub fn share_consumer(self: &Arc<Self>, group: &str, recipient: Recipient) -> Arc<Consumer> {
        let (feeds, group, slots) = (Arc::clone(self), group.to_owned(), Mutex::default());
        let (received, lingering, has_warned) = Default::default();
        Arc::new(Consumer { feeds, group, recipient, slots, received, lingering, has_warned })
    }
}

impl Consumer {
    /// Returns the name of the member's group.
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Leases records. Returns only the partitions that have records or an error.
    #[boxed]
    pub async fn fetch(
        self: &Arc<Self>,
        fetch: &Fetch,
    ) -> Vec<(TopicPartition, Result<Acquired, Error>)> {
        let started = Instant::now();
        let until = started + fetch.wait;
        self.forget_unused(&fetch.partitions);
        let mut is_first = true;
        loop {
            let received = self.received.notified();
            if self.has_slot(fetch, Slot::is_ready) {
                break;
            }
            let is_open = Instant::now() < until && !self.feeds.node.is_stopping();
            if std::mem::take(&mut is_first) || is_open {
                self.start_receives(fetch, until);
            }
            let is_own =
                |it: &Slot| matches!(it.phase, Phase::Receiving(since) if since >= started);
            let deadline = if self.has_slot(fetch, is_own) { until + RECEIVE_GRACE } else { until };
            if timeout_at(deadline, received).await.is_err() || self.feeds.node.is_stopping() {
                break;
            }
        }
        // Otherwise, a slow member would only ever get the records of its fastest partition, and
        // a fast one only a part of a response. A stalled backlog delays only one fetch, and
        // one that stays much slower than the others delays none.
        let fastest =
            self.slots.lock().values().filter(|it| it.is_ready()).map(|it| it.receive_time).min();
        let keeps_up =
            |it: &Slot| fastest.is_some_and(|time| it.receive_time <= 4 * time + RECEIVE_JITTER);
        let is_awaited = |it: &Slot| {
            let Phase::Receiving(since) = it.phase else { return false };
            it.is_left_out || (it.has_backlog && since >= started && keeps_up(it))
        };
        // The leases of the received messages must not end meanwhile.
        let limit = LINGER_MAX.min(self.lock_duration() / 4);
        let (_lingering, since) = (self.lingering.lock().await, Instant::now());
        loop {
            let received = self.received.notified();
            let awaited = self
                .slots
                .lock()
                .values()
                .filter(|it| is_awaited(it))
                .map(|it| it.receive_time)
                .max();
            let Some(longest) = awaited else { break };
            let until = since + (2 * longest).max(LINGER_MIN).min(limit);
            if timeout_at(until, received).await.is_err() {
                break;
            }
        }
        let (checked, mut taken) = self.check_log_starts(fetch, Instant::now() + limit).await;
        taken.extend(self.take(&Fetch { partitions: Arc::new(checked), ..*fetch }));
        let encode = |copies: Vec<Copy>| records::encode(&copies);
        taken.into_iter().map(|(at, it)| (at, it.and_then(encode))).collect()
    }

    fn has_slot(&self, fetch: &Fetch, selects: impl Fn(&Slot) -> bool) -> bool {
        self.slots.lock().iter().any(|(at, slot)| selects(slot) && fetch.partitions.contains(at))
    }

    /// Forgets ended leases, and the partitions that the member no longer reads or holds.
    fn forget_unused(&self, partitions: &BTreeSet<TopicPartition>) {
        let now = Instant::now();
        self.slots.lock().retain(|at, slot| {
            slot.leases.retain(|_, (_, until)| now < *until);
            partitions.contains(at)
                || !slot.leases.is_empty()
                || matches!(slot.phase, Phase::Receiving(_) | Phase::Received(..))
        });
    }

    /// Takes the received messages that fit into a response, and records their leases.
    fn take(&self, fetch: &Fetch) -> Taken {
        let settings = self.feeds.share_settings(&self.group);
        let is_last = |all: &[Copy]| all.iter().any(|it| settings.is_last(it.message.acquired));
        let (mut slots, mut taken) = (self.slots.lock(), Vec::new());
        let (mut records_left, mut bytes) = (fetch.records_max, 0);
        let turn = 1 + slots.values().map(|slot| slot.turn).max().unwrap_or(0);
        let ready =
            slots.iter_mut().filter(|(at, it)| it.is_ready() && fetch.partitions.contains(at));
        let mut ready = Vec::from_iter(ready);
        // The receives together can have more than a response takes.
        ready.sort_by_key(|(_, slot)| slot.turn);
        for (at, slot) in ready {
            match std::mem::take(&mut slot.phase) {
                Phase::Failed(error) => taken.push((*at, Err(error))),
                // A last delivery is not sent with the records of other partitions either.
                Phase::Received(mut copies, since)
                    if records_left > 0
                        && bytes < fetch.bytes_max
                        && (bytes == 0 || !is_last(&copies)) =>
                {
                    let fitting = copies.iter().take(records_left).take_while(|it| {
                        let fits = bytes < fetch.bytes_max;
                        bytes += records::bytes_of(&it.message);
                        fits
                    });
                    let count = fitting.count();
                    let rest = copies.split_off(count);
                    let until = self.lease_end();
                    let lease = |it: &mut Copy| {
                        (it.offset, (std::mem::take(&mut it.message.receipt), until))
                    };
                    slot.leases.extend(copies.iter_mut().map(lease));
                    if !rest.is_empty() {
                        slot.phase = Phase::Received(rest, since);
                    }
                    records_left = if is_last(&copies) { 0 } else { records_left - count };
                    slot.turn = turn;
                    taken.push((*at, Ok(copies)));
                }
                phase @ (Phase::Idle | Phase::Receiving(_) | Phase::Received(..)) => {
                    slot.phase = phase;
                }
            }
        }
        taken
    }

    /// Returns a time at which a lease that starts now has ended. The queue decides the exact time.
    fn lease_end(&self) -> Instant {
        Instant::now() + self.lock_duration()
    }

    fn lock_duration(&self) -> Duration {
        Duration::from_millis(self.feeds.share_settings(&self.group).lock_ms.into())
    }

    /// Starts the receives of idle partitions.
    fn start_receives(self: &Arc<Self>, fetch: &Fetch, until: Instant) {
        let (mut slots, now) = (self.slots.lock(), Instant::now());
        let busy = slots.values().filter(|slot| slot.is_busy).count();
        let wait = until.saturating_duration_since(now).min(RECEIVE_WAIT_MAX);
        // A slow member would return the messages of more partitions than a response has records.
        let left_out = slots.iter().filter(|(at, it)| {
            it.is_left_out && matches!(it.phase, Phase::Idle) && fetch.partitions.contains(at)
        });
        let turns = BTreeSet::from_iter(left_out.map(|(at, it)| (it.turn, *at)));
        let first_skipped = turns.into_iter().nth(fetch.records_max);
        let mut rank = slots.values().map(|slot| slot.turn).max().unwrap_or(0) as usize;
        for at in fetch.partitions.iter() {
            let slot = slots.entry(*at).or_default();
            let is_skipped =
                slot.is_left_out && first_skipped.is_some_and(|it| it <= (slot.turn, *at));
            if matches!(slot.phase, Phase::Idle) && !is_skipped {
                // The busy partitions divide a response, and so do all in case they become busy.
                let sharing = if slot.is_busy { busy } else { fetch.partitions.len() };
                let fitting = match slot.message_bytes {
                    _ if slot.is_isolating => 1,
                    0 if fetch.partitions.len() > UNMEASURED_PARTITIONS_MAX => 1,
                    bytes => fetch.bytes_max.div_ceil(bytes.max(1)),
                };
                // The parts of consecutive ranks add up exactly, because a surplus would take a
                // response of its own. The larger parts rotate with the turns.
                rank += 1;
                let part = (fetch.records_max.min(fitting) + rank % sharing) / sharing;
                let max = part.clamp(1, MESSAGES_MAX);
                // A fetch lingers for this receive, which must not wait for new records.
                let is_awaited =
                    slot.is_left_out || (slot.has_backlog && fetch.partitions.len() > 1);
                let wait = if is_awaited { Duration::ZERO } else { wait };
                slot.phase = Phase::Receiving(now);
                self.feeds.node.spawn("share receive", Arc::clone(self).receive(*at, max, wait));
            }
        }
    }

    async fn receive(self: Arc<Self>, at: TopicPartition, max: usize, wait: Duration) {
        let started = Instant::now();
        let received = Box::pin(self.lease(at, max, wait)).await;
        if let Err(error) = &received {
            // Java's client does not show the reason.
            let is_lasting = !is_transient(error) && error.kind != Kind::NotFound;
            if is_lasting && !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!(group = ?self.group, ?at, %error, "share group gets no records");
            }
            sleep(FAILURE_DELAY).await;
        }
        let (since, is_busy) = (Instant::now(), received.as_ref().is_ok_and(|it| !it.is_empty()));
        if let Some(slot) = self.slots.lock().get_mut(&at) {
            let is_full = received.as_ref().is_ok_and(|it| it.len() == max);
            slot.is_busy = is_busy;
            slot.has_backlog = is_full && max > 1;
            slot.is_left_out &= is_full;
            slot.unsent = Vec::new();
            if is_busy {
                slot.receive_time = since - started;
            }
            if let Ok(copies) = &received {
                let bytes: usize = copies.iter().map(|it| records::bytes_of(&it.message)).sum();
                slot.message_bytes = bytes.checked_div(copies.len()).unwrap_or(slot.message_bytes);
            }
            slot.phase = match received {
                Ok(copies) if is_busy => Phase::Received(copies, since),
                Ok(_) => Phase::Idle,
                Err(error) => Phase::Failed(error),
            };
        }
        self.received.notify_waiters();
        if is_busy {
            sleep(HOLD).await;
            drop(self.lingering.lock().await);
            Box::pin(self.return_untaken(at, since)).await;
        }
    }

    /// Returns the messages that have waited for a fetch since `latest` or longer to their queue.
    async fn return_untaken(&self, at: TopicPartition, latest: Instant) {
        let untaken = self.slots.lock().get_mut(&at).and_then(|slot| {
            let Phase::Received(copies, since) = &mut slot.phase else { return None };
            let copies = (*since <= latest).then(|| std::mem::take(copies))?;
            (slot.phase, slot.is_left_out) = (Phase::Idle, true);
            Some((Arc::clone(&slot.attachment.as_ref()?.1), copies))
        });
        if let Some((consumer, copies)) = untaken {
            self.return_unsent(&consumer, receipts(copies)).await;
        }
    }

    /// Ends the leases of messages that the member was not sent, without using a delivery.
    async fn return_unsent(&self, consumer: &Attachment, receipts: Vec<String>) {
        let returned = receipts.into_iter().map(|it| (it, Action::Return));
        // After a failure, the messages return when their leases end.
        let _ = self.settle(&consumer.queue, returned.collect()).await;
    }

    /// Receives from a partition's queue. Returns the copies by ascending offset.
    async fn lease(
        &self,
        at: TopicPartition,
        max: usize,
        wait: Duration,
    ) -> Result<Vec<Copy>, Error> {
        let (plan, id) = self.feeds.prepare_share(&self.group, at).await?;
        let attachment = self.slots.lock().get_mut(&at).map(|slot| {
            slot.topic.clone_from(&plan.topic);
            // A reset replaces the queue.
            slot.attachment.take_if(|(known, _)| *known != id);
            let new =
                || (id, Attachment::new(&plan.name, &self.feeds.queues.consumer_id(), 0, false));
            Arc::clone(&slot.attachment.get_or_insert_with(new).1)
        });
        let Some(attachment) = attachment else { return Ok(Vec::new()) };
        self.feeds.signal_demand(&plan, at.partition);
        let receive = Receive {
            queue: plan.name.clone(),
            max: max as u32,
            lease_ms: Some(plan.settings.lock_ms.into()),
            wait_ms: wait.as_micros().div_ceil(1_000) as u32,
            consumer: attachment.id.clone(),
            attachment: Some(attachment),
            recipient: self.recipient.clone(),
            ..Receive::default()
        };
        let messages = self.feeds.queues.receive(receive).await?;
        let (mut copies, mut omitted) = (Vec::with_capacity(messages.len()), Vec::new());
        let deleted = match messages.is_empty() {
            true => Deleted::default(),
            false => self.feeds.deleted_offsets(&plan.topic, at.partition),
        };
        let mut missed = 0;
        for message in messages {
            match records::offset_of(&message, &plan.topic, at.partition) {
                // A message that somebody has sent to the queue has no offset to be delivered at.
                None => omitted.push((message.receipt, Action::Reject)),
                Some(offset) if deleted.covers(offset, &message) => {
                    missed += u64::from(offset < deleted.expired_to);
                    omitted.push((message.receipt, Action::Acknowledge));
                }
                Some(offset) => copies.push(Copy { offset, message }),
            }
        }
        copies.sort_by_key(|it| it.offset);
        // After a reset and a redrive, a record can have two copies.
        copies.dedup_by(|later, first| {
            let is_repeated = later.offset == first.offset;
            omitted.extend(is_repeated.then(|| (later.message.receipt.clone(), Action::Return)));
            is_repeated
        });
        let has_deleted = omitted.iter().any(|(_, it)| matches!(it, Action::Acknowledge));
        let surplus = self.split_surplus(at, &plan.settings, &mut copies);
        omitted.extend(surplus.into_iter().map(|it| (it, Action::Return)));
        if self.settle(&plan.name, omitted).await.is_ok() {
            self.feeds.node.discards.record(Reason::Overtaken, &plan.topic, missed);
        }
        // Small receives would take long to pass the copies of a deleted backlog.
        if has_deleted && copies.is_empty() {
            let _ = self.feeds.sweep(&plan.name, &plan.topic, at.partition, deleted).await;
        }
        Ok(copies)
    }

    /// Removes the copies that must not be sent with the first ones, and returns their receipts.
    fn split_surplus(
        &self,
        at: TopicPartition,
        settings: &Settings,
        copies: &mut Vec<Copy>,
    ) -> Vec<String> {
        let (mut kept, mut max) = (0, copies.len());
        while let Some(next) = copies.get(kept) {
            max = max.min(settings.batch_max(next.message.acquired, copies.len()));
            if kept >= max {
                break;
            }
            kept += 1;
        }
        if let Some(slot) = self.slots.lock().get_mut(&at) {
            let next = copies.get(kept).or(copies.last()).map(|it| it.message.acquired);
            slot.is_isolating = next.is_some_and(|it| settings.batch_max(it, MESSAGES_MAX) == 1);
            if kept < copies.len() {
                slot.unsent = copies.iter().map(|it| it.message.receipt.clone()).collect();
            }
        }
        receipts(copies.split_off(kept))
    }

    /// Releases the member's records. Those that it was sent have used a delivery.
    #[boxed]
    pub async fn close(&self) {
        // Each partition is closed by itself, because a running receive must not end meanwhile.
        let close = async |Slot { attachment, phase, unsent, .. }| {
            let Some((_, consumer)) = attachment else { return };
            let unsent = if let Phase::Received(all, _) = phase { receipts(all) } else { unsent };
            self.return_unsent(&consumer, unsent).await;
            detach(Arc::clone(&self.feeds), consumer).await;
        };
        let slots = std::mem::take(&mut *self.slots.lock());
        join_all(Vec::from_iter(slots.into_values().map(close))).await;
    }
}

impl Drop for Consumer {
    /// The heartbeats would detach the member as lost with its node, which uses no delivery. A
    /// record that crashes its consumers would then never reach the delivery limit.
    fn drop(&mut self) {
        // Without a Tokio runtime the process is exiting.
        if Handle::try_current().is_err() {
            return;
        }
        for (_, consumer) in self.slots.lock().values_mut().filter_map(|it| it.attachment.take()) {
            self.feeds.node.spawn("share detach", detach(Arc::clone(&self.feeds), consumer));
        }
    }
}

async fn detach(feeds: Arc<Feeds>, consumer: Arc<Attachment>) {
    // After a failure, this node's heartbeats detach the consumer.
    let _ = feeds.queues.detach(&consumer, Departure::closed(Some(0), false), false).await;
}

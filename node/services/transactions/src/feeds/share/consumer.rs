//! Leases records for one member of a share group, and settles them by their offsets.
//!
//! A fetch waits for several queues, but a canceled receive can leave messages leased. Each receive
//! therefore runs to its end in a task, and its messages wait briefly for the member's next fetch.
//!
//! Memory: about twice a fetch's records, and 100 bytes for each record that the member holds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use kontiki_queues::{Action, Attachment, Departure, MESSAGES_MAX, Receive, Recipient, Settle};
use kontiki_shards::discards::Reason;
use kontiki_shards::{Code, Error, Kind, boxed};
use kontiki_state::group::TopicPartition;
use kontiki_state::partition::read;
use kontiki_storage::id::TopicId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::records::{self, Acquired, Copy};
use crate::feeds::Feeds;

/// The longest wait of one receive. It bounds the time for which an absent member takes messages.
const RECEIVE_WAIT_MAX: Duration = Duration::from_secs(1);
/// A fetch waits this much longer for receives that are still running.
const RECEIVE_GRACE: Duration = Duration::from_secs(2);
/// Messages that no fetch has taken in this time return to their queue, without using a delivery.
const HOLD: Duration = Duration::from_millis(200);
/// The delay before a failure is reported, because a client repeats its fetch at once.
const FAILURE_DELAY: Duration = Duration::from_millis(200);

/// A request for records.
#[derive(Debug, Clone)]
pub struct Fetch {
    /// The partitions to read.
    pub partitions: BTreeSet<TopicPartition>,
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
}

/// A member's state in one partition.
#[derive(Default)]
struct Slot {
    /// The queue's id, and the member as its consumer.
    attachment: Option<(TopicId, Arc<Attachment>)>,
    phase: Phase,
    /// Whether the last receive had messages.
    is_busy: bool,
    /// The receipts of the delivered records, and the ends of their leases, by offset.
    leases: BTreeMap<u64, (String, Instant)>,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Receiving,
    /// Messages in the order of their records, and the time of their arrival.
    Received(Vec<Copy>, Instant),
    Failed(Error),
}

type Taken = Vec<(TopicPartition, Result<Vec<Copy>, Error>)>;

impl Feeds {
    /// Creates a member's consumer. `recipient` describes it in the histories of messages.
    #[must_use]
    pub fn share_consumer(self: &Arc<Self>, group: &str, recipient: Recipient) -> Arc<Consumer> {
        let (feeds, group, slots) = (Arc::clone(self), group.to_owned(), Mutex::default());
        Arc::new(Consumer { feeds, group, recipient, slots, received: Notify::new() })
    }
}

impl Consumer {
    /// Returns the name of the member's group.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Leases records. Returns only the partitions that have records or an error.
    #[boxed]
    pub async fn fetch(
        self: &Arc<Self>,
        fetch: &Fetch,
    ) -> Vec<(TopicPartition, Result<Acquired, Error>)> {
        let until = Instant::now() + fetch.wait;
        self.forget_unused(&fetch.partitions);
        let mut may_receive = true;
        loop {
            let received = self.received.notified();
            let taken = self.take(fetch);
            let is_waiting = taken.is_empty() && self.start_receives(fetch, may_receive, until);
            if !is_waiting || timeout_at(until + RECEIVE_GRACE, received).await.is_err() {
                let encode = |copies: Vec<Copy>| records::encode(&copies);
                return taken.into_iter().map(|(at, it)| (at, it.and_then(encode))).collect();
            }
            may_receive = Instant::now() < until && !self.feeds.node.is_stopping();
        }
    }

    /// Forgets ended leases, and the partitions that the member no longer reads or holds.
    fn forget_unused(&self, partitions: &BTreeSet<TopicPartition>) {
        let now = Instant::now();
        self.slots().retain(|at, slot| {
            slot.leases.retain(|_, (_, until)| now < *until);
            partitions.contains(at)
                || !slot.leases.is_empty()
                || matches!(slot.phase, Phase::Receiving | Phase::Received(..))
        });
    }

    /// Takes the received messages that fit into a response, and records their leases.
    fn take(&self, fetch: &Fetch) -> Taken {
        let (mut slots, mut taken) = (self.slots(), Vec::new());
        let (mut records_left, mut bytes) = (fetch.records_max, 0);
        for at in &fetch.partitions {
            let Some(slot) = slots.get_mut(at) else { continue };
            match std::mem::take(&mut slot.phase) {
                Phase::Failed(error) => taken.push((*at, Err(error))),
                Phase::Received(mut copies, since)
                    if records_left > 0 && bytes < fetch.bytes_max =>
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
                    records_left -= count;
                    taken.push((*at, Ok(copies)));
                }
                phase @ (Phase::Idle | Phase::Receiving | Phase::Received(..)) => {
                    slot.phase = phase
                }
            }
        }
        taken
    }

    /// Returns a time at which a lease that starts now has ended. The queue decides the exact time.
    fn lease_end(&self) -> Instant {
        Instant::now()
            + Duration::from_millis(self.feeds.share_settings(&self.group).lock_ms.into())
    }

    /// Starts the receives of idle partitions. Returns whether any receive is running.
    fn start_receives(self: &Arc<Self>, fetch: &Fetch, may_receive: bool, until: Instant) -> bool {
        let (mut slots, mut is_receiving) = (self.slots(), false);
        let busy = slots.values().filter(|slot| slot.is_busy).count();
        let wait = until.saturating_duration_since(Instant::now()).min(RECEIVE_WAIT_MAX);
        for at in &fetch.partitions {
            let slot = slots.entry(*at).or_default();
            if may_receive && matches!(slot.phase, Phase::Idle) {
                // The busy partitions divide a response, and so do all in case they become busy.
                let sharing = if slot.is_busy { busy } else { fetch.partitions.len() };
                let max = fetch.records_max.div_ceil(sharing).min(MESSAGES_MAX);
                slot.phase = Phase::Receiving;
                self.feeds.node.spawn("share receive", Arc::clone(self).receive(*at, max, wait));
            }
            // A receive may have ended since the partition was examined.
            is_receiving |= !matches!(slot.phase, Phase::Idle);
        }
        is_receiving
    }

    async fn receive(self: Arc<Self>, at: TopicPartition, max: usize, wait: Duration) {
        let received = Box::pin(self.lease(at, max, wait)).await;
        if let Err(error) = &received {
            tracing::debug!(group = ?self.group, ?at, %error, "failed to lease records");
            sleep(FAILURE_DELAY).await;
        }
        let (since, is_busy) = (Instant::now(), received.as_ref().is_ok_and(|it| !it.is_empty()));
        if let Some(slot) = self.slots().get_mut(&at) {
            slot.is_busy = is_busy;
            slot.phase = match received {
                Ok(copies) if is_busy => Phase::Received(copies, since),
                Ok(_) => Phase::Idle,
                Err(error) => Phase::Failed(error),
            };
        }
        self.received.notify_waiters();
        if is_busy {
            sleep(HOLD).await;
            Box::pin(self.return_untaken(at, since)).await;
        }
    }

    /// Returns the messages that have waited for a fetch since `latest` or longer to their queue.
    async fn return_untaken(&self, at: TopicPartition, latest: Instant) {
        let untaken = self.slots().get_mut(&at).and_then(|slot| {
            let Phase::Received(copies, since) = &mut slot.phase else { return None };
            let copies = (*since <= latest).then(|| std::mem::take(copies))?;
            slot.phase = Phase::Idle;
            Some((Arc::clone(&slot.attachment.as_ref()?.1), copies))
        });
        if let Some((consumer, copies)) = untaken {
            let returned = copies.into_iter().map(|it| (it.message.receipt, Action::Return));
            // After a failure, the messages return when their leases end.
            let _ = self.settle(&consumer.queue, returned.collect()).await;
        }
    }

    /// Receives from a partition's queue. Returns the copies by ascending offset.
    async fn lease(
        &self,
        at: TopicPartition,
        max: usize,
        wait: Duration,
    ) -> Result<Vec<Copy>, Error> {
        let (plan, id) = self.feeds.prepare_share(&self.group, at).await?;
        let attachment = self.slots().get_mut(&at).map(|slot| {
            // A reset replaces the queue.
            slot.attachment.take_if(|(known, _)| *known != id);
            let new =
                || (id, Attachment::new(&plan.name, &self.feeds.queues.consumer_id(), 0, false));
            Arc::clone(&slot.attachment.get_or_insert_with(new).1)
        });
        let Some(attachment) = attachment else { return Ok(Vec::new()) };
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
        let bounds =
            (!messages.is_empty()).then(|| self.deleted_offsets(&plan.topic, at.partition));
        let ((log_start, expired_to), mut missed) = (bounds.flatten().unwrap_or_default(), 0);
        for message in messages {
            match records::offset_of(&message, &plan.topic, at.partition) {
                // A message that somebody has sent to the queue has no offset to be delivered at.
                None => omitted.push((message.receipt, Action::Reject)),
                // As in Kafka, a record that has left its topic is not delivered.
                Some(offset) if offset < log_start && !records::is_redriven(&message) => {
                    missed += u64::from(offset < expired_to);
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
        if self.settle(&plan.name, omitted).await.is_ok() {
            self.feeds.node.discards.record(Reason::Overtaken, &plan.topic, missed);
        }
        Ok(copies)
    }

    /// Returns a partition's log start offset and the end of its expired records, if this node has a
    /// replica. One that is behind has only lower offsets.
    fn deleted_offsets(&self, topic: &str, partition: u32) -> Option<(u64, u64)> {
        let location = self.feeds.node.catalog.locate(topic, partition).ok()?;
        let (view, space) = self.feeds.node.raft.shard(location.shard)?.view();
        let state = read::partition(view.as_ref(), space, location.partition).ok()??;
        state.is_live().then_some((state.log_start_offset.0, state.expired_to))
    }

    /// Applies a member's decisions on records of one partition, whose offsets must not overlap.
    ///
    /// # Errors
    /// The member does not hold one of the records, or the queue's shard is unavailable.
    #[boxed]
    pub async fn acknowledge(
        &self,
        at: TopicPartition,
        all: &[Acknowledgement],
    ) -> Result<(), Error> {
        let Some((queue, settlements)) = self.settlements(at, all)? else { return Ok(()) };
        let until = self.lease_end();
        let settled = self.settle(&queue, settlements).await;
        // After a failure that may pass, the client can repeat its request.
        if settled.as_ref().is_err_and(|it| it.is_retryable() || it.kind == Kind::Unknown) {
            return settled;
        }
        if let Some(Slot { leases, .. }) = self.slots().get_mut(&at) {
            for (offsets, outcome) in all {
                if *outcome == Outcome::Renew {
                    leases.range_mut(offsets.clone()).for_each(|(_, lease)| lease.1 = until);
                } else {
                    // A concurrent fetch may have got a released record again, with a later lease.
                    leases.extract_if(offsets.clone(), |_, lease| lease.1 <= until).for_each(drop);
                }
            }
        }
        settled
    }

    /// Returns the queue, and the action for each receipt; `None` if there are none.
    fn settlements(
        &self,
        at: TopicPartition,
        all: &[Acknowledgement],
    ) -> Result<Option<(String, Vec<(String, Action)>)>, Error> {
        let (settings, slots) = (self.feeds.share_settings(&self.group), self.slots());
        let (slot, mut settlements) = (slots.get(&at), Vec::new());
        for (offsets, outcome) in all {
            let action = match outcome {
                Outcome::Gap | Outcome::Accept => Action::Acknowledge,
                Outcome::Release => Action::Release { delay_ms: Some(0), failed: false },
                Outcome::Reject => Action::Reject,
                Outcome::Renew if settings.may_renew => {
                    Action::Extend { lease_ms: settings.lock_ms.into() }
                }
                Outcome::Renew => {
                    let detail = "the group's config share.renew.acknowledge.enable is false";
                    return Err(Error::new(Kind::Conflict, Code::UNSUPPORTED, detail));
                }
            };
            let (before, first, last) = (settlements.len(), *offsets.start(), *offsets.end());
            let held = slot.into_iter().flat_map(|it| it.leases.range(offsets.clone()));
            settlements.extend(held.map(|(_, (receipt, _))| (receipt.clone(), action)));
            if *outcome != Outcome::Gap && (settlements.len() - before) as u64 <= last - first {
                let detail = format!(
                    "the member does not hold all records at offsets {first} to {last}: their locks \
                     may have expired, so process them within share.record.lock.duration.ms"
                );
                return Err(Error::new(Kind::Conflict, Code::INVALID_RECEIPT, detail));
            }
        }
        let queue = slot.and_then(|it| Some(it.attachment.as_ref()?.1.queue.clone()));
        Ok(queue.filter(|_| !settlements.is_empty()).map(|queue| (queue, settlements)))
    }

    /// Settles leases, and returns the first failure.
    async fn settle(&self, queue: &str, mut all: Vec<(String, Action)>) -> Result<(), Error> {
        let mut calls = Vec::new();
        while !all.is_empty() {
            let some = all.drain(..all.len().min(MESSAGES_MAX));
            let some = some.map(|(receipt, action)| Settle { receipt, action, cause: None });
            calls.push(Box::pin(self.feeds.queues.settle(queue, some.collect())));
        }
        try_join_all(calls).await?.into_iter().flatten().try_for_each(|it| it.map(drop))
    }

    /// Releases the member's records. Those that it was sent have used a delivery.
    #[boxed]
    pub async fn close(&self) {
        let partitions = Vec::from_iter(self.slots().keys().copied());
        join_all(partitions.into_iter().map(|at| self.return_untaken(at, Instant::now()))).await;
        let slots = std::mem::take(&mut *self.slots());
        let attached = Vec::from_iter(slots.into_values().filter_map(|slot| slot.attachment));
        let departure = Departure::closed(Some(0), false);
        // After a failure, this node's heartbeats detach the consumer.
        join_all(attached.iter().map(|(_, it)| self.feeds.queues.detach(it, departure, false)))
            .await;
    }
}

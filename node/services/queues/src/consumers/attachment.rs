//! A connected consumer, as the node that serves its connection knows it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_lock::{Mutex, MutexGuard};
use kontiki_shards::Node;
use kontiki_shards::PartitionLocation;
use kontiki_state::catalog::Topic;
use kontiki_storage::id::ShardId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::credit::CreditState;

/// How long after sending a successful heartbeat a node relies on its consumers being attached.
/// Shorter than the time after which a leader detaches them.
pub(super) const CONFIRMED_FOR: Duration = Duration::from_millis(2_400);

/// A consumer that stays attached to a queue while its connection lasts. It is attached by its
/// first use. If it is dropped without a detach, the node's next heartbeat detaches it.
#[derive(Debug)]
pub struct Attachment {
    /// The queue's name.
    pub queue: String,
    /// The consumer id.
    pub id: String,
    /// Consumers of a higher priority are served first.
    pub priority: i32,
    pub(crate) is_exclusive: bool,
    /// Held during a receive or an attach, so that an attach reports all received leases.
    pub(super) turn: tokio::sync::Mutex<()>,
    state: Mutex<AttachmentState>,
    credit: Mutex<CreditState>,
    is_listed: AtomicBool,
    deletion: Notify,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The consumer is not known to have a row.
    #[default]
    Unstored,
    /// The consumer had a row when a request was sent at this time.
    Stored(Instant),
    Detached,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct AttachmentState {
    pub(super) phase: Phase,
    /// The queue, from the first request on.
    pub(super) location: Option<PartitionLocation>,
    /// 0 until the first request, and again after the leader has detached the consumer.
    pub(super) key: u64,
    pub(super) epoch: u32,
    /// One more than the number of the last lease that was received.
    pub(super) unseen_from: u64,
    /// Whether the leader may have granted leases that were not received, or detached the consumer.
    pub(super) is_in_doubt: bool,
    /// Whether a leader has known the consumer only in memory, so that not all its leases name it.
    /// A leader of 0.3.0 does that while it postpones the adoption of an old queue with leases.
    pub(super) was_in_memory: bool,
}

impl AttachmentState {
    pub(super) fn is_stored(&self) -> bool {
        matches!(self.phase, Phase::Stored(_))
    }

    /// Whether no leader can have detached the consumer.
    pub(super) fn is_confirmed(&self) -> bool {
        !self.is_in_doubt && matches!(self.phase, Phase::Stored(at) if at.elapsed() < CONFIRMED_FOR)
    }
}

impl Attachment {
    /// Creates a consumer of `queue`. An exclusive one excludes all others.
    pub fn new(queue: &str, id: &str, priority: i32, is_exclusive: bool) -> Arc<Self> {
        let (turn, state, credit, is_listed, deletion) = Default::default();
        let (queue, id) = (queue.into(), id.into());
        Arc::new(Self {
            queue,
            id,
            priority,
            is_exclusive,
            turn,
            state,
            credit,
            is_listed,
            deletion,
        })
    }

    /// Completes when the queue seems to be deleted. This is a hint for a consumer that is not
    /// receiving, whose next heartbeat then gets the error. Cancel safe.
    pub async fn queue_deleted(&self) {
        self.deletion.notified().await;
    }

    /// Returns the key by which the consumer's leases name it; 0 before its first request.
    pub fn key(&self) -> u64 {
        self.state().key
    }

    /// Marks the consumer as listed among its queue's clients. Only the first call returns true.
    pub fn mark_listed(&self) -> bool {
        !self.is_listed.swap(true, Ordering::Relaxed)
    }

    /// Whether the consumer has a row, so that its detach also releases its messages.
    pub fn is_stored(&self) -> bool {
        self.state().is_stored()
    }

    /// Gives up the messages that the leader has leased for the next receive. Call it when earlier
    /// ones are returned undelivered, so that they are not overtaken.
    pub fn discard_unseen(&self) {
        self.credit().cancel();
    }

    /// Sets the credit of the next or pending [standing](crate::Receive::is_standing) receive. The
    /// leader may already have used credit that this withdraws.
    pub fn set_credit(&self, credit: u32) {
        self.credit().set_credit(credit);
    }

    pub(crate) fn credit(&self) -> MutexGuard<'_, CreditState> {
        self.credit.lock()
    }

    /// Makes the next request return the leases of a canceled receive. True if there was one.
    pub(super) fn doubt_unseen(&self) -> bool {
        let has_unseen = std::mem::take(&mut self.credit().has_unseen);
        self.state().is_in_doubt |= has_unseen;
        has_unseen
    }

    /// Whether a detach was attempted.
    pub fn is_detached(&self) -> bool {
        self.state().phase == Phase::Detached
    }

    pub(super) fn state(&self) -> MutexGuard<'_, AttachmentState> {
        self.state.lock()
    }
}

type ByShard = BTreeMap<ShardId, BTreeMap<u64, Weak<Attachment>>>;

/// The connected consumers of this process, by shard and key.
#[derive(Debug)]
pub(crate) struct Attachments {
    /// Identifies this process, so that the consumers of an earlier one on this node expire.
    pub(super) gateway: u64,
    all: Mutex<ByShard>,
    /// Whether a consumer has received messages since the last heartbeat.
    pub(super) is_delivering: AtomicBool,
    /// Notified when that becomes true.
    pub(super) first_delivery: Notify,
}

impl Attachments {
    pub(crate) fn new(random: [u8; 16]) -> Self {
        let (all, is_delivering, first_delivery) = Default::default();
        Self { gateway: random_key(random), all, is_delivering, first_delivery }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ByShard> {
        self.all.lock()
    }

    pub(super) fn remove(&self, key: u64) {
        self.lock().values_mut().for_each(|all| drop(all.remove(&key)));
    }

    pub(super) fn contains(&self, key: u64) -> bool {
        self.lock().values().any(|all| all.contains_key(&key))
    }

    pub(super) fn consumers(&self) -> Vec<Arc<Attachment>> {
        self.lock().values().flat_map(BTreeMap::values).filter_map(Weak::upgrade).collect()
    }

    /// Wakes the consumers whose queues are deleted.
    pub(super) fn notify_deleted(&self, node: &Node) {
        for consumer in self.consumers() {
            let Some(location) = consumer.state().location else { continue };
            if !node.catalog.read(|it| it.topic(location.topic).is_some_and(Topic::is_active)) {
                consumer.deletion.notify_one();
            }
        }
    }

    /// Lists each consumer under the shard that hosts its queue now.
    pub(super) fn follow_moves(&self, node: &Node) {
        let mut listed = Vec::new();
        for (shard, all) in self.lock().iter() {
            listed.extend(all.iter().filter_map(|(key, it)| Some((*shard, *key, it.upgrade()?))));
        }
        for (shard, key, consumer) in listed {
            let Some(location) = consumer.state().location else { continue };
            let host = node.shard_of(location.partition, shard);
            if host != shard {
                let mut all = self.lock();
                let moved = all.get_mut(&shard).and_then(|all| all.remove_entry(&key));
                all.entry(host).or_default().extend(moved);
            }
        }
    }
}

/// Returns a key for a connected consumer. It is odd, unlike 0 and the keys of polling consumers.
pub(super) fn random_key(random: [u8; 16]) -> u64 {
    (u64::from_be_bytes(*random.last_chunk().expect("there are 16 bytes")) << 1) | 1
}

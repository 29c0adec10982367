//! The registries of all queues that this node leads.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kontiki_lock::{Mutex, MutexGuard};
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::consumers::registry::ConsumerRegistry;

/// The queues that the cleanup task should check next.
#[derive(Debug, Default)]
struct Woken {
    queues: Mutex<BTreeSet<PartitionId>>,
    /// Notified for a queue with `expires_ms`, which may be shorter than the task's interval.
    expiring: Notify,
}

/// One queue's consumer state, shared between the task that serves its receives and the cleanup
/// task.
#[derive(Debug)]
pub struct ConsumerTracker {
    /// The id of the queue's shard.
    shard: AtomicU32,
    queue: PartitionId,
    woken: Arc<Woken>,
    watched: AtomicBool,
    expires: AtomicBool,
    registry: Mutex<ConsumerRegistry>,
}

impl ConsumerTracker {
    /// Returns the queue's shard.
    pub fn shard(&self) -> ShardId {
        ShardId(self.shard.load(Ordering::Relaxed))
    }

    /// Locks the queue's consumer state. Resets it first if it is from a Raft term before `term`.
    pub fn lock_term(&self, term: u64) -> MutexGuard<'_, ConsumerRegistry> {
        let mut registry = self.lock();
        if registry.term < term {
            *registry = ConsumerRegistry::new(term, Instant::now());
        }
        registry
    }

    /// Locks the consumer state, even if it is from an earlier Raft term.
    pub fn lock(&self) -> MutexGuard<'_, ConsumerRegistry> {
        self.registry.lock()
    }

    /// Applies the queue's current settings. If the rules for consumers changed, requests a check
    /// of the consumers.
    pub fn apply_settings(&self, registry: &mut ConsumerRegistry, settings: &QueueSettings) {
        let before = registry.rules;
        registry.apply_settings(settings);
        self.watched.store(registry.rules.watched(), Ordering::Relaxed);
        self.expires.store(registry.rules.expires.is_some(), Ordering::Relaxed);
        if registry.rules != before {
            self.wake();
        }
    }

    /// Whether the queue's settings need the background task to check its consumers.
    pub fn is_watched(&self) -> bool {
        self.watched.load(Ordering::Relaxed)
    }

    /// Asks the cleanup task to check this queue's consumers. Needed when the first consumer
    /// arrives, and when one leaves.
    pub fn wake(&self) {
        if self.is_watched() {
            self.woken.queues.lock().insert(self.queue);
        }
        if self.expires.load(Ordering::Relaxed) {
            self.woken.expiring.notify_one();
        }
    }
}

/// The consumer state of each queue that this node leads, and the set of queues that the cleanup
/// task should check next.
#[derive(Debug, Default)]
pub struct Consumers(Mutex<HashMap<PartitionId, Arc<ConsumerTracker>>>, Arc<Woken>);

impl Consumers {
    /// Returns the object that tracks a queue's consumers, creating it if necessary.
    pub fn get_or_create(
        &self,
        queue: PartitionId,
        shard: ShardId,
        term: u64,
    ) -> Arc<ConsumerTracker> {
        let mut all = self.0.lock();
        let tracker = all.entry(queue).or_insert_with(|| {
            let registry = Mutex::new(ConsumerRegistry::new(term, Instant::now()));
            let woken = Arc::clone(&self.1);
            Arc::new(ConsumerTracker {
                shard: AtomicU32::new(shard.0),
                queue,
                woken,
                watched: AtomicBool::new(false),
                expires: AtomicBool::new(false),
                registry,
            })
        });
        // The terms of different shards are not comparable.
        if tracker.shard() != shard {
            tracker.shard.store(shard.0, Ordering::Relaxed);
            *tracker.lock() = ConsumerRegistry::new(term, Instant::now());
        }
        Arc::clone(tracker)
    }

    /// Forgets a queue's consumers as an election on `shard` would.
    pub fn reset(&self, shard: ShardId, queue: PartitionId) {
        if let Some(tracker) = self.tracker_on(shard, queue) {
            let mut registry = tracker.lock();
            *registry = ConsumerRegistry::new(registry.term, Instant::now());
        }
    }

    /// Returns the object that tracks a queue's consumers, if there is one.
    pub fn tracker(&self, queue: PartitionId) -> Option<Arc<ConsumerTracker>> {
        self.0.lock().get(&queue).cloned()
    }

    /// Like [`tracker`](Self::tracker), unless it belongs to another shard because of a move.
    pub fn tracker_on(&self, shard: ShardId, queue: PartitionId) -> Option<Arc<ConsumerTracker>> {
        self.tracker(queue).filter(|tracker| tracker.shard() == shard)
    }

    /// Returns the queues that [requested a consumer check](ConsumerTracker::wake) since the last
    /// call.
    pub fn take_woken(&self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut *self.1.queues.lock())
    }

    /// Waits until a queue with `expires_ms` has requested a check.
    pub async fn expiring_woken(&self) {
        self.1.expiring.notified().await;
    }

    /// Frees the consumer state of queues that another node leads or that no longer need it. Also
    /// evicts timed-out consumers from the queues that have no periodic check.
    pub fn prune(&self, leads: impl Fn(ShardId) -> bool) {
        let now = Instant::now();
        let mut all = self.0.lock();
        all.retain(|_, one| {
            // If the tracker has another reference, the task that serves the queue's receive
            // requests still uses it.
            let last_used = Arc::strong_count(one) > 1;
            if !last_used && !leads(one.shard()) {
                return false;
            }
            if one.is_watched() {
                return true;
            }
            let Some(mut registry) = one.registry.try_lock() else { return true };
            registry.evict(now);
            last_used || !registry.is_disposable()
        });
    }

    /// Returns all queues whose consumers are tracked.
    pub fn queues(&self) -> Vec<PartitionId> {
        self.0.lock().keys().copied().collect()
    }

    /// Forgets the consumers of a deleted queue.
    pub fn remove(&self, queue: PartitionId) {
        self.0.lock().remove(&queue);
    }
}

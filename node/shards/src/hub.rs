//! Wakes tasks that wait for a partition to change. Notifications are only hints: waiters also
//! recheck periodically.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use kontiki_lock::{Mutex, MutexGuard};
use kontiki_storage::id::PartitionId;
use tokio::sync::Notify;

/// The number of locks that the partitions are spread over.
const STRIPES: usize = 16;

type Waiters = HashMap<PartitionId, BTreeMap<u64, Arc<Notify>>>;

/// Waiters by partition. Uses about 100 bytes for each waiter and partition; callers limit the
/// number of waiters.
#[derive(Debug, Default)]
pub struct ChangeHub {
    stripes: [Mutex<Waiters>; STRIPES],
    waiting: AtomicUsize,
    next: AtomicU64,
}

impl ChangeHub {
    fn stripe(&self, partition: PartitionId) -> MutexGuard<'_, Waiters> {
        let stripe = &self.stripes[(partition.0 % STRIPES as u64) as usize];
        stripe.lock()
    }

    /// Subscribes to all later changes of these partitions.
    pub fn watch(self: &Arc<Self>, partitions: Vec<PartitionId>) -> PartitionWatch {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let notify = Arc::new(Notify::new());
        self.waiting.fetch_add(1, Ordering::SeqCst);
        for partition in &partitions {
            self.stripe(*partition).entry(*partition).or_default().insert(id, Arc::clone(&notify));
        }
        PartitionWatch { hub: Arc::clone(self), id, notify, partitions }
    }

    /// Wakes the waiters of a partition that was appended to, truncated or deleted.
    pub fn changed(&self, partition: PartitionId) {
        if self.waiting.load(Ordering::SeqCst) == 0 {
            return;
        }
        for notify in self.stripe(partition).get(&partition).into_iter().flat_map(BTreeMap::values)
        {
            notify.notify_one();
        }
    }

    /// Wakes all waiters, for example after a snapshot is installed or a leader changes.
    pub fn all_changed(&self) {
        for stripe in &self.stripes {
            let stripe = stripe.lock();
            for notify in stripe.values().flat_map(BTreeMap::values) {
                notify.notify_one();
            }
        }
    }
}

/// A subscription to partition changes. Unregistered on drop.
#[derive(Debug)]
pub struct PartitionWatch {
    hub: Arc<ChangeHub>,
    id: u64,
    notify: Arc<Notify>,
    partitions: Vec<PartitionId>,
}

impl PartitionWatch {
    /// Waits for a change since the watch was created, or since this last returned.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for PartitionWatch {
    fn drop(&mut self) {
        for partition in &self.partitions {
            let mut stripe = self.hub.stripe(*partition);
            if let Some(waiters) = stripe.get_mut(partition) {
                waiters.remove(&self.id);
                if waiters.is_empty() {
                    stripe.remove(partition);
                }
            }
        }
        self.hub.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_change_between_watching_and_waiting_is_not_lost() {
        let hub = Arc::new(ChangeHub::default());
        let watch = hub.watch(vec![PartitionId(1), PartitionId(2)]);
        hub.changed(PartitionId(2));
        watch.changed().await;
        hub.all_changed();
        watch.changed().await;
    }

    #[test]
    fn dropped_watches_are_unregistered() {
        let hub = Arc::new(ChangeHub::default());
        let (first, second) = (hub.watch(vec![PartitionId(1)]), hub.watch(vec![PartitionId(1)]));
        assert_eq!(hub.stripe(PartitionId(1))[&PartitionId(1)].len(), 2);
        drop(first);
        assert_eq!(hub.stripe(PartitionId(1))[&PartitionId(1)].len(), 1);
        drop(second);
        assert!(hub.stripe(PartitionId(1)).is_empty());
        assert_eq!(hub.waiting.load(Ordering::SeqCst), 0);
    }
}

//! Bytes sent to and received from each queue through this node. Message counts are in the queue's
//! replicated totals.
//!
//! Memory: about 100 bytes per queue with traffic; `cleanup` removes the entries of deleted queues
//! within seconds.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use kontiki_storage::id::TopicId;

/// Bytes in and bytes out.
#[derive(Debug, Default)]
struct Bytes([AtomicU64; 2]);

#[derive(Debug, Default)]
pub(crate) struct Traffic(RwLock<HashMap<TopicId, Arc<Bytes>>>);

impl Traffic {
    pub(crate) fn came(&self, queue: TopicId, bytes: usize) {
        self.of(queue).0[0].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn went(&self, queue: TopicId, bytes: usize) {
        self.of(queue).0[1].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn of(&self, queue: TopicId) -> Arc<Bytes> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&queue).cloned();
        known.unwrap_or_else(|| {
            let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(all.entry(queue).or_default())
        })
    }

    /// Removes the counters of queues that no longer exist.
    pub(crate) fn retain(&self, is_there: impl Fn(TopicId) -> bool) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).retain(|queue, _| is_there(*queue));
    }

    /// Returns bytes in and bytes out for each existing queue.
    pub(crate) fn all(&self, is_there: impl Fn(TopicId) -> bool) -> Vec<(TopicId, [u64; 2])> {
        self.retain(is_there);
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let bytes = |bytes: &Bytes| bytes.0.each_ref().map(|count| count.load(Ordering::Relaxed));
        all.iter().map(|(queue, counts)| (*queue, bytes(counts))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_add_up_and_those_of_deleted_queues_are_forgotten() {
        let traffic = Traffic::default();
        traffic.came(TopicId(1), 10);
        traffic.came(TopicId(1), 5);
        traffic.went(TopicId(1), 3);
        traffic.went(TopicId(2), 1);
        assert_eq!(traffic.all(|queue| queue != TopicId(2)), [(TopicId(1), [15, 3])]);
        assert_eq!(traffic.all(|_| true).len(), 1);
    }
}

//! Bytes sent to and received from each queue through this node. Message counts are in the queue's
//! replicated totals.
//!
//! Memory: about 100 bytes per queue with traffic; `cleanup` removes the entries of deleted queues
//! within seconds.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_storage::id::TopicId;
use parking_lot::RwLock;

/// Bytes in and bytes out.
#[derive(Debug, Default)]
struct ByteCounters([AtomicU64; 2]);

#[derive(Debug, Default)]
pub(crate) struct Traffic(RwLock<HashMap<TopicId, Arc<ByteCounters>>>);

impl Traffic {
    pub(crate) fn add_in(&self, queue: TopicId, bytes: usize) {
        self.of(queue).0[0].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn add_out(&self, queue: TopicId, bytes: usize) {
        self.of(queue).0[1].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn of(&self, queue: TopicId) -> Arc<ByteCounters> {
        let known = self.0.read().get(&queue).cloned();
        known.unwrap_or_else(|| {
            let mut all = self.0.write();
            Arc::clone(all.entry(queue).or_default())
        })
    }

    /// Removes the counters of queues that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(TopicId) -> bool) {
        self.0.write().retain(|queue, _| exists(*queue));
    }

    /// Returns bytes in and bytes out for each existing queue.
    pub(crate) fn all(&self, exists: impl Fn(TopicId) -> bool) -> Vec<(TopicId, [u64; 2])> {
        self.retain(exists);
        let all = self.0.read();
        let bytes =
            |bytes: &ByteCounters| bytes.0.each_ref().map(|count| count.load(Ordering::Relaxed));
        all.iter().map(|(queue, counts)| (*queue, bytes(counts))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_accumulate_and_deleted_queues_are_removed() {
        let traffic = Traffic::default();
        traffic.add_in(TopicId(1), 10);
        traffic.add_in(TopicId(1), 5);
        traffic.add_out(TopicId(1), 3);
        traffic.add_out(TopicId(2), 1);
        assert_eq!(traffic.all(|queue| queue != TopicId(2)), [(TopicId(1), [15, 3])]);
        assert_eq!(traffic.all(|_| true).len(), 1);
    }
}

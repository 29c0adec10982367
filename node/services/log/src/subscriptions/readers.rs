//! How far durable subscriptions have read, in the partitions that this node leads. Their stored
//! positions follow later, and a record that expires in between is no loss.
//!
//! Memory: about 100 bytes for each partition of a subscription that is being read.

use std::collections::BTreeMap;

use kontiki_state::partition::{ExpiredRange, PartitionState, Position, PositionKey};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::Log;

/// A reader that has missed this many long polls has stopped, or its buffer is full.
const POLLS_MISSED_MAX: u32 = 2;

#[derive(Debug, Clone, Copy)]
struct Reader {
    next: u64,
    skipped: ExpiredRange,
    until: Instant,
}

type Stripe = BTreeMap<PositionKey, Reader>;

/// Several separately locked maps, so that reads rarely wait for each other.
#[derive(Debug, Default)]
pub(crate) struct Readers([Mutex<Stripe>; 32]);

impl Readers {
    fn lock(&self, key: PositionKey) -> MutexGuard<'_, Stripe> {
        let byte = (key.partition.0 ^ key.subscription.0.rotate_left(2)).to_le_bytes()[0];
        self.0[usize::from(byte) % self.0.len()].lock()
    }

    pub(super) fn forget_stopped(&self) {
        let now = Instant::now();
        for stripe in &self.0 {
            stripe.lock().retain(|_, it| now < it.until);
        }
    }

    fn running(&self, key: PositionKey) -> Option<Reader> {
        self.lock(key).get(&key).copied().filter(|reader| Instant::now() < reader.until)
    }

    /// Returns the expired tombstones that a subscription awaits.
    pub(super) fn missed_tombstones(
        &self,
        key: PositionKey,
        position: &Position,
        state: &PartitionState,
    ) -> u64 {
        let next = self.running(key).map_or(0, |reader| reader.next).max(position.offset.0);
        state.removed_tombstones().missed_by(next, position.committed_ms)
    }
}

impl Log {
    /// Notes that a durable subscription has read the offsets below `next`, except the `skipped`
    /// ones. Call it on the partition's leader.
    pub fn note_reader(&self, key: PositionKey, next: u64, skipped: ExpiredRange) {
        let until = Instant::now() + self.node.reads.recheck_interval() * POLLS_MISSED_MAX;
        let mut readers = self.readers.lock(key);
        let reader =
            readers.entry(key).or_insert(Reader { next, skipped: ExpiredRange::default(), until });
        (reader.next, reader.until) = (next, until);
        reader.skipped.add(skipped.start, skipped.end, 0);
    }

    /// Returns the number of offsets that retention has deleted before a durable subscription read
    /// them, including those that its position has not passed yet.
    pub fn missed_records(
        &self,
        key: PositionKey,
        position: &Position,
        state: &PartitionState,
    ) -> u64 {
        let reader = self.readers.running(key).map(|it| (it.next, it.skipped));
        let ((next, skipped), stored) = (reader.unwrap_or_default(), position.offset.0);
        let unread = state.expired_to.saturating_sub(next.max(stored));
        position.missed + skipped.overlap(stored, next) + unread
    }
}

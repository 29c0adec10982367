//! A payload store on a disk of limited capacity. Rows take no space.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_raft::mutant::{self, Mutant};
use kontiki_storage::Error;
use kontiki_storage::id::{SegmentId, ShardId};
use kontiki_storage::memory::MemoryPayloads;
use kontiki_storage::payload::{
    PayloadLocation, PayloadStats, Payloads, PinBarrier, SegmentInfo, SegmentPin,
};

pub(super) struct BoundedPayloads {
    pub(super) store: Arc<MemoryPayloads>,
    /// The size of the disk in bytes; `u64::MAX` if it is unlimited.
    pub(super) capacity: Arc<AtomicU64>,
}

impl Payloads for BoundedPayloads {
    fn append(&self, shard: ShardId, payloads: &[Bytes]) -> Result<Vec<PayloadLocation>, Error> {
        let free = self.stats().free_bytes;
        let needed = payloads.iter().map(|payload| payload.len() as u64).sum();
        if needed > free {
            return Err(Error::Full { op: "appending payloads", free, limit: needed });
        }
        self.store.append(shard, payloads)
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), Error>> {
        self.store.sync()
    }

    fn read(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        self.store.read(location)
    }

    fn read_cached(&self, location: PayloadLocation) -> Option<Bytes> {
        if mutant::is(Mutant::ReadOnRuntime) {
            return self.store.read(location).ok();
        }
        self.store.read_cached(location)
    }

    fn load(&self, locations: Vec<PayloadLocation>) -> BoxFuture<'_, Vec<Result<Bytes, Error>>> {
        self.store.load(locations)
    }

    fn pin(&self) -> SegmentPin {
        self.store.pin()
    }

    fn pin_barrier(&self) -> PinBarrier {
        self.store.pin_barrier()
    }

    fn erase(&self, segment: SegmentId, end: u64, live: &[PayloadLocation]) -> Result<u64, Error> {
        self.store.erase(segment, end, live)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.store.segments()
    }

    fn remove(&self, segment: SegmentId) -> Result<bool, Error> {
        self.store.remove(segment)
    }

    fn poison_reason(&self) -> Option<String> {
        self.store.poison_reason()
    }

    fn stats(&self) -> PayloadStats {
        let (stats, total_bytes) = (self.store.stats(), self.capacity.load(Ordering::Relaxed));
        if total_bytes == u64::MAX {
            return stats;
        }
        let free_bytes = stats.free_bytes.min(total_bytes.saturating_sub(stats.disk_bytes));
        PayloadStats { free_bytes, total_bytes, ..stats }
    }
}

//! Measures the space of a file system.

use std::fs::File;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A measurement is reused for this long, if it found at least [`AMPLE_BYTES`] free.
const REUSE: Duration = Duration::from_millis(20);

/// Far more than a node can write within [`REUSE`].
const AMPLE_BYTES: u64 = 4 << 30;

/// The space of a file system, without the blocks reserved for root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes.
    pub free: u64,
    /// Free and used bytes.
    pub total: u64,
}

impl DiskSpace {
    /// Measures the file system of `file`.
    pub fn of(file: &File) -> io::Result<Self> {
        let stat = rustix::fs::fstatvfs(file)?;
        let total = stat.f_blocks.saturating_sub(stat.f_bfree.saturating_sub(stat.f_bavail));
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Self { free: bytes(stat.f_bavail), total: bytes(total) })
    }
}

/// Saves the system call with which every write would check a disk that is far from full.
#[derive(Debug, Default)]
pub struct SpaceCache(Mutex<Option<(Instant, DiskSpace)>>);

impl SpaceCache {
    /// Returns a recent measurement of ample space, or else the result of `measure`.
    pub fn get<E>(&self, measure: impl FnOnce() -> Result<DiskSpace, E>) -> Result<DiskSpace, E> {
        let now = Instant::now();
        if let Some((_, space)) = self.0.lock().filter(|(at, _)| now < *at + REUSE) {
            return Ok(space);
        }
        let space = measure()?;
        *self.0.lock() = (space.free >= AMPLE_BYTES).then_some((now, space));
        Ok(space)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_measurement_of_ample_space_is_reused() {
        let cache = SpaceCache::default();
        let free = |free| cache.get(|| Ok::<_, ()>(DiskSpace { free, total: 0 })).unwrap().free;
        assert_eq!([free(AMPLE_BYTES - 1), free(0)], [AMPLE_BYTES - 1, 0]);
        assert_eq!([free(AMPLE_BYTES), free(0)], [AMPLE_BYTES, AMPLE_BYTES]);
        tokio::time::advance(REUSE).await;
        assert_eq!(free(0), 0);
    }
}

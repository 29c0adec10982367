//! The limits on the size of a unit of work.

use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_queues::NewMessage;

use crate::unit::{UNIT_BYTES_MAX, UnitWrite};

/// Maximum number of message copies, settlements and offsets in a unit of work.
const ITEMS_MAX: usize = 200_000;
/// Maximum number of offsets in a unit of work. A shard reads each one through its write batch, in
/// time that grows with the square of their number.
const OFFSETS_MAX: usize = 10_000;
/// Maximum number of shard writes in a unit of work. Each is a row while the unit is staged.
const SHARD_WRITES_MAX: usize = 4_096;
/// The rate at which a large unit is expected to be staged, in bytes per millisecond.
const STAGED_BYTES_PER_MS: usize = 4 << 10;

/// The size of the writes that are planned so far.
#[derive(Debug, Default)]
pub(super) struct UnitSize {
    /// A feed limits the bytes of its units itself, and cannot split a record that is larger.
    is_feed: bool,
    /// The limit on the bytes of a [buffered](crate::unit::Unit::is_buffered) unit.
    staged_bytes_max: Option<usize>,
    bytes: usize,
    items: usize,
    offsets: usize,
    shard_writes: usize,
}

impl UnitSize {
    /// Returns the size before any of `writes` is planned.
    pub(super) fn before(writes: &[UnitWrite], staged_bytes_max: Option<usize>) -> Self {
        let is_feed = writes.iter().any(|write| matches!(write, UnitWrite::Position { .. }));
        Self { is_feed, staged_bytes_max, ..Self::default() }
    }

    /// Counts message copies, settlements or offsets, whose total size is `bytes`.
    pub(super) fn add(&mut self, items: usize, bytes: usize) -> Result<(), Error> {
        self.items = self.items.saturating_add(items);
        self.bytes = self.bytes.saturating_add(bytes);
        let bytes = "bytes (each copy of a message counts, with about 230 bytes of overhead)";
        if let Some(limit) = self.staged_bytes_max {
            let bytes =
                "bytes (broker.transactions.staged_bytes_max; each copy of a message counts)";
            check(self.bytes, limit, bytes)?;
        } else if !self.is_feed {
            check(self.bytes, UNIT_BYTES_MAX, bytes)?;
        }
        check(self.items, ITEMS_MAX, "message copies, settlements and offsets")
    }

    /// Estimates the memory that the writes need. Even the copy of an empty message needs some.
    pub(super) fn memory(&self) -> usize {
        let encoded = if self.is_large() { UNIT_BYTES_MAX } else { self.bytes };
        encoded + self.items * size_of::<NewMessage>()
    }

    /// Whether the unit's batches are too large to be in memory together.
    pub(super) fn is_large(&self) -> bool {
        self.staged_bytes_max.is_some() && self.bytes > UNIT_BYTES_MAX
    }

    /// Returns the time that a large unit gets in addition to the default timeout.
    pub(super) fn extra_time(&self) -> Duration {
        let bytes = if self.is_large() { self.bytes } else { 0 };
        Duration::from_millis((bytes / STAGED_BYTES_PER_MS) as u64)
    }

    /// Counts offsets toward their own limit, in addition to [`add`](Self::add).
    pub(super) fn add_offsets(&mut self, count: usize) -> Result<(), Error> {
        self.offsets = self.offsets.saturating_add(count);
        check(self.offsets, OFFSETS_MAX, "offsets")
    }

    pub(super) fn add_shard_write(&mut self) -> Result<(), Error> {
        self.shard_writes += 1;
        let writes = "batches, settle writes and offset writes (a message with a deduplication id \
                      is one batch for each topic or stream that it reaches)";
        check(self.shard_writes, SHARD_WRITES_MAX, writes)
    }
}

fn check(count: usize, limit: usize, subject: &str) -> Result<(), Error> {
    if count <= limit {
        return Ok(());
    }
    let detail = format!(
        "the unit of work exceeds the limit of {limit} {subject}: split it into smaller units"
    );
    Err(Error::new(Kind::Invalid, Code::UNIT_TOO_LARGE, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_unit_gets_more_time_but_no_more_memory() {
        let mut size = UnitSize::before(&[], Some(1 << 30));
        size.add(0, UNIT_BYTES_MAX).unwrap();
        assert_eq!((size.memory(), size.extra_time()), (UNIT_BYTES_MAX, Duration::ZERO));
        size.add(0, (1 << 30) - UNIT_BYTES_MAX).unwrap();
        assert_eq!((size.memory(), size.extra_time().as_secs()), (UNIT_BYTES_MAX, 262));
        assert!(size.add(0, 1).unwrap_err().detail.contains("staged_bytes_max"));
    }

    #[test]
    fn each_limit_can_be_reached_but_not_exceeded() {
        let full = || {
            let mut size = UnitSize::default();
            size.add(ITEMS_MAX, UNIT_BYTES_MAX).unwrap();
            size.add_offsets(OFFSETS_MAX).unwrap();
            (0..SHARD_WRITES_MAX).try_for_each(|_| size.add_shard_write()).unwrap();
            size
        };
        for (result, limit) in [
            (full().add(0, 1), "33554432 bytes"),
            (full().add(1, 0), "200000 message copies"),
            (full().add_offsets(1), "10000 offsets"),
            (full().add_shard_write(), "4096 batches"),
            (full().add_shard_write(), "deduplication id"),
        ] {
            let error = result.unwrap_err();
            assert!(error.code == Code::UNIT_TOO_LARGE && error.detail.contains(limit), "{error}");
        }
    }
}

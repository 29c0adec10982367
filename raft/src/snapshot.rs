//! Raft snapshots: a point-in-time copy of a shard's rows and payloads. It is streamed in bounded
//! parts, and the receiver stores it under a new key prefix, called a generation.
//!
//! The old generation keeps serving while a snapshot is received. Switching generations writes one
//! row. Each part carries a running checksum.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_storage::engine::{Engine, KeyRange, Order, ScanLimit};
use kontiki_storage::id::ShardId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadRef, Payloads, SegmentPin};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Accounting, Error, Family, View, WriteBatch};
use openraft::impls::EmptyNode;

use crate::committer::CommitQueue;
use crate::mutant::{self, Mutant};
use crate::types::CommittedLeaderId;

pub(crate) type Snapshot =
    openraft::storage::Snapshot<CommittedLeaderId, u64, EmptyNode, SnapshotData>;

/// The data of a snapshot, on the sender or the receiver.
pub(crate) enum SnapshotData {
    /// On the sender: a point-in-time view of the rows, whose payload files are protected from
    /// deletion.
    Live(LiveSnapshot),
    /// On the receiver: rows that are stored under a separate key prefix and not yet installed.
    Staged(StagedSnapshot),
}

/// A point-in-time view of a shard's state.
#[derive(Clone)]
pub(crate) struct LiveSnapshot {
    pub(crate) view: Arc<dyn View>,
    pub(crate) space: Space,
    _pins: [SegmentPin; 2],
}

/// A received snapshot that awaits installation. Until it is installed or dropped, no other
/// snapshot of the shard can be received, because both would use the same key prefix.
pub(crate) struct StagedSnapshot {
    space: Space,
    _reservation: Reservation,
}

impl StagedSnapshot {
    pub(crate) fn space(&self) -> Space {
        self.space
    }
}

type ReservedShards = Arc<Mutex<BTreeSet<ShardId>>>;

/// Marks a shard as having an incoming snapshot, so that a second one cannot be received at the
/// same time. Released on drop.
struct Reservation {
    shard: ShardId,
    all: ReservedShards,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.all.lock().expect("nothing panics under this lock").remove(&self.shard);
    }
}

/// Returns the key prefix under which the shard's current state is stored. It changes with each
/// installed snapshot.
pub(crate) fn current_space(view: &dyn View, shard: ShardId) -> Result<Space, Error> {
    let row = view.get(Family::State, &key::generation(shard))?;
    let generation = match row {
        None => key::FIRST_GENERATION,
        Some(row) => key::decode_generation(&row)?,
    };
    Ok(Space { shard, generation })
}

/// Reads the rows of an outgoing snapshot, part by part.
pub(crate) struct RowReader {
    live: LiveSnapshot,
    payloads: Arc<dyn Payloads>,
    ranges: std::vec::IntoIter<KeyRange>,
    current: Option<KeyRange>,
    part_bytes: usize,
}

impl RowReader {
    pub(crate) fn new(live: LiveSnapshot, payloads: Arc<dyn Payloads>, part_bytes: usize) -> Self {
        let mut ranges = key::snapshot_ranges(live.space).into_iter();
        let current = ranges.next();
        Self { live, payloads, ranges, current, part_bytes }
    }

    /// Resumes reading after the row with the key `last`, which omits the shard's key prefix.
    pub(crate) fn after(mut self, last: &[u8]) -> Self {
        let last = key::with_space(self.live.space, last);
        self.current = self.current.map(|range| range.after(&last));
        self
    }

    /// Returns the next rows; empty at the end.
    pub(crate) fn next_part(&mut self) -> Result<Vec<Row>, Error> {
        let mut part = Vec::new();
        let mut bytes = 0;
        while bytes < self.part_bytes {
            let Some(range) = self.current.clone() else { break };
            let limit = ScanLimit { rows: 64, bytes: self.part_bytes };
            let rows = self.live.view.scan(Family::State, range.clone(), Order::Forward, limit)?;
            let Some((last, _)) = rows.last() else {
                self.current = self.ranges.next();
                continue;
            };
            self.current = Some(range.after(last));
            for (row_key, value) in rows {
                if mutant::is(Mutant::ForgetProducersInSnapshot) && key::is_producer_key(&row_key) {
                    continue;
                }
                let row = self.row(&row_key, value)?;
                bytes +=
                    row.key.len() + row.value.len() + row.payload.as_ref().map_or(0, Bytes::len);
                part.push(row);
            }
        }
        Ok(part)
    }

    fn row(&self, row_key: &[u8], value: Bytes) -> Result<Row, Error> {
        let payload = if key::owns_payload(row_key) {
            match BatchRow::decode(&value)?.payload {
                PayloadRef::Stored(location) => Some(self.payloads.read(location)?),
                PayloadRef::Inline(_) => None,
            }
        } else {
            None
        };
        let key = Bytes::copy_from_slice(key::strip_space(row_key));
        Ok(Row { key, value, payload })
    }
}

/// Extends a running checksum with rows.
pub(crate) fn checksum(seed: u32, rows: &[Row]) -> u32 {
    rows.iter().fold(seed, |crc, row| {
        let crc = crc32c::crc32c_append(crc, &row.key);
        let crc = crc32c::crc32c_append(crc, &row.value);
        row.payload.as_ref().map_or(crc, |payload| crc32c::crc32c_append(crc, payload))
    })
}

/// The storage used to take, receive, and install snapshots.
#[derive(Clone)]
pub(crate) struct Staging {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) payloads: Arc<dyn Payloads>,
    pub(crate) accounting: Arc<Accounting>,
    pub(crate) queue: CommitQueue,
    reserved: ReservedShards,
}

impl Staging {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        payloads: Arc<dyn Payloads>,
        accounting: Arc<Accounting>,
        queue: CommitQueue,
    ) -> Self {
        Self { engine, payloads, accounting, queue, reserved: ReservedShards::default() }
    }

    /// Takes a point-in-time view of a shard's state, and protects the payload files that it refers
    /// to from deletion.
    pub(crate) fn live(&self, shard: ShardId) -> Result<LiveSnapshot, Error> {
        let before = self.payloads.pin();
        let view = self.engine.snapshot();
        let after = self.payloads.pin();
        let space = current_space(view.as_ref(), shard)?;
        Ok(LiveSnapshot { view, space, _pins: [before, after] })
    }

    /// Starts receiving a snapshot, which is stored separately from the shard's current state.
    /// Returns `None` if another snapshot is being received or awaits installation.
    pub(crate) fn begin(&self, shard: ShardId) -> Result<Option<IncomingSnapshot>, Error> {
        let Some(reservation) = self.reserve(shard) else { return Ok(None) };
        let current = current_space(self.engine.as_ref(), shard)?;
        let space = Space { shard, generation: current.generation + 1 };
        self.clear(space)?;
        Ok(Some(IncomingSnapshot { staging: self.clone(), space, reservation, crc: 0, rows: 0 }))
    }

    fn reserve(&self, shard: ShardId) -> Option<Reservation> {
        let is_free = self.reserved.lock().expect("nothing panics under this lock").insert(shard);
        is_free.then(|| Reservation { shard, all: Arc::clone(&self.reserved) })
    }

    /// Deletes the rows that an interrupted snapshot transfer or installation left behind. Must not
    /// run while the replica is being created or dropped.
    pub(crate) fn discard_stale(&self, shard: ShardId) -> Result<(), Error> {
        let Some(_reservation) = self.reserve(shard) else { return Ok(()) };
        let current = current_space(self.engine.as_ref(), shard)?.generation;
        let adjacent = [current.saturating_sub(1), current + 1];
        for generation in adjacent.into_iter().filter(|number| *number >= key::FIRST_GENERATION) {
            let space = Space { shard, generation };
            let (rows, one) = (key::space_rows(space), ScanLimit::rows(1));
            if !self.engine.scan(Family::State, rows, Order::Forward, one)?.is_empty() {
                self.clear(space)?;
            }
        }
        Ok(())
    }

    /// Deletes a shard's current state and any partly received snapshot, and frees their payloads.
    pub(crate) fn clear_shard(&self, shard: ShardId) -> Result<(), Error> {
        let spaces = match current_space(self.engine.as_ref(), shard) {
            Ok(current) => vec![Space { shard, generation: current.generation + 1 }, current],
            // A corrupt replica must be deletable, so that it can be rebuilt.
            Err(error) if error.is_corrupt() => Vec::from_iter(self.accounting.spaces(shard)),
            Err(error) => return Err(error),
        };
        spaces.into_iter().try_for_each(|space| self.clear(space))
    }

    fn clear(&self, space: Space) -> Result<(), Error> {
        self.accounting.delete_space(self.engine.as_ref(), space)
    }

    /// Installs a received snapshot as the shard's state, durably, and deletes the previous state.
    pub(crate) async fn switch(&self, old: Space, staged: StagedSnapshot) -> io::Result<()> {
        let new = staged.space;
        assert!(new.generation > old.generation, "the new generation is later than the old one");
        let mut rows = WriteBatch::new();
        rows.put(Family::State, key::generation(new.shard), key::encode_generation(new.generation));
        // This write switches the shard to the snapshot. Its sync also makes the snapshot's rows
        // and payloads durable.
        self.queue.write(rows, true).await.map_err(io::Error::other)?;
        self.clear(old).map_err(crate::error::io)
    }
}

/// A snapshot that is being received.
pub(crate) struct IncomingSnapshot {
    staging: Staging,
    space: Space,
    reservation: Reservation,
    crc: u32,
    rows: u64,
}

/// The reason why receiving a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("snapshot checksum mismatch: computed {computed:#010x}, expected {expected:#010x}")]
    Checksum { computed: u32, expected: u32 },
    #[error("snapshot row count mismatch: received {received}, expected {expected}")]
    Count { received: u64, expected: u64 },
    #[error(transparent)]
    Storage(#[from] Error),
}

impl IncomingSnapshot {
    /// Stores one chunk of the snapshot, after verifying that the running checksum equals
    /// `expected`.
    pub(crate) fn write_part(&mut self, rows: Vec<Row>, expected: u32) -> Result<(), ReceiveError> {
        self.crc = checksum(self.crc, &rows);
        if self.crc != expected {
            return Err(ReceiveError::Checksum { computed: self.crc, expected });
        }
        self.rows += rows.len() as u64;
        let payloads: Vec<Bytes> = rows.iter().filter_map(|row| row.payload.clone()).collect();
        // No row refers to the new payloads until the batch below is written, so pin their segment
        // files to keep compaction from deleting them.
        let _before = self.staging.payloads.pin();
        let stored = self.staging.payloads.append(self.space.shard, &payloads)?;
        let _after = self.staging.payloads.pin();
        let mut stored = stored.into_iter();
        let mut batch = WriteBatch::new();
        for row in rows {
            let full_key = key::with_space(self.space, &row.key);
            let value = match row.payload {
                None => row.value,
                Some(_) => {
                    let location = stored.next().expect("every payload has a location");
                    let mut moved = BatchRow::decode(&row.value)?;
                    moved.payload = PayloadRef::Stored(location);
                    batch.acquire(location, full_key.clone());
                    moved.encode()
                }
            };
            batch.put(Family::State, full_key, value);
        }
        self.staging.accounting.write(self.staging.engine.as_ref(), self.space, batch)?;
        Ok(())
    }

    /// Verifies the row count after the last part, and returns the snapshot, ready to be installed.
    pub(crate) fn finish(self, expected: u64) -> Result<SnapshotData, ReceiveError> {
        if self.rows != expected {
            return Err(ReceiveError::Count { received: self.rows, expected });
        }
        Ok(SnapshotData::Staged(StagedSnapshot {
            space: self.space,
            _reservation: self.reservation,
        }))
    }
}

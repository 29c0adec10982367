//! Raft snapshots: a point-in-time copy of a shard's rows and payloads. It is streamed in bounded
//! parts, and the receiver stores it under a new key prefix, called a generation.
//!
//! The old generation keeps serving while a snapshot is received. Switching generations writes one
//! row. Each part carries a running checksum.
//!
//! Data shards use a range copy instead where possible; see `link::ranges`.

mod reader;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_lock::Mutex;
use kontiki_proto::node::snapshot_part::Row;
pub(crate) use kontiki_storage::accounting::current_space;
use kontiki_storage::engine::{Engine, Order, ScanLimit};
use kontiki_storage::id::ShardId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadRef, Payloads, SegmentPin};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Accounting, Error, Family, View, WriteBatch, range};

pub(crate) use self::reader::{RowReader, size, stored_payload};
use crate::codec::{self, AppliedState};
use crate::committer::CommitQueue;
use crate::types::{CommittedLeaderId, Membership};

pub(crate) type Snapshot = openraft::storage::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

/// The data of a snapshot, on the sender or the receiver.
pub(crate) enum SnapshotData {
    /// On the sender: a point-in-time view of the rows, whose payload files are protected from
    /// deletion.
    Live(LiveSnapshot),
    /// On the receiver: rows that are stored and not yet installed.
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
    /// After a range copy, which changes the current state in place: the new `applied` row.
    pub(crate) applied: Option<AppliedState>,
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
        self.all.lock().remove(&self.shard);
    }
}

/// The first byte of the `applied` row of an incomplete replica, before the row's former value. It
/// is no valid format version, so a release without range copy finds the replica corrupt.
const INCOMPLETE_MARK: u8 = 0xff;

/// Whether this value of an `applied` row belongs to an incomplete replica.
pub(crate) fn is_incomplete(applied: &[u8]) -> bool {
    applied.first() == Some(&INCOMPLETE_MARK)
}

/// Returns the value of an `applied` row without the mark of an incomplete replica.
pub(crate) fn without_mark(applied: Bytes) -> Bytes {
    applied.slice(usize::from(is_incomplete(&applied))..)
}

/// Returns the value of an `applied` row with the mark of an incomplete replica.
pub(crate) fn with_mark(applied: Bytes) -> Vec<u8> {
    [&[INCOMPLETE_MARK], without_mark(applied).as_ref()].concat()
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

    /// Like [`begin`](Self::begin), for a range copy that results in the position `applied`.
    pub(crate) fn begin_in_place(
        &self,
        shard: ShardId,
        applied: AppliedState,
    ) -> Result<Option<StagedSnapshot>, Error> {
        let Some(_reservation) = self.reserve(shard) else { return Ok(None) };
        let space = current_space(self.engine.as_ref(), shard)?;
        Ok(Some(StagedSnapshot { space, applied: Some(applied), _reservation }))
    }

    /// Marks a state as incomplete, until a snapshot is installed. The caller holds the apply lock.
    pub(crate) fn mark_incomplete(&self, space: Space) -> Result<(), Error> {
        let applied = self.engine.get(Family::State, &key::applied(space))?;
        let applied = applied.unwrap_or_else(|| codec::encode_applied(&AppliedState::default()));
        let mut row = WriteBatch::new();
        if is_incomplete(&applied) {
            // The copy will change more rows than a salvage has lost.
            row.delete(Family::State, key::gaps(space));
        }
        row.put(Family::State, key::applied(space), with_mark(applied));
        self.engine.write(row).map(|_| ())
    }

    /// Reads the payload of the batch with this full key; `None` if there is no such batch.
    pub(crate) fn read_payload(&self, row_key: &[u8]) -> Result<Option<Bytes>, Error> {
        let row = self.engine.get(Family::State, row_key)?.filter(|_| key::owns_payload(row_key));
        let Some(row) = row else { return Ok(None) };
        match BatchRow::decode(&row)?.payload {
            PayloadRef::Inline(payload) => Ok(Some(payload)),
            PayloadRef::Stored(location) => {
                kontiki_storage::blocking::run(|| self.payloads.read(location)).map(Some)
            }
        }
    }

    /// Whether a snapshot of the shard is being received, or awaits installation.
    pub(crate) fn is_receiving(&self, shard: ShardId) -> bool {
        self.reserved.lock().contains(&shard)
    }

    fn reserve(&self, shard: ShardId) -> Option<Reservation> {
        let is_free = self.reserved.lock().insert(shard);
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
        let (new, mut rows) = (staged.space, WriteBatch::new());
        if let Some(applied) = &staged.applied {
            assert_eq!(new, old, "a range copy changes the current generation");
            rows.put(Family::State, key::applied(new), codec::encode_applied(applied));
            return self.queue.write(rows, true).await.map_err(io::Error::other);
        }
        assert!(new.generation > old.generation, "the new generation is later than the old one");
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
        for Row { key, value, payload } in rows {
            range::insert(
                self.space,
                (key, value),
                payload.and_then(|_| stored.next()),
                &mut batch,
            )?;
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
            applied: None,
            _reservation: self.reservation,
        }))
    }
}

//! Tracks which payloads in segment files are still in use. This bookkeeping is written atomically
//! with the rows that refer to them.
//!
//! Each payload in use has a row that holds the key of the row that refers to it. Other rows count
//! the bytes in use in each segment file, for each copy of a shard's state. Compaction reads both.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_lock::{Mutex, MutexGuard};

use crate::batch::{Reference, WriteBatch};
use crate::engine::{Engine, Family, Order, Row, ScanLimit, Sequence, View};
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
use crate::key::{self, Space};
use crate::payload::{PayloadLocation, PayloadRef};
use crate::row::BatchRow;

/// Number of rows processed per step when all of a shard's state rows are deleted.
const DELETE_ROWS: usize = 1_024;

type LiveBytes = BTreeMap<(SegmentId, Space), u64>;

/// Returns the key range that holds a shard's current state rows.
pub fn current_space(view: &dyn View, shard: ShardId) -> Result<Space, Error> {
    let generation = match view.get(Family::State, &key::generation(shard))? {
        None => key::FIRST_GENERATION,
        Some(row) => key::decode_generation(&row)?,
    };
    Ok(Space { shard, generation })
}

/// Counts the bytes still in use in each segment file, in memory and in stored rows. Takes about 50
/// bytes of memory for each shard that uses a segment.
#[derive(Debug)]
pub struct Accounting {
    live: Mutex<LiveBytes>,
    /// Keeps the moving of payloads and the deletion of a shard's state from running at the same
    /// time, because both change the same rows.
    relocation_lock: Mutex<()>,
}

/// A payload that compaction has copied to another segment file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relocation {
    /// Key of the row that refers to the payload.
    pub owner: Bytes,
    /// The payload's location before it was copied.
    pub from: PayloadLocation,
    /// Location of the copy, which must be durable.
    pub to: PayloadLocation,
}

impl Accounting {
    /// Loads the live byte totals from the engine.
    pub fn open(view: &dyn View) -> Result<Self, Error> {
        let mut live = LiveBytes::new();
        let mut range = key::segments_live();
        loop {
            let rows =
                view.scan(Family::State, range.clone(), Order::Forward, ScanLimit::rows(4_096))?;
            let Some((last, _)) = rows.last() else { break };
            range = range.after(last);
            for (row_key, value) in rows {
                let at = key::segment_live_of(&row_key);
                let bytes = <[u8; 8]>::try_from(value.as_ref()).map(u64::from_be_bytes);
                let (Some(at), Ok(bytes)) = (at, bytes) else {
                    return Err(Error::corrupt("live-bytes row", "invalid encoding"));
                };
                live.insert(at, bytes);
            }
        }
        Ok(Self { live: Mutex::new(live), relocation_lock: Mutex::new(()) })
    }

    fn lock_relocation(&self) -> MutexGuard<'_, ()> {
        crate::blocking::lock(&self.relocation_lock)
    }

    /// Returns the bytes of a segment file that are still in use, summed over all shards.
    pub fn live_bytes(&self, segment: SegmentId) -> u64 {
        let first = Space { shard: ShardId(0), generation: 0 };
        let from = (segment, first);
        let totals = self.live.lock();
        totals.range(from..).take_while(|((of, _), _)| *of == segment).map(|(_, bytes)| bytes).sum()
    }

    /// Returns the bytes that each shard uses in segment files.
    pub fn bytes_by_shard(&self) -> BTreeMap<ShardId, u64> {
        let mut totals = BTreeMap::new();
        for ((_, space), bytes) in self.live.lock().iter() {
            *totals.entry(space.shard).or_default() += bytes;
        }
        totals
    }

    /// Returns the copies of a shard's state that use any segment.
    pub fn spaces(&self, shard: ShardId) -> BTreeSet<Space> {
        self.live
            .lock()
            .keys()
            .map(|(_, space)| *space)
            .filter(|space| space.shard == shard)
            .collect()
    }

    /// Writes a batch, and records which payloads it starts or stops using. They must all belong to
    /// `space`, the key range of one shard's state. Calls for the same `space` must not run
    /// concurrently.
    ///
    /// # Panics
    /// If more bytes are released than were acquired, which means a payload was released twice.
    pub fn write(
        &self,
        engine: &dyn Engine,
        space: Space,
        mut batch: WriteBatch,
    ) -> Result<Sequence, Error> {
        let references = batch.take_references();
        if references.is_empty() {
            return engine.write(batch);
        }
        let mut changes: BTreeMap<SegmentId, i64> = BTreeMap::new();
        for reference in references {
            match reference {
                Reference::Acquire(at, owner) => {
                    batch.put(Family::State, key::payload_ref(at.segment, at.offset), owner);
                    *changes.entry(at.segment).or_default() += i64::from(at.length);
                }
                Reference::Release(at) => {
                    batch.delete(Family::State, key::payload_ref(at.segment, at.offset));
                    *changes.entry(at.segment).or_default() -= i64::from(at.length);
                }
            }
        }
        let mut totals = self.live.lock();
        let mut new = Vec::with_capacity(changes.len());
        for (segment, change) in changes {
            let before = totals.get(&(segment, space)).copied().unwrap_or(0);
            let after = before.checked_add_signed(change);
            let after = after.expect("a payload is released once, by the space that acquired it");
            let row = key::segment_live(segment, space);
            if after == 0 {
                batch.delete(Family::State, row);
            } else {
                batch.put(Family::State, row, Bytes::copy_from_slice(&after.to_be_bytes()));
            }
            new.push((segment, after));
        }
        drop(totals);
        let sequence = engine.write(batch)?;
        totals = self.live.lock();
        for (segment, after) in new {
            if after == 0 {
                totals.remove(&(segment, space));
            } else {
                totals.insert((segment, space), after);
            }
        }
        Ok(sequence)
    }

    /// Points rows to the new locations of payloads that compaction has copied, and returns the
    /// bytes moved. Rows that changed since the copy are skipped. Does nothing if `space` is no
    /// longer the shard's current key range. Must not run concurrently with writes to `space`,
    /// except its deletion.
    pub fn relocate(
        &self,
        engine: &dyn Engine,
        space: Space,
        relocations: &[Relocation],
    ) -> Result<u64, Error> {
        let _guard = self.lock_relocation();
        if current_space(engine, space.shard)? != space {
            return Ok(0);
        }
        let mut batch = WriteBatch::new();
        let mut moved = 0;
        for Relocation { owner, from, to } in relocations {
            assert_eq!(
                (from.length, from.crc),
                (to.length, to.crc),
                "a copy must match the original"
            );
            assert_eq!(key::space_of(owner), Some(space), "a payload must stay in its space");
            let Some(value) = engine.get(Family::State, owner)? else { continue };
            let mut row = BatchRow::decode(&value)?;
            if row.payload != PayloadRef::Stored(*from) {
                continue;
            }
            row.payload = PayloadRef::Stored(*to);
            batch.put(Family::State, owner.clone(), row.encode());
            batch.release(*from);
            batch.acquire(*to, owner.clone());
            moved += u64::from(to.length);
        }
        if moved > 0 {
            self.write(engine, space, batch)?;
        }
        Ok(moved)
    }

    /// Marks a segment's payloads at the offsets `dangling` as unused. They were still marked as in
    /// use because their rows were corrupt when deleted. If that leaves the segment unused, also
    /// removes its byte counters.
    pub fn remove_dangling(
        &self,
        engine: &dyn Engine,
        segment: SegmentId,
        dangling: &[u32],
    ) -> Result<(), Error> {
        let _guard = self.lock_relocation();
        let mut batch = WriteBatch::new();
        for offset in dangling {
            batch.delete(Family::State, key::payload_ref(segment, *offset));
        }
        engine.write(batch)?;
        let refs = key::payload_refs(segment);
        if !engine.scan(Family::State, refs, Order::Forward, ScanLimit::rows(1))?.is_empty() {
            return Ok(());
        }
        let mut totals = self.live.lock();
        let of = |shard, generation| (segment, Space { shard, generation });
        let all = of(ShardId(0), 0)..=of(ShardId(u32::MAX), u32::MAX);
        let removed: Vec<_> = totals.range(all).map(|(at, _)| *at).collect();
        let mut batch = WriteBatch::new();
        for at in removed {
            totals.remove(&at);
            batch.delete(Family::State, key::segment_live(at.0, at.1));
        }
        drop(totals);
        engine.write(batch).map(|_| ())
    }

    /// Deletes one copy of a shard's state, a few rows at a time, and marks its payloads as unused.
    /// Can resume an interrupted deletion. Compaction frees the payloads of corrupt rows later.
    pub fn delete_space(&self, engine: &dyn Engine, space: Space) -> Result<(), Error> {
        let limit = ScanLimit { rows: DELETE_ROWS, bytes: 4 << 20 };
        loop {
            let _guard = self.lock_relocation();
            let owners = key::payload_owners(space);
            let rows = match engine.scan(Family::State, owners, Order::Forward, limit) {
                Err(error) if error.is_corrupt() => break,
                rows => rows?,
            };
            if rows.is_empty() {
                break;
            }
            let mut batch = WriteBatch::new();
            for row in rows {
                self.delete_row(engine, row, &mut batch)?;
            }
            self.write(engine, space, batch)?;
        }
        let _guard = self.lock_relocation();
        let mut batch = WriteBatch::new();
        batch.delete_range(Family::State, key::space_rows(space));
        let mut removed = Vec::new();
        for (segment, of) in self.live.lock().keys().filter(|(_, of)| *of == space) {
            batch.delete(Family::State, key::segment_live(*segment, *of));
            removed.push((*segment, *of));
        }
        engine.write(batch)?;
        let mut totals = self.live.lock();
        for at in removed {
            totals.remove(&at);
        }
        Ok(())
    }

    /// Adds the deletion of a state row to `batch`, and the release of its payload if it has one.
    pub(crate) fn delete_row(
        &self,
        engine: &dyn Engine,
        (owner, value): Row,
        batch: &mut WriteBatch,
    ) -> Result<(), Error> {
        // If the row is corrupt, its payload's location is unknown. Compaction frees that payload
        // later.
        if key::owns_payload(&owner)
            && let Ok(BatchRow { payload: PayloadRef::Stored(at), .. }) = BatchRow::decode(&value)
            && self.is_owned_by(engine, at, &owner)?
        {
            batch.release(at);
        }
        batch.delete(Family::State, owner);
        Ok(())
    }

    fn is_owned_by(
        &self,
        engine: &dyn Engine,
        at: PayloadLocation,
        owner: &Bytes,
    ) -> Result<bool, Error> {
        match engine.get(Family::State, &key::payload_ref(at.segment, at.offset)) {
            // Ignore corruption here: a corrupt replica must be deletable, so that it can be
            // rebuilt.
            Err(error) if error.is_corrupt() => Ok(false),
            found => Ok(found?.as_ref() == Some(owner)),
        }
    }
}

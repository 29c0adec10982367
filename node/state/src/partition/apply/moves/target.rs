//! Builds the copy of a moving partition on its target.

use bytes::Bytes;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::key;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View as _};

use super::{Move, check_limit, delete_batch};
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::mutant::{self, Mutant};
use crate::partition::moves::{self, ChangedRow, Changes, Incoming, MoveState, Prepare, Stage};
use crate::partition::{PartitionState, Partitions, Phase, Reply};
use crate::rejection::Rejection;
use crate::{accounting, overlay};

/// Below feature level 10, each election on the source restarts the copy, which must not go on
/// forever.
const ATTEMPTS_MAX: u32 = 5;
/// Rows per scan of a cleared range of batches.
const SCAN_ROWS: usize = 1_024;

/// A validated change of one row.
struct Change {
    key: Bytes,
    value: Option<Bytes>,
    payload: Option<PayloadRef>,
}

impl Move<'_> {
    pub(super) fn open(
        &mut self,
        attempt: u64,
        level: FeatureLevel,
        limit: u32,
    ) -> Result<Reply, ApplyError> {
        check_limit(limit)?;
        if level != self.machine.level {
            return Err(Rejection::MoveNotReady(self.machine.space.shard).into());
        }
        let is_marker = |state: &PartitionState| state.is_moving() && state.move_stage().is_none();
        let earlier = match self.stage() {
            Some(Stage::Incoming(incoming)) if incoming.attempt <= attempt => incoming,
            None if self.state().is_none_or(is_marker) && !self.is_decided() => Incoming::default(),
            Some(_) | None => return Err(self.conflict("the attempt is outdated")),
        };
        let mut incoming = earlier;
        if earlier.attempts == 0 || earlier.attempt < attempt {
            if earlier.attempts == ATTEMPTS_MAX {
                return Err(self.conflict(&format!("the copy was restarted {ATTEMPTS_MAX} times")));
            }
            let (attempts, stale_from) = (earlier.attempts + 1, Some(self.begin_removal()));
            incoming = Incoming { attempt, attempts, stale_from, ..Incoming::default() };
        }
        if let Some(from) = incoming.stale_from {
            incoming.stale_from = self.remove_batches(from, limit)?;
        }
        self.store(incoming);
        Ok(Reply::PartitionDeleted { remaining: incoming.stale_from.is_some().into() })
    }

    pub(super) fn resume(
        &mut self,
        attempt: u64,
        level: FeatureLevel,
        limit: u32,
    ) -> Result<Reply, ApplyError> {
        check_limit(limit)?;
        if level != self.machine.level || level < FeatureLevel::RESUMABLE_MOVES {
            return Err(Rejection::MoveNotReady(self.machine.space.shard).into());
        }
        if let Some(epoch_base) = self.prepared_epoch_base() {
            return Ok(Reply::MovePrepared { epoch_base });
        }
        if let Some(Stage::Incoming(earlier)) = self.stage()
            && earlier.attempt < attempt
        {
            self.store(Incoming { attempt, sequence: 0, ..earlier });
        }
        self.open(attempt, level, limit)
    }

    fn prepared_epoch_base(&self) -> Option<u64> {
        self.state().filter(|_| self.stage() == Some(Stage::Prepared)).map(|state| state.epoch(0))
    }

    fn store(&mut self, incoming: Incoming) {
        let stage = Some((self.number, Stage::Incoming(incoming)));
        self.update(Phase::Moving, |moves| moves.stage = stage);
    }

    fn incoming(&self, attempt: u64) -> Result<Incoming, ApplyError> {
        match self.stage() {
            Some(Stage::Incoming(it)) if it.attempt == attempt && it.stale_from.is_none() => Ok(it),
            Some(_) | None => Err(self.conflict("the attempt is outdated")),
        }
    }

    pub(super) fn copy(&mut self, changes: &Changes) -> Result<(), ApplyError> {
        let mut incoming = self.incoming(changes.attempt)?;
        if changes.sequence < incoming.sequence {
            return Ok(());
        } else if changes.sequence > incoming.sequence {
            return Err(self.conflict("a part of the copy is missing"));
        }
        let validated = self.validate_ranges(changes).zip(self.validate_rows(&changes.rows));
        let (ranges, rows) = validated.ok_or_else(|| self.conflict("a copied row is invalid"))?;
        for range in ranges {
            self.clear(range, &mut incoming)?;
        }
        let (space, Context { view, batch, .. }) = (self.machine.space, &mut self.context);
        let merged = MergedView::new(*view, batch);
        let mut replaced = Vec::new();
        for row in rows.iter().filter(|row| key::owns_payload(&row.key)) {
            replaced.extend(merged.get(Family::State, &row.key)?.map(|it| (row.key.clone(), it)));
        }
        for row in replaced {
            incoming.subtract(delete_batch(space, row, batch)?);
        }
        for Change { key, value, payload } in rows {
            if let Some(payload) = payload {
                incoming.batches += 1;
                incoming.bytes += payload.len() as u64;
                if let PayloadRef::Stored(location) = payload {
                    batch.acquire(location, key.clone());
                }
            }
            match value {
                Some(value) => batch.put(Family::State, key, value),
                None => batch.delete(Family::State, key),
            }
        }
        incoming.sequence += 1;
        self.store(incoming);
        Ok(())
    }

    /// Returns the cleared ranges, if each is within the partition's rows of one kind.
    fn validate_ranges(&self, changes: &Changes) -> Option<Vec<KeyRange>> {
        let space = self.machine.space;
        let ranges = changes.cleared.iter().map(|it| {
            let (start, end) = (key::with_space(space, &it.start), key::with_space(space, &it.end));
            let mut all = key::partition_ranges(space, self.partition);
            let is_inside = start < end && all.any(|kind| kind.start <= start && end <= kind.end);
            is_inside.then(|| KeyRange::new(start, end))
        });
        ranges.collect()
    }

    /// Returns the rows as this replica stores them, if all are valid.
    fn validate_rows(&self, rows: &[ChangedRow]) -> Option<Vec<Change>> {
        let (space, mut payloads) = (self.machine.space, self.context.payloads.iter());
        rows.is_sorted_by(|a, b| a.key < b.key).then_some(())?;
        let change = |row: &ChangedRow| {
            let key = key::with_space(space, &row.key);
            key::is_row_of(&key, self.partition).then_some(())?;
            let Some(value) = &row.value else {
                return Some(Change { key, value: None, payload: None });
            };
            if !key::owns_payload(&key) {
                Partitions::check_row(space, &key, value).ok()?;
                self.queues.check_row(&key, value).ok()?;
                let value = Some(Bytes::copy_from_slice(value));
                return Some(Change { key, value, payload: None });
            }
            let stored = BatchRow::decode(&Bytes::copy_from_slice(value)).ok()?;
            let identity = |it: &PayloadRef| (it.len(), it.crc());
            let payload = payloads.next().filter(|it| identity(it) == identity(&stored.payload))?;
            let value = Some(BatchRow { payload: payload.clone(), ..stored }.encode());
            Some(Change { key, value, payload: Some(payload.clone()) })
        };
        rows.iter().map(change).collect()
    }

    fn clear(&mut self, mut range: KeyRange, incoming: &mut Incoming) -> Result<(), Error> {
        let (space, Context { view, batch, .. }) = (self.machine.space, &mut self.context);
        if !key::owns_payload(&range.start) {
            return self.queues.clear(*view, batch, range);
        }
        loop {
            let rows = overlay::scan(*view, batch, range.clone(), SCAN_ROWS)?;
            let Some((last, _)) = rows.last() else { return Ok(()) };
            range = range.after(last);
            for row in rows {
                incoming.subtract(delete_batch(space, row, batch)?);
            }
        }
    }

    pub(super) fn prepare(&mut self, prepare: &Prepare) -> Result<(), ApplyError> {
        // A deposed leader must not commit the move with another epoch base than the copy's.
        let resumes = self.machine.level >= FeatureLevel::RESUMABLE_MOVES;
        if self.prepared_epoch_base().is_some_and(|it| it == prepare.epoch_base || !resumes) {
            return Ok(());
        }
        let Prepare { attempt, sequence, sealed, epoch_base, digest } = prepare;
        let incoming = self.incoming(*attempt)?;
        let Some((_, Stage::Sealed { since_ms })) = sealed.move_stage() else {
            return Err(self.conflict("the source is not sealed"));
        };
        // Otherwise time would run backward for the partition's leases and timers.
        if self.context.stamp.time_ms < since_ms {
            return Err(Rejection::MoveNotReady(self.machine.space.shard).into());
        }
        let merged = MergedView::new(self.context.view, self.context.batch);
        let is_equal = (incoming.sequence, incoming.batches, incoming.bytes)
            == (*sequence, sealed.batches, sealed.bytes)
            && moves::digest(&merged, self.machine.space, self.partition, sealed)? == *digest;
        if !sealed.is_consistent() || !is_equal && !mutant::is(Mutant::MoveSkipsLastPass) {
            return Err(self.conflict("the copy differs from the source"));
        }
        let row = self.machine.row_mut(self.partition);
        let (decided, stage) = (row.decided_moves(), Some((self.number, Stage::Prepared)));
        *row = sealed.clone();
        let prepared = MoveState { decided, epoch_base: *epoch_base, stage };
        self.update(Phase::Moving, |moves| *moves = prepared);
        Ok(())
    }
}

impl Incoming {
    fn subtract(&mut self, batch_bytes: u64) {
        self.batches = accounting::subtract(self.batches, 1);
        self.bytes = accounting::subtract(self.bytes, batch_bytes);
    }
}

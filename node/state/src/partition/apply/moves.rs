//! Applies the [steps of a move](Step) on its source, and the decision on both shards.

mod target;

use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, Family, WriteBatch};

use super::check_limit;
use crate::apply::{ApplyError, Context};
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::mutant::{self, Mutant};
use crate::overlay;
use crate::partition::moves::{MoveState, Stage, Step};
use crate::partition::{PartitionState, Partitions, Phase, QueueHooks, Reply, retention};
use crate::rejection::Rejection;

/// The state that a step of one move changes.
pub(super) struct Move<'a> {
    pub machine: &'a mut Partitions,
    pub queues: &'a mut dyn QueueHooks,
    pub context: Context<'a>,
    pub partition: PartitionId,
    pub number: u64,
}

impl Move<'_> {
    pub(super) fn apply(mut self, step: &Step) -> Result<Reply, ApplyError> {
        if self.machine.level < FeatureLevel::PARTITION_MOVES {
            return Err(Rejection::MoveNotReady(self.machine.space.shard).into());
        }
        let resumes = self.machine.level >= FeatureLevel::RESUMABLE_MOVES;
        match step {
            Step::Begin if resumes && matches!(self.stage(), Some(Stage::Sealed { .. })) => {}
            Step::Begin => self.set_live_stage(Stage::Copying)?,
            Step::Quiesce => self.set_live_stage(Stage::Quiescing)?,
            Step::Seal => self.seal()?,
            Step::Open { attempt, level, limit } => return self.open(*attempt, *level, *limit),
            Step::Resume { attempt, level, limit } => return self.resume(*attempt, *level, *limit),
            Step::Copy(changes) => self.copy(changes)?,
            Step::Prepare(prepare) => self.prepare(prepare)?,
            Step::Finish { keeps: true, .. } => {
                self.keep()?;
                return Ok(Reply::PartitionDeleted { remaining: 0 });
            }
            Step::Finish { keeps: false, limit } => return self.remove(*limit),
            Step::Forget => self.forget()?,
        }
        Ok(Reply::MoveStep { index: self.context.stamp.index.0 })
    }

    /// Admits an append whose proposer has seen the decisions of `number` moves.
    ///
    /// Once one append with a number is refused, so are all later ones. The proposer can therefore
    /// repeat them in order. A higher number proves a decision for this shard, which is followed
    /// at once, because a refusal would let the next append overtake this one.
    pub(super) fn admit_append(mut self) -> Result<(), ApplyError> {
        let Some(state) = self.state() else { return Ok(()) };
        let (decided, is_complete) = (state.decided_moves(), state.is_complete_copy());
        let refusal = Rejection::PartitionMoved { partition: self.partition };
        if self.number < decided || state.is_moving() && (self.number == decided || !is_complete) {
            return Err(refusal.into());
        }
        self.keep()
    }

    fn state(&self) -> Option<&PartitionState> {
        self.machine.get(self.partition)
    }

    /// Returns this shard's stage, if it is in this move.
    fn stage(&self) -> Option<Stage> {
        let (number, stage) = self.state()?.move_stage()?;
        (number == self.number).then_some(stage)
    }

    fn is_decided(&self) -> bool {
        self.state().is_some_and(|state| self.number <= state.decided_moves())
    }

    fn conflict(&self, problem: &str) -> ApplyError {
        let (shard, partition) = (self.machine.space.shard, self.partition);
        Rejection::MoveConflict(format!("partition {partition} on shard {shard}: {problem}")).into()
    }

    /// Changes the state of the move in the partition's existing row.
    fn update(&mut self, phase: Phase, change: impl FnOnce(&mut MoveState)) {
        let state = self.machine.row_mut(self.partition);
        state.phase = phase;
        change(state.moves.get_or_insert_default());
        self.machine.put(self.partition, self.context.batch);
    }

    fn set_live_stage(&mut self, stage: Stage) -> Result<(), ApplyError> {
        if self.is_decided() {
            return Err(self.conflict("the move is already decided"));
        }
        match self.state() {
            None => return Err(Rejection::MoveNotReady(self.machine.space.shard).into()),
            Some(state) if state.is_live() => {}
            Some(state) if state.is_moving() => {
                return Err(self.conflict("the leader changed during the switch"));
            }
            Some(_) => return Err(self.conflict("it is deleted")),
        }
        // This shard may have followed the previous decision before it had created the partition.
        // An append with that number must not count as the decision of this move.
        let (decided, stage) = (self.number - 1, Some((self.number, stage)));
        self.update(Phase::Live, |moves| (moves.decided, moves.stage) = (decided, stage));
        Ok(())
    }

    fn seal(&mut self) -> Result<(), ApplyError> {
        let state = match (self.stage(), self.state()) {
            (Some(Stage::Sealed { .. }), _) => return Ok(()),
            (Some(Stage::Quiescing), Some(state)) if state.is_live() => state,
            _ => return Err(self.conflict("it is deleted, or the move is already decided")),
        };
        if !state.open_transactions().is_empty() && !mutant::is(Mutant::MoveIgnoresTransactions) {
            return Err(self.conflict("a transaction is open"));
        }
        let stage = (self.number, Stage::Sealed { since_ms: self.context.stamp.time_ms });
        self.update(Phase::Moving, |moves| moves.stage = Some(stage));
        self.unload();
        Ok(())
    }

    /// Drops the in-memory state, so that no timer or cleanup finds the partition.
    fn unload(&mut self) {
        self.machine.producers.unload(self.partition);
        self.queues.unload(self.partition, self.context.effects);
        self.context.effects.push(Effect::PartitionMoved { partition: self.partition });
    }

    /// Follows a decision for this shard.
    fn keep(&mut self) -> Result<(), ApplyError> {
        let Some(state) = self.state().filter(|_| !self.is_decided()) else { return Ok(()) };
        let is_frozen = state.is_moving();
        if is_frozen && !state.is_complete_copy() {
            return Err(self.conflict("the copy is incomplete"));
        }
        let (phase, number) = (if is_frozen { Phase::Live } else { state.phase }, self.number);
        self.update(phase, |moves| (moves.decided, moves.stage) = (number, None));
        if is_frozen {
            let Context { view, batch, .. } = &self.context;
            self.machine
                .producers
                .load_partition(&MergedView::new(*view, batch), self.partition)?;
            self.queues.load_moved(self.context.reborrow(), self.partition)?;
            self.context.effects.push(Effect::PartitionMoved { partition: self.partition });
        }
        Ok(())
    }

    /// Follows a decision for the other shard.
    fn remove(&mut self, limit: u32) -> Result<Reply, ApplyError> {
        check_limit(limit)?;
        let is_deleted = self.state().is_some_and(|state| !state.is_live() && !state.is_moving());
        if is_deleted || self.is_decided() {
            return Ok(Reply::PartitionDeleted { remaining: 0 });
        }
        let from = match self.state().and_then(PartitionState::move_stage) {
            Some((_, Stage::Removing { from })) => from,
            Some(_) | None => self.begin_removal(),
        };
        let (rest, number) = (self.remove_batches(from, limit)?, self.number);
        self.update(Phase::Moving, |moves| match rest {
            Some(from) => moves.stage = Some((number, Stage::Removing { from })),
            None => (moves.decided, moves.stage) = (number, None),
        });
        Ok(Reply::PartitionDeleted { remaining: rest.is_some().into() })
    }

    /// Replaces the partition's row with an empty one, and deletes all other rows except the
    /// batches. Returns the offset from which batches may remain.
    ///
    /// This is not a deletion: that would transfer dead letters, which the other copy also has.
    fn begin_removal(&mut self) -> Offset {
        let (space, id) = (self.machine.space, self.partition);
        let mut empty = Partitions::never_created(self.context.stamp.time_ms);
        empty.phase = Phase::Moving;
        let old = self.machine.rows.remove(&id);
        let from = old.as_ref().map_or(Offset(0), |old| old.first_base_offset);
        if let Some(old) = &old {
            (empty.topic, empty.moves) = (old.topic, old.moves.clone());
        }
        self.machine.rows.insert(id, Box::new(empty));
        if old.is_some_and(|old| old.is_live()) {
            self.unload();
        }
        for range in key::partition_ranges(space, id).skip(1) {
            self.context.batch.delete_range(Family::State, range);
        }
        from
    }

    /// Removes at most `limit` batches from an offset on. Returns where to continue, if anywhere.
    fn remove_batches(&mut self, from: Offset, limit: u32) -> Result<Option<Offset>, Error> {
        let (space, Context { view, batch, .. }) = (self.machine.space, &mut self.context);
        let mut range: KeyRange = key::batches(space, self.partition, from, Offset(u64::MAX));
        let mut left = limit as usize;
        while left > 0 {
            let rows = overlay::scan(*view, batch, range.clone(), left)?;
            let Some((last, _)) = rows.last() else { return Ok(None) };
            (range, left) = (range.after(last), left - rows.len());
            for row in rows {
                delete_batch(space, row, batch)?;
            }
        }
        Ok(key::batch_offset(&range.start))
    }

    fn forget(&mut self) -> Result<(), ApplyError> {
        let Some(state) = self.state().filter(|state| state.is_moving()) else { return Ok(()) };
        if state.move_stage().is_some() {
            return Err(self.conflict("rows remain"));
        }
        let (id, deleted) = (self.partition, Partitions::never_created(self.context.stamp.time_ms));
        if id < self.machine.floor {
            self.machine.rows.remove(&id);
            self.context.batch.delete(Family::State, key::partition(self.machine.space, id));
        } else {
            self.machine.rows.insert(id, Box::new(deleted));
            self.machine.put(id, self.context.batch);
        }
        Ok(())
    }
}

/// Deletes a batch's row and releases its payload. Returns the payload's size.
fn delete_batch(space: Space, row: Row, batch: &mut WriteBatch) -> Result<u64, Error> {
    let stored = retention::decode(space.shard, &row)?.row;
    if let PayloadRef::Stored(location) = stored.payload {
        batch.release(location);
    }
    batch.delete(Family::State, row.0);
    Ok(retention::payload_len(&stored))
}

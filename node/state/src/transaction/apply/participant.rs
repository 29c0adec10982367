//! Stages and finishes the part of a transaction on one shard.

use std::mem::take;

use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::transaction as keys;

use super::write::Payloads;
use super::{Machine, StepError, check_count};
use crate::apply::ApplyError;
use crate::mutant::{self, Mutant};
use crate::partition::transaction as partition;
use crate::rejection::{Rejection, TransactionLimit, TransactionRejection};
use crate::transaction::part::{Part, StagedWrite};
use crate::transaction::{
    Decision, PARTITIONS_MAX, Phase, RETRY_WINDOW_MS, StepReply, TransactionId, UnitRef,
    WRITES_MAX, Write, WriteResult,
};

impl Machine<'_> {
    pub(super) fn execute(
        &mut self,
        id: TransactionId,
        writes: &[Write],
    ) -> Result<Vec<WriteResult>, StepError> {
        let writes = self.stage_unit(id, writes, 0, Payloads::InCommand)?;
        let mut part = Part { writes, ..Part::default() };
        self.finish_part(id, &mut part, Decision::Commit, Phase::All)?;
        Ok(part.results)
    }

    pub(super) fn stage(
        &mut self,
        id: TransactionId,
        deadline_ms: i64,
        piece: Option<u32>,
        writes: &[Write],
        staged_bytes_max: Option<u64>,
    ) -> Result<(), StepError> {
        // A stub is kept until the deadline, so one of these checks refuses any delayed write.
        if self.now_ms() >= deadline_ms {
            return Err(TransactionRejection::TimedOut(id).into());
        }
        let row_key = keys::part(self.space, id.0);
        let mut part: Part = self.get(&row_key)?.unwrap_or_default();
        if let Some(decision) = part.decision {
            return Err(TransactionRejection::Decided(id, decision).into());
        }
        match piece {
            None => self.stage_kafka(id, &mut part, writes)?,
            Some(piece) if piece < part.pieces => return Ok(()),
            Some(piece) if piece > part.pieces => {
                return Err(Rejection::invalid("piece", piece, &part.pieces.to_string()).into());
            }
            Some(_) => {
                self.check_staged_bytes(writes, staged_bytes_max.unwrap_or(u64::MAX))?;
                let staged = self.stage_unit(id, writes, part.writes.len(), Payloads::Staged)?;
                part.writes.extend(staged);
                part.pieces += 1;
                self.add_staged(UnitRef { id, deadline_ms }, writes)?;
            }
        }
        self.put(row_key, &part);
        Ok(())
    }

    pub(super) fn stage_enlisted(
        &mut self,
        enlisted: Option<&StepReply>,
        mut writes: Vec<Write>,
    ) -> Result<(), StepError> {
        let Some(StepReply::Transaction(row)) = enlisted else {
            return Err(Rejection::invalid("the preceding step", "missing", "Enlist").into());
        };
        for write in &mut writes {
            if let Write::Open { is_new_epoch, .. } = write {
                *is_new_epoch = row.is_new_epoch();
            }
        }
        self.stage(row.id, row.deadline_ms, None, &writes, None)
    }

    pub(super) fn finish(
        &mut self,
        id: TransactionId,
        deadline_ms: i64,
        decision: Decision,
        phase: Phase,
    ) -> Result<Vec<WriteResult>, Error> {
        let row_key = keys::part(self.space, id.0);
        let mut part: Part = self.get(&row_key)?.unwrap_or_default();
        if part.decision.is_some() && (part.is_empty() || phase == Phase::Outputs) {
            return Ok(part.results);
        }
        let decision = *part.decision.get_or_insert(decision);
        self.remove_staged(id, &part)?;
        self.finish_part(id, &mut part, decision, phase)?;
        if part.is_empty() {
            let expires_ms = self.now_ms().saturating_add(RETRY_WINDOW_MS).max(deadline_ms);
            self.schedule_expiry(&row_key, expires_ms)?;
        }
        self.put(row_key, &part);
        Ok(part.results)
    }

    fn check_staged_bytes(&mut self, writes: &[Write], max: u64) -> Result<(), ApplyError> {
        let size = |write: &Write| match write {
            Write::Produce { append, .. } => u64::from(append.header.bytes),
            Write::Send(enqueue) => u64::from(enqueue.header.bytes),
            Write::Settle(_)
            | Write::Position(_)
            | Write::Offsets(_)
            | Write::Key(_)
            | Write::Open { .. } => 0,
        };
        let bytes: u64 = writes.iter().map(size).sum();
        if bytes > 0 && self.totals()?.staged_bytes.saturating_add(bytes) > max {
            return Err(TransactionRejection::Limit(TransactionLimit::StagedBytes, max).into());
        }
        Ok(())
    }

    /// Stages all `writes` or none. The unit already has `earlier` writes on this shard.
    fn stage_unit(
        &mut self,
        id: TransactionId,
        writes: &[Write],
        earlier: usize,
        payloads: Payloads,
    ) -> Result<Vec<StagedWrite>, StepError> {
        check_count("the number of writes to one shard", earlier + writes.len(), WRITES_MAX)?;
        // The key comes first: a repeated unit is a duplicate, even if its leases have ended.
        let is_key = |(_, write): &(usize, &Write)| matches!(write, Write::Key(_));
        let numbered = writes.iter().enumerate();
        let ordered = numbered.clone().filter(is_key).chain(numbered.filter(|it| !is_key(it)));
        let mut staged = Vec::with_capacity(writes.len());
        for (index, write) in ordered {
            match self.stage_write(id, write, payloads) {
                Ok(write) => staged.push(write),
                Err(ApplyError::Failed(error)) => return Err(error.into()),
                Err(error @ ApplyError::Rejected(_)) => {
                    for write in staged.iter().rev() {
                        self.finish_write(id, write, Decision::Abort)?;
                    }
                    return Err(StepError::of_write(index, error));
                }
            }
        }
        Ok(staged)
    }

    /// Adds all `writes` to the part of a Kafka transaction, or leaves its earlier state.
    fn stage_kafka(
        &mut self,
        id: TransactionId,
        part: &mut Part,
        writes: &[Write],
    ) -> Result<(), StepError> {
        let mut opened = Vec::new();
        for (index, write) in writes.iter().enumerate() {
            match self.stage_kafka_write(id, part, write, index + 1 == writes.len()) {
                Ok(new) => opened.extend(new),
                Err(error) => {
                    for new in opened {
                        partition::cancel_open(self.partitions, self.context.reborrow(), id, new);
                    }
                    return Err(StepError::of_write(index, error));
                }
            }
        }
        Ok(())
    }

    /// Returns the partition that the write has opened, unless it was open before.
    fn stage_kafka_write(
        &mut self,
        id: TransactionId,
        part: &mut Part,
        write: &Write,
        is_last: bool,
    ) -> Result<Option<PartitionId>, ApplyError> {
        if let Some(target) = write.partition() {
            self.check_moves(target, part.partitions.binary_search(&target).is_err())?;
        }
        let context = self.context.reborrow();
        match write {
            &Write::Open { partition: target, producer, is_new_epoch } => {
                let place = part.partitions.binary_search(&target).err();
                let count = part.partitions.len() + usize::from(place.is_some());
                check_count("the number of partitions in the transaction", count, PARTITIONS_MAX)?;
                partition::open(self.partitions, context, id, target, producer, is_new_epoch)?;
                let Some(place) = place else { return Ok(None) };
                part.partitions.insert(place, target);
                Ok(Some(target))
            }
            // No refusal may follow, because an overwritten pending offset cannot be put back.
            Write::Offsets(stage) if is_last => {
                let pending = part.offsets.entry(stage.group.clone()).or_default();
                pending.extend(stage.offsets.iter().map(|(commit, _)| commit.topic_partition));
                let count = part.offsets.values().map(|pending| pending.len().max(1)).sum();
                check_count("the number of offsets in the transaction", count, PARTITIONS_MAX)?;
                // The names are in the part's row. Short ones cannot reach this limit.
                let bytes = part.offsets.keys().map(String::len).sum();
                let bytes_max = PARTITIONS_MAX * crate::group::SHORT_NAME_BYTES_MAX;
                check_count("the size of the transaction's group names", bytes, bytes_max)?;
                crate::group::stage_offsets(self.space, context, id, stage)?;
                Ok(None)
            }
            Write::Offsets(_)
            | Write::Produce { .. }
            | Write::Send(_)
            | Write::Settle(_)
            | Write::Position(_)
            | Write::Key(_) => {
                let expected = "partitions, then the offsets of at most one group";
                Err(Rejection::invalid("a Kafka transaction's write", "misplaced", expected).into())
            }
        }
    }

    /// Finishes the writes of a phase; an abort finishes all. A read searches the write batch,
    /// so offsets and staged batches, which need reads, precede the rows of messages and
    /// settlements, which can be many. The order within one command is not observable.
    fn finish_part(
        &mut self,
        id: TransactionId,
        part: &mut Part,
        decision: Decision,
        phase: Phase,
    ) -> Result<(), Error> {
        if phase == Phase::Outputs && decision == Decision::Commit {
            return self.finish_outputs(id, part, decision);
        }
        self.finish_offsets(id, part, decision)?;
        self.finish_outputs(id, part, decision)?;
        for write in take(&mut part.writes) {
            self.finish_write(id, &write, decision)?;
        }
        Ok(())
    }

    fn finish_outputs(
        &mut self,
        id: TransactionId,
        part: &mut Part,
        decision: Decision,
    ) -> Result<(), Error> {
        let mut outputs = Vec::new();
        for write in part.writes.iter().filter(|write| write.is_output()) {
            outputs.push((write, self.take_payload_of(write)?));
        }
        for (write, payload) in outputs {
            let payload = payload.as_ref();
            let is_lost = mutant::is(Mutant::TransactionCommitDropsWrite)
                && decision == Decision::Commit
                && part.results.is_empty()
                && self.context.stamp.index.0.is_multiple_of(5);
            if is_lost {
                self.finish_taken(id, write, payload, Decision::Abort)?;
                part.results.push(WriteResult::Dropped);
            } else if mutant::is(Mutant::TransactionAbortPerformsWrites) {
                part.results.extend(self.finish_taken(id, write, payload, Decision::Commit)?);
            } else {
                part.results.extend(self.finish_taken(id, write, payload, decision)?);
            }
        }
        part.writes.retain(|write| !write.is_output());
        for open in take(&mut part.partitions) {
            partition::close(self.partitions, self.context.reborrow(), id, open, decision)?;
        }
        Ok(())
    }

    fn finish_offsets(
        &mut self,
        id: TransactionId,
        part: &mut Part,
        decision: Decision,
    ) -> Result<(), Error> {
        let offsets = take(&mut part.offsets).into_iter().map(|(group, partitions)| {
            StagedWrite::Offsets { group, partitions: partitions.into_iter().collect() }
        });
        let is_offsets = |write: &StagedWrite| matches!(write, StagedWrite::Offsets { .. });
        let (own, others): (Vec<_>, Vec<_>) =
            take(&mut part.writes).into_iter().partition(is_offsets);
        part.writes = others;
        for write in own.into_iter().chain(offsets) {
            self.finish_write(id, &write, decision)?;
        }
        Ok(())
    }
}

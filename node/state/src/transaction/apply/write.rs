//! Stages, commits and aborts one write of a unit of work, in the state machine of its target.

use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use kontiki_storage::payload::PayloadRef;

use super::{Machine, decrease};
use crate::apply::ApplyError;
use crate::partition::moves::Stage;
use crate::partition::{Append, BatchAppendReply, BatchHeader, transaction as partition};
use crate::rejection::Rejection;
use crate::transaction::part::StagedWrite;
use crate::transaction::{Decision, TransactionId, Write, WriteResult};

/// The place where payloads wait for the decision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Payloads {
    /// In the current command, which also finishes the writes.
    InCommand,
    /// In staged batch rows.
    Staged,
}

impl Machine<'_> {
    /// Checks a write and reserves what its commit needs. A rejection changes nothing.
    pub(super) fn stage_write(
        &mut self,
        id: TransactionId,
        write: &Write,
        payloads: Payloads,
    ) -> Result<StagedWrite, ApplyError> {
        if let Some(partition) = write.partition() {
            self.check_moves(partition, payloads == Payloads::Staged)?;
        }
        Ok(match write {
            &Write::Produce { append, wall_ms, deduplication } => {
                self.claim_payload(append.payload)?;
                partition::check_produce(
                    self.partitions,
                    self.context.reborrow(),
                    &append,
                    wall_ms,
                )?;
                let slot = self.keep_payload(append.payload, &append.header, payloads)?;
                StagedWrite::Produce { append, wall_ms, slot, deduplication }
            }
            Write::Send(enqueue) => {
                self.claim_payload(enqueue.payload)?;
                let context = self.context.reborrow();
                let reservation = self.queues.stage_send(self.partitions, context, enqueue)?;
                let slot = self.keep_payload(enqueue.payload, &enqueue.header, payloads)?;
                StagedWrite::Send { enqueue: enqueue.clone(), reservation, slot }
            }
            Write::Settle(settle) => {
                self.queues.stage_settle(self.partitions, self.context.reborrow(), settle)?;
                StagedWrite::Settle(settle.clone())
            }
            Write::Position(advance) => {
                partition::stage_position(self.partitions, self.context.reborrow(), id, advance)?;
                StagedWrite::Position(*advance)
            }
            Write::Offsets(stage) => {
                crate::group::stage_offsets(self.space, self.context.reborrow(), id, stage)?;
                let partitions = stage.offsets.iter().map(|(commit, _)| commit.topic_partition);
                StagedWrite::Offsets {
                    group: stage.group.clone(),
                    partitions: partitions.collect(),
                }
            }
            Write::Key(claim) => {
                self.claim_key(id, claim)?;
                StagedWrite::Key { name: claim.name.clone(), retention_ms: claim.retention_ms }
            }
            Write::Open { partition, .. } => {
                let expected = "none: only a Kafka transaction opens partitions";
                return Err(Rejection::invalid("the partition to open", partition, expected).into());
            }
        })
    }

    /// Refuses a write to a moving partition. One that `is_staged` is refused earlier, because a
    /// partition cannot be sealed until it is finished.
    pub(super) fn check_moves(
        &self,
        partition: PartitionId,
        is_staged: bool,
    ) -> Result<(), Rejection> {
        let stage = self.partitions.get(partition).and_then(|state| state.move_stage());
        if is_staged && matches!(stage, Some((_, Stage::Quiescing))) {
            return Err(Rejection::PartitionMoved { partition });
        }
        self.partitions.check_hosted(partition)
    }

    /// Performs or drops a staged write. Returns the result of a committed output.
    pub(super) fn finish_write(
        &mut self,
        id: TransactionId,
        write: &StagedWrite,
        decision: Decision,
    ) -> Result<Option<WriteResult>, Error> {
        let payload = self.take_payload_of(write)?;
        self.finish_taken(id, write, payload.as_ref(), decision)
    }

    /// Returns the kept payload of an output, which no row owns afterwards.
    pub(super) fn take_payload_of(
        &mut self,
        write: &StagedWrite,
    ) -> Result<Option<PayloadRef>, Error> {
        match write {
            StagedWrite::Produce { append, slot, .. } => {
                self.take_payload(append.payload, &append.header, *slot).map(Some)
            }
            StagedWrite::Send { enqueue, slot, .. } => {
                self.take_payload(enqueue.payload, &enqueue.header, *slot).map(Some)
            }
            StagedWrite::Settle(_)
            | StagedWrite::Position(_)
            | StagedWrite::Offsets { .. }
            | StagedWrite::Key { .. } => Ok(None),
        }
    }

    /// Like [`finish_write`](Self::finish_write), given the result of
    /// [`take_payload_of`](Self::take_payload_of).
    pub(super) fn finish_taken(
        &mut self,
        id: TransactionId,
        write: &StagedWrite,
        payload: Option<&PayloadRef>,
        decision: Decision,
    ) -> Result<Option<WriteResult>, Error> {
        let is_commit = decision == Decision::Commit;
        let to_commit = payload.filter(|_| is_commit);
        match write {
            StagedWrite::Produce { append, wall_ms, deduplication, .. } => {
                if let Some(payload) = to_commit {
                    let reply = self.commit_produce(append, *wall_ms, *deduplication, payload)?;
                    return Ok(Some(reply.map_or(WriteResult::Dropped, WriteResult::Appended)));
                }
            }
            StagedWrite::Send { enqueue, reservation, .. } => {
                let Self { partitions, queues, context, .. } = self;
                let context = context.reborrow();
                if let Some(payload) = to_commit {
                    let reply =
                        queues.commit_send(partitions, context, enqueue, reservation, payload)?;
                    return Ok(Some(reply.map_or(WriteResult::Dropped, WriteResult::Enqueued)));
                }
                queues.abort_send(partitions, context, enqueue.queue, reservation)?;
            }
            StagedWrite::Settle(settle) if is_commit => {
                self.queues.commit_settle(self.partitions, self.context.reborrow(), settle)?;
            }
            StagedWrite::Settle(settle) => {
                self.queues.abort_settle(self.partitions, self.context.reborrow(), settle)?;
            }
            StagedWrite::Position(advance) => {
                let context = self.context.reborrow();
                partition::finish_position(self.partitions, context, id, advance, decision)?;
            }
            StagedWrite::Offsets { group, partitions } => {
                let (space, level) = (self.space, self.partitions.level());
                let it = self.context.reborrow();
                crate::group::finish_offsets(space, level, it, id, group, partitions, decision)?;
            }
            StagedWrite::Key { name, retention_ms } => {
                self.finish_key(name, *retention_ms, decision)?;
            }
        }
        Ok(None)
    }

    /// Appends a batch, unless its id is that of an earlier record. Returns `None` if the partition
    /// is deleted.
    fn commit_produce(
        &mut self,
        append: &Append,
        wall_ms: Option<i64>,
        id: Option<[u8; 16]>,
        payload: &PayloadRef,
    ) -> Result<Option<BatchAppendReply>, Error> {
        let Self { partitions, queues, context, .. } = self;
        if let Some(id) = &id
            && let Ok(state) = partitions.live_log(append.partition)
            && let Some(base_offset) = queues.find_topic_id(context, append.partition, id)?
        {
            return Ok(Some(BatchAppendReply {
                base_offset,
                append_time_ms: context.stamp.time_ms,
                log_start_offset: state.log_start_offset,
                duplicate: true,
                timestamp_type: state.settings.timestamp_type,
            }));
        }
        let reply =
            partition::commit_produce(partitions, context.reborrow(), append, wall_ms, payload)?;
        if let Some(new) = id.zip(reply.map(|reply| reply.base_offset)) {
            queues.store_topic_ids(context.reborrow(), append.partition, [new])?;
        }
        Ok(reply)
    }

    fn claim_payload(&mut self, index: u16) -> Result<(), Rejection> {
        if usize::from(index) < self.context.payloads.len() && self.used_payloads.insert(index) {
            return Ok(());
        }
        Err(Rejection::invalid("payload", index, "one of the command that no other write uses"))
    }

    /// Keeps a claimed payload until the decision. Returns its slot, if it needs one.
    fn keep_payload(
        &mut self,
        index: u16,
        header: &BatchHeader,
        payloads: Payloads,
    ) -> Result<Option<u64>, Error> {
        if payloads == Payloads::InCommand {
            return Ok(None);
        }
        let totals = self.totals()?;
        let slot = totals.next_slot;
        totals.next_slot += 1;
        totals.staged_bytes += u64::from(header.bytes);
        let payload = &self.context.payloads[usize::from(index)];
        partition::stage_payload(self.space, self.context.reborrow(), slot, payload, header);
        Ok(Some(slot))
    }

    fn take_payload(
        &mut self,
        index: u16,
        header: &BatchHeader,
        slot: Option<u64>,
    ) -> Result<PayloadRef, Error> {
        let Some(slot) = slot else {
            let payload = self.context.payloads.get(usize::from(index)).cloned();
            return payload.ok_or_else(|| {
                crate::transaction::rows::corrupt(self.space, "a write has no slot")
            });
        };
        decrease(&mut self.totals()?.staged_bytes, header.bytes.into());
        partition::take_payload(self.space, self.context.reborrow(), slot)
    }
}

//! Applies queue commands, one file per command. Each command is validated before it writes, so a
//! rejected command changes nothing.

mod acquire;
mod consumers;
mod deduplication;
mod delivery_end;
pub(crate) mod divert;
mod enqueue;
mod expiry;
mod grace;
mod keep;
mod limits;
mod overflow;
mod park;
pub(crate) mod purge;
mod redrive;
mod remove;
mod settle;
mod sizes;
mod spill;
mod staged_send;
mod staged_settle;
mod tick;
mod topic_ids;
mod track;
mod transferred;
mod transition;
mod write_once;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use ::bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::machine::{Machine, Queue, QueueContext, Queues};
use super::{Command, QueueSettings, Reply, batches};
use crate::apply::{ApplyError, Context, outcome};
use crate::effect::Effect;
use crate::partition::read::Batch;
use crate::partition::{PartitionState, Partitions};
use crate::queue::tracking::page::Page;
use crate::rejection::Rejection;

/// Maximum length of a list in one command, which bounds the command's cost.
pub const LIST_MAX: usize = 10_000;

impl Queues {
    /// Applies one committed command for a queue, like [`Partitions::apply`].
    ///
    /// # Errors
    /// Fails on a storage error, after which this state machine must not be used again.
    pub fn apply(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        command: &Command,
    ) -> Result<Result<Reply, Rejection>, Error> {
        outcome(Machine { partitions, queues: self }.dispatch(context, command))
    }
}

impl Machine<'_> {
    fn dispatch(&mut self, context: Context<'_>, command: &Command) -> Result<Reply, ApplyError> {
        match command {
            Command::Enqueue(enqueue) => {
                enqueue::apply(self, context, enqueue).map(Reply::Enqueued)
            }
            Command::WriteOnce(command) => write_once::apply(self, context, command),
            Command::Acquire { queue, requests, recipients } => {
                let messages = requests.iter().map(|request| u64::from(request.max)).sum();
                check_list_len("the number of requested messages", messages)?;
                acquire::apply(self, context, *queue, requests, recipients)
            }
            Command::Settle { queue, settlements, reasons } => {
                check_list_len("the number of settlements", settlements.len() as u64)?;
                settle::apply(self, context, *queue, settlements, reasons)
            }
            Command::Tick { queue, limit, unattended_to } => {
                tick::apply(self, context, *queue, *limit, *unattended_to)
            }
            Command::Purge { queue, before, limit } => {
                purge::apply(self, context, *queue, *before, *limit)
            }
            Command::Transferred { queue, through, dropped, parked } => {
                transferred::apply(self, context, *queue, *through, *dropped, *parked)
            }
            Command::Divert { queue, offsets, target } => {
                check_list_len("the number of messages to move", offsets.len() as u64)?;
                divert::apply(self, context, *queue, offsets, target)
            }
            Command::StartRedrive { queue, spec } => redrive::start(self, context, *queue, spec),
            Command::StepRedrive { queue, step } => redrive::step(self, context, *queue, step),
            Command::CancelRedrive { queue, redrive } => {
                redrive::cancel(self, context, *queue, *redrive)
            }
            Command::Reacquire { queue, request: requests } => {
                acquire::reacquire(self, context, *queue, requests)
            }
            Command::BeginPurge { queue } => purge::begin(self, context, *queue),
            Command::Spill(enqueue) => spill::apply(self, context, enqueue),
            Command::SetDemand { queue, messages } => {
                limits::set_demand(self, context, *queue, *messages)
            }
            Command::Remove { queue, offsets } => {
                check_list_len("the number of messages to remove", offsets.len() as u64)?;
                remove::apply(self, context, *queue, offsets)
            }
            Command::Postpone { queue, leases, delay_ms } => {
                check_list_len("the number of leases", leases.len() as u64)?;
                settle::postpone(self, context, *queue, leases, *delay_ms)
            }
            Command::Consumers { queue, change } => consumers::apply(self, context, *queue, change),
            Command::Park(park) => {
                check_list_len("the number of target queues", park.targets.len() as u64)?;
                park::apply(self, context, park)
            }
        }
    }
}

fn check_list_len(field: &str, count: u64) -> Result<(), Rejection> {
    if (1..=LIST_MAX as u64).contains(&count) {
        Ok(())
    } else {
        Err(Rejection::invalid(field, count, &format!("1 to {LIST_MAX} in one command")))
    }
}

/// The working context while one command changes a queue: the queue's state, its partition, and
/// access to storage.
///
/// A command that changes the state must [finish](Self::finish) the update. Otherwise the change
/// would be stored only on replicas whose write batch has another command for the queue.
pub(crate) struct QueueUpdate<'a> {
    pub(crate) queue: &'a mut Queue,
    pub(crate) partition: &'a mut PartitionState,
    unflushed_partitions: &'a mut BTreeSet<PartitionId>,
    pub(crate) settings: Arc<QueueSettings>,
    pub(crate) ctx: QueueContext<'a>,
    /// For each record batch, by base offset, the number of settled (for example acknowledged)
    /// messages not yet recorded in storage. `None` if they are recorded immediately.
    pub(crate) settle_counts: Option<BTreeMap<Offset, u32>>,
    /// A cache of the record batches that this command has read, by base offset. It keeps all of
    /// them while `settle_counts` is set, and otherwise only the last one.
    loaded: BTreeMap<Offset, Batch>,
    /// Whether this command has appended a batch.
    appended: bool,
    /// The partition's number of record batches when the update started, to detect whether it
    /// removed any.
    batches: u64,
    /// The steps that this command has recorded in a tracked queue, by bucket.
    pages: BTreeMap<Offset, Page>,
}

impl<'a> QueueUpdate<'a> {
    pub(crate) fn of(
        machine: &'a mut Machine<'_>,
        context: Context<'a>,
        id: PartitionId,
    ) -> Result<Self, Rejection> {
        machine.partitions.live(id)?;
        Self::of_source(machine, context, id)
    }

    /// Starts an update of a queue from which messages are being moved. The queue may be deleted;
    /// the update then uses the deletion time as its clock, so that nothing expires.
    fn of_source(
        machine: &'a mut Machine<'_>,
        mut context: Context<'a>,
        id: PartitionId,
    ) -> Result<Self, Rejection> {
        let state = machine.partitions.live_or_draining(id)?;
        if let Some(since_ms) = state.draining_since_ms() {
            context.stamp.time_ms = since_ms;
        }
        let Some(settings) = state.kind.queue().cloned() else {
            return Err(Rejection::NotAQueue(id));
        };
        let Machine { partitions, queues } = machine;
        let (space, level) = (partitions.space(), partitions.level());
        let partition = partitions.rows.get_mut(&id).expect("the partition is live or draining");
        let (queue, pending) =
            queues.queue_and_pending(id).expect("every queue partition has queue state");
        let Context { view, stamp, batch, effects, .. } = context;
        let ctx = QueueContext { space, id, view, stamp, level, batch, pending, effects };
        let batches = partition.batches;
        let (settle_counts, loaded, appended) = (None, BTreeMap::new(), false);
        let pages = BTreeMap::new();
        Ok(Self {
            queue,
            partition,
            unflushed_partitions: &mut partitions.unflushed,
            settings,
            ctx,
            settle_counts,
            loaded,
            appended,
            batches,
            pages,
        })
    }

    /// Defers storage updates for settled (for example acknowledged) messages until
    /// [`flush_settlements`](Self::flush_settlements). Until then they are only counted in memory,
    /// and no record batch is removed.
    fn buffer_settlements(mut self) -> Self {
        self.settle_counts = Some(BTreeMap::new());
        self
    }

    pub(crate) fn flush_settlements(&mut self) -> Result<(), Error> {
        for (base, messages) in self.settle_counts.take().unwrap_or_default() {
            batches::settle(&mut self.ctx, self.partition, &self.loaded[&base], messages)?;
        }
        Ok(())
    }

    /// Returns at most `limit` batches that begin at or after `from`.
    pub(crate) fn batches_from(&mut self, from: Offset, limit: usize) -> Result<Vec<Batch>, Error> {
        self.queue.scan_batches(&mut self.ctx, self.partition, from, limit)
    }

    /// Returns the first `limit` message rows in a range of offsets.
    fn message_rows(
        &mut self,
        range: Range<Offset>,
        limit: usize,
    ) -> Result<Vec<(Offset, Bytes)>, Error> {
        self.queue.scan_message_rows(&mut self.ctx, range, limit)
    }

    /// Returns the batch that contains `offset`. The lookup is fastest for a base offset.
    fn batch(&mut self, offset: Offset) -> Result<&Batch, Error> {
        let known = self.loaded.range(..=offset).next_back();
        if let Some((&base, _)) = known.filter(|(_, batch)| offset < batch.next_offset()) {
            return Ok(&self.loaded[&base]);
        }
        let batch = batches::containing(&mut self.ctx, offset)?;
        if self.settle_counts.is_none() {
            self.loaded.pop_first();
        }
        Ok(self.loaded.entry(batch.base_offset).or_insert(batch))
    }

    /// Records that `messages` more messages are settled (for example acknowledged) in the record
    /// batch that contains `offset`.
    fn settle_in_batch(&mut self, offset: Offset, messages: u32) -> Result<(), Error> {
        let base = self.batch(offset)?.base_offset;
        match &mut self.settle_counts {
            Some(settle_counts) => *settle_counts.entry(base).or_default() += messages,
            None => batches::settle(&mut self.ctx, self.partition, &self.loaded[&base], messages)?,
        }
        Ok(())
    }

    /// Has the next flush write the queue's state, and its partition's state if that has changed.
    pub(crate) fn finish(mut self) {
        self.flush_tracking();
        self.finish_kept();
        self.select_active(std::iter::empty());
        let Self { queue, partition, unflushed_partitions, mut ctx, appended, batches, .. } = self;
        if queue.state.is_idle() {
            // The queue is empty, so cancel its next scheduled timer.
            queue.state.due_ms = None;
        }
        if let Some(since_ms) = partition.draining_since_ms() {
            queue.state.due_ms.take_if(|due_ms| *due_ms > since_ms);
        }
        if queue.state.unsettled + queue.state.kept.messages == 0 {
            queue.state.copied_ttl = None;
            queue.state.unordered = None;
            queue.state.reschedule_from = None;
            queue.state.estimated_size = 0;
        }
        queue.state.end_sparing();
        queue.put(&mut ctx);
        if appended || partition.batches != batches {
            partition.assert_consistent();
            unflushed_partitions.insert(ctx.id);
        }
        ctx.effects.push(Effect::QueueChanged { queue: ctx.id });
    }
}

//! Applies a node's writes at most once, by storing the results of the commands that are in flight.

use std::collections::BTreeMap;

use kontiki_storage::id::Offset;
use kontiki_storage::key::{Space, writer as keys};
use kontiki_storage::{Error, Family};
use minicbor::{Decode, Encode};

use super::{enqueue, spill};
use crate::apply::{ApplyError, Context, outcome};
use crate::mutant::{self, Mutant};
use crate::partition::{Append, AppendSource, append};
use crate::queue::machine::Machine;
use crate::queue::{Attributes, EnqueueReply, Predecessor, Reply, Write, WriteOnce, WriteResult};
use crate::rejection::Rejection;
use crate::{codec, partition};

const VERSION: u8 = 1;
/// Rows per node and partition. With only one, a delayed command from before the node's restart
/// would evict the row of the running process.
const PROCESSES_KEPT: usize = 4;
/// Limits the results and duplicates of earlier commands in a row, which each command rewrites.
const EARLIER_ITEMS_MAX: usize = 1_024;

/// The sequences and results of commands, oldest first.
type Earlier = Vec<(u64, Vec<WriteResult>)>;

/// The last command that a process wrote to a partition.
#[derive(Encode, Decode)]
struct WriterRow {
    #[n(0)]
    sequence: u64,
    /// Higher for a process that the partition first saw later. The lowest is evicted first.
    #[n(1)]
    rank: u64,
    /// Includes rejections, because a delayed repeat must not store what was reported as rejected.
    #[n(2)]
    results: Vec<WriteResult>,
    /// The commands before it that the process may still repeat.
    #[n(3)]
    earlier: Option<Earlier>,
}

impl WriterRow {
    fn into_results(self) -> Earlier {
        let mut all = self.earlier.unwrap_or_default();
        all.push((self.sequence, self.results));
        all
    }
}

fn decode(space: Space, row: &[u8]) -> Result<WriterRow, Error> {
    codec::decode(VERSION, row)
        .map_err(|error| Error::corrupt_row(space.shard, "writer", error.to_string()))
}

pub(super) fn apply(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    command: &WriteOnce,
) -> Result<Reply, ApplyError> {
    let WriteOnce { partition, node, process, sequence, .. } = *command;
    machine.partitions.live(partition)?;
    let space = machine.partitions.space();
    let row_key = keys::row(space, partition, node, process);
    let pending = &mut machine.queues.pending;
    let (mut rank, mut known) = (pending.cache.rank_if_new(command), Earlier::new());
    if rank.is_none()
        && let Some(row) = pending.index.get(context.view, context.batch, &row_key)?
    {
        let last = decode(space, &row)?;
        rank = Some(last.rank);
        known = last.into_results();
    }
    if let Some(&(newest, _)) = known.last().filter(|(newest, _)| *newest >= sequence)
        && !mutant::is(Mutant::AmqpRepeatStoredAgain)
    {
        let outdated = || Rejection::invalid("sequence", sequence, &format!("at least {newest}"));
        let (_, results) = known.into_iter().find(|it| it.0 == sequence).ok_or_else(outdated)?;
        return Ok(Reply::Written(results));
    }
    let earlier = command.predecessor.map(|it| follow(known, it)).transpose()?;
    let rank = rank.map_or_else(|| admit_process(machine, &mut context, command), Ok)?;
    let mut results = Vec::with_capacity(command.writes.len());
    for (at, one) in command.writes.iter().enumerate() {
        let payloads = context.payloads.get(at..=at).unwrap_or_default();
        results.push(outcome(write(machine, Context { payloads, ..context.reborrow() }, one))?);
    }
    let row = WriterRow { sequence, rank, results, earlier };
    context.batch.put(Family::State, row_key, codec::encode(VERSION, &row));
    machine.queues.pending.cache.put_writer(command, rank);
    Ok(Reply::Written(row.results))
}

/// Checks a command's predecessor, and returns the results that its row must keep.
fn follow(mut known: Earlier, predecessor: Predecessor) -> Result<Earlier, Rejection> {
    let is_stored = known.last().is_some_and(|(sequence, results)| {
        *sequence == predecessor.sequence && results.iter().all(Result::is_ok)
    });
    known.retain(|(sequence, _)| *sequence >= predecessor.oldest_in_flight);
    let replies = known.iter().flat_map(|(_, results)| results).flatten().flatten();
    let items: usize = replies.map(|reply| 1 + reply.duplicates.len()).sum();
    if (is_stored || mutant::is(Mutant::AmqpPredecessorIgnored)) && items <= EARLIER_ITEMS_MAX {
        return Ok(known);
    }
    let allowed = "the last stored command, within the window";
    Err(Rejection::invalid("predecessor", predecessor.sequence, allowed))
}

/// Makes room for the row of a node's new process, and returns its rank.
fn admit_process(
    machine: &mut Machine<'_>,
    context: &mut Context<'_>,
    command: &WriteOnce,
) -> Result<u64, Error> {
    let space = machine.partitions.space();
    let range = keys::of_node(space, command.partition, command.node);
    let rows =
        machine.queues.pending.index.scan(context.view, context.batch, range, PROCESSES_KEPT)?;
    let ranked = rows.into_iter().map(|(row_key, row)| Ok((decode(space, &row)?.rank, row_key)));
    let ranked: Vec<_> = ranked.collect::<Result<_, Error>>()?;
    if let Some((_, oldest)) = ranked.iter().min().filter(|_| ranked.len() == PROCESSES_KEPT) {
        context.batch.delete(Family::State, oldest.clone());
    }
    Ok(ranked.iter().max().map_or(0, |(rank, _)| rank + 1))
}

fn write(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    write: &Write,
) -> Result<Option<EnqueueReply>, ApplyError> {
    match write {
        Write::Enqueue(batch) => enqueue::apply(machine, context, batch).map(Some),
        Write::Spill(batch) => spill::apply(machine, context, batch).map(|_| None),
        Write::Append { append, wall_ms, attributes } => {
            let source = wall_ms.map_or(AppendSource::Producer, AppendSource::ProducerAt);
            append_new(machine, context, append, source, attributes.as_deref().unwrap_or_default())
        }
    }
}

/// Appends a batch to a topic, unless the ids of its records show that it is a repeat.
fn append_new(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    batch: &Append,
    source: AppendSource,
    attributes: &[Attributes],
) -> Result<Option<EnqueueReply>, ApplyError> {
    let (mut new, mut duplicates) = (BTreeMap::<[u8; 16], u32>::new(), Vec::new());
    for &Attributes { number, deduplication, .. } in attributes {
        let Some(id) = deduplication else { continue };
        match machine.queues.find_topic_id(&context, batch.partition, &id)? {
            Some(original) => duplicates.push((number, original.0)),
            None => new.extend([(id, number)]),
        }
    }
    if !duplicates.is_empty() && duplicates.len() == batch.header.record_count as usize {
        let append_time_ms = context.stamp.time_ms;
        return Ok(Some(EnqueueReply { base_offset: Offset(0), append_time_ms, duplicates }));
    }
    let repeated = attributes.iter().filter(|one| one.deduplication.is_some()).count() - new.len();
    if repeated > 0 {
        let expected = "none or all of the batch: append its records separately";
        return Err(Rejection::invalid("the number of duplicates", repeated, expected).into());
    }
    let reply = append::apply(machine.partitions, context.reborrow(), batch, source)?;
    let partition::Reply::Appended(appended) = reply else { return Ok(None) };
    if !new.is_empty() {
        let offset = |number: u32| Offset(appended.base_offset.0 + u64::from(number));
        let ids = new.into_iter().map(|(id, number)| (id, offset(number)));
        machine.queues.store_topic_ids(context, batch.partition, ids)?;
    }
    Ok(Some(appended.into()))
}

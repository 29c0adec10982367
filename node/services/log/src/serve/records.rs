//! Handles a fetch on the leader: selects the batches, waits for `min_bytes` and reads the
//! payloads.

use kontiki_shards::reading::Answer;
use kontiki_shards::reading::{LOOK_AGAIN, Looked, Reading, gone, is_forgotten};
use kontiki_shards::wire::{Fetch, FetchPart, Fetched, FetchedPart, Response};
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self, Batch, Limit, Plan};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

use crate::fetch::{Allowed, Shares};

/// Payload bytes to read before yielding to other tasks.
const TURN_BYTES: usize = 1 << 20;

/// The batches that a fetch selected in one partition, or the reason why there are none.
enum Part {
    Read {
        state: PartitionState,
        batches: Vec<Batch>,
    },
    Gone,
    OutOfRange(PartitionState),
    /// The partition belongs to a queue, whose messages cannot be fetched.
    Queue,
    /// The partition does not exist on this shard, or not yet.
    Missing,
}

/// The batches selected in all partitions of a fetch, from one consistent view.
struct Looks {
    parts: Vec<Part>,
    bytes: u64,
    /// Whether to respond now, because a partition has an error or more records than fit.
    complete: bool,
    missing: bool,
}

pub(super) async fn fetch(reading: &Reading<'_>, fetch: &Fetch) -> Result<Answer, Error> {
    let node = reading.node;
    // Pin the payloads, which could otherwise be moved, or their segments removed, during the read.
    let _pin = node.payloads.pin();
    let rows_max = node.options.fetch.rows_max;
    let waits = std::time::Duration::from_millis(fetch.wait_ms.into());
    let until = (reading.begun + waits).min(reading.deadline);
    let how = How { rows_max, turn: node.reads.turn() };
    let (mut watch, mut ticket) = (None, None);
    let looks = loop {
        let found = reading.current(|view, space| look(view, space, fetch, how)).await?;
        let now = Instant::now();
        let enough = found.complete || found.bytes >= u64::from(fetch.min_bytes);
        let creation = found.missing && now < reading.created_until();
        let wait = creation || (!enough && !found.missing && now < until);
        if !wait || node.is_stopping() {
            break found;
        }
        let Some(watch) = &watch else {
            // Read once more, to catch appends that happened before the watch was registered.
            watch = Some(reading.watch(fetch.partitions.iter().map(|part| part.partition)));
            continue;
        };
        // A probe, which returns no records, uses almost no memory and needs no wait slot.
        if fetch.max_bytes > 0 && ticket.is_none() {
            ticket = Some(node.reads.wait()?);
        }
        let again = now + if creation { LOOK_AGAIN } else { node.reads.check() };
        let wake = if creation { again } else { again.min(until) };
        reading.wait(watch, wake).await;
    };
    drop(ticket);
    answer(reading, fetch, looks).await
}

/// Parameters for selecting the batches of a fetch.
#[derive(Clone, Copy)]
struct How {
    /// Maximum number of batches per partition.
    rows_max: usize,
    /// Selects the partition that uses the byte budget first; rotates between requests.
    turn: usize,
}

fn look(view: &dyn View, space: Space, fetch: &Fetch, how: How) -> Looked<Looks> {
    let mut states = Vec::with_capacity(fetch.partitions.len());
    for part in &fetch.partitions {
        states.push(read::partition(view, space, PartitionId(part.partition))?);
    }
    let wants = |(part, state): (&FetchPart, &Option<PartitionState>)| match state {
        Some(state) if state.is_live() && part.offset < state.log_end_offset.0 => part.max_bytes,
        Some(_) | None => 0,
    };
    let wanted: Vec<u32> = fetch.partitions.iter().zip(&states).map(wants).collect();
    let mut shares = Shares::new(fetch.max_bytes.into(), wanted, how.turn);
    let mut looks = Looks { bytes: 0, complete: false, missing: false, parts: Vec::new() };
    looks.parts.resize_with(fetch.partitions.len(), || Part::Missing);
    while let Some((at, allowed)) = shares.next() {
        let part = &fetch.partitions[at];
        let state = states[at].take();
        let found = look_at(view, space, part, state, allowed, how.rows_max)?;
        shares.took(looks.add(part, &found));
        looks.parts[at] = found;
    }
    Ok(looks)
}

fn look_at(
    view: &dyn View,
    space: Space,
    part: &FetchPart,
    state: Option<PartitionState>,
    allowed: Allowed,
    rows_max: usize,
) -> Looked<Part> {
    let id = PartitionId(part.partition);
    let Some(state) = state else {
        return Ok(if is_forgotten(view, space, id)? { Part::Gone } else { Part::Missing });
    };
    if !state.is_live() {
        return Ok(Part::Gone);
    }
    if state.kind.is_queue() {
        return Ok(Part::Queue);
    }
    let offset = Offset(part.offset);
    if state.check_offset(id, offset).is_err() {
        return Ok(Part::OutOfRange(state));
    }
    if allowed.bytes == 0 || offset == state.log_end_offset {
        return Ok(Part::Read { state, batches: Vec::new() });
    }
    let limit = Limit { bytes_max: allowed.bytes, rows_max };
    match read::batches_from(view, space, id, &state, offset, limit)? {
        Plan::Batches(mut batches) => {
            let fits = |batch: &Batch| batch.row.payload.len() as u64 <= allowed.first;
            if !batches.first().is_none_or(fits) {
                batches.clear();
            }
            Ok(Part::Read { state, batches })
        }
        Plan::AboveEnd => Ok(Part::OutOfRange(state)),
        // Trimmed since the state was read: report the new log start offset.
        Plan::BelowStart => match read::partition(view, space, id)? {
            Some(state) if state.is_live() => Ok(Part::OutOfRange(state)),
            Some(_) | None => Ok(Part::Gone),
        },
    }
}

impl Looks {
    /// Adds a partition to the totals, and returns the size of its batches.
    fn add(&mut self, asked: &FetchPart, part: &Part) -> u64 {
        match part {
            Part::Missing => {
                self.missing = true;
                0
            }
            Part::Gone | Part::OutOfRange(_) | Part::Queue => {
                self.complete = true;
                0
            }
            Part::Read { state, batches } => {
                let bytes = batches.iter().map(|batch| batch.row.payload.len() as u64).sum();
                self.bytes += bytes;
                // The partition has more records than the limits allow.
                let next = batches.last().map_or(asked.offset, |last| last.next_offset().0);
                self.complete |= next < state.log_end_offset.0;
                bytes
            }
        }
    }
}

async fn answer(reading: &Reading<'_>, fetch: &Fetch, looks: Looks) -> Result<Answer, Error> {
    let share = reading.node.reads.take(looks.bytes)?;
    let leader_epoch = reading.replica.role().term;
    let mut payloads = Vec::new();
    let mut parts: Vec<FetchedPart> = Vec::with_capacity(looks.parts.len());
    let mut turn = 0;
    for (asked, part) in fetch.partitions.iter().zip(looks.parts) {
        let fetched = match part {
            Part::Gone => Err(gone()),
            Part::Queue => {
                let partition = PartitionId(asked.partition);
                Err(kontiki_state::Rejection::IsAQueue(partition).into())
            }
            Part::Missing => Err(reading.missing(asked.partition)),
            Part::OutOfRange(state) => Err(out_of_range(asked.offset, &state)),
            Part::Read { state, batches } => {
                let count = u32::try_from(batches.len()).expect("bounded by rows_max");
                let next = batches.last().map_or(asked.offset, |last| last.next_offset().0);
                for batch in batches {
                    let bytes = reading.batch(batch).await?.into_bytes();
                    turn += bytes.len();
                    payloads.push(share.hold(bytes));
                    if turn >= TURN_BYTES {
                        turn = 0;
                        tokio::task::yield_now().await;
                    }
                }
                Ok(Fetched {
                    high_watermark: state.log_end_offset.0,
                    log_start_offset: state.log_start_offset.0,
                    leader_epoch,
                    next_offset: next,
                    batches: count,
                })
            }
        };
        parts.push(fetched.into());
    }
    Ok(Answer { response: Response::Fetched(parts), payloads })
}

fn out_of_range(offset: u64, state: &PartitionState) -> Error {
    let (start, end) = (state.log_start_offset, state.log_end_offset);
    let detail = format!(
        "offset {offset} is out of range: the log has {start} to {end}; use an offset in this \
         range, or start from the earliest or latest offset"
    );
    Error::new(Kind::NotFound, Code::OFFSET_OUT_OF_RANGE, detail)
}

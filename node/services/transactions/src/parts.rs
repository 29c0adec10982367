//! Groups the writes of a unit of work into one part for each shard, and each part into pieces that
//! fit into one Raft command.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_state::codec;
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::transaction::{KeyClaim, Participant, Write};
use kontiki_storage::id::{PartitionId, ShardId};

use crate::plan::PlannedWrite;

/// Maximum size of a piece, unless it has only one write. Raft accepts at least 3 MiB with any
/// `raft.link_message_bytes_max`; the rest is left for the other steps of the command.
const PIECE_BYTES_MAX: usize = 2 << 20;
/// Maximum number of writes in a piece. It bounds the time to check them, and keeps the index of a
/// payload within 16 bits.
const PIECE_WRITES_MAX: usize = 1_024;
/// Maximum number of settlements and offsets in a piece, unless it has only one write. Staging each
/// adds a row to the shard's write batch, which the read of every later offset searches.
const PIECE_INPUTS_MAX: usize = 4_096;

/// The writes of one `Stage` or `Execute` step.
#[derive(Debug, Default)]
pub(crate) struct Piece {
    pub(crate) writes: Vec<Write>,
    /// The payloads, to which the writes refer by index.
    pub(crate) payloads: Vec<Bytes>,
    /// For each write, its index in the plan; `None` for the idempotency key.
    pub(crate) planned: Vec<Option<usize>>,
    /// The size of the encoded writes and their payloads.
    bytes: usize,
    /// The number of settlements and offsets.
    inputs: usize,
}

/// The writes of a unit of work to one shard.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) participant: Participant,
    pub(crate) pieces: Vec<Piece>,
    /// For each output, in staging order, its index in the plan.
    pub(crate) outputs: Vec<usize>,
    /// The partitions and queues of the outputs.
    targets: BTreeSet<PartitionId>,
    /// A queue whose waiting consumers can be served together with the commit.
    pub(crate) brings: Option<ConsumerWakeup>,
}

impl Part {
    fn new(shard: ShardId) -> Self {
        let participant = Participant { shard, has_outputs: false, has_inputs: false };
        let targets = BTreeSet::new();
        Self { participant, pieces: Vec::new(), outputs: Vec::new(), targets, brings: None }
    }

    /// Returns the partitions and queues of the outputs.
    pub(crate) fn targets(&self) -> Vec<PartitionId> {
        self.targets.iter().copied().collect()
    }

    /// Returns the size of the encoded writes and their payloads.
    pub(crate) fn bytes(&self) -> usize {
        self.pieces.iter().map(|piece| piece.bytes).sum()
    }

    fn push(&mut self, planned: Option<usize>, mut write: Write, payload: Option<Bytes>) {
        if write.is_output() {
            self.participant.has_outputs = true;
            self.outputs.extend(planned);
            self.targets.extend(write.target());
        } else {
            self.participant.has_inputs = true;
        }
        // A command can name only one queue. New messages matter more than unblocked ones.
        if let Write::Send(enqueue) = &write
            && !matches!(self.brings, Some(ConsumerWakeup::Messages(..)))
        {
            self.brings =
                Some(ConsumerWakeup::Messages(enqueue.queue, enqueue.header.record_count));
        } else if let Write::Settle(settle) = &write {
            self.brings.get_or_insert(ConsumerWakeup::Unblocked(settle.queue));
        }
        let bytes = codec::encode(0, &write).len() + payload.as_ref().map_or(0, Bytes::len);
        let inputs = match &write {
            Write::Settle(settle) => settle.settlements.len(),
            Write::Offsets(stage) => stage.offsets.len(),
            Write::Position(_) => 1,
            Write::Produce { .. } | Write::Send(_) | Write::Key(_) | Write::Open { .. } => 0,
        };
        let has_room = |piece: &Piece| {
            piece.writes.len() < PIECE_WRITES_MAX
                && piece.bytes + bytes <= PIECE_BYTES_MAX
                && piece.inputs + inputs <= PIECE_INPUTS_MAX
        };
        if !self.pieces.last().is_some_and(has_room) {
            self.pieces.push(Piece::default());
        }
        let piece = self.pieces.last_mut().expect("a piece was added if there was none");
        let index = u16::try_from(piece.payloads.len()).expect("at most PIECE_WRITES_MAX");
        match &mut write {
            Write::Produce { append, .. } => append.payload = index,
            Write::Send(enqueue) => enqueue.payload = index,
            Write::Settle(_)
            | Write::Position(_)
            | Write::Offsets(_)
            | Write::Key(_)
            | Write::Open { .. } => {}
        }
        piece.writes.push(write);
        piece.payloads.extend(payload);
        piece.planned.push(planned);
        piece.bytes += bytes;
        piece.inputs += inputs;
    }
}

/// Moves the part of `shard` to the front, so that the shard coordinates. A shard without writes
/// gets an empty part, which is finished last.
pub(crate) fn set_coordinator(parts: &mut Vec<Part>, shard: ShardId) {
    let found = parts.iter().position(|part| part.participant.shard == shard);
    let mut own = found.map_or_else(|| Part::new(shard), |index| parts.remove(index));
    if own.pieces.is_empty() {
        own.pieces.push(Piece::default());
        own.participant.has_inputs = true;
    }
    parts.insert(0, own);
}

/// Returns the parts of a unit, the coordinator's first. The first output's shard coordinates,
/// because it can then decide and finish its outputs in one command.
pub(crate) fn split(writes: Vec<PlannedWrite>, key: Option<(ShardId, KeyClaim)>) -> Vec<Part> {
    let first = writes.iter().find(|planned| planned.write.is_output()).or(writes.first());
    let coordinator = first.map(|planned| planned.shard);
    let mut parts: BTreeMap<ShardId, Part> = BTreeMap::new();
    // The key comes first, so that its shard refuses a duplicate without staging anything.
    if let Some((shard, claim)) = key {
        parts.entry(shard).or_insert_with(|| Part::new(shard)).push(None, Write::Key(claim), None);
    }
    for (index, PlannedWrite { shard, write, payload, .. }) in writes.into_iter().enumerate() {
        parts.entry(shard).or_insert_with(|| Part::new(shard)).push(Some(index), write, payload);
    }
    let own = coordinator.and_then(|shard| parts.remove(&shard));
    own.into_iter().chain(parts.into_values()).collect()
}

#[cfg(test)]
mod tests;

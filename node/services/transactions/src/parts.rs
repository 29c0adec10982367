//! Groups the writes of a unit of work into one part for each shard, and each part into pieces that
//! fit into one Raft command.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use kontiki_state::codec;
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::transaction::{KeyClaim, Participant, Write};
use kontiki_storage::id::{PartitionId, ShardId};

use crate::Transactions;
use crate::plan::{Content, PlannedWrite};
use crate::protocol::Failure;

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
    contents: Vec<Content>,
    /// For each write, its index in the plan; `None` for the idempotency key.
    pub(crate) planned: Vec<Option<usize>>,
    /// The size of the encoded writes and their payloads.
    bytes: usize,
    /// The share of `bytes` that is not encoded yet.
    pub(crate) deferred_bytes: usize,
    /// The number of settlements and offsets.
    inputs: usize,
}

impl Piece {
    /// Takes the writes and the payloads to which they refer by index, after encoding those that
    /// are deferred.
    pub(crate) fn encode(
        &mut self,
        service: &Transactions,
    ) -> Result<(Vec<Write>, Vec<Bytes>), Failure> {
        let mut encoded = Vec::with_capacity(self.contents.len());
        for (content, &planned) in take(&mut self.contents).into_iter().zip(&self.planned) {
            encoded.push(match content {
                Content::Encoded(write, payload) => (write, payload),
                Content::Deferred(batch) => {
                    let batch = batch.encode(service);
                    let (write, payload) = batch.map_err(|error| Failure { error, planned })?;
                    (write, Some(payload))
                }
            });
        }
        Ok(number_payloads(encoded))
    }
}

/// Separates writes from their payloads, and gives each write the index of its payload.
fn number_payloads(encoded: Vec<(Write, Option<Bytes>)>) -> (Vec<Write>, Vec<Bytes>) {
    let (mut writes, mut payloads) = (Vec::with_capacity(encoded.len()), Vec::new());
    for (mut write, payload) in encoded {
        let index = u16::try_from(payloads.len()).expect("at most PIECE_WRITES_MAX");
        match &mut write {
            Write::Produce { append, .. } => append.payload = index,
            Write::Send(enqueue) => enqueue.payload = index,
            Write::Settle(_)
            | Write::Position(_)
            | Write::Offsets(_)
            | Write::Key(_)
            | Write::Open { .. } => {}
        }
        writes.push(write);
        payloads.extend(payload);
    }
    (writes, payloads)
}

/// The writes of a unit of work to one shard.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) participant: Participant,
    pub(crate) pieces: Vec<Piece>,
    /// False only for an event store's shard that coordinates without a staged write.
    pub(crate) has_writes: bool,
    /// For each output, in staging order, its index in the plan.
    pub(crate) outputs: Vec<usize>,
    /// The partitions and queues of the outputs.
    targets: BTreeSet<PartitionId>,
    /// A queue whose waiting consumers can be served together with the commit.
    pub(crate) brings: Option<ConsumerWakeup>,
}

impl Part {
    fn new(shard: ShardId) -> Self {
        Self {
            participant: Participant { shard, has_outputs: false, has_inputs: false },
            pieces: Vec::new(),
            has_writes: false,
            outputs: Vec::new(),
            targets: BTreeSet::new(),
            brings: None,
        }
    }

    /// Returns the partitions and queues of the outputs.
    pub(crate) fn targets(&self) -> Vec<PartitionId> {
        self.targets.iter().copied().collect()
    }

    /// Returns the size of the writes and payloads that are encoded already.
    pub(crate) fn bytes(&self) -> usize {
        self.pieces.iter().map(|piece| piece.bytes - piece.deferred_bytes).sum()
    }

    fn push(&mut self, planned: Option<usize>, content: Content) {
        self.has_writes = true;
        if let Some(target) = content.target() {
            self.participant.has_outputs = true;
            self.outputs.extend(planned);
            self.targets.insert(target);
        } else {
            self.participant.has_inputs = true;
        }
        let (bytes, deferred_bytes, (inputs, wakeup)) = match &content {
            Content::Encoded(write, payload) => {
                let bytes = codec::encode(0, write).len() + payload.as_ref().map_or(0, Bytes::len);
                (bytes, 0, inputs_and_wakeup(write))
            }
            Content::Deferred(batch) => (batch.bytes_max, batch.bytes_max, (0, batch.wakeup())),
        };
        // A command can name only one queue. New messages matter more than unblocked ones.
        let has_messages = |it| matches!(it, Some(ConsumerWakeup::Messages(..)));
        if self.brings.is_none() || (has_messages(wakeup) && !has_messages(self.brings)) {
            self.brings = wakeup;
        }
        let has_room = |piece: &Piece| {
            piece.contents.len() < PIECE_WRITES_MAX
                && piece.bytes + bytes <= PIECE_BYTES_MAX
                && piece.inputs + inputs <= PIECE_INPUTS_MAX
        };
        if !self.pieces.last().is_some_and(has_room) {
            self.pieces.push(Piece::default());
        }
        let piece = self.pieces.last_mut().expect("a piece was added if there was none");
        piece.contents.push(content);
        piece.planned.push(planned);
        piece.bytes += bytes;
        piece.deferred_bytes += deferred_bytes;
        piece.inputs += inputs;
    }
}

/// Returns a write's number of settlements and offsets, and the consumers that it can wake.
fn inputs_and_wakeup(write: &Write) -> (usize, Option<ConsumerWakeup>) {
    match write {
        Write::Send(enqueue) => {
            (0, Some(ConsumerWakeup::Messages(enqueue.queue, enqueue.header.record_count)))
        }
        Write::Settle(settle) => {
            (settle.settlements.len(), Some(ConsumerWakeup::Unblocked(settle.queue)))
        }
        Write::Offsets(stage) => (stage.offsets.len(), None),
        Write::Position(_) => (1, None),
        Write::Produce { .. } | Write::Key(_) | Write::Open { .. } => (0, None),
    }
}

/// Moves the part of `shard` to the front, so that the shard coordinates. A shard without writes
/// gets an empty part. It counts as having inputs, so that recovery finishes it too.
pub(crate) fn set_coordinator(parts: &mut Vec<Part>, shard: ShardId) {
    let found = parts.iter().position(|part| part.participant.shard == shard);
    let mut own = found.map_or_else(|| Part::new(shard), |index| parts.remove(index));
    if !own.has_writes {
        own.pieces.push(Piece::default());
        own.participant.has_inputs = true;
    }
    parts.insert(0, own);
}

/// Returns the parts of a unit, the coordinator's first. The first output's shard coordinates,
/// because it can then decide and finish its outputs in one command.
pub(crate) fn split(writes: Vec<PlannedWrite>, key: Option<(ShardId, KeyClaim)>) -> Vec<Part> {
    let first = writes.iter().find(|planned| planned.content.target().is_some()).or(writes.first());
    let coordinator = first.map(|planned| planned.shard);
    let mut parts: BTreeMap<ShardId, Part> = BTreeMap::new();
    // The key comes first, so that its shard refuses a duplicate without staging anything.
    if let Some((shard, claim)) = key {
        let content = Content::Encoded(Write::Key(claim), None);
        parts.entry(shard).or_insert_with(|| Part::new(shard)).push(None, content);
    }
    for (index, PlannedWrite { shard, content, .. }) in writes.into_iter().enumerate() {
        parts.entry(shard).or_insert_with(|| Part::new(shard)).push(Some(index), content);
    }
    let own = coordinator.and_then(|shard| parts.remove(&shard));
    own.into_iter().chain(parts.into_values()).collect()
}

#[cfg(test)]
mod tests;

//! Pages: the rows that hold the steps of the messages in one bucket of offsets.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use super::alias::Alias;
use super::step::{Step, StepKind};
use crate::codec;

const VERSION: u8 = 1;

/// Number of offsets in a bucket: one for each bit of a mask.
const BUCKET_OFFSETS: u64 = 64;
/// Number of a message's first delivery steps that are kept. A delivery has two steps, unless it is
/// acknowledged.
const FIRST_KEPT: u32 = 8;
/// Number of a message's latest delivery steps that are kept.
const LATEST_KEPT: u32 = 24;
/// The lowest number of a page that is never overwritten.
pub(crate) const FIRST_SHARED_PAGE: u64 = BUCKET_OFFSETS * LATEST_KEPT as u64;
/// Upper bound on the number of pages in a bucket. Besides its delivery steps, a message is stored,
/// moved and removed at most once.
pub(crate) const PAGES_MAX: usize = 64 * (FIRST_KEPT + LATEST_KEPT + 3) as usize;

/// The position of the step that stores a message. Delivery steps have the positions from 1 on.
pub(crate) const STORED: u32 = 0;
/// The position of the step that starts a move to another queue.
pub(crate) const MOVED: u32 = u32::MAX - 1;
/// The position of the step that removes a message.
pub(crate) const REMOVED: u32 = u32::MAX;

/// Returns the first offset of the bucket that contains `offset`.
pub(crate) fn bucket_of(offset: Offset) -> Offset {
    Offset(offset.0 - offset.0 % BUCKET_OFFSETS)
}

/// Returns a message's bit in the masks of its bucket.
pub(crate) fn bit_of(offset: Offset) -> u64 {
    1 << (offset.0 % BUCKET_OFFSETS)
}

/// Returns the number of the page that a delivery step overwrites, or `None` for one of a message's
/// first steps.
pub(crate) fn reused_page(offset: Offset, position: u32) -> Option<u64> {
    let first = (offset.0 % BUCKET_OFFSETS) * u64::from(LATEST_KEPT);
    (position > FIRST_KEPT).then(|| first + u64::from(position % LATEST_KEPT))
}

/// A [`Step`] without a time. It borrows its texts, so that repeating it allocates nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NewStep<'a> {
    pub kind: StepKind,
    pub consumer: &'a str,
    pub reason: &'a str,
    pub error: &'a str,
    pub other_queue: &'a str,
}

impl<'a> NewStep<'a> {
    pub(crate) fn of(kind: StepKind) -> Self {
        Self { kind, consumer: "", reason: "", error: "", other_queue: "" }
    }

    pub(crate) fn dropped(reason: &'a str) -> Self {
        Self { reason, ..Self::of(StepKind::Dropped) }
    }

    fn matches(&self, step: &Step) -> bool {
        let Step { kind, consumer, reason, error, other_queue, .. } = step;
        self.kind == *kind
            && self.consumer == consumer
            && self.reason == reason
            && self.error == error
            && self.other_queue == other_queue
    }

    fn at(&self, at_ms: i64) -> Step {
        Step {
            at_ms,
            kind: self.kind,
            consumer: self.consumer.to_owned(),
            reason: self.reason.to_owned(),
            error: self.error.to_owned(),
            other_queue: self.other_queue.to_owned(),
        }
    }
}

/// A step that several messages of a bucket may share.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Entry {
    /// The mask of the messages.
    #[n(0)]
    pub messages: u64,
    /// The step's place in the history of each of the messages.
    #[n(1)]
    pub position: u32,
    #[n(2)]
    pub step: Step,
}

/// The changes that one command made to the messages of one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Page {
    #[n(0)]
    pub entries: Vec<Entry>,
    /// The mask of the messages that left the queue, and the time at which they did.
    #[n(1)]
    pub removed: Option<(u64, i64)>,
    /// The aliases of the stored messages by offset, so that their index rows can be deleted.
    #[cbor(n(2), with = "crate::codec::unset", has_nil)]
    pub aliases: Vec<(u64, Alias)>,
}

impl Page {
    pub(crate) fn add(&mut self, offset: Offset, position: u32, step: &NewStep<'_>, at_ms: i64) {
        let messages = bit_of(offset);
        let is_same = |entry: &Entry| entry.position == position && step.matches(&entry.step);
        match self.entries.iter().rposition(is_same) {
            Some(at) => self.entries[at].messages |= messages,
            None => self.entries.push(Entry { messages, position, step: step.at(at_ms) }),
        }
    }

    /// Returns the mask of the messages that this page shows as removed by `through_ms`.
    pub(crate) fn removed_by(&self, through_ms: i64) -> u64 {
        self.removed.filter(|(_, at_ms)| *at_ms <= through_ms).map_or(0, |(messages, _)| messages)
    }

    /// Returns the mask of all messages on this page. One with an alias also has a step.
    pub(crate) fn messages(&self) -> u64 {
        self.entries.iter().fold(self.removed_by(i64::MAX), |all, entry| all | entry.messages)
    }

    /// Deletes the messages of a mask from this page.
    pub(crate) fn remove(&mut self, messages: u64) {
        self.entries.retain_mut(|entry| {
            entry.messages &= !messages;
            entry.messages != 0
        });
        self.aliases.retain(|(offset, _)| bit_of(Offset(*offset)) & messages == 0);
        let removed = self.removed.map(|(removed, at_ms)| (removed & !messages, at_ms));
        self.removed = removed.filter(|(removed, _)| *removed != 0);
    }

    pub(crate) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(crate) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "message history", error.to_string()))
    }
}

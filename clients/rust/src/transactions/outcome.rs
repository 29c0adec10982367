//! The results of committing and preparing a unit of work.

use bytes::Bytes;
use kontiki_proto::v1;
use v1::unit_write_result::Result as WireResult;

use super::request::Slot;

/// The result of [`Unit::commit`](super::Unit::commit).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// The transaction id. For a duplicate, the id of the unit that committed the key.
    pub id: String,
    /// Set if an earlier unit committed the same idempotency key, to the result that it stored.
    /// This unit has then written nothing, and has not settled its messages or committed its
    /// offsets. Set and empty if the unit's events were stored already.
    pub duplicate: Option<Bytes>,
    /// One entry for each record, message, append, settlement and offset, in the order in which
    /// they were added. Empty for a duplicate, and if the results exceed a response's size limit.
    pub results: Vec<WriteResult>,
}

/// The result of one record, message, append, settlement or offset of a committed unit.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteResult {
    /// A record was appended.
    Produced {
        /// The record's partition.
        partition: u32,
        /// The record's offset.
        offset: u64,
    },
    /// A message was sent.
    Sent {
        /// The message id; for a duplicate, that of the original message.
        message_id: String,
        /// Whether the queue dropped the message because of its deduplication id.
        duplicate: bool,
    },
    /// A message was published.
    Published {
        /// The number of queues that stored it; 0 if it was unroutable.
        queues: u32,
    },
    /// Events were appended.
    Appended {
        /// The position of the last event.
        position: u64,
        /// Each stream that was written, with the revision of its last event.
        revisions: Vec<(String, u64)>,
    },
    /// There is no result: the write is a settlement or an offset, or its target was deleted.
    Done,
}

/// The result of [`Unit::prepare`](super::Unit::prepare).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prepared {
    /// The id to pass to [`Client::decide_transaction`](crate::Client::decide_transaction). For a
    /// duplicate, the id of the unit that committed the key.
    pub id: String,
    /// Set if an earlier unit committed the same idempotency key, to the result that it stored.
    /// Nothing was prepared then.
    pub duplicate: Option<Bytes>,
}

impl Outcome {
    pub(super) fn new(response: v1::CommitUnitResponse, slots: &[Slot]) -> Self {
        let result = |slot: &Slot| {
            let write = response.results.get(slot.write)?;
            let result = write.result.as_ref().and_then(|result| item_result(result, *slot));
            Some(result.unwrap_or(WriteResult::Done))
        };
        let results = slots.iter().map(result).collect::<Option<_>>().unwrap_or_default();
        Self { id: response.transaction_id, duplicate: response.duplicate, results }
    }
}

fn item_result(write: &WireResult, slot: Slot) -> Option<WriteResult> {
    let Slot { index, partition, .. } = slot;
    match write {
        WireResult::BaseOffset(base) => {
            Some(WriteResult::Produced { partition, offset: base + index as u64 })
        }
        WireResult::Sent(sent) => sent.results.get(index).map(|result| WriteResult::Sent {
            message_id: result.message_id.clone(),
            duplicate: result.duplicate,
        }),
        WireResult::Published(published) => {
            published.results.get(index).map(|one| WriteResult::Published { queues: one.queues })
        }
        WireResult::Appended(appended) => Some(WriteResult::Appended {
            position: appended.position,
            revisions: (appended.streams.iter())
                .map(|last| (last.stream.clone(), last.revision))
                .collect(),
        }),
    }
}

//! Transaction markers: Kafka control batches with one record (KIP-98).
//!
//! Every replica encodes a marker itself, so these bytes are part of the replicated state and must
//! not change without a feature level.

use bytes::{BufMut as _, Bytes};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Family, WriteBatch};

use crate::partition::read::Batch;
use crate::partition::{Attributes, BatchHeader, ProducerStamp, Sequence};
use crate::transaction_id::{Decision, ProducerIdentity};

/// The base sequence of a marker. No other batch with a producer has a negative one.
pub(crate) const SEQUENCE: Sequence = Sequence(-1);

/// Size of a marker, in bytes.
const BYTES: u32 = 78;
/// Position of the checksum, which covers all bytes after it.
const CRC_AT: usize = 17;
/// Position of the low byte of the control type.
const TYPE_AT: usize = 69;

const TRANSACTIONAL_CONTROL: i16 = 0b11 << 4;
const ABORT: u8 = 0;
const COMMIT: u8 = 1;

/// Returns the metadata and the bytes of a marker. Like any batch, it gets its base offset and
/// leader epoch when it is read.
pub(crate) fn encode(
    ProducerIdentity { id, epoch }: ProducerIdentity,
    decision: Decision,
    time_ms: i64,
) -> (BatchHeader, Bytes) {
    let control_type = match decision {
        Decision::Abort => ABORT,
        Decision::Commit => COMMIT,
    };
    let mut out = Vec::with_capacity(BYTES as usize);
    out.put_i64(0); // base offset
    out.put_u32(BYTES - 12); // length of the rest
    out.put_i32(-1); // leader epoch
    out.put_u8(2); // magic
    out.put_u32(0); // checksum
    out.put_i16(TRANSACTIONAL_CONTROL);
    out.put_i32(0); // last offset delta
    out.put_i64(time_ms); // base timestamp
    out.put_i64(time_ms); // max timestamp
    out.put_u64(id.0);
    out.put_i16(epoch.0);
    out.put_i32(SEQUENCE.0);
    out.put_i32(1); // record count

    // Lengths in a record are zigzag varints, so a small one is stored doubled.
    out.put_slice(&[16 << 1, 0, 0, 0]); // length, attributes, timestamp delta, offset delta
    out.put_slice(&[4 << 1, 0, 0, 0, control_type]); // key: version, type
    out.put_slice(&[6 << 1, 0, 0, 0, 0, 0, 0]); // value: version, coordinator epoch
    out.put_u8(0); // header count
    let crc = crc32c::crc32c(&out[CRC_AT + 4..]);
    out[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());

    let header = BatchHeader {
        record_count: 1,
        last_offset_delta: 0,
        base_timestamp: time_ms,
        max_timestamp: time_ms,
        bytes: BYTES,
        attributes: Attributes { transactional: true, control: true, ..Attributes::default() },
        producer: Some(ProducerStamp { id, epoch, base_sequence: SEQUENCE }),
    };
    (header, out.into())
}

/// Deletes the aborted range of a batch that is being removed, if it has one. A range that outlived
/// its marker would make clients drop the producer's later transactions.
pub(crate) fn delete_range_of(
    batch: &mut WriteBatch,
    (space, id): (Space, PartitionId),
    removed: &Batch,
) {
    // Deleting a missing row is harmless, but leaves a tombstone that fetches would scan.
    let is_commit = || match &removed.row.payload {
        PayloadRef::Inline(bytes) => bytes.get(TYPE_AT) == Some(&COMMIT),
        PayloadRef::Stored(_) => false,
    };
    if removed.is_marker() && !is_commit() {
        batch.delete(Family::State, key::aborted(space, id, removed.base_offset));
    }
}

//! The stored row of a record batch. It is the only kind of row that the storage layer decodes,
//! because compaction moves payloads and must update their locations in these rows.
//!
//! ```text
//! [version u8 = 1][payload tag u8]
//!   tag 0: [length u32][bytes]                         inline
//!   tag 1: [segment u64][offset u32][length u32][crc u32]
//! [last_offset_delta u32][record_count u32][max_timestamp i64][running_max_timestamp i64]
//! [leader_epoch u64][append_time i64][producer tag u8]
//!   tag 1: [id u64][epoch i16][base_sequence i32]
//! [sizes tag u8 = 1][count u32][size u32]...           only in queues, from feature level 8 on
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::error::Error;
use crate::id::{ProducerId, SegmentId};
use crate::payload::{PayloadLocation, PayloadRef};

/// Version of the row layout.
pub const VERSION: u8 = 1;

/// The idempotent producer that wrote a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowProducer {
    /// Producer id.
    pub id: ProducerId,
    /// Producer epoch.
    pub epoch: i16,
    /// Sequence number of the first record.
    pub base_sequence: i32,
}

/// The row of a record batch. Its key contains the partition and the first offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchRow {
    /// The batch as it was produced, or as log compaction rewrote it.
    pub payload: PayloadRef,
    /// Offset of the last record minus the batch's base offset.
    pub last_offset_delta: u32,
    /// Number of records in the batch. After log compaction, their offsets can have gaps.
    pub record_count: u32,
    /// Highest timestamp in the batch, in milliseconds since 1970; -1 if there is none.
    pub max_timestamp: i64,
    /// Highest timestamp in this batch and all earlier ones.
    pub running_max_timestamp: i64,
    /// Raft term in which the batch was appended.
    pub leader_epoch: u64,
    /// The leader's clock when the batch was appended, in milliseconds since 1970.
    pub append_time: i64,
    /// The producer of the batch, if it is idempotent.
    pub producer: Option<RowProducer>,
    /// Size of each message, as counted toward its queue's byte limit.
    pub sizes: Sizes,
    /// Number of offsets whose records were deleted, and are empty in the payload.
    pub erased: u32,
}

/// The size of each record in a batch; empty if sizes are not recorded. If all sizes are equal,
/// only one is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sizes(Bytes);

impl Sizes {
    /// Encodes the sizes of a batch's records, in order.
    pub fn new(sizes: &[u32]) -> Self {
        let is_uniform = sizes.windows(2).all(|pair| pair[0] == pair[1]);
        let stored = if is_uniform { &sizes[..sizes.len().min(1)] } else { sizes };
        Self(stored.iter().flat_map(|size| size.to_be_bytes()).collect())
    }

    /// Returns the size of the record at `index`, or `None` if the batch has no sizes.
    pub fn get(&self, index: usize) -> Option<u32> {
        let at = if self.0.len() == 4 { 0 } else { index * 4 };
        self.0.get(at..)?.first_chunk().copied().map(u32::from_be_bytes)
    }

    fn write(&self, out: &mut BytesMut) {
        if !self.0.is_empty() {
            out.put_u8(SIZES);
            out.put_u32(u32::try_from(self.0.len() / 4).expect("at most one for each record"));
            out.put_slice(&self.0);
        }
    }

    fn read(row: &mut Bytes) -> Option<Self> {
        if row.is_empty() || row.first() == Some(&ERASED) {
            return Some(Self::default());
        }
        let (tag, count) = (row.try_get_u8().ok()?, row.try_get_u32().ok()? as usize);
        let is_valid = tag == SIZES && (1..=row.len() / 4).contains(&count);
        is_valid.then(|| Self(row.split_to(count * 4)))
    }
}

const INLINE: u8 = 0;
const STORED: u8 = 1;
const SIZES: u8 = 1;
const ERASED: u8 = 2;

impl BatchRow {
    /// Encodes the row.
    pub fn encode(&self) -> Bytes {
        let inline = match &self.payload {
            PayloadRef::Inline(bytes) => bytes.len(),
            PayloadRef::Stored(_) => 16,
        };
        let mut out = BytesMut::with_capacity(72 + inline + self.sizes.0.len());
        out.put_u8(VERSION);
        match &self.payload {
            PayloadRef::Inline(bytes) => {
                out.put_u8(INLINE);
                let length = u32::try_from(bytes.len()).expect("inline payloads are small");
                out.put_u32(length);
                out.put_slice(bytes);
            }
            PayloadRef::Stored(location) => {
                out.put_u8(STORED);
                out.put_u64(location.segment.0);
                out.put_u32(location.offset);
                out.put_u32(location.length);
                out.put_u32(location.crc);
            }
        }
        out.put_u32(self.last_offset_delta);
        out.put_u32(self.record_count);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.running_max_timestamp);
        out.put_u64(self.leader_epoch);
        out.put_i64(self.append_time);
        match &self.producer {
            None => out.put_u8(0),
            Some(producer) => {
                out.put_u8(1);
                out.put_u64(producer.id.0);
                out.put_i16(producer.epoch);
                out.put_i32(producer.base_sequence);
            }
        }
        self.sizes.write(&mut out);
        if self.erased > 0 {
            out.put_u8(ERASED);
            out.put_u32(self.erased);
        }
        out.freeze()
    }

    /// Decodes the output of [`encode`](Self::encode). An inline payload shares the row's memory.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the row is malformed.
    pub fn decode(row: &Bytes) -> Result<Self, Error> {
        Self::read(&mut row.clone()).ok_or_else(|| {
            Error::corrupt("batch row", format!("invalid encoding ({} bytes)", row.len()))
        })
    }

    fn read(row: &mut Bytes) -> Option<Self> {
        if row.try_get_u8().ok()? != VERSION {
            return None;
        }
        let payload = match row.try_get_u8().ok()? {
            INLINE => {
                let length = row.try_get_u32().ok()? as usize;
                (length <= row.len()).then(|| PayloadRef::Inline(row.split_to(length)))?
            }
            STORED => PayloadRef::Stored(PayloadLocation {
                segment: SegmentId(row.try_get_u64().ok()?),
                offset: row.try_get_u32().ok()?,
                length: row.try_get_u32().ok()?,
                crc: row.try_get_u32().ok()?,
            }),
            _ => return None,
        };
        let read = Self {
            payload,
            last_offset_delta: row.try_get_u32().ok()?,
            record_count: row.try_get_u32().ok()?,
            max_timestamp: row.try_get_i64().ok()?,
            running_max_timestamp: row.try_get_i64().ok()?,
            leader_epoch: row.try_get_u64().ok()?,
            append_time: row.try_get_i64().ok()?,
            producer: match row.try_get_u8().ok()? {
                0 => None,
                1 => Some(RowProducer {
                    id: ProducerId(row.try_get_u64().ok()?),
                    epoch: row.try_get_i16().ok()?,
                    base_sequence: row.try_get_i32().ok()?,
                }),
                _ => return None,
            },
            sizes: Sizes::read(row)?,
            erased: match row.try_get_u8().ok() {
                None => 0,
                Some(ERASED) => row.try_get_u32().ok().filter(|count| *count > 0)?,
                Some(_) => return None,
            },
        };
        row.is_empty().then_some(read)
    }
}

//! A hash of a shard's state, equal on all replicas that have applied the same commands. Tests and
//! the simulation use it to compare replicas; it is not a checksum against corruption.
//!
//! A payload's location (inline or in a segment) differs between nodes, so its length and CRC32C
//! are hashed instead. The Raft layer's own metadata is excluded.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::SegmentId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View};

/// Maximum rows and bytes per scan.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };

/// Returns the hash of all rows in `space`, the key range that holds one shard's state.
pub fn state_hash(view: &dyn View, space: Space) -> Result<u64, Error> {
    let applied = key::applied(space);
    let mut hash = Fnv::default();
    for mut range in key::snapshot_ranges(space) {
        loop {
            let rows = view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT)?;
            let Some((last, _)) = rows.last() else { break };
            range = range.after(last);
            for (row_key, value) in &rows {
                if *row_key == applied {
                    continue;
                }
                hash.field(key::strip_space(row_key));
                if key::owns_payload(row_key) {
                    hash.field(&without_location(BatchRow::decode(value)?).encode());
                } else {
                    hash.field(value);
                }
            }
        }
    }
    Ok(hash.0)
}

/// Returns the row with its payload location reduced to length and CRC.
fn without_location(row: BatchRow) -> BatchRow {
    let (length, crc) = match &row.payload {
        PayloadRef::Inline(bytes) => {
            let length = u32::try_from(bytes.len()).expect("inline payloads are small");
            (length, crc32c::crc32c(bytes))
        }
        PayloadRef::Stored(location) => (location.length, location.crc),
    };
    let placeholder = PayloadLocation { segment: SegmentId(0), offset: 0, length, crc };
    BatchRow { payload: PayloadRef::Stored(placeholder), ..row }
}

/// 64-bit FNV-1a over length-prefixed fields.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    fn field(&mut self, bytes: &[u8]) {
        let length = u64::try_from(bytes.len()).expect("a length in memory fits 64 bits");
        for byte in length.to_be_bytes().iter().chain(bytes) {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

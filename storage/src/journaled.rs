//! Journaled payloads: temporary rows with a copy of each payload whose segment may not be synced.
//!
//! A crash preserves a prefix of the engine's writes. A row that is written after the copy is
//! therefore never durable without it, and one sync of the engine makes both durable. A payload
//! store writes the copies back into their segments when it is opened.

use bytes::Bytes;

use crate::engine::{Order, Row, ScanLimit};
use crate::id::ShardId;
use crate::payload::PayloadLocation;
use crate::{Error, Family, View, WriteBatch, key};

/// A payload with all that is needed to write its frame again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendedPayload {
    /// The location that the append returned.
    pub location: PayloadLocation,
    /// The shard that appended the payload.
    pub shard: ShardId,
    /// The payload.
    pub bytes: Bytes,
}

impl AppendedPayload {
    /// Adds the row with this payload's copy to `batch`.
    pub fn journal(self, position: u64, batch: &mut WriteBatch) {
        let key = key::journaled_payload(position, self.location, self.shard);
        batch.put(Family::Log, key, self.bytes);
    }

    fn decode((row_key, bytes): Row) -> Option<Self> {
        let (location, shard) = key::journaled_payload_of(&row_key, bytes.len().try_into().ok()?)?;
        // A wrong copy would overwrite a frame that may be intact.
        (crc32c::crc32c(&bytes) == location.crc).then_some(Self { location, shard, bytes })
    }
}

/// Returns the journaled payloads, sorted by location. Damaged copies are left out: if the segment
/// lacks such a payload too, it is repaired from another replica.
///
/// # Errors
/// Storage errors other than corruption.
pub fn read(view: &dyn View) -> Result<Vec<AppendedPayload>, Error> {
    let (mut range, mut payloads) = (key::journaled_payloads(0..u64::MAX), Vec::new());
    // A scan cannot pass a damaged block, so the rows after one are read from the other end.
    for order in [Order::Forward, Order::Reverse] {
        loop {
            let scan = || view.scan(Family::Log, range.clone(), order, ScanLimit::rows(1));
            // A read error may be transient, and the copies are deleted after this start.
            let row = match scan().or_else(|_| scan()).or_else(|_| scan()) {
                Err(error) if error.is_corrupt() => {
                    tracing::error!(%error, "failed to read journaled payloads");
                    None
                }
                rows => rows?.pop(),
            };
            let Some(row) = row else { break };
            range =
                if order == Order::Forward { range.after(&row.0) } else { range.before(&row.0) };
            payloads.extend(AppendedPayload::decode(row));
        }
    }
    payloads.sort_unstable_by_key(|payload| payload.location);
    Ok(payloads)
}

#[cfg(test)]
mod tests;

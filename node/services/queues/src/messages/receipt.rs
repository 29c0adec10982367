//! Receipts and message ids. A receipt is an opaque string that identifies a queue, a message and a
//! lease. It is valid on every node and across leader changes.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::Catalog;
use kontiki_state::era::{Era, EraStarts};
use kontiki_storage::id::{Offset, PartitionId};

/// Version byte and length (excluding the checksum) of the basic receipt format. Used for messages
/// that were not stored after a backup restore.
const PLAIN: (u8, usize) = (1, 25);
/// Version byte and length (excluding the checksum) of the longer receipt format, which also
/// identifies a backup restore. Used for messages stored after that restore.
const WITH_ERA: (u8, usize) = (2, 33);
const CHECKSUM_BYTES: usize = 4;

/// The contents of a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The queue's partition.
    pub queue: PartitionId,
    /// The message's offset.
    pub offset: Offset,
    /// The lease's id.
    pub lease: u64,
    /// Identifies the last backup restore before the message was stored. Offsets are reused after a
    /// restore, so the offset alone is ambiguous.
    pub era: Era,
}

impl Receipt {
    /// Returns the text that clients see.
    pub fn encode(&self) -> String {
        let (version, length) = if self.era == Era::FIRST { PLAIN } else { WITH_ERA };
        let mut bytes = [0; WITH_ERA.1 + CHECKSUM_BYTES];
        bytes[0] = version;
        bytes[1..9].copy_from_slice(&self.queue.0.to_be_bytes());
        bytes[9..17].copy_from_slice(&self.offset.0.to_be_bytes());
        bytes[17..25].copy_from_slice(&self.lease.to_be_bytes());
        bytes[25..33].copy_from_slice(&self.era.0.to_be_bytes());
        let sum = crc32c::crc32c(&bytes[..length]);
        bytes[length..length + CHECKSUM_BYTES].copy_from_slice(&sum.to_be_bytes());
        BASE64.encode(&bytes[..length + CHECKSUM_BYTES])
    }

    /// Parses a receipt.
    ///
    /// # Errors
    /// Fails if `text` is not a valid receipt, for example because it was truncated or modified.
    pub fn decode(text: &str) -> Result<Self, Error> {
        let decoded = BASE64.decode(text).unwrap_or_default();
        let checked = decoded.split_last_chunk::<CHECKSUM_BYTES>().filter(|(bytes, sum)| {
            let form = (bytes.first().copied().unwrap_or(0), bytes.len());
            [PLAIN, WITH_ERA].contains(&form) && crc32c::crc32c(bytes).to_be_bytes() == **sum
        });
        let (bytes, _) = checked.ok_or_else(|| {
            let shown: String = text.chars().take(64).collect();
            let detail = format!(
                "{shown:?} is not a receipt: pass the receipt returned by Receive unchanged"
            );
            Error::new(Kind::Invalid, Code::INVALID_RECEIPT, detail)
        })?;
        let number = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight"));
        let (queue, offset) = (PartitionId(number(1)), Offset(number(9)));
        let era = if bytes[0] == WITH_ERA.0 { Era(number(25)) } else { Era::FIRST };
        Ok(Self { queue, offset, lease: number(17), era })
    }
}

/// Builds the message ids and receipts of one queue. A restore from a backup causes offsets to be
/// reused, so both also identify the last restore before the message was stored.
pub struct Ids {
    queue: PartitionId,
    eras: Option<Arc<EraStarts>>,
    /// Lower leases may be those of a queue with the same id that was deleted before a restore.
    pub(crate) lease_min: u64,
}

impl Ids {
    /// Creates the builder of a queue's message ids and receipts.
    pub fn new(catalog: &Catalog, queue: PartitionId) -> Self {
        let topic = catalog.partition(queue).and_then(|partition| catalog.topic(partition.topic));
        let reused = catalog.lineage().filter(|it| Some(queue.0) < it.reused_below);
        let lease_min = reused.map_or(0, |it| it.era.first_sequence());
        Self { queue, eras: topic.and_then(|topic| topic.eras.clone()), lease_min }
    }

    /// Creates the message id builder for an AMQP stream. Unlike a queue's ids, a stream's ids do
    /// not identify backup restores.
    pub fn without_eras(queue: PartitionId) -> Self {
        Self { queue, eras: None, lease_min: 0 }
    }

    /// Returns the era in which a message was stored.
    pub fn era_of(&self, offset: Offset) -> Era {
        self.eras.as_ref().map_or(Era::FIRST, |eras| eras.era_of(offset))
    }

    /// Returns a message's id, which is stable while the message is in its queue.
    pub fn message_id(&self, offset: Offset) -> String {
        match self.era_of(offset) {
            Era::FIRST => format!("{:x}-{:x}", self.queue.0, offset.0),
            Era(era) => format!("{:x}.{era:x}-{:x}", self.queue.0, offset.0),
        }
    }

    /// Returns the receipt of a lease.
    pub fn receipt(&self, offset: Offset, lease: u64) -> String {
        Receipt { queue: self.queue, offset, lease, era: self.era_of(offset) }.encode()
    }
}

/// Returns the offset that a message id encodes.
pub fn offset_of(message_id: &str) -> Option<Offset> {
    let (_, offset) = message_id.split_once('-')?;
    u64::from_str_radix(offset, 16).ok().map(Offset)
}

/// Returns a sequence number derived from a message id. It increases within a queue, even across a
/// restore from a backup, which reuses offsets.
pub fn sequence_of(message_id: &str) -> Option<u64> {
    let (queue, _) = message_id.split_once('-')?;
    let era = match queue.split_once('.') {
        Some((_, era)) => Era(u64::from_str_radix(era, 16).ok()?),
        None => Era::FIRST,
    };
    era.first_sequence().checked_add(offset_of(message_id)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_are_frozen() {
        let receipt =
            Receipt { queue: PartitionId(3), offset: Offset(258), lease: 7, era: Era::FIRST };
        let text = receipt.encode();
        assert_eq!(text, "AQAAAAAAAAADAAAAAAAAAQIAAAAAAAAAByGl1dM");
        assert_eq!(Receipt::decode(&text), Ok(receipt));
    }

    #[test]
    fn ids_and_receipts_name_the_era_of_their_message() {
        let mut eras = EraStarts::default();
        eras.begin(Era(0xabc), Offset(2));
        let ids = Ids { queue: PartitionId(3), eras: Some(Arc::new(eras)), lease_min: 0 };
        let [restored, later] = [1, 2].map(|offset| ids.message_id(Offset(offset)));
        assert_eq!([&restored, &later], ["3-1", "3.abc-2"]);
        assert_eq!(offset_of(&later), Some(Offset(2)));
        assert_eq!((sequence_of(&restored), sequence_of(&later)), (Some(1), Some(0xabc0_0002)));
        let receipt = Receipt { queue: ids.queue, offset: Offset(2), lease: 7, era: Era(0xabc) };
        assert_eq!(Receipt::decode(&ids.receipt(Offset(2), 7)), Ok(receipt));
    }

    #[test]
    fn an_invalid_receipt_is_rejected() {
        let receipt =
            Receipt { queue: PartitionId(3), offset: Offset(258), lease: 7, era: Era::FIRST };
        let text = receipt.encode();
        let changed = text.replacen('A', "B", 1);
        for wrong in ["", "garbage", "ü", &text[1..], &changed, &format!("{text}A")] {
            let error = Receipt::decode(wrong).unwrap_err();
            assert_eq!(error.code, Code::INVALID_RECEIPT, "{wrong}");
        }
    }
}

//! Aliases: the ids other than its own by which a tracked message can be found.

use kontiki_storage::id::{Offset, PartitionId};
use md5::{Digest as _, Md5};
use minicbor::{Decode, Encode};

/// The digest of an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Alias(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// Returns the alias for the text of an id. A collision only adds a message to a search result,
/// which its sender could also achieve by reusing the id.
pub fn alias_of(id: &[u8]) -> Alias {
    Alias(Md5::digest(id).into())
}

/// Returns the alias for an id that a queue gave to a message. It holds that queue and offset, so
/// that a search can follow a moved message backward, and two bytes of the digest distinguish its
/// era. It differs from [`alias_of`] the same text, which a sender may have chosen.
pub fn native_alias(id: &[u8]) -> Alias {
    let Alias(mut alias) = alias_of(id);
    if let Some((queue, offset)) = parse_native(id) {
        alias[..8].copy_from_slice(&queue.to_be_bytes());
        alias[8..14].copy_from_slice(&offset.to_be_bytes()[2..]);
    }
    Alias(alias)
}

/// Parses `QUEUE-OFFSET` or `QUEUE.ERA-OFFSET`, if the offset fits into six bytes.
fn parse_native(id: &[u8]) -> Option<(u64, u64)> {
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    let (prefix, offset) = std::str::from_utf8(id).ok()?.split_once('-')?;
    let (queue, era) = prefix.split_once('.').unwrap_or((prefix, "0"));
    number(era)?;
    Some((number(queue)?, number(offset).filter(|offset| *offset < 1 << 48)?))
}

/// Returns the alias for the `MessageId` that the SQS gateway derives from a message's own id: a
/// version 3 UUID. `cluster` is the cluster's origin id.
pub fn sqs_alias(cluster: &str, message_id: &[u8]) -> Alias {
    let digest = Md5::new().chain_update(cluster).chain_update([0]).chain_update(message_id);
    let mut uuid: [u8; 16] = digest.finalize().into();
    uuid[6] = (uuid[6] & 0x0f) | 0x30;
    uuid[8] = (uuid[8] & 0x3f) | 0x80;
    Alias::of_uuid(uuid)
}

impl Alias {
    /// Returns the queue and offset in a [`native_alias`]. For any other alias they are
    /// meaningless, so the caller compares it with the alias for the id that they give.
    pub fn native(&self) -> (PartitionId, Offset) {
        let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        (PartitionId(number(&self.0[..8])), Offset(number(&self.0[8..14])))
    }

    /// Returns the alias for a UUID in its usual form, with hyphens and in lower case.
    pub fn of_uuid(uuid: [u8; 16]) -> Self {
        let mut text = format!("{:032x}", u128::from_be_bytes(uuid));
        for at in [20, 16, 12, 8] {
            text.insert(at, '-');
        }
        alias_of(text.as_bytes())
    }
}

/// The aliases of a batch of messages for a tracked queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Aliases {
    /// Each alias, with the index of its message in the batch.
    #[n(0)]
    pub listed: Vec<(u32, Alias)>,
    /// The indexes of the messages that also get their [`sqs_alias`]. It depends on the offset,
    /// which only the state machine knows.
    #[n(1)]
    pub sqs: Vec<u32>,
    /// The cluster's origin id.
    #[n(2)]
    pub cluster: String,
    /// The part of a new message's id before its hexadecimal offset.
    #[n(3)]
    pub id_prefix: String,
    /// The name of the queue from which the messages are moved, if any.
    #[n(4)]
    pub source: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alias_of_a_native_id_holds_its_queue_and_offset() {
        let [plain, restored] = [&b"7-1f"[..], b"7.abc-1f"].map(native_alias);
        assert_eq!([plain.native(), restored.native()], [(PartitionId(7), Offset(31)); 2]);
        assert_ne!(plain, restored);
        assert_ne!(plain, alias_of(b"7-1f"));
    }

    #[test]
    fn an_sqs_alias_is_that_of_the_uuid_text() {
        assert_eq!(
            sqs_alias("cluster", b"7-1f"),
            alias_of(b"bba5725d-42b9-30c1-8cf1-cba92792a3d8")
        );
    }
}

//! Aliases: the ids other than its own by which a tracked message can be found.

use md5::{Digest as _, Md5};
use minicbor::{Decode, Encode};

/// The digest of an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Alias(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// Returns the alias for the text of an id. A collision only adds a message to a search result,
/// which its sender could also achieve by reusing the id.
#[must_use]
pub fn alias_of(id: &[u8]) -> Alias {
    Alias(Md5::digest(id).into())
}

/// Returns the alias for the `MessageId` that the SQS gateway derives from a message's own id: a
/// version 3 UUID. `cluster` is the cluster's origin id.
#[must_use]
pub fn sqs_alias(cluster: &str, message_id: &[u8]) -> Alias {
    let digest = Md5::new().chain_update(cluster).chain_update([0]).chain_update(message_id);
    let mut uuid: [u8; 16] = digest.finalize().into();
    uuid[6] = (uuid[6] & 0x0f) | 0x30;
    uuid[8] = (uuid[8] & 0x3f) | 0x80;
    Alias::of_uuid(uuid)
}

impl Alias {
    /// Returns the alias for a UUID in its usual form, with hyphens and in lower case.
    #[must_use]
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
    /// The cluster's origin id, if `sqs` is not empty.
    #[n(2)]
    pub cluster: String,
    /// The part of a new message's id before its hexadecimal offset, if `sqs` is not empty.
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
    fn an_sqs_alias_is_that_of_the_uuid_text() {
        assert_eq!(
            sqs_alias("cluster", b"7-1f"),
            alias_of(b"bba5725d-42b9-30c1-8cf1-cba92792a3d8")
        );
    }
}

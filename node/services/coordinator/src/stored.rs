//! What is stored of a group's members. Numbers are only ever appended.

use std::collections::BTreeMap;

use kontiki_state::codec::{self, Undecodable};
use minicbor::{Decode, Encode};

use crate::ask::{About, Protocol, Subscription};
use crate::partitions::{Held, Partitions};

const VERSION: u8 = 1;

/// The members of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Stored {
    /// There are none.
    #[default]
    #[n(0)]
    Nobody,
    /// One of them assigns.
    #[n(1)]
    Classic(#[n(0)] StoredClassic),
    /// The coordinator assigns.
    #[n(2)]
    Consumer(#[n(0)] StoredConsumer),
}

impl Stored {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, self).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        // A restore removes the members without knowing this format.
        if bytes.is_empty() {
            return Ok(Self::Nobody);
        }
        codec::decode(VERSION, bytes)
    }
}

/// The members of the last generation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredClassic {
    #[n(0)]
    pub(crate) protocol_type: String,
    #[n(1)]
    pub(crate) protocol: String,
    #[n(2)]
    pub(crate) leader: String,
    /// The leader has said who gets what, and nobody has gone since.
    #[n(3)]
    pub(crate) settled: bool,
    #[n(4)]
    pub(crate) members: BTreeMap<String, StoredPeer>,
}

/// A member of a group in which one of them assigns.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredPeer {
    #[n(0)]
    pub(crate) about: About,
    #[n(1)]
    pub(crate) session_ms: u32,
    #[n(2)]
    pub(crate) rebalance_ms: u32,
    #[n(3)]
    pub(crate) protocols: Vec<Protocol>,
    #[cbor(n(4), with = "minicbor::bytes")]
    pub(crate) assignment: Vec<u8>,
}

/// The members, and what they were last assigned by.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredConsumer {
    /// The topics that they read, with the number of their partitions.
    #[n(0)]
    pub(crate) topics: BTreeMap<u64, u32>,
    #[n(1)]
    pub(crate) members: BTreeMap<String, StoredReader>,
}

/// A member of a group in which the coordinator assigns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredReader {
    #[n(0)]
    pub(crate) about: About,
    #[n(1)]
    pub(crate) session_ms: u32,
    #[n(2)]
    pub(crate) rebalance_ms: u32,
    #[n(3)]
    pub(crate) subscription: Subscription,
    /// The topics that the subscription stands for.
    #[n(4)]
    pub(crate) topics: Vec<u64>,
    #[n(5)]
    pub(crate) assignor: Option<String>,
    /// What it was told last, and before.
    #[n(6)]
    pub(crate) epoch: u32,
    #[n(7)]
    pub(crate) former_epoch: u32,
    /// What it may read.
    #[n(8)]
    pub(crate) held: Held,
    /// What it is to give up, and nobody else gets until then.
    #[n(9)]
    pub(crate) revoked: Held,
    /// What it is to have in the end.
    #[n(10)]
    pub(crate) target: Partitions,
    /// It has left for a while.
    #[n(11)]
    pub(crate) away: bool,
    /// The last of the connections over which it was heard.
    #[n(12)]
    pub(crate) line: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_state_of_a_restored_group_has_no_members() {
        assert_eq!(Stored::decode(&[]), Ok(Stored::Nobody));
    }
}

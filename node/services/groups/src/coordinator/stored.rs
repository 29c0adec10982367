//! The storage format of a group's members. CBOR field numbers are only ever appended.

use std::collections::BTreeMap;

use kontiki_state::codec::{self, Undecodable};
use minicbor::{Decode, Encode};

use crate::coordinator::messages::{MemberInfo, Protocol, Subscription};
use crate::coordinator::partitions::{OwnedPartitions, Partitions};
use crate::coordinator::session::Silence;

const VERSION: u8 = 1;

/// The members of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) enum StoredMembers {
    /// The group has no members.
    #[default]
    #[n(0)]
    Empty,
    /// A classic group, in which the group leader assigns the partitions.
    #[n(1)]
    Classic(#[n(0)] StoredClassic),
    /// A group in which the coordinator assigns the partitions.
    #[n(2)]
    Consumer(#[n(0)] StoredConsumer),
}

impl StoredMembers {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, self).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        // Empty bytes mean no members. They are stored when a backup is restored.
        if bytes.is_empty() {
            return Ok(Self::Empty);
        }
        codec::decode(VERSION, bytes)
    }
}

/// The stored state of a group that uses Kafka's classic protocol, as of its last generation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredClassic {
    #[n(0)]
    pub(crate) protocol_type: String,
    #[n(1)]
    pub(crate) protocol: String,
    #[n(2)]
    pub(crate) leader: String,
    /// Whether the leader has submitted the assignments and no rebalance has started since.
    #[n(3)]
    pub(crate) stable: bool,
    #[n(4)]
    pub(crate) members: BTreeMap<String, StoredClassicMember>,
}

/// A member of a classic group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredClassicMember {
    #[n(0)]
    pub(crate) info: MemberInfo,
    #[n(1)]
    pub(crate) session_ms: u32,
    #[n(2)]
    pub(crate) rebalance_ms: u32,
    #[n(3)]
    pub(crate) protocols: Vec<Protocol>,
    #[cbor(n(4), with = "minicbor::bytes")]
    pub(crate) assignment: Vec<u8>,
    /// The member epoch that it had when the group was converted from a consumer group. It is the
    /// member's generation until the next one begins.
    #[n(5)]
    pub(crate) generation: Option<u32>,
    #[n(6)]
    pub(crate) silence: Option<Silence>,
}

/// The stored state of a consumer group whose partitions the coordinator assigns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredConsumer {
    /// The subscribed topics and their partition counts.
    #[n(0)]
    pub(crate) topics: BTreeMap<u64, u32>,
    #[n(1)]
    pub(crate) members: BTreeMap<String, StoredConsumerMember>,
}

/// A member of a group with server-side assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredConsumerMember {
    #[n(0)]
    pub(crate) info: MemberInfo,
    #[n(1)]
    pub(crate) session_ms: u32,
    #[n(2)]
    pub(crate) rebalance_ms: u32,
    #[n(3)]
    pub(crate) subscription: Subscription,
    /// Ids of the topics that the subscription resolves to.
    #[n(4)]
    pub(crate) topics: Vec<u64>,
    #[n(5)]
    pub(crate) assignor: Option<String>,
    /// The member epoch in the latest response to the member.
    #[n(6)]
    pub(crate) epoch: u32,
    #[n(7)]
    pub(crate) previous_epoch: u32,
    /// Partitions that the member may read.
    #[n(8)]
    pub(crate) assigned: OwnedPartitions,
    /// Partitions that the member must revoke. They are not reassigned until it has done so.
    #[n(9)]
    pub(crate) revoking: OwnedPartitions,
    /// Target assignment: the member's partitions once reconciliation completes.
    #[n(10)]
    pub(crate) target: Partitions,
    /// Whether this is a static member that has left temporarily.
    #[n(11)]
    pub(crate) is_absent: bool,
    /// Numbers the member's latest connection, so that requests from earlier connections can be
    /// fenced.
    #[n(12)]
    pub(crate) connection: u32,
    /// The supported protocols of a member that uses the classic protocol.
    #[n(13)]
    pub(crate) classic_protocols: Option<Vec<Protocol>>,
    #[n(14)]
    pub(crate) silence: Option<Silence>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_state_of_a_restored_group_has_no_members() {
        assert_eq!(StoredMembers::decode(&[]), Ok(StoredMembers::Empty));
    }
}

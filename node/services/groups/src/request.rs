//! Requests to the leader of a group's shard, and their encoding between nodes: one version byte,
//! then CBOR whose field numbers are only ever appended.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::wire::{PeerRequest, Request, Response, decode, encode};
use kontiki_shards::{Routing, peer_requests};
use kontiki_state::group::{CommittedOffset, GroupSummary, PartitionCommit, TopicPartition};
use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};

use crate::Groups;
use crate::coordinator::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupDescription, Heartbeat,
    HeartbeatResponse, Partitions,
};

/// Maximum time that a sync request waits for the group leader's assignments.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct GroupRequest {
    /// Group name; for a list request, the name after which the page starts.
    #[n(0)]
    pub(crate) group: String,
    #[n(1)]
    pub(crate) operation: GroupOperation,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum GroupOperation {
    /// A request for the group's coordinator.
    #[n(0)]
    Coordinator(#[n(0)] CoordinatorRequest),
    /// Commits offsets.
    #[n(1)]
    Commit {
        #[n(0)]
        by: Committer,
        #[n(1)]
        offsets: Vec<PartitionCommit>,
        /// Set for permanent offsets; see [`Groups::permanent_max`].
        #[n(2)]
        permanent_max: Option<u32>,
    },
    /// Reads the committed offsets of these partitions; `None` for all partitions.
    #[n(2)]
    Committed(#[n(0)] Option<Vec<TopicPartition>>),
    /// Deletes the committed offsets of these partitions, if the group has no members.
    #[n(3)]
    DeleteOffsets(#[n(0)] Vec<TopicPartition>),
    /// Deletes the group, if it has no members.
    #[n(4)]
    Delete,
    /// Lists up to this many groups of the shard.
    #[n(5)]
    List(#[n(0)] u32),
    /// Checks that a transaction may commit offsets for these partitions.
    #[n(6)]
    Validate {
        #[n(0)]
        by: Committer,
        #[n(1)]
        partitions: Partitions,
        /// Whether the offsets belong to a unit of work, and not to a Kafka transaction.
        #[n(2)]
        is_unit: bool,
    },
    /// Like `Committed`, and also finds pending offsets.
    #[n(7)]
    Stable(#[n(0)] Option<Vec<TopicPartition>>),
    /// Deletes the committed offsets of these partitions, except in topics that a member subscribes
    /// to. The response lists the exceptions.
    #[n(8)]
    DeleteUnsubscribed(#[n(0)] Vec<TopicPartition>),
    /// Describes a share group, and first creates it if no group has the name.
    #[n(9)]
    EnsureShare,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum GroupResponse {
    #[n(0)]
    Coordinator(#[n(0)] CoordinatorResponse),
    #[n(1)]
    Committed(#[n(0)] Vec<(TopicPartition, CommittedOffset)>),
    #[n(2)]
    Done,
    #[n(3)]
    Listed(#[n(0)] Vec<(String, GroupSummary)>),
    /// The group's stored version under which the committer is valid.
    #[n(4)]
    Validated(#[n(0)] u64),
    #[n(5)]
    Stable(#[n(0)] StoredOffsets),
}

/// A group's committed and pending offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredOffsets {
    #[n(0)]
    pub(crate) committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// The partitions in which a transaction has a pending offset.
    #[n(1)]
    pub(crate) pending: Partitions,
}

impl GroupOperation {
    /// Returns how long the operation may block, in addition to the default request timeout.
    fn extra_timeout(&self) -> Duration {
        let ms = |ms: u32| Duration::from_millis(ms.into());
        match self {
            Self::Coordinator(CoordinatorRequest::Join(join)) => ms(join.rebalance_ms),
            Self::Coordinator(CoordinatorRequest::Heartbeat(Heartbeat { wait_ms, .. })) => {
                ms(*wait_ms)
            }
            Self::Coordinator(CoordinatorRequest::Sync(_)) => SYNC_TIMEOUT,
            Self::Coordinator(
                CoordinatorRequest::ClassicHeartbeat(_)
                | CoordinatorRequest::Leave(_)
                | CoordinatorRequest::Commit { .. }
                | CoordinatorRequest::Describe
                | CoordinatorRequest::CheckEmpty
                | CoordinatorRequest::FindSubscribed(_),
            )
            | Self::Commit { .. }
            | Self::Committed(_)
            | Self::DeleteOffsets(_)
            | Self::DeleteUnsubscribed(_)
            | Self::Delete
            | Self::List(_)
            | Self::Validate { .. }
            | Self::EnsureShare
            | Self::Stable(_) => Duration::ZERO,
        }
    }

    /// Whether the operation can safely be retried after a lost response.
    fn is_idempotent(&self) -> bool {
        match self {
            Self::Coordinator(CoordinatorRequest::Heartbeat(beat)) => !beat.member.is_empty(),
            Self::Coordinator(
                CoordinatorRequest::ClassicHeartbeat(_)
                | CoordinatorRequest::Describe
                | CoordinatorRequest::CheckEmpty
                | CoordinatorRequest::FindSubscribed(_)
                | CoordinatorRequest::Commit { .. },
            )
            | Self::Commit { .. }
            | Self::Committed(_)
            | Self::DeleteOffsets(_)
            | Self::DeleteUnsubscribed(_)
            | Self::List(_)
            | Self::Validate { .. }
            | Self::EnsureShare
            | Self::Stable(_) => true,
            Self::Coordinator(
                CoordinatorRequest::Join(_)
                | CoordinatorRequest::Sync(_)
                | CoordinatorRequest::Leave(_),
            )
            | Self::Delete => false,
        }
    }
}

peer_requests! {
    into GroupOperation, from Response::Group(bytes) => decode::<GroupResponse>(&bytes)?;

    pub(crate) CallCoordinator(request: CoordinatorRequest) -> CoordinatorResponse =
        GroupOperation::Coordinator(request), GroupResponse::Coordinator(response) => response;
    pub(crate) SendHeartbeat(heartbeat: Heartbeat) -> HeartbeatResponse =
        GroupOperation::Coordinator(CoordinatorRequest::Heartbeat(heartbeat)),
        GroupResponse::Coordinator(CoordinatorResponse::Heartbeat(response)) => response;
    pub(crate) Describe() -> GroupDescription =
        GroupOperation::Coordinator(CoordinatorRequest::Describe),
        GroupResponse::Coordinator(CoordinatorResponse::Described(group)) => group;
    pub(crate) EnsureShare() -> GroupDescription = GroupOperation::EnsureShare,
        GroupResponse::Coordinator(CoordinatorResponse::Described(group)) => group;
    pub(crate) Commit(by: Committer, offsets: Vec<PartitionCommit>, limit: Option<u32>) -> () =
        GroupOperation::Commit { by, offsets, permanent_max: limit }, GroupResponse::Done => ();
    pub(crate) GetOffsets(of: Option<Vec<TopicPartition>>) -> Vec<(TopicPartition, CommittedOffset)>
        = GroupOperation::Committed(of), GroupResponse::Committed(found) => found;
    pub(crate) GetStable(of: Option<Vec<TopicPartition>>) -> StoredOffsets =
        GroupOperation::Stable(of), GroupResponse::Stable(found) => found;
    pub(crate) DeleteOffsets(partitions: Vec<TopicPartition>) -> () =
        GroupOperation::DeleteOffsets(partitions), GroupResponse::Done => ();
    pub(crate) DeleteUnsubscribed(partitions: Vec<TopicPartition>) -> Partitions =
        GroupOperation::DeleteUnsubscribed(partitions),
        GroupResponse::Coordinator(CoordinatorResponse::Subscribed(kept)) => kept;
    pub(crate) Delete() -> () = GroupOperation::Delete, GroupResponse::Done => ();
    pub(crate) List(limit: u32) -> Vec<(String, GroupSummary)> =
        GroupOperation::List(limit), GroupResponse::Listed(groups) => groups;
    pub(crate) Validate(by: Committer, partitions: Partitions, is_unit: bool) -> u64 =
        GroupOperation::Validate { by, partitions, is_unit }, GroupResponse::Validated(it) => it;
}

impl Groups {
    /// Sends an operation to the leader of the group's shard.
    pub(crate) async fn call_leader<R: PeerRequest<GroupOperation>>(
        &self,
        group: &str,
        request: R,
        routing: Routing,
    ) -> Result<R::Response, Error> {
        let shard = self.shard_of(group)?;
        R::parse(self.call_shard(shard, group, request.into_message(), routing).await?)
    }

    pub(crate) async fn call_shard(
        &self,
        shard: ShardId,
        group: &str,
        operation: GroupOperation,
        routing: Routing,
    ) -> Result<Response, Error> {
        let deadline = self.node.default_deadline() + operation.extra_timeout();
        let once = !operation.is_idempotent();
        let request = encode(&GroupRequest { group: group.to_owned(), operation });
        let request = Request::Group(request, once);
        Ok(self.node.read_untyped(shard, request, deadline, routing).await?.0)
    }
}

//! Requests and responses of consumer group members.

use serde::{Deserialize, Serialize};

use super::{Ms, PartitionName};

/// An operation of a consumer group member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupCall {
    /// Joins the group without any partitions.
    Join {
        /// Session timeout: the member is evicted after this long without contact.
        session_ms: Ms,
    },
    /// Resumes the membership on a new connection, keeping the owned partitions.
    Resume,
    /// Waits for the coordinator's next message to the member. It appears in the history only if it
    /// is an assignment or an eviction.
    #[serde(rename = "Hear")]
    Poll,
    /// Releases revoked partitions, so that they can be assigned to other members.
    GiveUp(Vec<PartitionName>),
    /// Commits offsets: the next offset to read in each partition.
    Commit(Vec<(PartitionName, u64)>),
    /// Stops reading and leaves the group, with or without notifying the coordinator.
    Leave,
    /// Queries the group's committed offsets.
    Describe,
    /// The final step, after all faults have ended: waits until every partition is assigned to a
    /// member and read to its end.
    Gather,
}

impl GroupCall {
    /// Returns the kind of operation, such as `join-group`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Join { .. } => "join-group",
            Self::Resume => "resume-group",
            Self::Poll => "hear-group",
            Self::GiveUp(_) => "give-up-partitions",
            Self::Commit(_) => "commit-offsets",
            Self::Leave => "leave-group",
            Self::Describe => "describe-group",
            Self::Gather => "gather-group",
        }
    }
}

/// The response to a [`GroupCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupResponse {
    /// Response to [`GroupCall::Join`], [`GroupCall::Resume`] and [`GroupCall::Poll`].
    Assigned(Assignment),
    /// Response to [`GroupCall::Commit`].
    Committed {
        /// The partitions whose commit was rejected.
        refused: Vec<PartitionName>,
    },
    /// Response to [`GroupCall::Describe`]: the partitions that have a committed offset.
    Offsets(Vec<(PartitionName, u64)>),
    /// Response to [`GroupCall::Gather`]: the member ids of each partition's final owners.
    Readers(Vec<(PartitionName, Vec<String>)>),
}

/// The partitions assigned to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The member id.
    pub member: String,
    /// The group epoch that the member has reached.
    pub epoch: i32,
    /// The member's partitions, with the committed offset of each newly assigned one; `None` if the
    /// group has not committed any.
    pub partitions: Vec<(PartitionName, Option<u64>)>,
}

//! The public error types of the consensus layer.

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

/// The reason why a command was not applied, or why its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not the leader. The command was not proposed.
    #[error("this node is not the leader of the shard")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Too many command bytes are pending. The command was not proposed.
    #[error(
        "too many pending commands: {pending} bytes, and the limit is {limit} \
         (raft.proposals_bytes_max)"
    )]
    Overloaded {
        /// Bytes of pending commands.
        pending: usize,
        /// The limit in bytes (`raft.proposals_bytes_max`).
        limit: usize,
    },
    /// The disk is nearly full. The command was not proposed.
    #[error("only {free} bytes are free on the disk of node {node}; {limit} must stay free")]
    DiskFull {
        /// The node whose disk is nearly full.
        node: NodeId,
        /// Free bytes on the disk.
        free: u64,
        /// The minimum number of free bytes.
        limit: u64,
    },
    /// Too few replicas have disk space for a quorum. The command was not proposed.
    #[error("{nodes} nodes have low disk space, and the shard has no quorum without them")]
    FollowersFull {
        /// The number of followers with low disk space.
        nodes: u32,
    },
    /// The command exceeds the maximum message size between nodes. It was not proposed.
    #[error(
        "command of {size} bytes exceeds the limit of {limit} bytes for messages between nodes"
    )]
    TooLarge {
        /// The size of the command in bytes.
        size: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// The command waited beyond its expiry. It was not proposed.
    #[error("the command expired before it could be proposed")]
    Expired,
    /// Like `Expired`, but too few commands were pending for the load to be the cause.
    #[error("the command expired because earlier ones were not committed")]
    Stalled,
    /// The node is stopping. The command was not proposed.
    #[error("this node is stopping")]
    Stopping,
    /// The outcome is unknown: the command may have been applied, may be applied later, or never.
    #[error("leadership was lost while the command was in flight; its outcome is unknown")]
    Unknown,
    /// This replica has failed. The command was not proposed.
    #[error("shard {shard} has failed on this node; run `kontiki cluster health`")]
    Failed {
        /// The failed shard.
        shard: ShardId,
    },
}

/// The reason why this replica cannot serve a read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This replica is not the leader.
    #[error("this node is not the leader of the shard")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// A quorum did not confirm the leadership in time.
    #[error("no quorum of the shard's replicas responded")]
    NoQuorum,
    /// The node is stopping, or the replica has failed.
    #[error("the shard's replica on this node has stopped")]
    Stopped,
}

/// The reason why a replica, membership, or leadership change failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ControlError {
    /// This replica is not the leader.
    #[error("this node is not the leader of the shard")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// This node has no replica of the shard.
    #[error("node {node} has no replica of shard {shard}")]
    NoReplica {
        /// This node.
        node: NodeId,
        /// The requested shard.
        shard: ShardId,
    },
    /// This node already has a different replica of the shard.
    #[error("node {node} already has replica {existing} of shard {shard}")]
    ReplicaExists {
        /// This node.
        node: NodeId,
        /// The shard.
        shard: ShardId,
        /// The existing replica.
        existing: ReplicaId,
    },
    /// The change is invalid, or another change to the shard is in progress. The string explains
    /// which.
    #[error("{0}")]
    Rejected(String),
    /// The replica has stopped.
    #[error("the shard's replica on this node has stopped")]
    Stopped,
    /// Storage failed.
    #[error(transparent)]
    Storage(std::sync::Arc<kontiki_storage::Error>),
}

/// Returns the text of a storage failure, without the advice that [`FatalError`] repeats.
fn cause(error: &kontiki_storage::Error) -> String {
    if let kontiki_storage::Error::Poisoned(reason) = error {
        return reason.clone();
    }
    error.to_string()
}

/// An error that terminates the process, because continuing could lose acknowledged data.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FatalError {
    /// A write or a sync failed. Never retried: the kernel may have dropped the data.
    #[error("storage failed: {}; restart the node, and replace the disk if this recurs", cause(.0))]
    Storage(std::sync::Arc<kontiki_storage::Error>),
    /// openraft stopped a shard with a fatal error.
    #[error("Raft stopped on shard {shard}: {reason}; restart the node")]
    Raft {
        /// The affected shard.
        shard: ShardId,
        /// The error message from openraft, or the panic message.
        reason: String,
    },
    /// A Raft background task that serves all shards of this node has panicked.
    #[error("Raft stopped on this node: {0}; restart the node")]
    Task(String),
}

/// The reason why Raft failed to start on this node.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Options(#[from] kontiki_storage::settings::InvalidOption),
    /// Storage failed.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// openraft failed to start a shard.
    #[error("failed to start Raft for shard {shard}: {reason}")]
    Raft {
        /// The affected shard.
        shard: ShardId,
        /// The error message from openraft.
        reason: String,
    },
}

/// Wraps a storage error in the `io::Error` that openraft's storage traits require.
pub(crate) fn io(error: kontiki_storage::Error) -> std::io::Error {
    std::io::Error::other(error)
}

/// Reports stored bytes that fail to decode as corruption (`InvalidData`).
pub(crate) fn corrupt(what: &str, error: &crate::codec::DecodeError) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("{what}: {error}"))
}

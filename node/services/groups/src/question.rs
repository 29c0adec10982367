//! Requests to the leader of a group's shard, and their encoding between nodes: one version byte,
//! then CBOR whose field numbers are only ever appended.

use std::time::Duration;

use kontiki_coordinator::{Answer, Ask, Committer, Heartbeat};
use kontiki_shards::wire::{Request, Response};
use kontiki_shards::{Error, Routing};
use kontiki_state::codec;
use kontiki_state::group::{Commit, Committed, Head, TopicPartition};
use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};
use tokio::time::Instant;

use crate::Groups;

const VERSION: u8 = 1;
/// Maximum time that a sync request waits for the group leader's assignments.
const SYNC: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Question {
    /// Group name; for a list request, the name after which the page starts.
    #[n(0)]
    pub(crate) group: String,
    #[n(1)]
    pub(crate) what: What,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum What {
    /// A request for the group's coordinator.
    #[n(0)]
    Ask(#[n(0)] Ask),
    /// Commits offsets.
    #[n(1)]
    Commit {
        #[n(0)]
        by: Committer,
        #[n(1)]
        offsets: Vec<Commit>,
    },
    /// Reads the committed offsets of these partitions; `None` for all partitions.
    #[n(2)]
    Committed(#[n(0)] Option<Vec<TopicPartition>>),
    /// Deletes the committed offsets of these partitions, if the group has no members.
    #[n(3)]
    Forget(#[n(0)] Vec<TopicPartition>),
    /// Deletes the group, if it has no members.
    #[n(4)]
    Delete,
    /// Lists up to this many groups of the shard.
    #[n(5)]
    List(#[n(0)] u32),
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Told {
    #[n(0)]
    Answer(#[n(0)] Answer),
    #[n(1)]
    Committed(#[n(0)] Vec<(TopicPartition, Committed)>),
    #[n(2)]
    Done,
    #[n(3)]
    Listed(#[n(0)] Vec<(String, Head)>),
}

impl What {
    /// Returns how long the operation may block, in addition to the default request timeout.
    fn wait(&self) -> Duration {
        let ms = |ms: u32| Duration::from_millis(ms.into());
        match self {
            Self::Ask(Ask::Join(join)) => ms(join.rebalance_ms),
            Self::Ask(Ask::Heartbeat(Heartbeat { wait_ms, .. })) => ms(*wait_ms),
            Self::Ask(Ask::Sync(_)) => SYNC,
            Self::Ask(
                Ask::Beat(_) | Ask::Leave(_) | Ask::Commit { .. } | Ask::Describe | Ask::Change,
            )
            | Self::Commit { .. }
            | Self::Committed(_)
            | Self::Forget(_)
            | Self::Delete
            | Self::List(_) => Duration::ZERO,
        }
    }

    /// Whether the operation can safely be retried after a lost response.
    fn may_repeat(&self) -> bool {
        match self {
            Self::Ask(Ask::Heartbeat(beat)) => !beat.member.is_empty(),
            Self::Ask(Ask::Beat(_) | Ask::Describe | Ask::Change | Ask::Commit { .. })
            | Self::Commit { .. }
            | Self::Committed(_)
            | Self::Forget(_)
            | Self::List(_) => true,
            Self::Ask(Ask::Join(_) | Ask::Sync(_) | Ask::Leave(_)) | Self::Delete => false,
        }
    }
}

impl Question {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        Ok(codec::decode(VERSION, bytes)?)
    }
}

impl From<Told> for Response {
    fn from(told: Told) -> Self {
        Self::Group(codec::encode(VERSION, &told).into())
    }
}

impl Groups {
    /// Sends an operation to the leader of the group's shard.
    pub(crate) async fn ask_leader(
        &self,
        group: &str,
        what: What,
        routing: Routing,
    ) -> Result<Told, Error> {
        let shard = self.shard_of(group)?;
        self.ask_shard(shard, Question { group: group.to_owned(), what }, routing).await
    }

    pub(crate) async fn ask_shard(
        &self,
        shard: ShardId,
        question: Question,
        routing: Routing,
    ) -> Result<Told, Error> {
        let deadline: Instant = self.node.default_deadline() + question.what.wait();
        let once = !question.what.may_repeat();
        let request = Request::Group { asked: codec::encode(VERSION, &question).into(), once };
        let (response, _) = self.node.read(shard, request, deadline, routing).await?;
        let Response::Group(bytes) = response else { return Err(Self::misunderstood()) };
        Ok(codec::decode(VERSION, &bytes)?)
    }

    pub(crate) fn misunderstood() -> Error {
        Error::internal("unexpected response from the group coordinator")
    }
}

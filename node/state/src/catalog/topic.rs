//! Topics: a name, settings, and partitions that are each hosted on one shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use crate::catalog::PartitionMove;
use crate::era::EraStarts;
use crate::queue_settings::QueueSettings;
use crate::settings::{Overrides, Settings};

/// A random id chosen by the creator of a topic, so that a retry after an unknown outcome returns
/// the created topic instead of a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct RequestId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// A partition and its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct PartitionPlacement {
    /// The cluster-wide partition id; never reused.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The shard that hosts the partition.
    #[cbor(n(1), with = "crate::codec::id")]
    pub shard: ShardId,
}

/// The lifecycle state of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum TopicState {
    /// The topic is usable.
    #[n(0)]
    Active,
    /// The topic is deleted: its name is free, and its partitions are being purged.
    #[n(1)]
    Deleting {
        /// Deletion time, in milliseconds since the Unix epoch.
        #[n(0)]
        since_ms: i64,
    },
}

/// A stored topic.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Topic {
    /// The topic id; never reused.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// The topic name. Once the topic is deleted, another topic may reuse it.
    #[n(1)]
    pub name: String,
    /// The partitions, ordered by partition number. For a deleted topic, the partitions that are
    /// not purged yet.
    #[n(2)]
    pub partitions: Vec<PartitionPlacement>,
    /// The explicitly set settings; see [`Topic::settings`].
    #[n(3)]
    pub overrides: Overrides,
    /// The settings version, starting at 1 and incremented by each change.
    #[n(4)]
    pub settings_version: u64,
    /// The lifecycle state.
    #[n(5)]
    pub state: TopicState,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(6)]
    pub created_ms: i64,
    /// The request that created the topic, to detect retries.
    #[n(7)]
    pub request: Option<RequestId>,
    /// Set if the topic is a queue, which has exactly one partition.
    #[cbor(n(8), with = "crate::codec::shared", has_nil)]
    pub queue: Option<Arc<QueueSettings>>,
    /// For each restore from a backup, the offset of the first message stored after it. Set only
    /// for queues in a restored cluster.
    #[cbor(n(9), with = "crate::codec::shared", has_nil)]
    pub eras: Option<Arc<EraStarts>>,
    /// The last move of each partition that has had one.
    #[cbor(n(10), with = "crate::codec::by_partition", has_nil)]
    pub moves: BTreeMap<PartitionId, PartitionMove>,
}

impl Topic {
    /// Returns the effective settings.
    pub fn settings(&self) -> Settings {
        self.overrides.effective()
    }

    /// Returns the subject of the schema registry that the topic or queue requires.
    pub fn schema_subject(&self) -> Option<&str> {
        schema_subject(&self.overrides, self.queue.as_deref())
    }

    /// Whether the topic is usable, that is, not deleted.
    pub fn is_active(&self) -> bool {
        match self.state {
            TopicState::Active => true,
            TopicState::Deleting { .. } => false,
        }
    }
}

/// Returns the subject that a topic or queue with these settings requires.
pub(crate) fn schema_subject<'a>(
    overrides: &'a Overrides,
    queue: Option<&'a QueueSettings>,
) -> Option<&'a str> {
    let subject = queue.map_or(&overrides.schema_subject, |queue| &queue.schema_subject);
    subject.as_deref().filter(|name| !name.is_empty())
}

/// Returns `name` with `.` replaced by `_`. As in Kafka, two topic names must not differ only in
/// these characters, because their metric names would collide.
pub fn collision_key(name: &str) -> String {
    name.replace('.', "_")
}

//! Topics: a name, settings and partitions, each of which lives on a shard.

use std::sync::Arc;

use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use crate::era::EraStarts;
use crate::queue_settings::QueueSettings;
use crate::settings::{Overrides, Settings};

/// Chosen (at random) by whoever asks for a topic, so that asking again after an unknown outcome
/// finds the topic that was made instead of a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct RequestId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// Where a partition lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct PartitionPlacement {
    /// The cluster-wide id, never used again.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The shard that hosts it.
    #[cbor(n(1), with = "crate::codec::id")]
    pub shard: ShardId,
}

/// Whether a topic can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum TopicState {
    /// It can.
    #[n(0)]
    Active,
    /// It is deleted: its name is free, its partitions are being purged.
    #[n(1)]
    Deleting {
        /// When it was deleted, in milliseconds since 1970.
        #[n(0)]
        since_ms: i64,
    },
}

/// The row of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Topic {
    /// Its id, never used again.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// Its name. Once it is deleting, another topic may bear the same.
    #[n(1)]
    pub name: String,
    /// The partitions, in the order of their numbers in the topic. While the topic is deleting:
    /// those that are not purged yet.
    #[n(2)]
    pub partitions: Vec<PartitionPlacement>,
    /// What somebody chose; see [`Topic::settings`].
    #[n(3)]
    pub overrides: Overrides,
    /// How often the settings were changed, from 1.
    #[n(4)]
    pub settings_version: u64,
    /// Whether it can be used.
    #[n(5)]
    pub state: TopicState,
    /// When it was created, in milliseconds since 1970.
    #[n(6)]
    pub created_ms: i64,
    /// Which request created it.
    #[n(7)]
    pub request: Option<RequestId>,
    /// Set where it is a queue: then it has one partition.
    #[cbor(n(8), with = "crate::codec::shared", has_nil)]
    pub queue: Option<Arc<QueueSettings>>,
    /// Set for a queue of a cluster that was restored from a backup.
    #[cbor(n(9), with = "crate::codec::shared", has_nil)]
    pub eras: Option<Arc<EraStarts>>,
}

impl Topic {
    /// The settings in force.
    pub fn settings(&self) -> Settings {
        self.overrides.effective()
    }

    /// Whether clients may use it.
    pub fn is_active(&self) -> bool {
        match self.state {
            TopicState::Active => true,
            TopicState::Deleting { .. } => false,
        }
    }
}

/// The form under which `.` and `_` are the same. Metric systems cannot tell them apart, so two
/// names that differ only there are refused, as Kafka does.
pub fn collision_key(name: &str) -> String {
    name.replace('.', "_")
}

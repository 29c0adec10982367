//! Administration of topics and queues: create, alter, describe, list and delete.
//!
//! The node that receives a request commits the change in the catalog, applies it to the
//! partitions, and waits until all nodes have seen it. If that node fails midway, the shard leaders
//! complete the change in the background.
//!
//! * `create`, `alter`, `delete`: changes; `describe`, `list`: queries
//! * [`settings`], [`queue_settings`], `error_classes`: parsing and formatting of settings
//! * [`metadata`]: nodes, topics, partitions and their leaders
//! * `drain`: deleted queues that are still moving messages to other queues
//! * `entity`: rewords errors to say "topic" or "queue"
//! * `cleanup`: removes the last rows that refer to deleted partitions
//! * [`grace`]: the period in which restored or promoted data does not expire
//! * [`moves`]: moves partitions between shards
//! * `refused`: delays the automatic creation of topics whose settings were refused
//! * `sizes`: offsets and sizes of partitions
//! * `reconcile`: makes partitions match the catalog; `retention`: deletes old records
//! * `erasure`: erases the deleted records of batches that still have live ones

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

pub mod adoption;
mod alter;
mod cleanup;
mod create;
mod delete;
mod describe;
mod drain;
mod entity;
mod erasure;
mod error_classes;
pub mod grace;
mod list;
pub mod metadata;
pub mod mirrors;
pub mod moves;
pub mod queue_settings;
mod reconcile;
mod refused;
mod retention;
pub mod settings;
mod sizes;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};
use kontiki_base::{Code, Error, Kind, Tasks};
use kontiki_shards::Node;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_state::catalog::{PartitionPlacement, Topic};
use kontiki_state::partition;
use kontiki_state::queue::QueueSettings;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

pub use crate::create::{Locator, is_internal_topic};
use crate::entity::Entity;
pub use crate::list::TopicVisibility;
use crate::metadata::PartitionInfo;
pub use crate::reconcile::update_queue_settings;
pub use crate::sizes::LocalTopicSize;

/// Maximum number of Raft commands that a background task, such as retention, has in flight.
const CONCURRENT_PROPOSALS: usize = 16;

/// The topic and queue administration service of a node.
pub struct Topics {
    node: Arc<Node>,
    retained_batches: Counter,
    drains: drain::Drains,
    move_metrics: moves::leader::Metrics,
}

/// A request to create a topic or queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    /// Name of the topic or queue.
    pub topic: String,
    /// Number of partitions; 0 means 1.
    pub partitions: u32,
    /// Settings by name.
    pub settings: BTreeMap<String, String>,
    /// Whether to validate the request without creating anything.
    pub validate_only: bool,
    /// Whether to succeed if the topic already exists with the same number of partitions.
    pub if_not_exists: bool,
    /// The queue settings, or `None` to create a topic.
    pub queue: Option<QueueSettings>,
}

/// A partition's placement and size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The partition's shard, leader and replicas.
    pub info: PartitionInfo,
    /// Offsets and size, or `None` if the leader did not report them.
    pub size: Option<PartitionSize>,
}

/// The offset range and size of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionSize {
    /// The oldest offset.
    pub log_start_offset: u64,
    /// The offset after the newest record.
    pub high_watermark: u64,
    /// The first offset of the oldest open transaction, or else the high watermark.
    pub last_stable_offset: u64,
    /// An upper bound on the number of records, because markers and compacted offsets count.
    pub records: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
}

/// The settings and partitions of a topic or queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    /// Id of the topic.
    pub topic_id: u64,
    /// All settings by name; for a queue, the queue settings.
    pub settings: BTreeMap<String, String>,
    /// Whether this is a queue.
    pub is_queue: bool,
    /// The partitions, in order.
    pub partitions: Vec<PartitionDescription>,
}

impl Topics {
    /// Creates the service.
    pub fn new(node: &Arc<Node>) -> Self {
        Self {
            node: Arc::clone(node),
            retained_batches: Counter::default(),
            drains: drain::Drains::default(),
            move_metrics: moves::leader::Metrics::default(),
        }
    }

    /// Starts the tasks that make partitions match the catalog, apply retention, erase deleted
    /// records, and clean up after deleted partitions.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("topic reconciliation", self, |it| {
            Box::pin(reconcile::run(&it.node, &it.drains))
        });
        tasks.spawn_with("retention", self, |it| {
            Box::pin(retention::run(&it.node, &it.retained_batches))
        });
        tasks.spawn_with("record erasure", self, |it| Box::pin(erasure::run(&it.node)));
        tasks.spawn_with("origin cleanup", self, |it| Box::pin(cleanup::run(&it.node)));
        tasks.spawn_with("partition moves", self, |it| {
            Box::pin(moves::leader::run(&it.node, &it.move_metrics))
        });
    }

    /// Serves a request for the offsets and sizes of partitions that this node leads.
    pub async fn sizes(reading: &ReadContext<'_>, partitions: &[u64]) -> Result<ReadOutput, Error> {
        sizes::serve(reading, partitions).await
    }

    /// Registers the counters of retention, of messages that deleted queues discard, and of moves.
    pub fn register(&self, broker: &mut Registry) {
        self.move_metrics.register(broker);
        let help = "Record batches deleted by retention in the shards that this node leads";
        broker.register("retained_batches", help, self.retained_batches.clone());
        let help =
            "In-transit messages that deleted queues discarded because no target accepted them";
        broker.register("drain_discarded_messages", help, self.drains.discarded.clone());
    }

    /// Proposes a command to each partition that may lack a version of the settings, with bounded
    /// concurrency. Stops at the first error.
    async fn propose_to_partitions(
        &self,
        entity: Entity,
        name: &str,
        partitions: Vec<PartitionPlacement>,
        settings_version: u64,
        deadline: Instant,
        command: impl Fn(PartitionPlacement) -> partition::Command,
    ) -> Result<(), Error> {
        let proposals = partitions.into_iter().map(|at| {
            let command = command(at);
            async move {
                if has_settings(&self.node, at, settings_version) {
                    return Ok(());
                }
                let proposals = self.node.propose_to_partition(at.shard, command, deadline).await;
                proposals.map(drop).map_err(|error| entity.named(name, error))
            }
        });
        let mut proposals =
            iter(proposals).buffer_unordered(self.node.options.topics.partitions_at_once);
        while proposals.try_next().await?.is_some() {}
        Ok(())
    }
}

/// Whether this node's replica shows a live partition with these settings or newer ones.
fn has_settings(node: &Node, at: PartitionPlacement, version: u64) -> bool {
    let Some(replica) = node.raft.shard(at.shard) else { return false };
    let (view, space) = replica.view();
    let state = partition::read::partition(view.as_ref(), space, at.partition);
    state.ok().flatten().is_some_and(|it| it.is_live() && it.settings_version >= version)
}

/// Fails if `topic` is a queue. `advice` names the equivalent queue operation.
fn require_topic(topic: &Topic, advice: &str) -> Result<(), Error> {
    if topic.queue.is_none() {
        return Ok(());
    }
    let name = &topic.name;
    let detail = format!("{name} is a queue, not a topic: {advice}");
    Err(Error::new(Kind::Invalid, Code::NOT_A_TOPIC, detail))
}

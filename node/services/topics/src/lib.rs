//! Topics and queues as the catalog has them: create, change, look at, delete.
//!
//! A change is decided by the catalog, brought to the partitions by whoever asked for it, and then
//! waited for on all nodes. Where the asker fails in between, the background work of the leaders
//! finishes it.
//!
//! * `create`, `alter`, `delete`: the changes; `describe`, `list`: what there is
//! * [`settings`], [`queue_settings`], `error_classes`: settings as texts
//! * [`metadata`]: nodes, topics, partitions and who leads them
//! * `drain`: deleted queues that still hand over messages
//! * `entity`: words errors for a topic or for a queue
//! * `forget`: the last rows that refer to deleted partitions
//! * `sizes`: what is in partitions
//! * `reconcile`: partitions become what the catalog says; `retention`: records leave

// The futures of use cases are nested deeply.
#![recursion_limit = "256"]

mod alter;
mod create;
mod delete;
mod describe;
mod drain;
mod entity;
mod error_classes;
mod forget;
mod list;
pub mod metadata;
pub mod queue_settings;
mod reconcile;
mod retention;
pub mod settings;
mod sizes;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};
use kontiki_shards::reading::{Answer, Reading};
use kontiki_shards::{Code, Error, Kind, Node};
use kontiki_state::catalog::{PartitionPlacement, Topic};
use kontiki_state::partition;
use kontiki_state::queue::QueueSettings;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use crate::entity::Entity;
pub use crate::list::Visible;
use crate::metadata::PartitionInfo;
pub use crate::sizes::Stored;

/// Proposals under way at a time, in the background.
const AT_ONCE: usize = 16;

/// The topics and queues of a cluster, as seen from one node.
pub struct Topics {
    node: Arc<Node>,
    retained_batches: Counter,
    drains: drain::Drains,
}

/// A topic to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// Its name.
    pub topic: String,
    /// How many partitions; 0 is 1.
    pub partitions: u32,
    /// Settings by name.
    pub settings: BTreeMap<String, String>,
    /// Only check.
    pub validate_only: bool,
    /// Succeed where it exists with as many partitions.
    pub if_not_exists: bool,
    /// Set where it is to be a queue.
    pub queue: Option<QueueSettings>,
}

/// A partition and what is in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Where it is.
    pub info: PartitionInfo,
    /// Offsets and size, where its leader answers.
    pub known: Option<PartitionSize>,
}

/// What is in a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionSize {
    /// The oldest offset.
    pub log_start_offset: u64,
    /// The offset after the newest record.
    pub high_watermark: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
}

/// A topic, as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// Its id.
    pub topic_id: u64,
    /// All settings by name: those of queues, if it is one.
    pub settings: BTreeMap<String, String>,
    /// Whether it is a queue.
    pub is_queue: bool,
    /// Its partitions.
    pub partitions: Vec<PartitionDescription>,
}

/// A name in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its name.
    pub topic: String,
    /// Its id.
    pub topic_id: u64,
    /// How many partitions it has.
    pub partitions: u32,
    /// Whether it is a queue.
    pub is_queue: bool,
}

impl Topics {
    /// Those that a node knows.
    #[must_use]
    pub fn new(node: &Arc<Node>) -> Self {
        Self {
            node: Arc::clone(node),
            retained_batches: Counter::default(),
            drains: drain::Drains::default(),
        }
    }

    /// What leaders do for partitions in the background. Ends never.
    pub async fn run(&self) {
        tokio::join!(
            reconcile::run(&self.node, &self.drains),
            retention::run(&self.node, &self.retained_batches),
            forget::run(&self.node)
        );
    }

    /// Answers what another node, or this one, asks about partitions that are led here.
    ///
    /// # Errors
    /// This node doesn't lead them, or can't say.
    pub async fn sizes(reading: &Reading<'_>, partitions: &[u64]) -> Result<Answer, Error> {
        sizes::serve(reading, partitions).await
    }

    /// Registers its metrics.
    pub fn register(&self, broker: &mut Registry) {
        let help = "Batches removed by retention, on the leaders of this node";
        broker.register("retained_batches", help, self.retained_batches.clone());
        let help = "Messages in transit that deleted queues discarded because no target took them";
        broker.register("drain_discarded_messages", help, self.drains.discarded.clone());
    }

    /// Brings a command to each of a topic's partitions, some at a time; ends with the first that
    /// fails.
    async fn tell_partitions(
        &self,
        entity: Entity,
        name: &str,
        partitions: Vec<PartitionPlacement>,
        deadline: Instant,
        command: impl Fn(PartitionPlacement) -> partition::Command,
    ) -> Result<(), Error> {
        let told = partitions.into_iter().map(|at| {
            let command = command(at);
            async move {
                let told = self.node.propose_to_partition(at.shard, command, deadline).await;
                told.map(drop).map_err(|error| entity.named(name, error))
            }
        });
        let mut told = iter(told).buffer_unordered(self.node.options.topics.partitions_at_once);
        while told.try_next().await?.is_some() {}
        Ok(())
    }
}

/// Refuses a queue, which has ways of its own.
fn no_queue(topic: &Topic, do_this: &str) -> Result<(), Error> {
    if topic.queue.is_none() {
        return Ok(());
    }
    let name = &topic.name;
    let detail = format!("{name} is a queue and not a topic: {do_this}, or name a topic");
    Err(Error::new(Kind::Invalid, Code::NOT_A_TOPIC, detail))
}

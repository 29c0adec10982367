//! Creates topics and adds partitions, assigning an id and a shard to each partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::{Offset, PartitionId, ShardId, TopicId};

use crate::catalog::command::CreateTopic;
use crate::catalog::topic::schema_subject;
use crate::catalog::{
    Catalog, FeatureLevel, PartitionPlacement, Reply, Topic, TopicState, host, validate_name,
    validate_new,
};
use crate::era::EraStarts;
use crate::rejection::{Rejection, StoreOperation};
use crate::settings::Overrides;
use crate::stamp::Stamp;

/// Deleted queues that await cleanup are exempt from the topic and partition limits, up to this
/// many. The cap bounds the catalog's memory.
const EXEMPT_MAX: u32 = 200_000;

/// A preferred shard is chosen until it hosts this many partitions more than the emptiest shard, so
/// that an application that declares all its queues through one node still uses every node.
const PREFERRED_EXCESS_MAX: u32 = 16;

pub(super) fn create(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateTopic,
    preferred: &[ShardId],
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    validate_new(&create.name, create.queue.as_ref(), level)?;
    if let Some(existing) = catalog.topic_named(&create.name) {
        if create.request.is_some() && existing.request == create.request {
            return Ok(created_reply(existing, true));
        }
        let (name, topic) = (create.name.clone(), existing.topic);
        return Err(Rejection::TopicExists { name, topic });
    }
    check_collisions(catalog, create, level)?;
    check_overrides(&create.overrides, create.queue.is_some(), level)?;
    if create.overrides.effective().event_store && create.partitions > 1 {
        return Err(Rejection::IsAnEventStore(StoreOperation::AddPartitions));
    }
    if create.partitions == 0 {
        return Err(Rejection::invalid("partitions", 0, "at least 1"));
    }
    if let Some(queue) = &create.queue {
        queue.validate()?;
        check_labels(catalog, queue.label_bytes())?;
        if create.partitions != 1 {
            let expected = "1: a queue has one partition";
            return Err(Rejection::invalid("partitions", create.partitions, expected));
        }
    }
    check_subject(catalog, schema_subject(&create.overrides, create.queue.as_ref()))?;
    check_topics(catalog)?;
    check_partitions(catalog, create.partitions, create.partitions)?;
    if create.validate_only {
        return Ok(Reply::Valid);
    }

    let topic = Topic {
        topic: catalog.counters.next_topic,
        name: create.name.clone(),
        partitions: allocate_partitions(catalog, &[], create.partitions, preferred),
        overrides: create.overrides.clone(),
        settings_version: 1,
        state: TopicState::Active,
        created_ms: stamp.time_ms,
        request: create.request,
        queue: create.queue.clone().map(Arc::new),
        eras: create.queue.as_ref().and_then(|_| current_era(catalog)),
        moves: std::collections::BTreeMap::new(),
    };
    catalog.counters.next_topic.0 += 1;
    let reply = created_reply(&topic, false);
    catalog.remove_refusal(&topic.name, batch);
    catalog.replace_deleted_mirror(&topic, batch);
    super::suspend::resume_all(catalog, &topic, batch);
    catalog.put_topic(topic, batch);
    Ok(reply)
}

/// Refuses a new name that Kafka or AMQP clients could not tell from an existing one.
fn check_collisions(
    catalog: &Catalog,
    create: &CreateTopic,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    // Only topics follow Kafka's collision rule. For queues, `a.b` and `a_b` are distinct names.
    let collides = |other: &&Topic| {
        level < FeatureLevel::SQS_AMQP
            || other.queue.is_none()
                && create.queue.is_none()
                && validate_name(&create.name).is_ok()
    };
    if let Some(other) = catalog.colliding(&create.name).find(collides) {
        let (name, other) = (create.name.clone(), other.name.clone());
        return Err(Rejection::TopicNameCollision { name, other });
    }
    let (owner, name) = host::split(&create.name);
    if level >= FeatureLevel::RABBITMQ_RESOURCES
        && let Some(other) = catalog.amqp_topic(&host::native(&owner, name))
    {
        let expected = format!("another name: AMQP clients know {:?} by this one", other.name);
        return Err(Rejection::invalid("name", &create.name, &expected));
    }
    Ok(())
}

/// Checks the topic settings of a topic or queue against their bounds and the feature level.
pub(super) fn check_overrides(
    overrides: &Overrides,
    is_queue: bool,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let settings = overrides.effective();
    if is_queue && settings.cleanup_policy.compacts() {
        let expected = "delete: a queue cannot be compacted";
        return Err(Rejection::invalid(
            "setting cleanup_policy",
            settings.cleanup_policy,
            expected,
        ));
    }
    if is_queue && (settings.event_store || settings.lookups) {
        let name = if settings.event_store { "setting event_store" } else { "setting lookups" };
        return Err(Rejection::invalid(name, true, "false: it applies only to topics"));
    }
    if is_queue && settings.schema_subject.is_some() {
        let expected = "none: a queue has it among its queue settings";
        return Err(Rejection::invalid("the topic setting schema_subject", "set", expected));
    }
    overrides.check_level(level)?;
    overrides.check_kafka_configs(level)?;
    settings.validate()
}

/// Checks that the subject that a topic or queue requires has a schema to validate values with.
pub(super) fn check_subject(catalog: &Catalog, subject: Option<&str>) -> Result<(), Rejection> {
    let Some(missing) = subject.filter(|name| !catalog.has_live_subject(name)) else {
        return Ok(());
    };
    let expected = "a subject of the schema registry: register a schema under it first";
    Err(Rejection::invalid("setting schema_subject", format!("{missing:?}"), expected))
}

fn created_reply(topic: &Topic, existed: bool) -> Reply {
    Reply::TopicCreated {
        topic: topic.topic,
        partitions: topic.partitions.clone(),
        settings: topic.settings(),
        existed,
    }
}

pub(super) fn add_partitions(
    catalog: &mut Catalog,
    topic: TopicId,
    total: u32,
    validate_only: bool,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let existing = catalog.active_topic(topic)?;
    let first = u32::try_from(existing.partitions.len()).expect("bounded by a u32 limit");
    let Some(more) = total.checked_sub(first) else {
        return Err(Rejection::PartitionCountDecrease {
            topic,
            partitions: first,
            requested: total,
        });
    };
    if more > 0 {
        if existing.queue.is_some() {
            let expected = "1: a queue has one partition";
            return Err(Rejection::invalid("partitions", total, expected));
        }
        if existing.settings().event_store {
            return Err(Rejection::IsAnEventStore(StoreOperation::AddPartitions));
        }
        if existing.settings().lookups {
            let expected = format!(
                "{first} while lookups is true, because existing keys would no longer be found: \
                 copy the records to a new topic with more partitions"
            );
            return Err(Rejection::invalid("partitions", total, &expected));
        }
        check_partitions(catalog, total, more)?;
    }
    if validate_only {
        return Ok(Reply::Valid);
    }
    let mut row = existing.clone();
    let settings = row.settings();
    let partitions = allocate_partitions(catalog, &row.partitions, more, &[]);
    if more > 0 {
        row.partitions.extend(&partitions);
        catalog.put_topic(row, batch);
    }
    Ok(Reply::PartitionsAdded { first, partitions, settings })
}

/// Checks that `more` bytes of queue labels (client-defined metadata) fit the cluster-wide limit.
/// Every node keeps all labels in memory.
pub(super) fn check_labels(catalog: &Catalog, more: usize) -> Result<(), Rejection> {
    let (bytes, bytes_max) = (catalog.label_bytes + more, Catalog::LABEL_BYTES_MAX);
    if bytes <= bytes_max {
        return Ok(());
    }
    let expected = format!("at most {bytes_max} bytes: remove labels or queues");
    Err(Rejection::invalid("total size of all queue labels", bytes, &expected))
}

/// Returns how many deleted queues are exempt from the topic and partition limits. A deleted queue
/// can remain for up to a day to forward its dead letters. Shard leaders allow this for at most
/// half of [`EXEMPT_MAX`] queues.
fn exempt_queue_count(catalog: &Catalog) -> u32 {
    let is_enabled = catalog.cluster().is_some_and(|it| it.feature_level >= FeatureLevel::DRAINING);
    if is_enabled { catalog.deleted_queues.min(EXEMPT_MAX) } else { 0 }
}

impl Catalog {
    /// Maximum total size of the labels of all queues, in bytes.
    pub const LABEL_BYTES_MAX: usize = 128 << 20;

    /// Returns the total size of the labels of all active queues, in bytes.
    pub fn label_bytes(&self) -> usize {
        self.label_bytes
    }

    /// Returns the number of topics and queues that count toward `topics_max`.
    pub fn counted_topics(&self) -> u32 {
        let topics = u32::try_from(self.topics.len()).unwrap_or(u32::MAX);
        crate::accounting::subtract(topics, exempt_queue_count(self))
    }

    /// Returns the number of partitions that count toward `partitions_max`.
    pub fn counted_partitions(&self) -> u32 {
        crate::accounting::subtract(self.partitions_count(), exempt_queue_count(self))
    }
}

fn check_topics(catalog: &Catalog) -> Result<(), Rejection> {
    let topics_max = catalog.require_cluster()?.limits.topics_max;
    let topics = catalog.counted_topics();
    if topics < topics_max { Ok(()) } else { Err(Rejection::TopicsLimit { topics, topics_max }) }
}

/// Checks the partition limits for a topic with `total` partitions, `more` of them new.
fn check_partitions(catalog: &Catalog, total: u32, more: u32) -> Result<(), Rejection> {
    let limits = catalog.require_cluster()?.limits;
    let partitions_max = limits.partitions_per_topic_max;
    if total > partitions_max {
        return Err(Rejection::TopicPartitionsLimit { requested: total, partitions_max });
    }
    let partitions = catalog.counted_partitions();
    let partitions_max = limits.partitions_max;
    if more > partitions_max.saturating_sub(partitions) {
        return Err(Rejection::PartitionsLimit { requested: more, partitions, partitions_max });
    }
    Ok(())
}

/// Allocates ids and shards for new partitions. Each goes to the shard with the fewest partitions
/// of this topic; ties go to the shard with the fewest partitions overall, where
/// `preferred` shards have an advantage.
fn allocate_partitions(
    catalog: &mut Catalog,
    present: &[PartitionPlacement],
    count: u32,
    preferred: &[ShardId],
) -> Vec<PartitionPlacement> {
    let mut order: BTreeSet<(usize, u32, ShardId)> = catalog
        .serving_shards()
        .map(|shard| {
            let of_topic = present.iter().filter(|partition| partition.shard == shard).count();
            let penalty = if preferred.contains(&shard) { 0 } else { PREFERRED_EXCESS_MAX };
            (of_topic, catalog.partitions_on(shard) + penalty, shard)
        })
        .collect();
    let mut allocated = Vec::with_capacity(usize::try_from(count).unwrap_or(0));
    for _ in 0..count {
        let (of_topic, hosted, shard) = order.pop_first().expect("a cluster has shards");
        order.insert((of_topic + 1, hosted + 1, shard));
        let partition: PartitionId = catalog.counters.next_partition;
        catalog.counters.next_partition.0 += 1;
        allocated.push(PartitionPlacement { partition, shard });
    }
    allocated
}

/// In a cluster restored from a backup, returns the state that keeps a new queue's sequence numbers
/// distinct from any that the original cluster issued.
fn current_era(catalog: &Catalog) -> Option<Arc<EraStarts>> {
    let mut starts = EraStarts::default();
    starts.begin(catalog.cluster()?.lineage.as_ref()?.era, Offset(0));
    Some(Arc::new(starts))
}

//! Measures the limits of the cluster, of this node, and of the shards that it leads. A row that
//! cannot be read is skipped; the requests that need it report the error.

use std::collections::BTreeMap;

use kontiki_access::Authenticator;
use kontiki_base::options::TransactionOptions;
use kontiki_feeds::PERSISTENT_PREFIX;
use kontiki_raft::Shard;
use kontiki_shards::Node;
use kontiki_state::catalog::{
    BINDINGS_MAX, Catalog, Component, EXCHANGES_MAX, PartitionRef, SharePartition, Topic, schemas,
};
use kontiki_state::partition::transaction::OPEN_MAX;
use kontiki_state::{group, partition, queue, transaction};
use kontiki_storage::id::{PartitionId, ShardId};

use super::{Limit, ListenerUsage, Survey};

/// Number of partitions that are handled before other tasks can run.
const PAGE_PARTITIONS: usize = 256;

pub(super) async fn observe_all(
    node: &Node,
    auth: &Authenticator,
    listeners: &dyn ListenerUsage,
    survey: &mut Survey,
) {
    listeners.observe(survey);
    observe_node(node, auth, survey);
    node.catalog.read(|catalog| observe_catalog(catalog, survey));
    observe_hosts(node, listeners, survey);
    let shards: BTreeMap<ShardId, Shard> =
        node.maintained_shards().into_iter().map(|shard| (shard.id(), shard)).collect();
    for shard in shards.values() {
        observe_groups(shard, node.options.groups.permanent_max, survey);
        observe_transactions(shard, &node.options.transactions, survey);
    }
    let mut first = PartitionId(0);
    while let Some(next) = observe_partitions(node, &shards, first, survey) {
        first = next;
        tokio::task::yield_now().await;
    }
}

fn observe_node(node: &Node, auth: &Authenticator, survey: &mut Survey) {
    for (limit, (used, max)) in [
        (Limit::ClientMemory, node.memory.write_usage()),
        (Limit::ConnectionMemory, node.memory.connection_usage()),
    ] {
        survey.observe(limit, "this node", used as u64, max as u64);
    }
    let disk = *node.raft.watch_disk().borrow();
    survey.observe(Limit::DiskSpace, "this node", disk.limit, disk.free.max(1));
    for usage in auth.usages() {
        let (used, max) = usage.connections();
        let user = usage.name();
        survey.observe(Limit::UserConnections, format_args!("user {user:?}"), used, max);
    }
}

fn observe_catalog(catalog: &Catalog, survey: &mut Survey) {
    let Some(limits) = catalog.cluster().map(|cluster| cluster.limits) else { return };
    let (routes, registry) = (catalog.routes(), catalog.schemas());
    let exchanges_max = limits.exchanges_max.unwrap_or(EXCHANGES_MAX) as usize;
    let bindings_max = limits.bindings_max.unwrap_or(BINDINGS_MAX) as usize;
    for (limit, used, max) in [
        (Limit::Topics, catalog.counted_topics() as usize, limits.topics_max as usize),
        (Limit::Partitions, catalog.counted_partitions() as usize, limits.partitions_max as usize),
        (Limit::Exchanges, routes.exchanges_count(), exchanges_max),
        (Limit::Bindings, routes.bindings_count(), bindings_max),
        (Limit::QueueLabels, catalog.label_bytes(), Catalog::LABEL_BYTES_MAX),
        (Limit::SchemaBytes, registry.bytes(), schemas::BYTES_MAX),
        (Limit::SchemaSubjects, registry.subjects_count(), schemas::SUBJECTS_MAX),
    ] {
        survey.observe(limit, "the cluster", used as u64, max as u64);
    }
    for (name, subject) in registry.subjects("", "", true) {
        let (used, max) = (subject.versions(true).count() as u64, schemas::VERSIONS_MAX as u64);
        survey.observe(Limit::SchemaVersions, format_args!("subject {name:?}"), used, max);
    }
}

/// Measures the limits of virtual hosts. A negative one means unlimited.
fn observe_hosts(node: &Node, listeners: &dyn ListenerUsage, survey: &mut Survey) {
    let limits: Vec<_> = node
        .catalog
        .read(|catalog| catalog.parameters().of(Component::Limit, None).cloned().collect());
    for parameter in limits {
        let Ok(max) = serde_json::from_str::<u64>(&parameter.value) else { continue };
        let host = parameter.key.host.as_str();
        let (limit, used) = match parameter.key.name.as_str() {
            "max-connections" => (Limit::HostConnections, listeners.host_connections(host)),
            "max-queues" => (Limit::HostQueues, node.catalog.read(|it| it.queues_in_host(host))),
            _ => continue,
        };
        survey.observe(limit, format_args!("virtual host {host:?}"), used as u64, max);
    }
}

fn observe_groups(shard: &Shard, permanent_max: u32, survey: &mut Survey) {
    let (view, space) = shard.view();
    if let Ok(Some((name, used))) = group::most_pending(view.as_ref(), space) {
        let (used, max) = (used as u64, group::PENDING_MAX as u64);
        survey.observe(Limit::PendingOffsets, format_args!("group {name:?}"), used, max);
    }
    if let Ok(used) = group::permanent_count(view.as_ref(), space) {
        let (used, max) = (u64::from(used), u64::from(permanent_max));
        survey.observe(Limit::PermanentGroups, format_args!("shard {}", shard.id()), used, max);
    }
}

fn observe_transactions(shard: &Shard, options: &TransactionOptions, survey: &mut Survey) {
    let (view, space) = shard.view();
    let Ok(totals) = transaction::read::totals(view.as_ref(), space) else { return };
    for (limit, used, max) in [
        (Limit::OpenTransactions, totals.unfinished, options.open_max),
        (Limit::PreparedUnits, totals.prepared, options.prepared_max),
        (Limit::StagedBytes, totals.staged_bytes, options.staged_bytes_max),
        (Limit::IdempotencyKeys, totals.keys, options.keys_max),
        (Limit::TransactionalIds, totals.transactional_ids, options.ids_max),
    ] {
        survey.observe(limit, format_args!("shard {}", shard.id()), used, max);
    }
}

/// Measures a page of partitions from the id `first` on. Returns the start of the next page.
fn observe_partitions(
    node: &Node,
    shards: &BTreeMap<ShardId, Shard>,
    first: PartitionId,
    survey: &mut Survey,
) -> Option<PartitionId> {
    let mut led = Vec::new();
    let next = node.catalog.read(|catalog| {
        let mut partitions = catalog.partitions_from(first);
        for (id, at) in partitions.by_ref().take(PAGE_PARTITIONS) {
            if let Some(shard) = shards.get(&at.shard)
                && let Some(topic) = catalog.topic(at.topic).filter(|it| can_refuse(it))
            {
                led.push((id, at, shard, topic.name.clone(), topic.queue.clone()));
            }
        }
        partitions.next().map(|(id, _)| id)
    });
    // Read the rows without the catalog's lock.
    for (id, PartitionRef { index, .. }, shard, name, settings) in led {
        let (view, space) = shard.view();
        let state = partition::read::partition(view.as_ref(), space, id);
        let Some(state) = state.ok().flatten().filter(|state| !state.is_moving()) else { continue };
        if let Some(settings) = settings {
            let Ok(Some(state)) = queue::read::queue(view.as_ref(), space, id) else { continue };
            let (messages, bytes) = state.limit_usage(&settings);
            for (limit, used, max) in [
                (Limit::QueueLength, messages, settings.length_max),
                (Limit::QueueBytes, bytes, settings.bytes_max),
            ] {
                let max = u64::try_from(max).unwrap_or(0);
                survey.observe(limit, format_args!("queue {name:?}"), used, max);
            }
        } else {
            let (limit, used) = (Limit::PartitionTransactions, state.open_transactions().len());
            let max = OPEN_MAX as u64;
            survey.observe(limit, format_args!("partition {name}/{index}"), used as u64, max);
        }
    }
    next
}

/// Whether a topic or queue has a limit at which it refuses writes. A queue that drops its oldest
/// messages stops no producer. Nor does that of a persistent subscription or a share group, whose
/// feed only pauses.
fn can_refuse(topic: &Topic) -> bool {
    topic.is_active()
        && topic.queue.as_deref().is_none_or(|queue| {
            !queue.overflow.evicts()
                && (queue.length_max > 0 || queue.bytes_max > 0)
                && !topic.name.starts_with(PERSISTENT_PREFIX)
                && !topic.name.starts_with(SharePartition::PREFIX)
        })
}

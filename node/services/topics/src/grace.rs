//! Describes and ends the [grace periods](kontiki_state::grace) of restored or promoted data.

use std::collections::BTreeMap;

use kontiki_base::{Error, Kind};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Response, call};
use kontiki_shards::{Node, boxed};
use kontiki_state::catalog::{Catalog, Command, Topic};
use kontiki_state::grace::{self, Grace, GraceChange, Limit, PERIOD_MS};
use kontiki_storage::id::{PartitionId, ShardId};

use crate::{TopicVisibility, Topics};

/// Maximum number of topics in a page, and of partitions in a request to their leader.
const PAGE_MAX: u32 = 256;

/// The limits that delete something other than records, and its description.
const OTHER_LIMITS: [(Limit, &str); 3] = [
    (Limit::Tombstones, "old tombstones"),
    (Limit::History, "old message histories"),
    (Limit::Unused, "the queue itself, if unused"),
];

/// An operator's change of grace periods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GraceRequest<'a> {
    /// Ends all periods.
    EndAll,
    /// Ends the period of a topic or event store.
    EndTopic(&'a str),
    /// Ends the period of a queue.
    EndQueue(&'a str),
    /// Lets a queue deliver its expired messages for the rest of its period.
    DeliverExpired(&'a str),
}

/// The running grace period of a topic or queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GracePeriod {
    /// Name of the topic or queue.
    pub name: String,
    /// "topic", "queue" or "event store".
    pub kind: &'static str,
    /// The period.
    pub grace: Grace,
    /// The estimated number of records, messages or events that are deleted at its end.
    pub expiring: u64,
    /// Descriptions of what else may be deleted then.
    pub also: Vec<&'static str>,
}

/// A page of grace periods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GracePage {
    /// The periods, in name order.
    pub periods: Vec<GracePeriod>,
    /// Whether more follow.
    pub has_more: bool,
    /// The end of the cluster's last period, if any is running.
    pub until_ms: Option<i64>,
    /// The node whose low disk space has recently ended the periods.
    pub low_disk: Option<u32>,
}

impl Topics {
    /// Returns the first periods whose names follow `after`.
    #[boxed]
    pub async fn describe_grace(
        &self,
        after: &str,
        visible: &TopicVisibility,
    ) -> Result<GracePage, Error> {
        let node = &self.node;
        node.catalog_barrier(node.default_deadline()).await?;
        let now_ms = node.time_ms();
        let (mut found, has_more) = self.list("", after, PAGE_MAX, |topic| {
            let period = period(topic, now_ms).filter(|_| visible.allows(topic))?;
            Some((period, topic.partitions.clone()))
        })?;
        let mut by_shard: BTreeMap<ShardId, Vec<(usize, u64)>> = BTreeMap::new();
        for (index, (_, partitions)) in found.iter().enumerate() {
            for at in partitions {
                by_shard.entry(at.shard).or_default().push((index, at.partition.0));
            }
        }
        for (shard, partitions) in by_shard {
            for chunk in partitions.chunks(PAGE_MAX as usize) {
                let request = call::Expiring(chunk.iter().map(|(_, id)| *id).collect());
                let (counts, _) = node.read_shard(shard, request, node.default_deadline()).await?;
                for ((index, _), count) in chunk.iter().zip(counts) {
                    found[*index].0.expiring += count;
                }
            }
        }
        let summary = node.catalog.read(Catalog::grace);
        let low_disk = summary.low_disk.filter(|(_, at_ms)| now_ms < at_ms + PERIOD_MS);
        Ok(GracePage {
            periods: found.into_iter().map(|(period, _)| period).collect(),
            has_more,
            until_ms: (now_ms < summary.until_ms).then_some(summary.until_ms),
            low_disk: low_disk.map(|(node, _)| node),
        })
    }

    /// Serves the estimates of partitions that this node leads.
    ///
    /// # Errors
    /// This node is not the leader, or a partition is moving.
    #[boxed]
    pub async fn expiring(reading: &ReadContext<'_>, ids: &[u64]) -> Result<ReadOutput, Error> {
        let mut counts = Vec::with_capacity(ids.len());
        for (id, state) in ids.iter().zip(reading.states(ids).await?) {
            let count = match state {
                Ok(state) => reading.read_rows(|view, space| {
                    grace::expiring(view, space, PartitionId(*id), &state)
                }),
                Err(error) if error.kind == Kind::NotFound => Ok(0),
                Err(error) => return Err(error),
            };
            counts.push(reading.check_corruption(count).await?);
            tokio::task::yield_now().await;
        }
        Ok(Response::Expiring(counts).into())
    }

    /// Changes grace periods in the catalog, from where they reach the partitions. Idempotent.
    ///
    /// # Errors
    /// The name is unknown or of another kind, a queue that should deliver has no period, or the
    /// catalog is unavailable.
    #[boxed]
    pub async fn change_grace(&self, request: GraceRequest<'_>) -> Result<(), Error> {
        let (node, deadline) = (&self.node, self.node.default_deadline());
        node.catalog_barrier(deadline).await?;
        let (named, change) = match request {
            GraceRequest::EndAll => (None, GraceChange::End),
            GraceRequest::EndTopic(name) => (Some((name, false)), GraceChange::End),
            GraceRequest::EndQueue(name) => (Some((name, true)), GraceChange::End),
            GraceRequest::DeliverExpired(name) => (Some((name, true)), GraceChange::DeliverExpired),
        };
        let mut topic = None;
        if let Some((name, is_queue)) = named {
            let entity = crate::Entity::new(is_queue);
            let inspect = |it: &Topic| {
                (it.queue.is_some() == is_queue).then_some((it.topic, it.overrides.grace))
            };
            let found = node.catalog.read(|catalog| catalog.topic_named(name).and_then(inspect));
            let (id, grace) = found.ok_or_else(|| entity.relabel(Error::unknown_topic(name)))?;
            let is_running = grace.is_some_and(|it| it.suspends(Limit::Age, node.time_ms()));
            if change == GraceChange::DeliverExpired && !is_running {
                let expected = "a queue in a grace period; no other keeps expired messages";
                return Err(Error::invalid("the queue", name, expected));
            }
            topic = Some(id.0);
        }
        node.call_catalog(Command::Grace(topic, change), deadline).await.map(drop)
    }
}

fn period(topic: &Topic, now_ms: i64) -> Option<GracePeriod> {
    let grace = topic.overrides.grace.filter(|grace| now_ms < grace.until_ms)?;
    let (settings, queue) = (topic.settings(), topic.queue.as_deref());
    let also = OTHER_LIMITS.into_iter().filter(|(limit, _)| {
        grace.suspends(*limit, now_ms) && limit.value((&settings, queue)).is_some()
    });
    let kind = match queue {
        Some(_) => "queue",
        None if settings.event_store => "event store",
        None => "topic",
    };
    let moves = queue.is_some_and(|it| it.has_dead_letter() && it.time_to_live_ms > 0);
    let moved = moves.then_some("messages past their time to live are dead-lettered now instead");
    let also = also.map(|(_, text)| text).chain(moved).collect();
    Some(GracePeriod { name: topic.name.clone(), kind, grace, expiring: 0, also })
}

/// Ends all periods if this node is low on disk space, so that expired data does not stop writes.
#[boxed]
pub(crate) async fn end_if_disk_is_low(node: &Node) {
    if node.time_ms() < node.catalog.read(Catalog::grace).until_ms && node.raft.check_disk().low {
        let command = Command::Grace(None, GraceChange::LowDisk(node.id.0));
        if let Err(error) = node.call_catalog(command, node.default_deadline()).await {
            tracing::debug!(%error, "failed to end the grace period; retrying");
        }
    }
}

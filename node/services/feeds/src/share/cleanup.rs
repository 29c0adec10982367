//! Removes the objects of deleted topics, and the copies of records that have left their topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_base::discards::Reason;
use kontiki_queues::inspection::{self, IDS_MAX};
use kontiki_queues::{DeliveryState, Message};
use kontiki_shards::{boxed, is_ready_leader};
use kontiki_state::catalog::{Catalog, SharePartition};
use kontiki_state::partition::read;
use kontiki_storage::id::{ShardId, SubscriptionId};

use super::admin::{Objects, feeds, objects, source};
use super::{names, records};
use crate::Feeds;

const INTERVAL: Duration = Duration::from_secs(10);

/// The offsets below which a partition has no records.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Deleted {
    pub(super) log_start: u64,
    /// The part that retention has deleted, as opposed to a user.
    pub(super) expired_to: u64,
}

impl Deleted {
    /// As in Kafka, a record that has left its topic is not delivered, unless it was redriven.
    pub(super) fn covers(self, offset: u64, message: &Message) -> bool {
        offset < self.log_start && !records::is_redriven(&message.headers)
    }
}

/// A partition of a group, with the name of its feed and queue.
struct Target {
    feed: SubscriptionId,
    name: String,
    topic: String,
    partition: u32,
}

/// Never returns.
pub(crate) async fn run(service: &Arc<Feeds>) {
    let (node, mut swept) = (&service.node, BTreeMap::new());
    let leads = |shard| node.raft.shard(shard).is_some_and(|it| is_ready_leader(&it));
    loop {
        tokio::time::sleep(INTERVAL).await;
        if leads(ShardId::CATALOG) {
            let deleting = service.delete_objects(node.catalog.read(orphans));
            if let Err(error) = Box::pin(deleting).await {
                tracing::debug!(%error, "failed to delete the share partitions of deleted topics");
            }
        }
        let earlier = std::mem::take(&mut swept);
        for Target { feed, name, topic, partition } in node.catalog.read(targets) {
            if !node.catalog.locate(&topic, partition).is_ok_and(|it| leads(it.shard)) {
                continue;
            }
            let deleted = service.deleted_offsets(&topic, partition);
            let is_swept = deleted.log_start <= earlier.get(&feed).copied().unwrap_or(0);
            // After a failure, the next round starts again.
            if is_swept || service.sweep(&name, &topic, partition, deleted).await.unwrap_or(false) {
                swept.insert(feed, deleted.log_start);
            }
        }
    }
}

fn orphans(catalog: &Catalog) -> Objects {
    let is_deleted = |id| !catalog.is_restoring() && source(catalog, id).is_none();
    objects(catalog, SharePartition::PREFIX, |it| names::topic_of(it).is_some_and(is_deleted))
}

fn targets(catalog: &Catalog) -> Vec<Target> {
    let rows = feeds(catalog, SharePartition::PREFIX).filter(|_| !catalog.is_restoring());
    let targets = rows.filter_map(|row| {
        let at = row.share()?.at;
        let (name, topic) = (row.name.clone(), source(catalog, at.topic)?.name.clone());
        Some(Target { feed: row.id, name, topic, partition: at.partition })
    });
    targets.collect()
}

impl Feeds {
    /// Reads this node's replica of a partition. Without one, or one that is behind, the offsets
    /// are too low.
    pub(super) fn deleted_offsets(&self, topic: &str, partition: u32) -> Deleted {
        let state = self.node.catalog.locate(topic, partition).ok().and_then(|location| {
            let (view, space) = self.node.raft.shard(location.shard)?.view();
            read::partition(view.as_ref(), space, location.partition).ok()?
        });
        let deleted = state.filter(|it| it.is_live());
        deleted.map_or_else(Deleted::default, |it| Deleted {
            log_start: it.log_start_offset.0,
            expired_to: it.expired_to,
        })
    }

    /// Deletes the copies of deleted records from a queue, which may have no consumer. Those that a
    /// member holds stay, because it can still acknowledge them. Returns whether none has stayed.
    #[boxed]
    pub(super) async fn sweep(
        &self,
        name: &str,
        topic: &str,
        partition: u32,
        deleted: Deleted,
    ) -> Result<bool, Error> {
        // Usually the first message is newer already.
        let (mut next, mut max, mut is_complete) = (Some(0), 1, true);
        while let Some(from) = next {
            let page = self.queues.peek(name, from, max).await?;
            let (mut ids, mut missed) = (Vec::new(), 0);
            (next, max) = (page.next, IDS_MAX as u32);
            for (message, state) in page.messages {
                let Some(offset) = records::offset_of(&message, topic, partition) else {
                    continue;
                };
                let is_deleted = deleted.covers(offset, &message);
                if is_deleted && state == DeliveryState::Leased {
                    is_complete = false;
                } else if is_deleted {
                    missed += u64::from(offset < deleted.expired_to);
                    ids.push(message.message_id);
                } else if !records::is_redriven(&message.headers) {
                    next = None;
                }
            }
            if !ids.is_empty() {
                let removed = inspection::delete(&self.node, &self.queues, name, &ids).await?;
                self.node.discards.record(Reason::Overtaken, topic, missed.min(removed.deleted));
            }
        }
        Ok(is_complete)
    }
}

//! Moves of partitions, queues and event stores between shards.

use kontiki_access::{Kind, Right, Scope};
use kontiki_base::Error;
use kontiki_cluster::{ClusterDescription, DiskSpace};
use kontiki_shards::boxed;
use kontiki_topics::moves::{Capacity, MoveReport, MoveRequest, PartitionRebalance};

use crate::counters::Verb;
use crate::session::Session;

/// Like the autopilot's moves, a move leaves a tenth of a disk free, or else this many bytes.
const SPARE_BYTES_MAX: u64 = 16 << 30;

impl Session {
    /// Starts moving a partition to another shard. Returns `None` if it is already there.
    #[boxed]
    pub async fn move_partition(&self, request: MoveRequest) -> Result<Option<MoveReport>, Error> {
        let MoveRequest { topic, partition, shard, dry_run } = &request;
        let detail = || {
            let shard = shard.map_or(0, |shard| shard.0);
            format!("topic={topic:?} partition={partition} shard={shard} dry_run={dry_run}")
        };
        let call = self.caller.start_with(Verb::MovePartition, "", detail)?;
        // The cached description may not know yet that an added shard has a leader.
        let capacity = match shard {
            Some(_) => capacity(&self.cluster.latest()),
            None => capacity(&self.cluster.describe().await),
        };
        call.finish(self.services.topics.move_partition(&request, capacity).await)
    }

    /// Returns the last move of each partition of `topic`, or else all unfinished moves. Names that
    /// the client may not see are empty.
    #[boxed]
    pub async fn list_partition_moves(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<MoveReport>, Error> {
        let call = self.caller.start(Verb::DescribeCluster, "")?;
        let is_hidden = |name: &&str| {
            !self.may_see_move(Kind::Topic, name) && !self.may_see_move(Kind::Queue, name)
        };
        call.finish(match topic.filter(is_hidden) {
            Some(name) => Err(Error::unknown_topic(name)),
            None => self.redacted_moves(topic).await,
        })
    }

    /// Returns the unfinished moves for a page that polls: none if the client may not describe the
    /// cluster. Sends requests to other nodes only while there are moves.
    #[boxed]
    pub async fn partition_moves_overview(&self) -> Vec<MoveReport> {
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        if !allowed || self.services.topics.unfinished_moves().is_empty() {
            return Vec::new();
        }
        self.redacted_moves(None).await.unwrap_or_default()
    }

    async fn redacted_moves(&self, topic: Option<&str>) -> Result<Vec<MoveReport>, Error> {
        let mut moves = self.services.topics.list_moves(topic).await?;
        for report in &mut moves {
            let kind = if report.is_queue { Kind::Queue } else { Kind::Topic };
            if !self.may_see_move(kind, &report.topic) {
                report.topic.clear();
            }
        }
        Ok(moves)
    }

    /// A client that may rebalance gets all names from its plan, and needs them to wait for it.
    fn may_see_move(&self, kind: Kind, name: &str) -> bool {
        self.caller.client.allowed_on(Right::Alter, Scope::Cluster)
            || self.caller.may_see(kind, name)
    }

    /// Cancels the running moves of a partition, a topic or the cluster, and returns them.
    #[boxed]
    pub async fn cancel_partition_moves(
        &self,
        topic: Option<&str>,
        partition: Option<u32>,
        dry_run: bool,
    ) -> Result<Vec<MoveReport>, Error> {
        let detail = || {
            let topic = topic.map(|topic| format!("topic={topic:?} ")).unwrap_or_default();
            let partition = partition.map(|it| format!("partition={it} ")).unwrap_or_default();
            format!("{topic}{partition}dry_run={dry_run}")
        };
        let call = self.caller.start_with(Verb::CancelPartitionMoves, "", detail)?;
        call.finish(self.services.topics.cancel_moves(topic, partition, dry_run).await)
    }

    /// Starts the moves that distribute the partitions evenly over the shards.
    #[boxed]
    pub async fn rebalance_partitions(&self, dry_run: bool) -> Result<PartitionRebalance, Error> {
        let detail = || format!("dry_run={dry_run}");
        let call = self.caller.start_with(Verb::RebalancePartitions, "", detail)?;
        let capacity = capacity(&self.cluster.describe().await);
        call.finish(self.services.topics.rebalance_partitions(capacity, dry_run).await)
    }
}

fn capacity(cluster: &ClusterDescription) -> Capacity {
    let room = cluster.nodes.iter().filter_map(|node| Some((node.node, room_bytes(node.disk?)?)));
    let unavailable = cluster.shards.iter().filter(|shard| shard.leader.is_none());
    Capacity {
        room_bytes: room.collect(),
        unavailable: unavailable.map(|shard| shard.shard).collect(),
    }
}

/// Returns the bytes that moves may add to a disk, if its size is known.
fn room_bytes(DiskSpace { free_bytes, total_bytes, low }: DiskSpace) -> Option<i64> {
    if low {
        return Some(-1);
    }
    let above_spare = free_bytes.saturating_sub((total_bytes / 10).min(SPARE_BYTES_MAX));
    // Small partitions can still move on a disk that is mostly full of other data.
    let negligible = (total_bytes / 1_000).min(free_bytes / 2);
    i64::try_from(above_spare.max(negligible)).ok().filter(|_| total_bytes > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_leave_spare_space_on_a_disk() {
        let room =
            |free_bytes, total_bytes, low| room_bytes(DiskSpace { free_bytes, total_bytes, low });
        assert_eq!(room(5_000, 10_000, false), Some(4_000));
        assert_eq!(room(900, 10_000, false), Some(10));
        assert_eq!(room(116 << 30, 4_000 << 30, false), Some(100 << 30));
        assert_eq!(room(5_000, 10_000, true), Some(-1));
        assert_eq!(room(0, 0, false), None);
    }
}

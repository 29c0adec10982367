//! Keeps moving the partitions of all other clients' topics, queues and event stores between
//! shards, several at a time.
//!
//! Nothing is recorded in the history, because no check may depend on a partition's shard. Faults,
//! deletions and other moves explain every failed request.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use kontiki_client::v1;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::sleep;
use tonic::transport::Channel;
use v1::log_client::LogClient;

use super::all_nodes::target_partition;
use super::{Context, EVERY_SHARD_PREFIX};
use crate::history::PartitionName;

/// Number of moves that are requested concurrently.
const CONCURRENT_MOVES: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Number of polls after which a move is left running, and another one is started.
const POLLS_MAX: u32 = 80;

pub(super) async fn run(mut context: Context) -> Result<(), String> {
    let seeds: [u64; CONCURRENT_MOVES] = context.rng.random();
    let epochs = RefCell::default();
    let movers = seeds.map(|seed| {
        let rng = SmallRng::seed_from_u64(seed);
        Box::pin(Mover { context: &context, epochs: &epochs, rng, shards: 0 }.run())
    });
    try_join_all(movers).await.map(drop)
}

/// Requests one move at a time.
struct Mover<'a> {
    context: &'a Context,
    epochs: &'a RefCell<LeaderEpochs>,
    rng: SmallRng,
    /// The last known number of data shards.
    shards: u32,
}

impl Mover<'_> {
    async fn run(mut self) -> Result<(), String> {
        while !self.context.stopped() {
            let (pause_min, pause_max) = self.context.pace_ms;
            sleep(Duration::from_millis(self.rng.random_range(pause_min..=pause_max))).await;
            let Some(at) = Box::pin(self.choose_partition()).await else { continue };
            let mut shard = Box::pin(self.choose_shard()).await;
            Box::pin(self.check_epochs(&at.topic)).await?;
            while let Some(source) = Box::pin(self.move_to(&at, shard)).await {
                Box::pin(self.check_epochs(&at.topic)).await?;
                if self.rng.random_bool(0.6) {
                    break;
                }
                // The former host still has a marker, and may get delayed commands.
                shard = source;
            }
        }
        Ok(())
    }

    async fn choose_partition(&mut self) -> Option<PartitionName> {
        // Only this partition is certain to have writes in flight when it is sealed.
        if self.rng.random_bool(0.15) {
            return Some(target_partition(self.context));
        }
        let admin = self.context.client.admin();
        let mut topics = admin.list_topics(v1::ListTopicsRequest::default()).await.ok()?.topics;
        topics.retain(|it| !it.topic.starts_with(EVERY_SHARD_PREFIX));
        // Every run has the base workload's queues, even if no client uses them.
        let is_base = |name: &str| self.context.topics.queues.iter().any(|it| it.name == name);
        let topic =
            topics.choose_weighted(&mut self.rng, |it| if is_base(&it.topic) { 1 } else { 3 });
        let topic = topic.ok()?;
        let partition = self.rng.random_range(0..topic.partitions.max(1));
        Some(PartitionName { topic: topic.topic.clone(), partition })
    }

    /// Returns a random shard, or 0 to let the cluster choose.
    async fn choose_shard(&mut self) -> u32 {
        if self.shards == 0 || self.rng.random_bool(0.1) {
            self.shards = super::growth::shard_count(&self.context.client).await.unwrap_or(0);
        }
        self.rng.random_range(0..=self.shards)
    }

    /// Starts a move, sometimes cancels it, and returns its source once it has finished.
    async fn move_to(&mut self, at: &PartitionName, shard: u32) -> Option<u32> {
        if self.context.stopped() {
            return None;
        }
        let admin = self.context.client.admin();
        let mut request = v1::MovePartitionRequest::default();
        (request.topic, request.partition, request.shard) = (at.topic.clone(), at.partition, shard);
        let started = admin.move_partition(request).await.ok()?.partition_move?;
        // Some of these cancellations arrive after the commit.
        if self.rng.random_bool(0.25) {
            let delay_ms_max = 20 << self.rng.random_range(0..6);
            sleep(Duration::from_millis(self.rng.random_range(0..delay_ms_max))).await;
            let mut request = v1::CancelPartitionMovesRequest::default();
            (request.topic, request.partition) = (at.topic.clone(), Some(at.partition));
            let _ = admin.cancel_partition_moves(request).await;
        }
        for _ in 0..POLLS_MAX {
            sleep(POLL_INTERVAL).await;
            if self.context.stopped() {
                break;
            }
            let mut request = v1::ListPartitionMovesRequest::default();
            request.topic.clone_from(&at.topic);
            let moves = admin.list_partition_moves(request).await.ok()?.moves;
            let mut last = moves.iter().filter(|it| it.partition == at.partition);
            if last.any(|it| (it.number, it.finished) >= (started.number, true)) {
                return Some(started.from_shard);
            }
        }
        None
    }

    /// Compares the leader epochs that a random node reports with the earlier reports.
    async fn check_epochs(&mut self, topic: &str) -> Result<(), String> {
        let direct = &self.context.direct;
        let request = v1::MetadataRequest { topics: vec![topic.to_owned()], ..Default::default() };
        let call = async |channel: Channel| LogClient::new(channel).metadata(request).await;
        let Ok(metadata) = direct.call(direct.random_node(&mut self.rng), call).await else {
            return Ok(());
        };
        for described in &metadata.topics {
            // A node without a replica of the shard knows no epoch, and reports 0.
            for info in described.partitions.iter().filter(|info| info.leader_epoch != 0) {
                let (shard, epoch) = (info.shard, info.leader_epoch);
                let report = Report { version: metadata.version, shard, epoch };
                let added =
                    self.epochs.borrow_mut().add(described.topic_id, info.partition, report);
                added.map_err(|problem| format!("{topic}/{}: {problem}", info.partition))?;
            }
        }
        Ok(())
    }
}

/// A partition's shard and leader epoch, according to one version of the catalog.
#[derive(Debug, Clone, Copy)]
struct Report {
    version: u64,
    shard: u32,
    epoch: u64,
}

/// The newest report on each partition, by topic id and index, with the highest epoch so far.
#[derive(Default)]
struct LeaderEpochs(BTreeMap<(u64, u32), Report>);

impl LeaderEpochs {
    /// Fails if a move has not raised the epoch, because Kafka clients would ignore the new leader.
    /// Within one shard, a node may report an outdated term.
    fn add(&mut self, topic: u64, partition: u32, report: Report) -> Result<(), String> {
        let known = self.0.entry((topic, partition)).or_insert(report);
        if report.version < known.version {
            return Ok(());
        }
        if report.shard != known.shard && report.epoch <= known.epoch {
            return Err(format!(
                "the leader epoch is {} on shard {}, but was {} on shard {} before",
                report.epoch, report.shard, known.epoch, known.shard
            ));
        }
        *known = Report { epoch: report.epoch.max(known.epoch), ..report };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_must_raise_the_leader_epoch() {
        let mut epochs = LeaderEpochs::default();
        let mut add = |version, shard, epoch| epochs.add(1, 0, Report { version, shard, epoch });
        assert_eq!(add(5, 1, 50), Ok(()));
        assert_eq!(add(6, 1, 49), Ok(()), "an outdated term");
        assert_eq!(add(4, 2, 3), Ok(()), "an outdated catalog");
        assert!(add(7, 2, 50).is_err());
        assert_eq!(add(7, 2, 51), Ok(()));
    }
}

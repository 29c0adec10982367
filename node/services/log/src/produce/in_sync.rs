//! Enforces a `min.insync.replicas` that exceeds a majority of a shard's voters.
//!
//! Raft still commits with a majority, so the shard's other topics are not affected. Only the
//! response waits for the remaining replicas. As in Kafka, a write is refused before it is appended
//! if too few replicas are in sync, so that a producer's retries store no duplicates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{RECHECK_INTERVAL, ReadContext, ReadOutput};
use kontiki_shards::wire::{Response, call};
use kontiki_storage::id::{ReplicaId, ShardId};
use tokio::time::{Instant, timeout_at};

use super::ProduceAck;
use crate::Log;

/// The longest wait for the replicas. One that is later is reported as out of sync by then, so the
/// producer's retry is refused without an append.
const WAIT_MS_MAX: u32 = 10_000;

/// Returns the shard and node of each replica that is catching up.
pub type LaggingReplicas<'a> = &'a dyn Fn() -> BTreeSet<(u32, u32)>;

/// The number of a shard's replicas that must have a write before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Requirement {
    shard: ShardId,
    replicas: u32,
}

impl Log {
    /// Checks that `replicas` replicas of a shard are in sync. Returns `None` if a commit implies
    /// that so many have a write.
    pub(super) fn check_in_sync(
        &self,
        shard: ShardId,
        replicas: u32,
        lagging: LaggingReplicas<'_>,
    ) -> Result<Option<Requirement>, Error> {
        // 2 is at most a majority, except of a single replica, where Kafka caps the value too.
        if replicas <= 2 {
            return Ok(None);
        }
        let voters = self.node.catalog.read(|it| it.placement(shard).map(|at| at.voters.clone()));
        let voters = voters.unwrap_or_default();
        if replicas as usize <= voters.len() / 2 + 1 {
            return Ok(None);
        }
        let lagging = lagging();
        let is_in_sync = |voter: &&ReplicaId| {
            self.node.raft.reachable(voter.node()) && !lagging.contains(&(shard.0, voter.node().0))
        };
        let in_sync = voters.iter().filter(is_in_sync).count();
        if in_sync >= replicas as usize {
            return Ok(Some(Requirement { shard, replicas }));
        }
        let detail = format!(
            "min.insync.replicas is {replicas}, but shard {shard} has only {in_sync} in sync, so \
             nothing was written: retry when its nodes are up, or lower the setting"
        );
        Err(Error::new(Kind::Unavailable, Code::TOO_FEW_IN_SYNC, detail))
    }

    /// Waits until the appended batches meet their requirements, which are given by index in
    /// `results`. Replaces the results of those that do not.
    pub(super) async fn wait_replicated(
        &self,
        mut required: Vec<(usize, Requirement)>,
        results: &mut [Result<ProduceAck, Error>],
        deadline: Instant,
    ) {
        required.retain(|(at, _)| results[*at].is_ok());
        let distinct: BTreeSet<Requirement> = required.iter().map(|(_, one)| *one).collect();
        let waits = distinct.into_iter().map(|one| async move {
            let request = call::Replicated(one.replicas, WAIT_MS_MAX);
            let response = self.node.read_shard(one.shard, request, deadline).await;
            (one, matches!(response, Ok((true, _))))
        });
        let is_met: BTreeMap<Requirement, bool> = join_all(waits).await.into_iter().collect();
        for (at, one) in required {
            if !is_met[&one] {
                let Requirement { shard, replicas } = one;
                let detail = format!(
                    "the records were appended, but fewer than {replicas} replicas of shard \
                     {shard} have confirmed them (min.insync.replicas): retry when its nodes are up"
                );
                results[at] = Err(Error::new(Kind::Unknown, Code::NO_QUORUM, detail));
            }
        }
    }

    /// Handles a request to wait until `replicas` replicas have all committed entries. They include
    /// the caller's batch even if it was a duplicate, or if an earlier leader has committed it.
    pub async fn serve_replicated(
        reading: &ReadContext<'_>,
        replicas: u32,
        wait_ms: u32,
    ) -> Result<ReadOutput, Error> {
        let (node, replica, shard) = (reading.node, reading.replica, reading.replica.id());
        let until = reading.deadline.min(reading.started + Duration::from_millis(wait_ms.into()));
        let barrier = timeout_at(reading.deadline, replica.read_barrier()).await;
        let barrier = barrier.map_err(|_| Error::leader_timeout(&format!("shard {shard}")))?;
        let index = barrier.map_err(|error| Error::read(shard, &error))?;
        loop {
            let stored = replica.wait_stored(index, replicas as usize);
            let recheck = until.min(Instant::now() + RECHECK_INTERVAL);
            if let Ok(stored) = timeout_at(recheck, stored).await {
                stored.map_err(|error| Error::read(shard, &error))?;
                return Ok(Response::Replicated(true).into());
            }
            let voters = replica.status().voters;
            let reachable = voters.iter().filter(|it| node.raft.reachable(it.node())).count();
            if reachable < replicas as usize || Instant::now() >= until || node.is_stopping() {
                return Ok(Response::Replicated(false).into());
            }
        }
    }
}

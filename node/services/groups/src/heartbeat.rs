//! Sends a member's heartbeat to its coordinator, with retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error};
use kontiki_shards::Routing;
use kontiki_state::group::CommittedOffset;
use kontiki_storage::id::TopicId;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::Groups;
use crate::coordinator::{Heartbeat, HeartbeatResponse, Partitions, TopicPartition};
use crate::request::SendHeartbeat;

/// A heartbeat response, with the topic names and committed offsets that the client needs.
pub(crate) struct MemberAssignment {
    pub(crate) response: HeartbeatResponse,
    pub(crate) names: BTreeMap<TopicId, String>,
    /// Committed offsets of newly assigned partitions.
    pub(crate) committed: BTreeMap<TopicPartition, Option<CommittedOffset>>,
    /// The newly assigned partitions in which a transaction has a pending offset.
    pub(crate) pending: Partitions,
}

/// Whether to retry a request to the coordinator. A full group is reported at once, because it
/// stays full until a member leaves.
pub(crate) fn should_retry(error: &Error) -> bool {
    error.is_retryable() && error.code != Code::GROUP_FULL
}

impl Groups {
    /// Reserves one of the limited slots for heartbeats that long-poll another node; `None` if all
    /// are in use. Always succeeds if this node is the group's coordinator.
    pub(crate) fn reserve_long_poll(&self, group: &str) -> Option<OwnedSemaphorePermit> {
        let is_local = self.coordinator(group).is_ok_and(|node| node == Some(self.node.id));
        Arc::clone(&self.long_polls).try_acquire_many_owned(u32::from(!is_local)).ok()
    }

    async fn heartbeat_once(
        &self,
        group: &str,
        request: Heartbeat,
    ) -> Result<HeartbeatResponse, Error> {
        self.call_leader(group, SendHeartbeat(request), Routing::Forward).await
    }

    /// Sends a group member's heartbeat, and returns its assignment with topic names and committed
    /// offsets. Offsets are read for the partitions that the client does not have: those that the
    /// request does not list as owned, and those in `waiting`. Retries transient errors until the
    /// deadline.
    pub(crate) async fn poll_assignment(
        &self,
        group: &str,
        request: Heartbeat,
        waiting: &BTreeSet<TopicPartition>,
        deadline: Instant,
    ) -> Result<MemberAssignment, Error> {
        let mut owned = request.owned.clone().unwrap_or_default();
        owned.0.retain(|at| !waiting.contains(at));
        let response = self.heartbeat_with_retries(group, request, deadline).await?;
        let names = self.topic_names(&response.assignment).await;
        let new = response.assignment.0.iter().filter(|at| !owned.0.contains(at));
        let mut committed: BTreeMap<_, _> = new.map(|at| (*at, None)).collect();
        let mut pending = Partitions::default();
        if !committed.is_empty() {
            let wanted: Vec<TopicPartition> = committed.keys().copied().collect();
            let read = || self.read_stable(group, Some(wanted.clone()), Routing::Forward);
            let found = self.retry_until(deadline, read).await?;
            committed.extend(found.committed.into_iter().map(|(at, one)| (at, Some(one))));
            pending = found.pending;
        }
        Ok(MemberAssignment { response, names, committed, pending })
    }

    pub(crate) async fn heartbeat_with_retries(
        &self,
        group: &str,
        request: Heartbeat,
        deadline: Instant,
    ) -> Result<HeartbeatResponse, Error> {
        self.retry_until(deadline, || self.heartbeat_once(group, request.clone())).await
    }

    async fn retry_until<T, F>(
        &self,
        deadline: Instant,
        attempt: impl Fn() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let backoff = Duration::from_millis(self.node.options.route.retry_ms);
        loop {
            match attempt().await {
                Err(error) if should_retry(&error) && Instant::now() < deadline => {
                    if self.node.is_stopping() {
                        return Err(error);
                    }
                    tracing::debug!(%error, "retrying coordinator request");
                    tokio::time::sleep(error.retry_after().unwrap_or(backoff)).await;
                }
                done => return done,
            }
        }
    }

    /// Returns the names of the partitions' topics, waiting for the local catalog to catch up if
    /// necessary. Deleted topics are omitted.
    async fn topic_names(&self, partitions: &Partitions) -> BTreeMap<TopicId, String> {
        let topics: BTreeSet<TopicId> = partitions.0.iter().map(|at| at.topic).collect();
        let mut versions = self.node.catalog.watch();
        loop {
            versions.mark_unchanged();
            let (names, behind) = self.node.catalog.read(|catalog| {
                let active = |id: &TopicId| catalog.topic(*id).filter(|topic| topic.is_active());
                let name = |id: &TopicId| Some((*id, active(id)?.name.clone()));
                let names: BTreeMap<TopicId, String> = topics.iter().filter_map(name).collect();
                (names, topics.iter().any(|id| *id >= catalog.next_topic()))
            });
            if !behind || versions.changed().await.is_err() {
                return names;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_base::Kind;

    use super::*;

    #[test]
    fn only_transient_errors_are_retried() {
        let full = Error::new(Kind::Throttled, Code::GROUP_FULL, "");
        assert!(!should_retry(&full));
        assert!(
            should_retry(&Error::throttled("x", 1, 1))
                && should_retry(&Error::not_leader("x", None))
        );
    }
}

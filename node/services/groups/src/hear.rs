//! Sends a member's heartbeat to its coordinator, with retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_coordinator::{Answer, Ask, Beaten, Heartbeat, Partitions, TopicPartition};
use kontiki_shards::{Code, Error, Routing};
use kontiki_state::group::Committed;
use kontiki_storage::id::TopicId;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::Groups;

/// A heartbeat response, with the topic names and committed offsets that the client needs.
pub(crate) struct Heard {
    pub(crate) beaten: Beaten,
    pub(crate) names: BTreeMap<TopicId, String>,
    /// Committed offsets of newly assigned partitions.
    pub(crate) committed: BTreeMap<TopicPartition, Option<Committed>>,
}

/// Whether to retry a request to the coordinator. A full group is reported at once, because it
/// stays full until a member leaves.
pub(crate) fn should_retry(error: &Error) -> bool {
    error.is_retryable() && error.code != Code::GROUP_FULL
}

impl Groups {
    /// Reserves a slot for a long-polling heartbeat. Returns `None` if the coordinator is on
    /// another node and all slots are in use; a local coordinator needs no slot.
    pub(crate) fn hold(&self, group: &str) -> Option<OwnedSemaphorePermit> {
        let is_here = self.coordinator(group).is_ok_and(|node| node == Some(self.node.id));
        Arc::clone(&self.held).try_acquire_many_owned(u32::from(!is_here)).ok()
    }

    async fn heartbeat(&self, group: &str, beat: Heartbeat) -> Result<Beaten, Error> {
        let answer = self.ask(group, Ask::Heartbeat(beat), Routing::Forward).await?;
        let Answer::Beaten(beaten) = answer else { return Err(Self::misunderstood()) };
        Ok(beaten)
    }

    /// Sends a heartbeat and resolves the returned assignment. Retries transient errors until the
    /// deadline.
    pub(crate) async fn hear(
        &self,
        group: &str,
        beat: Heartbeat,
        until: Instant,
    ) -> Result<Heard, Error> {
        let had = beat.owned.clone().unwrap_or_default();
        let beaten = self.beat(group, beat, until).await?;
        let names = self.names(&beaten.assignment).await;
        let new = beaten.assignment.0.iter().filter(|at| !had.0.contains(at));
        let mut committed: BTreeMap<_, _> = new.map(|at| (*at, None)).collect();
        if !committed.is_empty() {
            let wanted: Vec<TopicPartition> = committed.keys().copied().collect();
            let read = || self.read_committed(group, Some(wanted.clone()), Routing::Forward);
            for (at, found) in self.until(until, read).await? {
                committed.insert(at, Some(found));
            }
        }
        Ok(Heard { beaten, names, committed })
    }

    pub(crate) async fn beat(
        &self,
        group: &str,
        beat: Heartbeat,
        until: Instant,
    ) -> Result<Beaten, Error> {
        self.until(until, || self.heartbeat(group, beat.clone())).await
    }

    async fn until<T, F>(&self, until: Instant, ask: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let pause = Duration::from_millis(self.node.options.route.retry_ms);
        loop {
            match ask().await {
                Err(error) if should_retry(&error) && Instant::now() < until => {
                    if self.node.is_stopping() {
                        return Err(error);
                    }
                    tracing::debug!(%error, "retrying coordinator request");
                    tokio::time::sleep(error.retry_after().unwrap_or(pause)).await;
                }
                done => return done,
            }
        }
    }

    /// Returns the names of the partitions' topics, waiting for the local catalog to catch up if
    /// necessary. Deleted topics are omitted.
    async fn names(&self, partitions: &Partitions) -> BTreeMap<TopicId, String> {
        let topics: BTreeSet<TopicId> = partitions.0.iter().map(|at| at.topic).collect();
        let mut versions = self.node.catalog.watch();
        loop {
            versions.mark_unchanged();
            let (names, behind) = self.node.catalog.look(|catalog| {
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
    use kontiki_shards::Kind;

    use super::*;

    #[test]
    fn only_what_passes_is_asked_again() {
        let full = Error::new(Kind::Throttled, Code::GROUP_FULL, "");
        assert!(!should_retry(&full));
        assert!(
            should_retry(&Error::throttled("x", 1, 1))
                && should_retry(&Error::not_leader("x", None))
        );
    }
}

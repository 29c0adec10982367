//! Applies assignment changes to a group consumer and starts fetching its partitions.

use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use v1::ErrorKind;
use v1::list_offsets_request::query::At;

use super::{GroupConsumer, GroupEvent};
use crate::consumer::{FetchFailure, PartitionKey, offsets};
use crate::{Error, Fetched, Position};

/// The API's limit on the number of partitions in an offset lookup.
pub(super) const LOOKUP_PARTITIONS_MAX: usize = 1_024;
/// Delay before a partition that failed is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state of a partition that is assigned to this member.
#[derive(Debug, Default)]
pub(super) struct AssignedPartition {
    /// The next offset to read; `None` until it is looked up.
    pub(super) next: Option<u64>,
    pub(super) paused: bool,
    /// Whether the application has committed an offset, which the start offset must not replace.
    pub(super) has_commit: bool,
    /// Whether the partition is currently being fetched.
    open: bool,
    /// Whether the partition will be released when the application requests the next event.
    revoked: bool,
}

impl GroupConsumer {
    /// Marks the records that were last returned to the application as processed.
    pub(super) fn mark_processed(&mut self) {
        if let Some((key, next)) = self.last_returned.take() {
            self.store_offset(key, next);
        }
    }

    pub(super) fn store_offset(&mut self, key: PartitionKey, offset: u64) {
        match self.options.commit_ms {
            0 => drop(self.processed.insert(key, offset)),
            _ => self.shared.store_offset(key, offset),
        }
    }

    /// Applies the latest assignment and returns the resulting event, if any.
    pub(super) async fn apply_assignment(&mut self) -> Result<Option<GroupEvent>, Error> {
        let assignment = self.assignments.borrow().clone();
        if assignment.version == self.applied_version {
            return Ok(None);
        }
        let lost = assignment.incarnation != self.incarnation;
        let is_removed = |(key, partition): &(&PartitionKey, &AssignedPartition)| {
            !partition.revoked && (lost || !assignment.partitions.contains_key(*key))
        };
        let removed: Vec<PartitionKey> =
            self.partitions.iter().filter(is_removed).map(|(key, _)| key.clone()).collect();
        for key in &removed {
            self.stop_fetching(key).await?;
        }
        self.incarnation = assignment.incarnation;
        if lost && !removed.is_empty() {
            self.partitions.clear();
            self.processed.clear();
            return Ok(Some(GroupEvent::Lost(removed)));
        }
        if !removed.is_empty() {
            let revoked = |key: &PartitionKey| {
                self.partitions.get_mut(key).map(|partition| partition.revoked = true)
            };
            removed.iter().map(revoked).for_each(drop);
            return Ok(Some(GroupEvent::Revoked(removed)));
        }
        // The application has finished with the revoked partitions.
        self.partitions.retain(|_, partition| !partition.revoked);
        self.processed.retain(|key, _| self.partitions.contains_key(key));
        self.applied_version = assignment.version;
        self.shared.update(|state| state.applied_version = assignment.version);
        let new =
            assignment.partitions.iter().filter(|(key, _)| !self.partitions.contains_key(*key));
        let new: Vec<(PartitionKey, Option<u64>)> =
            new.map(|(key, next)| (key.clone(), *next)).collect();
        for (key, committed) in &new {
            let next = committed.or_else(|| self.first_starts.get(key).copied());
            if let (None, Some(start)) = (committed, next) {
                self.commit_start(key.clone(), start);
            }
            let partition = AssignedPartition { next, ..AssignedPartition::default() };
            self.partitions.insert(key.clone(), partition);
            self.to_open.push(key.clone());
        }
        if !new.is_empty() {
            // Later, these names could stand for a topic that was created again.
            self.first_starts.clear();
        }
        let assigned: Vec<PartitionKey> = new.into_iter().map(|(key, _)| key).collect();
        Ok((!assigned.is_empty()).then_some(GroupEvent::Assigned(assigned)))
    }

    /// Starts fetching newly assigned, resumed and repositioned partitions. Unknown start offsets
    /// are looked up in the background.
    pub(super) async fn start_fetching(&mut self) -> Result<(), Error> {
        while let Some(key) = self.to_open.last() {
            match self.partitions.get_mut(key) {
                Some(partition) if partition.open || partition.paused || partition.revoked => {}
                Some(AssignedPartition { next: None, .. }) => self.to_look_up.push(key.clone()),
                Some(partition @ AssignedPartition { next: Some(_), .. }) => {
                    let from = Position::Offset(partition.next.unwrap_or_default());
                    self.consumer.assign(&key.0, key.1, from).await?;
                    partition.open = true;
                }
                None => {}
            }
            self.to_open.pop();
        }
        if self.lookup.is_none() && !self.to_look_up.is_empty() {
            let count = self.to_look_up.len().min(LOOKUP_PARTITIONS_MAX);
            let keys: Vec<PartitionKey> = self.to_look_up.drain(..count).collect();
            let client = self.client.clone();
            let find = async move { offsets::find_all(&client, keys, At::Earliest(true)).await };
            self.lookup = Some(tokio::spawn(find));
        }
        Ok(())
    }

    /// Applies looked-up start offsets and commits them immediately, so that the next owner of a
    /// partition starts at the same offset.
    pub(super) fn apply_start_offsets(
        &mut self,
        offsets: Vec<(PartitionKey, Result<u64, Error>)>,
    ) -> Result<(), Error> {
        let mut result = Ok(());
        for (key, offset) in offsets {
            let Some(partition) =
                self.partitions.get_mut(&key).filter(|partition| partition.next.is_none())
            else {
                continue;
            };
            match offset {
                Ok(offset) => {
                    partition.next = Some(offset);
                    self.to_open.push(key.clone());
                    if !partition.has_commit {
                        self.commit_start(key, offset);
                    }
                }
                Err(error) => result = self.schedule_retry(key, error),
            }
        }
        result
    }

    /// Schedules another read of a partition that failed, and returns the error if it is permanent.
    /// NOT_FOUND is not permanent: the topic may have just been created.
    fn schedule_retry(&mut self, key: PartitionKey, error: Error) -> Result<(), Error> {
        tracing::debug!(topic = %key.0, partition = key.1, %error, "failed to read partition; \
             retrying");
        if self.retries.0.is_empty() {
            self.retries.1 = Instant::now() + RETRY_DELAY;
        }
        self.retries.0.push(key);
        let is_transient = error.is_retriable() || error.kind == ErrorKind::NotFound;
        if is_transient { Ok(()) } else { Err(error) }
    }

    pub(super) fn handle_fetch(
        &mut self,
        result: Result<Fetched, FetchFailure>,
    ) -> Result<Option<Fetched>, Error> {
        let fetched = match result {
            Ok(fetched) => fetched,
            Err(FetchFailure { key: Some(key), is_final: true, error }) => {
                self.partitions.entry(key.clone()).and_modify(|partition| partition.open = false);
                return self.schedule_retry(key, error).map(|()| None);
            }
            Err(FetchFailure { error, .. }) => return Err(error),
        };
        let key = (Arc::clone(&fetched.topic), fetched.partition);
        let Some(partition) = self.partitions.get_mut(&key) else { return Ok(None) };
        partition.next = Some(fetched.next_offset);
        self.last_returned = Some((key, fetched.next_offset));
        Ok(Some(fetched))
    }

    pub(super) async fn stop_fetching(&mut self, key: &PartitionKey) -> Result<(), Error> {
        self.consumer.unassign(&key.0, key.1).await?;
        if let Some(partition) = self.partitions.get_mut(key) {
            partition.open = false;
        }
        Ok(())
    }
}

/// Waits for the offset lookup task. Never completes if there is none.
pub(super) async fn join_lookup<T>(lookup: &mut Option<JoinHandle<T>>) -> T {
    if let Some(task) = lookup {
        let offsets = task.await;
        *lookup = None;
        if let Ok(offsets) = offsets {
            return offsets;
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures_util::FutureExt as _;
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::group::shared::{MemberAssignment, Shared};
    use crate::{Client, ConsumerOptions, GroupOptions, Options};

    #[tokio::test]
    async fn a_start_offset_does_not_replace_a_commit() {
        let bootstrap = vec!["127.0.0.1:1".to_owned()];
        let client = Client::new(Options { bootstrap, ..Options::default() }).unwrap();
        let keys: [PartitionKey; 2] = [0, 1].map(|number| ("t".into(), number));
        let (_member, assignments) = watch::channel(MemberAssignment::default());
        let mut group = GroupConsumer {
            consumer: client.consumer(ConsumerOptions::default()).unwrap(),
            client,
            options: GroupOptions::default(),
            shared: Shared::new(),
            assignments,
            errors: mpsc::channel(1).1,
            last_error: None,
            incarnation: 0,
            applied_version: 0,
            partitions: keys.clone().map(|key| (key, AssignedPartition::default())).into(),
            first_starts: BTreeMap::new(),
            to_open: Vec::new(),
            to_look_up: Vec::new(),
            lookup: None,
            retries: (Vec::new(), Instant::now()),
            last_returned: None,
            processed: BTreeMap::new(),
        };
        let offset = v1::GroupOffset { topic: "t".to_owned(), offset: 20, ..Default::default() };
        assert!(group.commit_offsets(vec![offset]).now_or_never().is_none());
        assert_eq!(group.shared.state().pending.remove(&keys[0]), Some(20.into()));
        group.apply_start_offsets(keys.clone().map(|key| (key, Ok(10))).into()).unwrap();
        assert_eq!(group.shared.state().pending, [(keys[1].clone(), 10.into())].into());
    }
}

//! Consumer groups: consumers that divide the partitions of topics among themselves and share
//! committed offsets.
//!
//! | module | purpose |
//! |---|---|
//! | `partitions` | assigns, fetches and revokes the member's partitions |
//! | `start` | decides where a group starts |
//! | `member` | the membership task: heartbeats, commits and reconnects |
//! | `commits` | batches and retries offset commits |
//! | `shared` | state shared by the application and the membership task |
//!
//! An inner [`Consumer`](crate::Consumer) fetches the records of the assigned partitions.

mod commits;
mod member;
mod options;
mod partitions;
mod shared;
pub(crate) mod start;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream};
use kontiki_proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use v1::ErrorKind;

pub use self::options::{Begin, GroupOptions};

use self::member::Member;
use self::partitions::{AssignedPartition, join_lookup};
use self::shared::{CommitOffset, MemberAssignment, Shared};
use crate::consumer::{PartitionKey, offsets};
use crate::{Client, Consumer, ConsumerOptions, Error, Fetched, OutOfRange, Position, codes};

/// An event returned by [`GroupConsumer::next_event`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupEvent {
    /// Records of one partition. They count as processed when the next event is requested. There
    /// are none if the position has only moved past transaction markers or aborted records.
    Records(Fetched),
    /// These partitions were assigned to the member. Fetching starts when the next event is
    /// requested, so [`seek`](GroupConsumer::seek) and [`pause`](GroupConsumer::pause) can be
    /// called before any record is returned.
    Assigned(Vec<(Arc<str>, u32)>),
    /// These partitions are being reassigned to other members. They are released when the next
    /// event is requested; until then their offsets can still be committed.
    Revoked(Vec<(Arc<str>, u32)>),
    /// The member was removed from the group, for example because its session expired. Other
    /// members may already own these partitions, and uncommitted records will be read again.
    Lost(Vec<(Arc<str>, u32)>),
}

/// The looked-up start offsets of partitions that have no committed offset.
type StartOffsets = Vec<(PartitionKey, Result<u64, Error>)>;

/// A member of a consumer group, created by [`Client::join_group`].
///
/// Each record is delivered to one member of the group. After a failure, the records since the last
/// commit are delivered again. Neither dropping nor closing the consumer commits the records
/// returned last; call [`commit`](Self::commit) once they are processed.
#[derive(Debug)]
pub struct GroupConsumer {
    client: Client,
    options: GroupOptions,
    consumer: Consumer,
    shared: Arc<Shared>,
    assignments: watch::Receiver<MemberAssignment>,
    errors: mpsc::Receiver<Error>,
    /// The last error from the background task that maintains the group membership.
    last_error: Option<Error>,
    incarnation: u64,
    applied_version: u64,
    partitions: BTreeMap<PartitionKey, AssignedPartition>,
    /// The ends at the group's first start, until this member gets its first partitions.
    first_starts: BTreeMap<PartitionKey, u64>,
    /// Partitions to start fetching once their start offset is known.
    to_open: Vec<PartitionKey>,
    to_look_up: Vec<PartitionKey>,
    lookup: Option<JoinHandle<StartOffsets>>,
    /// Partitions to retry, and the time of the retry.
    retries: (Vec<PartitionKey>, Instant),
    /// Partition and next offset of the records returned last, which are not yet processed.
    last_returned: Option<(PartitionKey, u64)>,
    /// Processed offsets that await a manual commit (`commit_ms` is 0).
    processed: BTreeMap<PartitionKey, u64>,
}

impl Client {
    /// Joins a consumer group. Returns once the membership is established; partitions may be
    /// assigned later, after other members release them.
    ///
    /// If a node fails, the member reconnects to another node and keeps its partitions.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range or the pattern is invalid, DENIED without the
    /// required permission, CONFLICT if the group uses a different assignor, and UNAVAILABLE if no
    /// node can serve the request within `retry_timeout_ms`.
    pub async fn join_group(&self, options: GroupOptions) -> Result<GroupConsumer, Error> {
        options.validate()?;
        // Boxed to keep the futures of all callers small.
        let is_at_end = Box::pin(start::is_at_end(self, &options)).await?;
        let mut joined = self.join_as_member(options).await?;
        if is_at_end {
            Box::pin(joined.start_at_ends()).await?;
        }
        Ok(joined)
    }

    async fn join_as_member(&self, options: GroupOptions) -> Result<GroupConsumer, Error> {
        let on_out_of_range = OutOfRange::Earliest;
        let consumer = ConsumerOptions { on_out_of_range, ..options.consumer.clone() };
        let shared = Shared::new();
        let (sender, assignments) = watch::channel(MemberAssignment::default());
        let (errors, received) = mpsc::channel(1);
        let member =
            Member::new(self.clone(), options.clone(), Arc::clone(&shared), sender, errors);
        tokio::spawn(member.run());
        let mut joined = GroupConsumer {
            client: self.clone(),
            options,
            consumer: self.consumer(consumer)?,
            shared,
            assignments,
            errors: received,
            last_error: None,
            incarnation: 0,
            applied_version: 0,
            partitions: BTreeMap::new(),
            first_starts: BTreeMap::new(),
            to_open: Vec::new(),
            to_look_up: Vec::new(),
            lookup: None,
            retries: (Vec::new(), Instant::now()),
            last_returned: None,
            processed: BTreeMap::new(),
        };
        tokio::select! {
            biased;
            error = joined.errors.recv() => Err(joined.record_error(error)),
            changed = joined.assignments.changed() => match changed {
                Ok(()) => Ok(joined),
                Err(_) => Err(joined.record_error(None)),
            },
        }
    }
}

impl GroupConsumer {
    /// Waits for the next records of any assigned partition. Calling this marks the previously
    /// returned records as processed; their offsets are committed within
    /// [`GroupOptions::commit_ms`].
    ///
    /// Without auto-commit, the result has no records if the position has only moved past
    /// transaction markers or aborted records. Commit it too, so that the group's lag reaches 0.
    ///
    /// Call this regularly: a rebalance cannot take partitions from this member between calls.
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// Returns an error if the membership ends or a partition cannot be read. Returns UNAVAILABLE
    /// if no node has responded for `retry_timeout_ms`; call again to keep retrying.
    pub async fn next(&mut self) -> Result<Fetched, Error> {
        loop {
            if let GroupEvent::Records(fetched) = self.next_event().await?
                && (!fetched.records.is_empty() || self.options.commit_ms == 0)
            {
                return Ok(fetched);
            }
        }
    }

    /// Returns an endless stream of the results of [`next`](Self::next).
    pub fn records(&mut self) -> impl Stream<Item = Result<Fetched, Error>> + '_ {
        stream::unfold(self, |consumer| async { Some((consumer.next().await, consumer)) })
    }

    /// Like [`next`](Self::next), but also reports assigned, revoked and lost partitions.
    ///
    /// # Errors
    /// Same as [`next`](Self::next).
    pub async fn next_event(&mut self) -> Result<GroupEvent, Error> {
        let _polling = self.shared.begin_poll();
        self.mark_processed();
        loop {
            if let Some(event) = self.apply_assignment().await? {
                return Ok(event);
            }
            self.start_fetching().await?;
            let (has_retries, at) = (!self.retries.0.is_empty(), self.retries.1);
            tokio::select! {
                biased;
                error = self.errors.recv() => return Err(self.record_error(error)),
                // Ignore the closing of this channel: the background task sends the reason on
                // `errors` first.
                Ok(()) = self.assignments.changed() => {}
                found = join_lookup(&mut self.lookup) => self.apply_start_offsets(found)?,
                result = self.consumer.next_or_failure() => {
                    if let Some(fetched) = self.handle_fetch(result)? {
                        return Ok(GroupEvent::Records(fetched));
                    }
                }
                () = tokio::time::sleep_until(at), if has_retries => {
                    self.to_open.append(&mut self.retries.0);
                }
            }
        }
    }

    /// Commits the offsets of all records returned so far and waits for confirmation.
    ///
    /// # Errors
    /// Returns CONFLICT or NOT_FOUND if the partitions now belong to other members, and UNKNOWN if
    /// no node confirms the commit within `retry_timeout_ms`.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.processed.extend(self.last_returned.take());
        let processed = std::mem::take(&mut self.processed);
        self.flush(processed.into_iter().map(|(key, offset)| (key, offset.into())).collect()).await
    }

    /// Commits the given offsets. Each is the offset of the next record that the group should read.
    ///
    /// # Errors
    /// Returns CONFLICT, and commits nothing, if one of the partitions is not assigned to this
    /// member. Other errors are the same as for [`commit`](Self::commit).
    pub async fn commit_offsets(&mut self, offsets: Vec<v1::GroupOffset>) -> Result<(), Error> {
        let mut pending = BTreeMap::new();
        for v1::GroupOffset { topic, partition, offset, metadata } in offsets {
            let key = self.key(&topic, partition)?;
            if self
                .last_returned
                .as_ref()
                .is_some_and(|(last_returned, next)| *last_returned == key && *next == offset)
            {
                self.last_returned = None;
            }
            self.processed.remove(&key);
            pending.insert(key, CommitOffset { offset, metadata });
        }
        for key in pending.keys() {
            self.partitions.entry(key.clone()).and_modify(|it| it.has_commit = true);
        }
        self.flush(pending).await
    }

    async fn flush(&self, pending: BTreeMap<PartitionKey, CommitOffset>) -> Result<(), Error> {
        self.shared.touch();
        if self.assignments.has_changed().is_err() {
            return Err(self.last_error.clone().unwrap_or_else(membership_ended));
        }
        let (waiter, committed) = oneshot::channel();
        self.shared.update(|state| {
            state.pending.extend(pending);
            state.waiters.retain(|waiter| !waiter.is_closed());
            state.waiters.push(waiter);
        });
        let timeout = Duration::from_millis(self.client.options().retry_timeout_ms);
        let timed_out =
            || Error::new(ErrorKind::Unknown, "timed out waiting for the offset commit");
        match tokio::time::timeout(timeout, committed).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(self.last_error.clone().unwrap_or_else(membership_ended)),
            Err(_) => Err(timed_out()),
        }
    }

    /// Stops fetching a partition until it is [resumed](Self::resume). The partition stays assigned
    /// to this member.
    ///
    /// # Errors
    /// Returns CONFLICT if the partition is not assigned to this member.
    pub async fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let key = self.key(topic, partition)?;
        self.stop_fetching(&key).await?;
        self.partitions.entry(key).or_default().paused = true;
        Ok(())
    }

    /// Resumes fetching a paused partition.
    ///
    /// # Errors
    /// Returns CONFLICT if the partition is not assigned to this member.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let key = self.key(topic, partition)?;
        self.partitions.entry(key.clone()).or_default().paused = false;
        self.to_open.push(key);
        Ok(())
    }

    /// Moves the read position of a partition. The new position is included in the next commit.
    ///
    /// # Errors
    /// Returns CONFLICT if the partition is not assigned to this member. Other errors are the same
    /// as for [`Consumer::assign`].
    pub async fn seek(&mut self, topic: &str, partition: u32, to: Position) -> Result<(), Error> {
        let key = self.key(topic, partition)?;
        let offset = offsets::find(&self.client, topic, partition, to).await?;
        self.stop_fetching(&key).await?;
        self.last_returned.take_if(|(last_returned, _)| *last_returned == key);
        self.partitions.entry(key.clone()).or_default().next = Some(offset);
        self.to_open.push(key.clone());
        self.store_offset(key, offset);
        Ok(())
    }

    /// Returns the assigned partitions as `(topic, partition, next offset)`. The offset is `None`
    /// until it has been looked up.
    pub fn assignment(&self) -> impl Iterator<Item = (&str, u32, Option<u64>)> {
        self.partitions.iter().map(|((topic, partition), part)| (&**topic, *partition, part.next))
    }

    /// Leaves the group, so that its partitions are reassigned immediately. First commits the
    /// records that [`next`](Self::next) has marked, unless [`GroupOptions::commit_ms`] is 0. The
    /// records returned last may be unprocessed, so only [`commit`](Self::commit) covers them.
    ///
    /// # Errors
    /// Same as [`commit`](Self::commit). After an error, the uncommitted records are delivered
    /// again.
    pub async fn close(mut self) -> Result<(), Error> {
        let result = match self.options.commit_ms {
            0 => Ok(()),
            _ => self.flush(BTreeMap::new()).await,
        };
        self.shared.update(|state| state.leaving = true);
        let timeout = Duration::from_millis(self.client.options().request_timeout_ms);
        let left = async { while self.assignments.changed().await.is_ok() {} };
        // On timeout, the partitions are reassigned when the session expires.
        let _ = tokio::time::timeout(timeout, left).await;
        result
    }

    /// Returns the member's id and epoch, or `None` if the member has lost the partitions that
    /// [`assignment`](Self::assignment) returns.
    pub(crate) fn member(&self) -> Option<(String, i32)> {
        let assignment = self.assignments.borrow();
        (assignment.incarnation == self.incarnation).then(|| assignment.member.clone())
    }

    /// Returns the key of a partition, or CONFLICT if it is not assigned to this member.
    fn key(&self, topic: &str, partition: u32) -> Result<PartitionKey, Error> {
        let key: PartitionKey = (Arc::from(topic), partition);
        if self.partitions.contains_key(&key) {
            return Ok(key);
        }
        let message = format!("{topic}/{partition} is not assigned to this member of the group");
        let error = Error::new(ErrorKind::Conflict, message);
        Err(Error { code: codes::GROUP_NOT_ASSIGNED, ..error })
    }

    /// Stores and returns an error of the group's background task. `None` means that the task has
    /// exited.
    fn record_error(&mut self, error: Option<Error>) -> Error {
        let error = error.or_else(|| self.last_error.take()).unwrap_or_else(membership_ended);
        self.last_error = Some(error.clone());
        error
    }
}

fn membership_ended() -> Error {
    Error::new(ErrorKind::Unavailable, "group membership has ended: join the group again")
}

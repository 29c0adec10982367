//! Exactly-once processing of topics in a consumer group.
//!
//! A batch's unit commits the next offset on the condition that the committed offset is still the
//! one from which the batch was read. So of all units for the same records, at most one commits,
//! however late it arrives. Whenever the committed offset is in doubt, the partition is paused
//! until the offset has been read again.
//!
//! The processor makes no plain commits: they are unconditional, and a delayed one could move an
//! offset back.

use std::collections::BTreeMap;

use kontiki_proto::v1;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use v1::list_offsets_request::query::At;

use super::step::{self, Step, Summary};
use super::{Expected, Unit};
use crate::backoff::Backoff;
use crate::consumer::{PartitionKey, offsets};
use crate::group::start;
use crate::worker::stopped;
use crate::{
    Begin, Client, Error, Failure, Fetched, GroupConsumer, GroupEvent, GroupOptions, Position,
};

/// The API's limit on the number of partitions in an offset lookup.
const LOOKUP_PARTITIONS_MAX: usize = 1_024;

/// Processes each record of a consumer group's topics exactly once. Created by
/// [`Client::topic_processor`].
///
/// A handler gets records of one partition and an empty [`Unit`], adds its writes, and returns the
/// unit. The processor adds the group's next offset and commits. After a failed or unknown commit
/// and after a rebalance, it resumes from the committed offset.
///
/// If the handler returns an error, its records are delivered again after a backoff, and are never
/// skipped; other partitions continue. Records may be batched differently then. A handler can run
/// more than once for a record, so it should have no effects outside its unit.
///
/// All members of the group must be processors: a plain commit can move an offset back.
#[derive(Debug)]
pub struct TopicProcessor {
    client: Client,
    group: String,
    /// The ends at the group's first start, of the partitions that it has not resumed yet.
    first_starts: BTreeMap<PartitionKey, u64>,
    consumer: GroupConsumer,
    partitions: BTreeMap<PartitionKey, Partition>,
    /// The partitions whose committed offset is in doubt, each with the time at which to read it.
    stale: BTreeMap<PartitionKey, Instant>,
}

/// A partition that is assigned to the processor.
#[derive(Debug)]
struct Partition {
    /// The committed offset. Not valid while the partition is stale.
    committed: u64,
    backoff: Backoff,
}

/// Records to process, and the conditions under which their offset may be committed.
struct Batch {
    fetched: Fetched,
    committed: u64,
    member: (String, i32),
}

impl Client {
    /// Joins a consumer group as an exactly-once processor. [`GroupOptions::commit_ms`] is ignored.
    ///
    /// # Errors
    /// Same as [`Client::join_group`].
    pub async fn topic_processor(&self, options: GroupOptions) -> Result<TopicProcessor, Error> {
        options.validate()?;
        let group = options.group.clone();
        let is_at_end = Box::pin(start::is_at_end(self, &options)).await?;
        // The processor stores start offsets itself, because the consumer would use a plain commit.
        let options = GroupOptions { commit_ms: 0, begin: Begin::Earliest, ..options };
        let consumer = self.join_group(options).await?;
        let (partitions, stale) = (BTreeMap::new(), BTreeMap::new());
        let first_starts = match is_at_end {
            true => Box::pin(start::ends(self, &group)).await?,
            false => BTreeMap::new(),
        };
        let client = self.clone();
        Ok(TopicProcessor { client, group, first_starts, consumer, partitions, stale })
    }
}

impl TopicProcessor {
    /// Waits for the next records, and processes them. Call this regularly: a rebalance cannot take
    /// partitions from this member between calls.
    ///
    /// If the position has only moved past transaction markers or aborted records, the step commits
    /// the offset without calling the handler.
    ///
    /// This method is cancel safe: if the future is dropped, the records are either committed or
    /// delivered again.
    ///
    /// # Errors
    /// Returns the errors of [`GroupConsumer::next`], and the error of a unit that the node
    /// refuses, for example because an output topic does not exist. No record is skipped, so the
    /// processor remains usable; call again if the error [is retriable](Error::is_retriable).
    pub async fn step<H, F>(&mut self, handler: H) -> Result<Step, Error>
    where
        H: FnOnce(Fetched, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        // Boxed to keep the futures of all callers small.
        let batch = Box::pin(self.next_batch()).await?;
        Box::pin(self.process(batch, handler)).await
    }

    /// Processes records until `stop` becomes true or its sender is dropped. Then finishes the
    /// running step, leaves the group and returns. Node failures are retried.
    ///
    /// # Errors
    /// Returns the errors of [`step`](Self::step) that are not retriable.
    pub async fn run<H, F>(
        mut self,
        mut stop: watch::Receiver<bool>,
        mut handler: H,
    ) -> Result<Summary, Error>
    where
        H: FnMut(Fetched, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        let mut summary = Summary::default();
        let mut backoff = Backoff::new(self.client.options());
        let result = loop {
            let batch = tokio::select! {
                biased;
                () = stopped(&mut stop) => break Ok(summary),
                batch = Box::pin(self.next_batch()) => batch,
            };
            let step = match batch {
                Ok(batch) => Box::pin(self.process(batch, &mut handler)).await,
                Err(error) => Err(error),
            };
            match step {
                Ok(step) => summary.record(&self.group, &step),
                Err(error) if error.is_retriable() => {
                    tracing::warn!(group = self.group, %error, "fetch failed; retrying");
                    sleep(backoff.next(error.retry_after_ms)).await;
                }
                Err(error) => break Err(error),
            }
        };
        self.close().await;
        result
    }

    /// Leaves the group, so that its partitions are reassigned immediately.
    pub async fn close(self) {
        // Without auto-commit, closing commits nothing and cannot fail.
        let _ = self.consumer.close().await;
    }

    /// Waits for records that start at a known committed offset. Their partition is stale until
    /// their unit has committed, also if the caller is cancelled.
    async fn next_batch(&mut self) -> Result<Batch, Error> {
        loop {
            // Pause before polling: the consumer would otherwise look up a start offset itself, and
            // store it with a plain commit.
            for (topic, partition) in self.stale.keys() {
                self.consumer.pause(topic, *partition).await?;
            }
            self.resume_due().await?;
            let due_at = self.stale.values().min().copied();
            let due = sleep_until(due_at.unwrap_or_else(Instant::now));
            let event = tokio::select! {
                biased;
                event = self.consumer.next_event() => event?,
                () = due, if due_at.is_some() => continue,
            };
            if let Some(batch) = self.handle_event(event) {
                return Ok(batch);
            }
        }
    }

    fn handle_event(&mut self, event: GroupEvent) -> Option<Batch> {
        match event {
            GroupEvent::Records(fetched) => {
                let key = (fetched.topic.clone(), fetched.partition);
                let committed = self.partitions.get(&key)?.committed;
                self.stale.insert(key, Instant::now());
                return Some(Batch { fetched, committed, member: self.consumer.member()? });
            }
            GroupEvent::Assigned(keys) => {
                for key in keys {
                    let backoff = Backoff::new(self.client.options());
                    self.partitions.insert(key.clone(), Partition { committed: 0, backoff });
                    self.stale.insert(key, Instant::now());
                }
                // Later, the other names could stand for a topic that was created again.
                self.first_starts.retain(|key, _| self.partitions.contains_key(key));
            }
            GroupEvent::Revoked(keys) | GroupEvent::Lost(keys) => {
                for key in keys {
                    self.partitions.remove(&key);
                    self.stale.remove(&key);
                }
            }
        }
        None
    }

    async fn process<H, F>(&mut self, batch: Batch, handler: H) -> Result<Step, Error>
    where
        H: FnOnce(Fetched, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        let Batch { mut fetched, committed, member } = batch;
        let (key, end) = ((fetched.topic.clone(), fetched.partition), fetched.next_offset);
        let failure = self.cut_at_unconverted(&mut fetched);
        let next = fetched.next_offset;
        let handled = match failure {
            Some(failure) => Err(failure),
            // Past transaction markers and aborted records, only the offset has to move.
            None if fetched.records.is_empty() => Ok(self.client.unit()),
            None => handler(fetched, self.client.unit()).await,
        };
        let mut unit = match handled {
            Ok(unit) => unit,
            Err(failure) => {
                self.postpone(&key);
                return Ok(Step::Failed(failure));
            }
        };
        let mut input_only = self.client.unit();
        for unit in [&mut unit, &mut input_only] {
            let (offset, expected) = (group_offset(&key, next), Expected::Offset(committed));
            unit.commit_offset_as(&self.group, Some(member.clone()), offset, expected);
        }
        match step::commit(&unit, &input_only).await {
            Ok(outcome) => {
                // A duplicate may not have moved the offset. After a part of a batch, the
                // partition stays stale, so that the rest is fetched again.
                if outcome.duplicate.is_none() && next == end {
                    self.set_committed(&key, next);
                }
                self.partitions.entry(key).and_modify(|partition| partition.backoff.reset());
                Ok(Step::Committed(outcome))
            }
            Err(error) => {
                self.postpone(&key);
                if step::is_transient(&error) { Ok(Step::Dropped(error)) } else { Err(error) }
            }
        }
    }

    /// Ends `fetched` before the first record that could not be converted. Returns that record's
    /// failure if no other precedes it.
    fn cut_at_unconverted(&self, fetched: &mut Fetched) -> Option<Failure> {
        let mut records = fetched.records.iter().enumerate();
        let (index, offset, mut failure) = records.find_map(|(index, record)| {
            let failure = self.client.conversion_failure(record.conversion_error())?;
            Some((index, record.offset, failure))
        })?;
        fetched.records.truncate(index);
        fetched.next_offset = offset;
        failure.error =
            format!("partition {} offset {offset}: {}", fetched.partition, failure.error);
        (index == 0).then_some(failure)
    }

    /// Resumes the stale partitions that are due and have a stable offset, and postpones the
    /// others.
    async fn resume_due(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let due = self.stale.iter().filter(|(_, at)| **at <= now).map(|(key, _)| key.clone());
        let due: Vec<PartitionKey> = due.collect();
        for keys in due.chunks(LOOKUP_PARTITIONS_MAX) {
            let result = self.resume(keys).await;
            keys.iter().for_each(|key| self.postpone(key));
            match result {
                // A topic may have just been created, or be deleted and about to be revoked.
                Err(error) if step::is_transient(&error) || is_not_found(&error) => {
                    tracing::debug!(group = self.group, %error, "offset lookup failed; retrying");
                }
                result => result?,
            }
        }
        Ok(())
    }

    async fn resume(&mut self, keys: &[PartitionKey]) -> Result<(), Error> {
        let partitions = keys.iter().map(topic_partition).collect();
        let positions = self.client.fetch_stable_offsets(&self.group, partitions).await?;
        let mut unstarted = Vec::new();
        for (key, position) in keys.iter().zip(positions) {
            match position.offset {
                _ if position.pending => {}
                Some(offset) => self.resume_at(key, offset).await?,
                None => unstarted.push(key.clone()),
            }
        }
        if unstarted.is_empty() { Ok(()) } else { self.start(unstarted).await }
    }

    /// Commits the start offsets of partitions that have no committed offset, and resumes there.
    /// With [`Begin::Latest`], a retry or the next owner would otherwise start later, and skip
    /// records.
    async fn start(&mut self, keys: Vec<PartitionKey>) -> Result<(), Error> {
        let Some(member) = self.consumer.member() else { return Ok(()) };
        let (mut unit, mut starts, mut result) = (self.client.unit(), Vec::new(), Ok(()));
        for (key, found) in offsets::find_all(&self.client, keys, At::Earliest(true)).await {
            match self.first_starts.get(&key).copied().map_or(found, Ok) {
                Ok(start) => {
                    let offset = group_offset(&key, start);
                    unit.commit_offset_as(
                        &self.group,
                        Some(member.clone()),
                        offset,
                        Expected::None,
                    );
                    starts.push((key, start));
                }
                Err(error) => result = Err(error),
            }
        }
        if !starts.is_empty() {
            unit.commit().await?;
        }
        for (key, start) in starts {
            self.resume_at(&key, start).await?;
        }
        result
    }

    async fn resume_at(&mut self, key: &PartitionKey, offset: u64) -> Result<(), Error> {
        self.consumer.seek(&key.0, key.1, Position::Offset(offset)).await?;
        self.consumer.resume(&key.0, key.1)?;
        self.set_committed(key, offset);
        Ok(())
    }

    fn set_committed(&mut self, key: &PartitionKey, offset: u64) {
        self.stale.remove(key);
        self.first_starts.remove(key);
        if let Some(partition) = self.partitions.get_mut(key) {
            partition.committed = offset;
        }
    }

    /// Delays the next lookup of a partition's committed offset, if the partition is stale.
    fn postpone(&mut self, key: &PartitionKey) {
        if let (Some(at), Some(partition)) = (self.stale.get_mut(key), self.partitions.get_mut(key))
        {
            *at = Instant::now() + partition.backoff.next(0);
        }
    }
}

fn is_not_found(error: &Error) -> bool {
    error.kind == v1::ErrorKind::NotFound
}

fn topic_partition((topic, partition): &PartitionKey) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.to_string(), partition: *partition }
}

fn group_offset((topic, partition): &PartitionKey, offset: u64) -> v1::GroupOffset {
    let (topic, partition) = (topic.to_string(), *partition);
    v1::GroupOffset { topic, partition, offset, metadata: String::new() }
}

//! Fetches some partitions from one broker, and appends the results to their mirrors.
//!
//! Memory: one response of about [`FETCH_BYTES`], or of one larger batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kontiki_client::v1;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Copier, Partition, Position, subject};
use crate::kafka::batches::{self, Range};
use crate::kafka::connection::{FETCH_VERSION, check};
use crate::kafka::source::{Bound, Cluster, Topic, topic_name};
use crate::kafka::{CONCURRENCY, PartitionKey, TRUNCATED};
use crate::{Error, now_ms};

const FETCH_BYTES: i32 = 4 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
const FETCH_WAIT_MS: i32 = 500;
const READ_COMMITTED: i8 = 1;
/// The pause after a failure that a new leader resolves, and after any other.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
const LONG_PAUSE: Duration = Duration::from_secs(2);
/// An idle compacted mirror stores that it is caught up at least this often.
const STORE_INTERVAL_MS_MAX: u64 = 600_000;

type Assigned = (PartitionKey, Partition);

impl Copier {
    pub(super) async fn run_lane(self: Arc<Self>, address: String, lane: usize) {
        let subject = format!("broker {address}");
        for turn in 0_usize.. {
            let mut partitions = self.due(&address, lane);
            if partitions.is_empty() {
                if lane == 0 {
                    self.monitor.clear(|known| known == subject);
                }
                sleep(SHORT_PAUSE).await;
                continue;
            }
            // The first partitions could otherwise use up the size limit of every fetch.
            let first = turn % partitions.len();
            partitions.rotate_left(first);
            let fetched = Box::pin(self.round(&address, partitions)).await;
            if self.monitor.report(&subject, fetched).is_none() {
                self.needs_metadata.notify_one();
                sleep(SHORT_PAUSE).await;
            }
        }
    }

    pub(super) fn due(&self, address: &str, lane: usize) -> Vec<Assigned> {
        let (state, now) = (self.state.lock(), Instant::now());
        let is_due = |it: &Partition| {
            let end = it.progress.position.map(|position| position.end);
            let awaits_schemas =
                end.is_some_and(|end| (it.ceiling..it.progress.stable_end).contains(&end));
            it.lane == lane
                && it.leader.as_ref().is_some_and(|leader| leader.address == address)
                && it.progress.retry_at.is_none_or(|at| at <= now)
                && !awaits_schemas
        };
        let due = state.partitions.iter().filter(|(_, partition)| is_due(partition));
        due.map(|(key, partition)| (key.clone(), partition.clone())).collect()
    }

    pub(super) async fn round(
        &self,
        address: &str,
        partitions: Vec<Assigned>,
    ) -> Result<(), Error> {
        let (known, unknown): (Vec<_>, Vec<_>) =
            partitions.into_iter().partition(|(_, it)| it.progress.position.is_some());
        if !unknown.is_empty() {
            let reads = unknown.into_iter().map(|(key, mut partition)| async move {
                let read = self.append(&key, &mut partition, None).await;
                self.finish(&key, partition, read.map(drop));
            });
            stream::iter(Vec::from_iter(reads)).buffer_unordered(CONCURRENCY).count().await;
            return Ok(());
        }
        let started_ms = now_ms();
        let response =
            self.link.source.call(address, FETCH_VERSION, &fetch_request(&known)).await?;
        check(response.error_code).map_err(Error::Unavailable)?;
        let (mut known, mut fetched) = (BTreeMap::from_iter(known), Vec::new());
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic.to_string(), data.partition_index.unsigned_abs());
                fetched.extend(known.remove_entry(&key).map(|assigned| (assigned, data)));
            }
        }
        // A fetch names its topics, so a new topic of the same name could have answered.
        let changed = fetched.iter().filter(|((_, it), data)| has_news(it, data));
        let names: BTreeSet<&str> = changed.map(|(((topic, _), _), _)| topic.as_str()).collect();
        let mut current = Cluster::default();
        if !names.is_empty() {
            current = self.link.source.topics_at(address, names.into_iter()).await?;
        }
        let bytes = fetched.iter().map(|(_, data)| data.records.as_ref().map_or(0, |it| it.len()));
        let resume_at = self.link.rate.as_ref().map(|rate| rate.take(bytes.sum()));
        let current = &current;
        let copies = fetched.into_iter().map(|((key, mut partition), data)| async move {
            let topic = current.topics.get(&key.0).filter(|it| *it.source == *partition.source);
            let copied = match topic {
                None if has_news(&partition, &data) => Err(Error::Unavailable(
                    "the source has deleted or replaced the topic".to_owned(),
                )),
                _ => Box::pin(self.copy((&key, &mut partition), topic, data, started_ms)).await,
            };
            self.finish(&key, partition, copied);
        });
        stream::iter(Vec::from_iter(copies)).buffer_unordered(CONCURRENCY).count().await;
        if let Some(at) = resume_at {
            sleep_until(at).await;
        }
        Ok(())
    }

    /// Stores a partition's progress, and pauses it after a failure.
    fn finish(&self, key: &PartitionKey, mut partition: Partition, result: Result<(), Error>) {
        if let Err(error) = &result {
            let pause = if error.is_retryable() { SHORT_PAUSE } else { LONG_PAUSE };
            partition.progress.retry_at = Some(Instant::now() + pause);
            if error.is_retryable() {
                self.needs_metadata.notify_one();
            }
            // An operator may have deleted the mirror, so that it is copied again.
            partition.progress.position.take_if(|_| !matches!(error, Error::Unavailable(_)));
        }
        let mut state = self.state.lock();
        let Some(known) = state.partitions.get_mut(key).filter(|it| it.source == partition.source)
        else {
            return;
        };
        // Reading the position does not show that the partition can be copied.
        let is_read = known.progress.position.is_none() && result.is_ok();
        known.progress = partition.progress;
        if !is_read {
            self.monitor.report(&subject(key), result);
        }
    }

    async fn copy(
        &self,
        (key, partition): (&PartitionKey, &mut Partition),
        topic: Option<&Topic>,
        data: PartitionData,
        started_ms: i64,
    ) -> Result<(), Error> {
        let Some(position) = partition.progress.position else { return Ok(()) };
        match (ResponseError::try_from_code(data.error_code), topic) {
            (Some(ResponseError::OffsetOutOfRange), Some(topic)) => {
                return Box::pin(self.skip_deleted(key, partition, topic, position.end)).await;
            }
            (Some(error), _) if !error.is_retriable() => {
                check(error.code()).map_err(Error::Conflict)?
            }
            _ => check(data.error_code).map_err(Error::Unavailable)?,
        }
        if data.diverging_epoch.end_offset >= 0 {
            return Err(Error::Conflict(TRUNCATED.to_owned()));
        }
        let [high_watermark, stable_end, log_start] =
            [data.high_watermark, data.last_stable_offset, data.log_start_offset]
                .map(|offset| offset.max(0).unsigned_abs());
        (partition.progress.high_watermark, partition.progress.stable_end) =
            (Some(high_watermark), stable_end);
        let limit = stable_end.min(partition.ceiling);
        let aborted = data.aborted_transactions.into_iter().flatten();
        let aborted = aborted.map(|it| (it.first_offset, it.producer_id.0)).collect();
        let ranges =
            batches::select(data.records.unwrap_or_default(), (position.end, limit), aborted);
        let mut ranges = ranges.map_err(Error::Conflict)?;
        check_tombstones(partition, position, &ranges)?;
        // Before the first schemas are copied, the ceiling says nothing about the source.
        let is_caught_up = |end| end >= limit && (limit > 0 || stable_end == 0);
        let interval_ms =
            partition.tombstone_ms.map(|ms| (ms / 4).clamp(1_000, STORE_INTERVAL_MS_MAX));
        let is_due = interval_ms.is_some_and(|ms| started_ms.abs_diff(position.stored_ms) > ms);
        let has_deletion = log_start.min(position.end) > position.log_start;
        if ranges.is_empty() && (has_deletion || (is_due && is_caught_up(position.end))) {
            let Position { end, epoch, .. } = position;
            ranges.push(Range { start: end, end, epoch, ..Range::default() });
        }
        for range in ranges {
            let flag = is_caught_up(range.end);
            if !self.append(key, partition, Some((range, log_start, flag))).await? {
                break;
            }
        }
        if let Some(position) =
            partition.progress.position.as_mut().filter(|it| is_caught_up(it.end))
        {
            position.synced_ms = position.synced_ms.max(started_ms);
        }
        Ok(())
    }

    /// Continues at the source's log start. The mirror then has the same records as if it had kept
    /// up, because it deletes what the source deletes.
    async fn skip_deleted(
        &self,
        key: &PartitionKey,
        partition: &mut Partition,
        topic: &Topic,
        start: u64,
    ) -> Result<(), Error> {
        let cluster =
            Cluster { topics: [(key.0.clone(), topic.clone())].into(), ..Cluster::default() };
        let (starts, error) = self.link.source.offsets(&cluster, |_| Some(Bound::Start)).await;
        let Some(&end) = starts.get(key).filter(|log_start| **log_start > start) else {
            let error = error.filter(|_| !starts.contains_key(key));
            return Err(error.unwrap_or_else(|| Error::Conflict(TRUNCATED.to_owned())));
        };
        if start > 0 {
            let (link, topic, partition) = (self.monitor.name(), &key.0, key.1);
            tracing::warn!(
                link,
                topic,
                partition,
                start,
                end,
                "the source deleted records before they were copied"
            );
        }
        // No earlier record remains, so no missed tombstone matters.
        let range = Range { start, end, ..Range::default() };
        self.append(key, partition, Some((range, end, true))).await.map(drop)
    }

    /// Appends a range, with the source's log start and whether it catches up. Without one, only
    /// reads the position. Returns whether the mirror ends with the range.
    async fn append(
        &self,
        (topic, number): &PartitionKey,
        partition: &mut Partition,
        range: Option<(Range, u64, bool)>,
    ) -> Result<bool, Error> {
        let mut request = v1::AppendMirrorRequest::default();
        (request.topic, request.partition) = (topic.clone(), *number);
        request.source = partition.source.to_string();
        if let Some((Range { start, end, batches, epoch, .. }, log_start, is_caught_up)) = range {
            (request.start, request.end, request.batches) = (Some(start), end, batches);
            (request.log_start, request.source_epoch) = (log_start, epoch);
            request.caught_up = is_caught_up;
        }
        let (count, end) = (request.end - request.start.unwrap_or(0), request.end);
        let response = Box::pin(self.link.destination.append_mirror(request)).await?;
        let stored_ms = now_ms().saturating_sub_unsigned(response.unsynced_ms);
        let known = partition.progress.position.filter(|known| known.end <= response.end);
        partition.progress.position = Some(Position {
            log_start: response.log_start,
            end: response.end,
            epoch: response.source_epoch,
            synced_ms: known.map_or(stored_ms, |known| known.synced_ms.max(stored_ms)),
            stored_ms,
        });
        if response.end == end {
            self.monitor.delivered.fetch_add(count, Ordering::Relaxed);
        }
        Ok(response.end == end)
    }
}

fn fetch_request(partitions: &[Assigned]) -> FetchRequest {
    let mut topics = Vec::<FetchTopic>::new();
    for ((name, number), Partition { leader, progress, .. }) in partitions {
        let Some((leader, position)) = leader.as_ref().zip(progress.position) else { continue };
        let partition = FetchPartition::default()
            .with_partition(number.cast_signed())
            .with_current_leader_epoch(leader.epoch)
            .with_fetch_offset(position.end.cast_signed())
            // The broker reports if its log has diverged from this epoch (KIP-595).
            .with_last_fetched_epoch(position.epoch.map_or(-1, u32::cast_signed))
            .with_partition_max_bytes(if partitions.len() < 4 {
                FETCH_BYTES
            } else {
                PARTITION_BYTES
            });
        match topics.last_mut().filter(|topic| topic.topic.as_str() == name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                FetchTopic::default().with_topic(topic_name(name)).with_partitions(vec![partition]),
            ),
        }
    }
    let request = FetchRequest::default().with_isolation_level(READ_COMMITTED).with_min_bytes(1);
    request.with_max_wait_ms(FETCH_WAIT_MS).with_max_bytes(FETCH_BYTES).with_topics(topics)
}

/// Whether a response would change the mirror.
fn has_news(partition: &Partition, data: &PartitionData) -> bool {
    let log_start = partition.progress.position.map_or(0, |position| position.log_start);
    data.records.as_ref().is_some_and(|records| !records.is_empty())
        || data.log_start_offset > log_start.cast_signed()
        || data.error_code == ResponseError::OffsetOutOfRange.code()
}

/// Refuses to continue if the source may have removed the tombstone of a copied record.
fn check_tombstones(
    partition: &Partition,
    position: Position,
    ranges: &[Range],
) -> Result<(), Error> {
    let behind_ms = now_ms().saturating_sub(position.synced_ms).max(0).unsigned_abs();
    match partition.tombstone_ms.filter(|limit_ms| behind_ms > *limit_ms) {
        Some(limit_ms)
            if position.end > position.log_start && ranges.iter().any(|it| it.is_compacted) =>
        {
            Err(Error::Conflict(format!(
                "the copy is further behind than delete.retention.ms ({limit_ms}), so it may miss \
                 deletions: delete the mirror to copy the topic again, and raise that config"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

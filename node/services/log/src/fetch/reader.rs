//! Streaming fetch: reads the partitions that a client has opened, limited by its credit in bytes.
//!
//! Partitions with unread records are read round-robin, one response at a time. For each other
//! partition, a long poll waits on the leader for new records. Work happens only while
//! [`ReaderOutput::next`] is polled, so at most one response is buffered.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, Aborted, BoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_base::options::bounds;
use kontiki_base::{Error, Kind};
use kontiki_lock::Mutex;
use kontiki_shards::Routing;
use kontiki_shards::wire::{Fetch, FetchPart};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{
    FetchPartition, FetchedPartition, FetchedRecords, Isolation, trace_delivery, wire_isolation,
};
use crate::Log;
use crate::serve::PartitionBatches;

pub(super) fn new(
    log: Arc<Log>,
    may_read: MayRead,
    isolation: Isolation,
) -> (ReaderControl, ReaderOutput) {
    let shared = Arc::new(Shared { state: Mutex::default(), changed: Notify::new() });
    let control =
        ReaderControl { log: Arc::clone(&log), shared: Arc::clone(&shared), may_read, isolation };
    (
        control,
        ReaderOutput { log, shared, probes: FuturesUnordered::new(), reading: None, on_read: None },
    )
}

/// The handle that opens partitions of a streaming fetch and grants credit. Dropping it ends the
/// fetch.
pub struct ReaderControl {
    log: Arc<Log>,
    shared: Arc<Shared>,
    may_read: MayRead,
    isolation: Isolation,
}

/// Checks that the client may read a topic.
pub type MayRead = Box<dyn Fn(&str) -> Result<(), Error> + Send + Sync>;

/// Receives the topic, partition and next offset of each read.
type OnRead = Box<dyn Fn(&str, u32, u64) + Send + Sync>;

/// The handle that yields the records of a streaming fetch.
pub struct ReaderOutput {
    log: Arc<Log>,
    shared: Arc<Shared>,
    probes: FuturesUnordered<BoxFuture<'static, Result<ProbeResult, Aborted>>>,
    reading: Option<BoxFuture<'static, ReadResult>>,
    on_read: Option<OnRead>,
}

struct Shared {
    state: Mutex<ReaderState>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct ReaderState {
    open: HashMap<u64, Cursor>,
    names: HashMap<(String, u32), u64>,
    /// Open partitions that have, or may have, unread records.
    ready: VecDeque<u64>,
    /// Open partitions that have been read to the end, and whose long poll for new records has not
    /// started yet.
    idle: Vec<u64>,
    /// Abort handles of the long polls that wait for new records, one per open partition.
    probes: HashMap<u64, AbortHandle>,
    /// Id of the most recently created read position. Each opening of a partition gets a new one.
    last_cursor_id: u64,
    credit: u64,
    closed: bool,
}

/// A read position in an open partition. Reopening the partition creates a new cursor.
#[derive(Debug, Clone)]
struct Cursor {
    topic: String,
    partition: u32,
    offset: u64,
    max_bytes: u32,
    isolation: Isolation,
}

/// The result of waiting until a partition can be read again: after a long poll, or after a retry
/// backoff.
struct ProbeResult {
    cursor_id: u64,
    outcome: Result<FetchedRecords, Error>,
}

/// The result of a read.
struct ReadResult {
    cursor_id: u64,
    outcome: Result<FetchedRecords, Error>,
}

impl ReaderState {
    fn open(&mut self, open: Cursor, limit: usize) -> Result<(), Error> {
        let name = (open.topic.clone(), open.partition);
        if !self.names.contains_key(&name) && self.names.len() >= limit {
            let name = "broker.fetch.stream_partitions_max";
            let detail = format!(
                "the stream has reached its limit of {limit} open partitions ({name}): close some, \
                 or use several streams"
            );
            return Err(Error::new(Kind::Invalid, kontiki_base::Code::THROTTLED, detail));
        }
        self.last_cursor_id += 1;
        // If the partition was already open, forget its old position, so that reads still in flight
        // for that position are discarded.
        if let Some(previous) = self.names.insert(name, self.last_cursor_id) {
            self.remove_cursor(previous);
        }
        self.open.insert(self.last_cursor_id, open);
        self.ready.push_back(self.last_cursor_id);
        Ok(())
    }

    fn close(&mut self, topic: String, partition: u32) {
        if let Some(cursor_id) = self.names.remove(&(topic, partition)) {
            self.remove_cursor(cursor_id);
        }
    }

    fn remove_cursor(&mut self, cursor_id: u64) {
        if let Some(probe) = self.probes.remove(&cursor_id) {
            probe.abort();
        }
        self.open.remove(&cursor_id);
        self.ready.retain(|ready| *ready != cursor_id);
        self.idle.retain(|idle| *idle != cursor_id);
    }

    fn add_credit(&mut self, bytes: u32) -> Result<(), Error> {
        let sum = self.credit + u64::from(bytes);
        if sum > bounds::CREDIT_BYTES_MAX {
            let expected = format!(
                "at most {} including the unused credit of {}",
                bounds::CREDIT_BYTES_MAX,
                self.credit
            );
            return Err(Error::invalid("credit", bytes, &expected));
        }
        self.credit = sum;
        Ok(())
    }

    /// Returns the next open partition to read and its byte limit, if the client has credit.
    fn next_read(&mut self, message_bytes: u32) -> Option<(u64, Cursor, u32)> {
        if self.credit == 0 {
            return None;
        }
        let credit = u32::try_from(self.credit).unwrap_or(u32::MAX);
        let cursor_id = self.ready.pop_front()?;
        let open =
            self.open.get(&cursor_id).cloned().expect("removed cursors are not in the ready queue");
        let bytes = message_bytes.min(open.max_bytes).min(credit);
        Some((cursor_id, open, bytes))
    }

    /// Moves a partition's read position past the fetched records. Returns their size, which is
    /// deducted from the client's credit.
    fn deliver(&mut self, cursor_id: u64, fetched: &FetchedRecords) -> u32 {
        let used: u64 = fetched.batches.iter().map(|batch| batch.len() as u64).sum();
        self.credit = self.credit.saturating_sub(used);
        self.advance(cursor_id, fetched);
        u32::try_from(used).unwrap_or(u32::MAX)
    }

    /// Updates the read offset of an open partition, and records whether more records are
    /// available.
    fn advance(&mut self, cursor_id: u64, fetched: &FetchedRecords) {
        let Some(open) = self.open.get_mut(&cursor_id) else { return };
        open.offset = fetched.next_offset;
        let end = match open.isolation {
            Isolation::Uncommitted => fetched.high_watermark,
            Isolation::Committed | Isolation::Filtered => fetched.last_stable_offset,
        };
        if end > open.offset {
            self.ready.push_back(cursor_id);
        } else {
            self.idle.push(cursor_id);
        }
    }

    fn take_failed(&mut self, cursor_id: u64) -> Option<Cursor> {
        let open = self.open.get(&cursor_id)?.clone();
        self.close(open.topic.clone(), open.partition);
        Some(open)
    }
}

impl ReaderControl {
    /// Starts reading a partition, or seeks to a new offset if it is already open.
    ///
    /// # Errors
    /// Fails if the client may not read the topic, a field is out of range, or too many partitions
    /// are open.
    pub fn open(&self, partition: FetchPartition) -> Result<(), Error> {
        (self.may_read)(&partition.topic)?;
        let max_bytes = partition.bytes_max()?;
        let FetchPartition { topic, partition, offset, max_bytes: _ } = partition;
        let open = Cursor { topic, partition, offset, max_bytes, isolation: self.isolation };
        let limit = self.log.node.options.fetch.stream_partitions_max;
        self.shared.state.lock().open(open, limit)?;
        self.shared.changed.notify_one();
        Ok(())
    }

    /// Stops reading a partition.
    pub fn close(&self, topic: &str, partition: u32) {
        self.shared.state.lock().close(topic.to_owned(), partition);
    }

    /// Grants credit for this many more bytes.
    ///
    /// # Errors
    /// Fails if the total credit would exceed [`bounds::CREDIT_BYTES_MAX`].
    pub fn credit(&self, bytes: u32) -> Result<(), Error> {
        self.shared.state.lock().add_credit(bytes)?;
        self.shared.changed.notify_one();
        Ok(())
    }
}

impl Drop for ReaderControl {
    fn drop(&mut self) {
        self.shared.state.lock().closed = true;
        self.shared.changed.notify_one();
    }
}

impl ReaderOutput {
    /// Calls `on_read` with the topic, partition and next offset of each read, even an empty one.
    #[must_use]
    pub fn observed(self, on_read: OnRead) -> Self {
        Self { on_read: Some(on_read), ..self }
    }

    /// Returns the next records and the credit that they used, or the error of a partition, which
    /// is then closed. Returns `None` when the [`ReaderControl`] is dropped or the node stops.
    /// Transient errors, such as a leader change, are retried and not reported. A filtered reader
    /// also returns results without batches, if it has skipped markers or aborted batches.
    ///
    /// Cancel safe: no records are lost if the future is dropped before it completes.
    pub async fn next(&mut self) -> Option<(FetchedPartition, u32)> {
        let log = Arc::clone(&self.log);
        let stopped = log.node.stopped();
        tokio::pin!(stopped);
        loop {
            self.start_requests();
            if self.shared.state.lock().closed || log.node.is_stopping() {
                return None;
            }
            tokio::select! {
                biased;
                read = wait_for(&mut self.reading), if self.reading.is_some() => {
                    self.reading = None;
                    if let Some(output) = self.handle_read(read) {
                        trace_delivery(None, std::slice::from_ref(&output.0));
                        return Some(output);
                    }
                }
                Some(probed) = self.probes.next(), if !self.probes.is_empty() => {
                    if let Some(output) = probed.ok().and_then(|probed| self.handle_probe(probed)) {
                        return Some(output);
                    }
                }
                () = self.shared.changed.notified() => {}
                () = &mut stopped => return None,
            }
        }
    }

    /// Starts the next read if none is in flight, and a long poll for each partition that has been
    /// read to its end.
    fn start_requests(&mut self) {
        let mut state = self.shared.state.lock();
        if self.reading.is_none() {
            let message_bytes =
                self.log.node.memory.read_size(self.log.node.options.fetch.stream_message_bytes);
            if let Some((cursor_id, open, bytes)) = state.next_read(message_bytes) {
                self.reading = Some(Box::pin(read(Arc::clone(&self.log), cursor_id, open, bytes)));
            }
        }
        while let Some(cursor_id) = state.idle.pop() {
            let open = state
                .open
                .get(&cursor_id)
                .cloned()
                .expect("removed cursors are not in the idle list");
            let (probe, handle) = abortable(probe(Arc::clone(&self.log), cursor_id, open));
            state.probes.insert(cursor_id, handle);
            self.probes.push(Box::pin(probe));
        }
    }

    fn handle_read(
        &mut self,
        ReadResult { cursor_id, outcome }: ReadResult,
    ) -> Option<(FetchedPartition, u32)> {
        let fetched = match outcome {
            Ok(fetched) => fetched,
            Err(error) => return self.handle_error(cursor_id, error),
        };
        let mut state = self.shared.state.lock();
        // Discard the result if the partition was closed or reopened meanwhile.
        let open = state.open.get(&cursor_id)?.clone();
        let used = state.deliver(cursor_id, &fetched);
        drop(state);
        if let Some(on_read) = &self.on_read {
            on_read(&open.topic, open.partition, fetched.next_offset);
        }
        if fetched.batches.is_empty() && fetched.next_offset == open.offset {
            return None;
        }
        let outcome = Ok(fetched);
        self.log.record_fetch_metrics(&open.topic, &outcome);
        Some((FetchedPartition { topic: open.topic, partition: open.partition, outcome }, used))
    }

    fn handle_probe(
        &mut self,
        ProbeResult { cursor_id, outcome }: ProbeResult,
    ) -> Option<(FetchedPartition, u32)> {
        self.shared.state.lock().probes.remove(&cursor_id);
        match outcome {
            Ok(fetched) => {
                self.shared.state.lock().advance(cursor_id, &fetched);
                None
            }
            Err(error) => self.handle_error(cursor_id, error),
        }
    }

    /// Schedules a retry after a transient error. Otherwise closes the partition and returns the
    /// error.
    fn handle_error(&mut self, cursor_id: u64, error: Error) -> Option<(FetchedPartition, u32)> {
        let mut state = self.shared.state.lock();
        if error.is_retryable() {
            let open = state.open.get(&cursor_id)?.clone();
            tracing::debug!(%error, topic = open.topic, "retrying streaming fetch");
            let pause = error.retry_after().unwrap_or_else(|| self.retry_backoff());
            let (paused, handle) = abortable(retry_after_backoff(cursor_id, open, pause));
            state.probes.insert(cursor_id, handle);
            self.probes.push(Box::pin(paused));
            return None;
        }
        let open = state.take_failed(cursor_id)?;
        drop(state);
        let outcome = Err(error.about(format_args!("{}/{}", open.topic, open.partition)));
        self.log.record_fetch_metrics(&open.topic, &outcome);
        Some((FetchedPartition { topic: open.topic, partition: open.partition, outcome }, 0))
    }

    fn retry_backoff(&self) -> Duration {
        Duration::from_millis(self.log.node.options.route.retry_ms)
    }
}

/// Awaits the read in flight without taking ownership of it, so that canceling this wait does not
/// cancel the read.
async fn wait_for(reading: &mut Option<BoxFuture<'static, ReadResult>>) -> ReadResult {
    reading.as_mut().expect("only polled while a read is in flight").await
}

async fn read(log: Arc<Log>, cursor_id: u64, open: Cursor, bytes: u32) -> ReadResult {
    let timeout = Duration::from_millis(log.node.options.route.timeout_ms);
    ReadResult {
        cursor_id,
        outcome: fetch_cursor(&log, &open, bytes, Duration::ZERO, timeout).await,
    }
}

async fn probe(log: Arc<Log>, cursor_id: u64, open: Cursor) -> ProbeResult {
    let timeout = Duration::from_millis(log.node.options.route.timeout_ms);
    ProbeResult {
        cursor_id,
        outcome: fetch_cursor(&log, &open, 0, log.node.reads.recheck_interval(), timeout).await,
    }
}

/// Sleeps for the retry backoff, and then reports that the partition may have records, so that it
/// is read again.
async fn retry_after_backoff(cursor_id: u64, open: Cursor, pause: Duration) -> ProbeResult {
    tokio::time::sleep(pause).await;
    let unknown = FetchedRecords {
        next_offset: open.offset,
        high_watermark: u64::MAX,
        last_stable_offset: u64::MAX,
        ..FetchedRecords::default()
    };
    ProbeResult { cursor_id, outcome: Ok(unknown) }
}

async fn fetch_cursor(
    log: &Arc<Log>,
    open: &Cursor,
    max_bytes: u32,
    wait: Duration,
    timeout: Duration,
) -> Result<FetchedRecords, Error> {
    let location = log.node.catalog.locate(&open.topic, open.partition)?;
    let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(bounds::WAIT_MS_MAX);
    let fetch = fetch(location.partition, open, max_bytes, wait_ms.min(bounds::WAIT_MS_MAX));
    let deadline = Instant::now() + wait + timeout;
    let part = fetch_from_shard(log, location.shard, fetch, deadline).await?;
    Ok(part.into())
}

fn fetch(partition: PartitionId, open: &Cursor, max_bytes: u32, wait_ms: u32) -> Fetch {
    let part = FetchPart { partition: partition.0, offset: open.offset, max_bytes: open.max_bytes };
    let isolation = wire_isolation(open.isolation);
    Fetch { partitions: vec![part], min_bytes: 1, max_bytes, wait_ms, isolation }
}

async fn fetch_from_shard(
    log: &Arc<Log>,
    shard: ShardId,
    fetch: Fetch,
    deadline: Instant,
) -> Result<PartitionBatches, Error> {
    let mut parts = log.read_records(shard, fetch, deadline, Routing::Forward).await?;
    parts.pop().expect("one part per requested partition")
}

#[cfg(test)]
mod tests;

//! Handles lookups on the leader of a shard, once its indexes are complete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{RECHECK_INTERVAL, ReadContext, ReadOutput, StorageResult};
use kontiki_shards::wire::{Response, decode, encode};
use kontiki_state::partition::{PartitionState, lookups, read};
use kontiki_storage::View;
use kontiki_storage::engine::{KeyRange, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use minicbor::bytes::ByteVec;
use tokio::time::Instant;

use crate::records::{self, LogStarts};
use crate::wire::{self, Entry, KeyScan, KeySearch, Query, SearchResult};
use crate::{Lookups, search};

/// Maximum time that a read waits for an index. It then fails with the index's progress.
const INDEX_WAIT: Duration = Duration::from_secs(2);
const RETRY_AFTER_MS: u32 = 200;
/// The number of times that a read looks for records that compaction removes meanwhile.
const ATTEMPTS: usize = 3;
/// Maximum number of tombstones that a list skips in a partition. Further ones shorten its page.
const SKIPPED_MAX: usize = 1_024;

/// An index that has not reached the offset that a read needs.
struct Lag {
    partition: PartitionId,
    /// `None` if the partition has no index.
    next: Option<Offset>,
    target: Offset,
}

impl Lookups {
    /// Handles an encoded lookup from this node or another one.
    ///
    /// # Errors
    /// This node does not lead the shard, a partition is deleted or moving, or an index is behind.
    pub async fn serve(
        &self,
        reading: &ReadContext<'_>,
        request: &[u8],
    ) -> Result<ReadOutput, Error> {
        match decode::<Query>(request)? {
            Query::Records { keys, bytes_max } => {
                Box::pin(self.serve_records(reading, &keys, bytes_max)).await
            }
            Query::Keys(scan) => {
                let ids: Vec<u64> = scan.partitions.iter().map(|(_, id)| *id).collect();
                let read = |view: &dyn View, space: Space, _: &LogStarts| keys(view, space, &scan);
                let entries = Box::pin(self.read_indexed(reading, &ids, read)).await?;
                Ok(wire::response(&entries).into())
            }
            Query::Search(query) => {
                let result = Box::pin(self.serve_search(reading, &query)).await?;
                Ok(Response::Lookup(encode(&result)).into())
            }
        }
    }

    async fn serve_search(
        &self,
        reading: &ReadContext<'_>,
        query: &KeySearch,
    ) -> Result<SearchResult, Error> {
        if !query.waits {
            let read = |_: &dyn View, space: Space| {
                search::without_waiting(reading.replica.snapshot_view().as_ref(), space, query)
            };
            return reading.read_confirmed(read).await;
        }
        let ids: Vec<u64> = query.partitions.iter().map(|(_, id)| *id).collect();
        let read = |view: &dyn View, space: Space, starts: &LogStarts| {
            search::matches(view, space, starts, query)
        };
        let matches = self.read_indexed(reading, &ids, read).await?;
        Ok(SearchResult { matches, indexed_ms: i64::MIN })
    }

    async fn serve_records(
        &self,
        reading: &ReadContext<'_>,
        keys: &[(u64, ByteVec)],
        bytes_max: usize,
    ) -> Result<ReadOutput, Error> {
        let ids: BTreeSet<u64> = keys.iter().map(|(id, _)| *id).collect();
        let ids = Vec::from_iter(ids);
        let locate = |view: &dyn View, space: Space, starts: &LogStarts| {
            records::locate(view, space, starts, keys)
        };
        // Keep the payloads from being deleted on disk between reading a row and its payload.
        let _pin = self.node.payloads.pin();
        // A sweep that began before lookups were enabled can remove an indexed record in favor of
        // one that is not indexed yet. The next attempt waits for that one.
        for _ in 0..ATTEMPTS {
            let Some(located) = self.read_indexed(reading, &ids, locate).await? else { continue };
            if let Some(payloads) = located.load(reading, bytes_max).await? {
                self.metrics.keys.inc_by(payloads.len() as u64);
                return Ok(ReadOutput { response: wire::response(&[]), payloads });
            }
        }
        Err(retry_error("compaction removed a record during the read: retry".to_owned()))
    }

    /// Runs `read` on a snapshot in which each partition's index has reached the offset that is
    /// stable now.
    async fn read_indexed<T>(
        &self,
        reading: &ReadContext<'_>,
        ids: &[u64],
        read: impl Fn(&dyn View, Space, &LogStarts) -> StorageResult<T>,
    ) -> Result<T, Error> {
        let mut targets = Vec::with_capacity(ids.len());
        for (id, state) in ids.iter().zip(reading.states(ids).await?) {
            targets.push((PartitionId(*id), state?.last_stable_offset()));
        }
        let attempt = |_: &dyn View, space: Space| -> StorageResult<Result<T, Lag>> {
            let view = reading.replica.snapshot_view();
            match log_starts(view.as_ref(), space, &targets)? {
                Ok(starts) => read(view.as_ref(), space, &starts).map(Ok),
                Err(lag) => Ok(Err(lag)),
            }
        };
        // Fail before the caller stops waiting, so that it learns the reason.
        let left = reading.deadline.saturating_duration_since(reading.started);
        let until = reading.started + INDEX_WAIT.min(left / 2);
        let mut waiting = None;
        loop {
            kontiki_storage::cold::admit(reading.deadline).await;
            let lag = match reading.read_confirmed(attempt).await? {
                Ok(found) => return Ok(found),
                Err(lag) => lag,
            };
            reading.check_hosted([lag.partition]).await?;
            let now = Instant::now();
            if now >= until || self.node.is_stopping() {
                // An index cannot pass a lost batch.
                lag.next.map_or(Ok(()), |next| reading.check_not_lost(lag.partition, next))?;
                return Err(lag.error());
            }
            for (partition, _) in &targets {
                self.indexers.ensure(reading.replica, *partition);
            }
            if let Some((watch, _)) = &waiting {
                reading.wait(watch, until.min(now + RECHECK_INTERVAL)).await;
            } else {
                // Read again before waiting, because the index may have advanced just now.
                waiting =
                    Some((reading.watch(ids.iter().copied()), self.node.reads.wait_permit()?));
                self.metrics.waits.inc();
            }
        }
    }
}

/// Returns each partition's log start, or the first index that is behind its target.
fn log_starts(
    view: &dyn View,
    space: Space,
    targets: &[(PartitionId, Offset)],
) -> StorageResult<Result<LogStarts, Lag>> {
    let mut starts = BTreeMap::new();
    for &(id, target) in targets {
        let state = read::partition(view, space, id)?.filter(PartitionState::is_live);
        let next = state.as_ref().and_then(|state| state.lookups).map(|index| index.next);
        let Some(state) = state.filter(|_| next >= Some(target)) else {
            return Ok(Err(Lag { partition: id, next, target }));
        };
        starts.insert(id, state.log_start_offset);
    }
    Ok(Ok(starts))
}

/// Returns the first entries of a scan, from all of its partitions.
fn keys(view: &dyn View, space: Space, scan: &KeyScan) -> StorageResult<Vec<Entry>> {
    let (start, first_partition) = &scan.start;
    let mut entries: Vec<Entry> = Vec::new();
    for &(number, id) in &scan.partitions {
        let index = IndexKeys { space, partition: PartitionId(id) };
        let mut range = KeyRange::prefix(&index.lookup(&scan.prefix));
        let mut from = index.lookup(start);
        if number < *first_partition {
            from = range.after(&from).start;
        }
        range.start = range.start.max(from);
        if !scan.end.is_empty() {
            range.end = range.end.min(index.lookup(&scan.end));
        }
        // Once there are enough entries, only lower keys can replace any of them.
        if let Some((last, _)) = entries.last().filter(|_| entries.len() >= scan.limit) {
            range.end = range.end.min(index.lookup(last));
        }
        let found = first_keys(view, index, range, scan.limit)?;
        entries.extend(found.into_iter().map(|key| (key, number)));
        entries.sort();
        entries.truncate(scan.limit);
    }
    Ok(entries)
}

/// Returns at least the first `limit` keys in a range of an index, or all of them.
fn first_keys(
    view: &dyn View,
    index: IndexKeys,
    mut range: KeyRange,
    limit: usize,
) -> StorageResult<Vec<ByteVec>> {
    let (mut found, mut skipped) = (Vec::new(), 0);
    loop {
        let rows = lookups::rows(view, index, range.clone(), ScanLimit::rows(limit))?;
        for (key, row) in &rows {
            if row.deleted_ms.is_some() && skipped < SKIPPED_MAX {
                skipped += 1;
            } else {
                found.push(ByteVec::from(key.to_vec()));
            }
        }
        let has_more = rows.len() == limit && found.len() < limit;
        let Some((last, _)) = rows.last().filter(|_| has_more) else { return Ok(found) };
        range = range.after(&index.lookup(last));
    }
}

impl Lag {
    fn error(&self) -> Error {
        let target = self.target;
        retry_error(match self.next {
            Some(next) => format!(
                "a partition's index of keys is still being built, and is at offset {next} of \
                 {target}: retry"
            ),
            None => "a partition's index of keys is being enabled or removed: retry".to_owned(),
        })
    }
}

fn retry_error(detail: String) -> Error {
    Error {
        retry_after_ms: RETRY_AFTER_MS,
        ..Error::new(Kind::Unavailable, Code::NOT_READY, detail)
    }
}

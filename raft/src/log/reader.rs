//! openraft's readers of one shard's log: replication (with payloads) and apply (without).

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::payload::{PayloadLocation, Payloads as _};
use kontiki_storage::{Error, Family, View, key};
use openraft::{OptionalSend, RaftLogReader};

use super::{Entries, ShardLog};
use crate::codec;
use crate::types::{Entry, EntryPayload, Types, Vote, entry_size};

/// The maximum number of entries per read when applying.
const APPLY_ENTRIES: usize = 512;

/// The pause after a follower's next entries could not be read, because a payload is damaged.
const UNSENDABLE_BACKOFF: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct LogReader(pub(crate) Arc<ShardLog>);

/// The limits of one read.
#[derive(Clone, Copy)]
struct Limit {
    entries: usize,
    bytes: usize,
}

impl LogReader {
    /// Reads log entries from the start of `[from, to)`: as many as `limit` allows, but at least
    /// one. If `payloads` is set, the limit includes their payloads in segment files.
    fn read(&self, from: u64, to: u64, limit: Limit, payloads: bool) -> io::Result<Entries> {
        let (older_to, newer) = {
            let inner = self.0.lock();
            let first = inner.purged.map_or(0, |id| id.index + 1).max(from);
            let tail_first = inner.tail.first().max(first);
            let newer: Entries = if first >= inner.tail.first() {
                take(inner.tail.range(tail_first, to).cloned(), limit)
            } else {
                Entries::new()
            };
            (inner.tail.first().min(to), newer)
        };
        if !newer.is_empty() || from >= older_to {
            return Ok(newer);
        }
        let older = self.read_rows(from, older_to, limit, payloads)?;
        if older.is_empty() && older_to < to {
            // No older entries were found on disk, so continue with those cached in memory.
            return self.read(older_to, to, limit, payloads);
        }
        Ok(older)
    }

    fn read_rows(&self, from: u64, to: u64, limit: Limit, payloads: bool) -> io::Result<Entries> {
        let view: &dyn View = self.0.context.engine.as_ref();
        let scan = ScanLimit { rows: limit.entries, bytes: limit.bytes };
        let range = key::raft_entries(self.0.shard, from, to);
        let rows = view
            .scan(Family::Log, range, Order::Forward, scan)
            .map_err(|error| self.0.storage_error(error))?;
        let mut entries: Entries = Vec::with_capacity(rows.len());
        let mut bytes = 0;
        for (_, row) in rows {
            let mut entry = codec::decode_row(row).map_err(|error| self.0.decode_failed(&error))?;
            if let Some(before) = entries.last()
                && before.log_id.index + 1 != entry.log_id.index
            {
                let shard = self.0.shard;
                let after = before.log_id.index;
                let text = format!("log of shard {shard} has a gap after index {after}");
                self.0.corrupt.store(true, Ordering::Release);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            if payloads {
                bytes += unloaded(&mut entry).map(|(at, _)| at.length as usize).sum::<usize>();
            }
            bytes += entry_size(&entry);
            entries.push(entry);
            if bytes >= limit.bytes {
                break;
            }
        }
        Ok(entries)
    }

    /// Like [`read`](Self::read), and also loads the payloads that are not in memory.
    async fn read_with_payloads(&self, from: u64, to: u64, limit: Limit) -> io::Result<Entries> {
        let mut entries = self.read(from, to, limit, true)?;
        let store = &self.0.context.payloads;
        let (mut locations, mut missing) = (Vec::new(), Vec::new());
        for (location, bytes) in entries.iter_mut().flat_map(unloaded) {
            // A miss starts a disk read outside the pool's limit, so stop trying after the first.
            if missing.is_empty() {
                *bytes = store.read_cached(location);
            }
            if bytes.is_none() {
                locations.push(location);
                missing.push(bytes);
            }
        }
        if missing.is_empty() {
            return Ok(entries);
        }
        // The entries may be purged or truncated during the wait.
        let _pin = store.pin();
        for (loaded, bytes) in store.load(locations).await.into_iter().zip(missing) {
            *bytes = Some(loaded.map_err(|error| match error.damaged_payload() {
                Some(_) => crate::error::io(error),
                None => self.0.storage_error(error),
            })?);
        }
        Ok(entries)
    }
}

/// Returns the locations of the payloads that are not in memory, and the fields for their bytes.
fn unloaded(entry: &mut Entry) -> impl Iterator<Item = (PayloadLocation, &mut Option<Bytes>)> {
    let commands = match &mut entry.payload {
        EntryPayload::Normal(proposal) => &mut proposal.commands[..],
        EntryPayload::Blank | EntryPayload::Membership(_) => &mut [],
    };
    let payloads = commands.iter_mut().flat_map(|command| &mut command.payloads);
    payloads.filter(|it| it.bytes.is_none()).filter_map(|it| Some((it.location?, &mut it.bytes)))
}

fn take(entries: impl Iterator<Item = Entry>, limit: Limit) -> Entries {
    let mut bytes = 0;
    let mut taken = Entries::new();
    for entry in entries.take(limit.entries) {
        bytes += entry_size(&entry);
        if bytes > limit.bytes && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<Types> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut from, to) = bounds(&range);
        let limit = Limit { entries: APPLY_ENTRIES, bytes: usize::MAX };
        let mut all = Vec::new();
        while from < to {
            // openraft uses this method only to find log ids and memberships.
            let entries = self.read(from, to, limit, false)?;
            let Some(last) = entries.last() else { break };
            from = last.log_id.index + 1;
            all.extend(entries);
        }
        Ok(all)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let reader = self.clone();
        let state = (reader, from, Entries::new().into_iter());
        Box::pin(stream::try_unfold(state, move |(reader, from, mut read)| async move {
            if let Some(entry) = read.next() {
                let next = entry.log_id.index + 1;
                return Ok(Some((entry, (reader, next, read))));
            }
            if from >= to {
                return Ok(None);
            }
            let limit = Limit { entries: APPLY_ENTRIES, bytes: 8 << 20 };
            let mut read = reader.read(from, to, limit, false)?.into_iter();
            Ok(read.next().map(|entry| {
                let next = entry.log_id.index + 1;
                (entry, (reader, next, read))
            }))
        }))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.lock().vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let limit = Limit { entries: 1024, bytes: self.0.context.append_bytes_max };
        let mut repaired = None;
        loop {
            let error = match self.read_with_payloads(start, end, limit).await {
                Ok(entries) => return Ok(entries),
                Err(error) => error.downcast::<Error>()?,
            };
            let Some(location) = error.damaged_payload() else {
                return Err(crate::error::io(error));
            };
            let is_new = repaired.replace(location) != Some(location);
            if !is_new || self.0.context.payloads.repair(location).await.is_err() {
                // openraft sends a heartbeat instead, and asks again until the entry is purged.
                self.0.unsendable.fetch_max(start + 1, Ordering::Relaxed);
                tokio::time::sleep(UNSENDABLE_BACKOFF).await;
                return Ok(Vec::new());
            }
        }
    }
}

//! openraft's readers of one shard's log: replication (with payloads) and apply (without).

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream, TryStreamExt as _};
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::payload::{PayloadLocation, Payloads as _};
use kontiki_storage::{Family, View, key};
use openraft::{AsyncRuntime as _, OptionalSend, RaftLogReader};
use tokio::task::JoinHandle;

use super::{Entries, ShardLog};
use crate::codec;
use crate::mutant::{self, Mutant};
use crate::supervisor::Runtime;
use crate::types::{Entry, EntryPayload, Types, Vote, entry_size};

/// The maximum number of entries per read when applying.
const APPLY_ENTRIES: usize = 512;

/// The maximum size of one read when applying, and of the commands that one stream yields.
const APPLY_BYTES: usize = 8 << 20;

/// The longest wait for the disk in one read, and the pause after a failed repair.
const LOAD_WAIT: Duration = Duration::from_millis(250);

pub(crate) struct LogReader {
    log: Arc<ShardLog>,
    /// The first index of the last read, while it waits for the disk or for a repair.
    loading: Option<(u64, Load)>,
    /// The entries after the last one whose commands were restored.
    read_ahead: std::vec::IntoIter<Entry>,
}

/// A task that loads entries. It is canceled with its reader.
struct Load(JoinHandle<io::Result<Entries>>);

impl Drop for Load {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The limits of one read.
#[derive(Clone, Copy)]
struct Limit {
    entries: usize,
    bytes: usize,
}

impl LogReader {
    pub(crate) fn new(log: Arc<ShardLog>) -> Self {
        Self { log, loading: None, read_ahead: Entries::new().into_iter() }
    }

    /// Reads the commands of an entry again if [`entries_stream`](Self::entries_stream) has omitted
    /// them.
    pub(crate) fn restore_commands(&mut self, entry: &mut Entry) -> io::Result<()> {
        if matches!(&entry.payload, EntryPayload::Normal(it) if it.commands.is_empty()) {
            let id = entry.log_id;
            let mut stored = self.read_ahead.find(|stored| stored.log_id == id);
            if stored.is_none() {
                let limit = Limit { entries: APPLY_ENTRIES, bytes: APPLY_BYTES };
                let end = id.index + APPLY_ENTRIES as u64;
                self.read_ahead = self.read(id.index, end, limit, false)?.into_iter();
                stored = self.read_ahead.next().filter(|stored| stored.log_id == id);
            }
            let missing = || io::Error::other(format!("committed entry {id} is not in the log"));
            *entry = stored.ok_or_else(missing)?;
        }
        Ok(())
    }

    /// Reads log entries from the start of `[from, to)`: as many as `limit` allows, but at least
    /// one. If `payloads` is set, the limit includes their payloads in segment files.
    fn read(&self, from: u64, to: u64, limit: Limit, payloads: bool) -> io::Result<Entries> {
        let older_to = match self.read_tail(from, to, limit) {
            Ok(entries) => return Ok(entries),
            Err(older_to) => older_to,
        };
        let older = self.read_rows(from, older_to, limit, payloads)?;
        if older.is_empty() && older_to < to {
            // No older entries were found on disk, so continue with those cached in memory.
            return self.read(older_to, to, limit, payloads);
        }
        Ok(older)
    }

    /// Like [`Self::read`], but only from memory. Fails with the end of the entries that must be
    /// read from the disk first.
    fn read_tail(&self, from: u64, to: u64, limit: Limit) -> Result<Entries, u64> {
        let inner = self.log.inner.lock();
        let first = inner.purged.map_or(0, |id| id.index + 1).max(from);
        let older_to = inner.tail.first().min(to);
        let newer = if first >= inner.tail.first() {
            take(inner.tail.range(first, to).cloned(), limit)
        } else {
            Entries::new()
        };
        if newer.is_empty() && from < older_to { Err(older_to) } else { Ok(newer) }
    }

    fn read_rows(&self, from: u64, to: u64, limit: Limit, payloads: bool) -> io::Result<Entries> {
        let view: &dyn View = self.log.context.engine.as_ref();
        let scan = ScanLimit { rows: limit.entries, bytes: limit.bytes };
        let range = key::raft_entries(self.log.shard, from, to);
        let rows = view
            .scan(Family::Log, range, Order::Forward, scan)
            .map_err(|error| self.log.storage_error(error))?;
        let mut entries: Entries = Vec::with_capacity(rows.len());
        let mut bytes = 0;
        for (_, row) in rows {
            let mut entry =
                codec::decode_row(row).map_err(|error| self.log.decode_failed(&error))?;
            if let Some(before) = entries.last()
                && before.log_id.index + 1 != entry.log_id.index
            {
                let shard = self.log.shard;
                let after = before.log_id.index;
                let text = format!("log of shard {shard} has a gap after index {after}");
                self.log.corrupt.store(true, Ordering::Release);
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
}

/// Takes the payloads of `entries` from the page cache. Returns false if one is not there.
fn read_cached(log: &ShardLog, entries: &mut Entries) -> bool {
    // A miss starts a disk read outside the pool's limit, so stop trying after the first.
    entries.iter_mut().flat_map(unloaded).all(|(location, bytes)| {
        *bytes = log.context.payloads.read_cached(location);
        bytes.is_some()
    })
}

/// Loads the payloads of `entries` that are not in memory. If one is damaged, returns no entries
/// after repairing it, or after recording that the entries from `start` on cannot be sent.
async fn load(log: &ShardLog, mut entries: Entries, start: u64) -> io::Result<Entries> {
    let store = &log.context.payloads;
    let (locations, missing): (Vec<_>, Vec<_>) = entries.iter_mut().flat_map(unloaded).unzip();
    for (loaded, bytes) in store.load(locations).await.into_iter().zip(missing) {
        let error = match loaded {
            Ok(loaded) => {
                *bytes = Some(loaded);
                continue;
            }
            Err(error) => error,
        };
        let Some(location) = error.damaged_payload() else { return Err(log.storage_error(error)) };
        if store.repair(location).await.is_err()
            || store.load(vec![location]).await.iter().any(Result::is_err)
        {
            log.unsendable.fetch_max(start + 1, Ordering::Relaxed);
            tokio::time::sleep(LOAD_WAIT).await;
        }
        return Ok(Entries::new());
    }
    Ok(entries)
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

    /// openraft collects the whole stream before it applies the first entry. To bound the memory,
    /// entries beyond [`APPLY_BYTES`] have no commands; see [`Self::restore_commands`].
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let reader = Self::new(self.log.clone());
        let state = (reader, from, Entries::new().into_iter());
        let entries = stream::try_unfold(state, move |(reader, from, mut read)| async move {
            if let Some(entry) = read.next() {
                let next = entry.log_id.index + 1;
                return Ok(Some((entry, (reader, next, read))));
            }
            if from >= to {
                return Ok(None);
            }
            let limit = Limit { entries: APPLY_ENTRIES, bytes: APPLY_BYTES };
            let mut read = reader.read(from, to, limit, false)?.into_iter();
            Ok(read.next().map(|entry| {
                let next = entry.log_id.index + 1;
                (entry, (reader, next, read))
            }))
        });
        let mut bytes = 0;
        Box::pin(entries.map_ok(move |mut entry| {
            let is_beyond_limit = bytes >= APPLY_BYTES;
            bytes += entry_size(&entry);
            if is_beyond_limit && let EntryPayload::Normal(proposal) = &mut entry.payload {
                proposal.commands = Vec::new();
            }
            entry
        }))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let keeps_promise = !mutant::is(Mutant::VoteAfterRestart);
        Ok(self.log.vote().map(|vote| Vote { committed: vote.committed && keeps_promise, ..vote }))
    }

    /// Returns no entries while they are slow to load, or a payload is damaged. openraft then sends
    /// a heartbeat instead, and asks again until the entry is purged.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let mut loading = if let Some(it) = self.loading.take().filter(|it| it.0 == start) {
            it.1
        } else {
            let limit = Limit { entries: 1024, bytes: self.log.context.append_bytes_max };
            if let Ok(mut entries) = self.read_tail(start, end, limit)
                && read_cached(&self.log, &mut entries)
            {
                return Ok(entries);
            }
            // Replication shares its task with the heartbeats, so another one waits for the disk.
            let reader = Self::new(self.log.clone());
            Load(Runtime::spawn(async move {
                // The entries may be purged or truncated during the load.
                let _pin = reader.log.context.payloads.pin();
                let mut entries = reader.read(start, end, limit, true)?;
                if read_cached(&reader.log, &mut entries) {
                    return Ok(entries);
                }
                load(&reader.log, entries, start).await
            }))
        };
        // A read must end soon. Once its stream is closed, a purge waits for it, and so does every
        // later append and vote.
        let Ok(loaded) = tokio::time::timeout(LOAD_WAIT, &mut loading.0).await else {
            self.loading = Some((start, loading));
            return Ok(Vec::new());
        };
        let mut entries = loaded.map_err(io::Error::other)??;
        entries.retain(|entry| entry.log_id.index < end);
        Ok(entries)
    }
}

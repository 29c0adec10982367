//! Reads the parts of a shard's backup snapshot, and skips the ranges that the caller has.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_raft::{ShardCopy, checksum};
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Node, check_corruption};
use kontiki_state::catalog::backup::export_row;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::ShardId;
use kontiki_storage::payload::PayloadLocation;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{BackupPart, KnownRange, Row};

/// The maximum number of known ranges in one request.
const KNOWN_RANGES_MAX: usize = 4_096;

/// Returns the keys after `after`, up to and including `last`. An empty key is no bound.
fn key_range(after: &[u8], last: &[u8]) -> KeyRange {
    let all = KeyRange::prefix(&[]);
    let end = if last.is_empty() { all.end.clone() } else { all.after(last).start };
    KeyRange { end, ..if after.is_empty() { all } else { all.after(after) } }
}

pub(super) fn size_of_rows(rows: &[Row]) -> u64 {
    rows.iter()
        .map(|row| {
            (row.key.len() + row.value.len() + row.payload.as_ref().map_or(0, Bytes::len)) as u64
        })
        .sum()
}

/// Checks that the ranges of a request are few, and follow each other.
pub(super) fn validate(shard: ShardId, after: &Bytes, known: &[KnownRange]) -> Result<(), Error> {
    // A digest of the catalog would let a caller test guesses of the users' secrets.
    let limit = if shard == ShardId::CATALOG { 0 } else { KNOWN_RANGES_MAX };
    let bounded = known.split_last().filter(|it| it.0.last_key.is_empty()).map_or(known, |it| it.1);
    let keys = [after].into_iter().chain(bounded.iter().map(|range| &range.last_key));
    if known.len() > limit || !keys.is_sorted_by(|a, b| a < b) {
        let expected = format!("at most {limit} ranges for this shard, with ascending keys");
        return Err(Error::invalid("known", format!("{} ranges", known.len()), &expected));
    }
    Ok(())
}

/// Sends the parts of one request. Its methods return `Ok(None)` if the receiver or the runtime is
/// gone.
pub(super) struct PartSender {
    pub(super) node: Arc<Node>,
    pub(super) shard: ShardId,
    pub(super) copy: ShardCopy,
    /// Whether the catalog's rows keep their secrets.
    pub(super) secrets: bool,
    pub(super) parts: mpsc::Sender<Result<BackupPart, Error>>,
}

impl PartSender {
    pub(super) async fn run(self, after: Bytes, known: Vec<KnownRange>) {
        let end = match self.send_changes(after, known).await {
            Ok(Some(())) => Ok(BackupPart { last: true, ..BackupPart::default() }),
            Ok(None) => return,
            Err(error) => Err(error),
        };
        // The receiver may have been dropped.
        let _ = self.parts.send(end).await;
    }

    async fn send_changes(
        &self,
        mut after: Bytes,
        known: Vec<KnownRange>,
    ) -> Result<Option<()>, Error> {
        if known.is_empty() {
            return self.send_rows(key_range(&after, &[])).await;
        }
        // Adjacent changed ranges are read as one, so that their parts are full.
        let mut changed: Option<KeyRange> = None;
        for (index, KnownRange { last_key, digest }) in (0..).zip(known) {
            let range = key_range(&after, &last_key);
            after = last_key;
            let (copy, keys) = (self.copy.clone(), range.clone());
            let compared = read_blocking(move || copy.unchanged_bytes(keys, &digest)).await;
            let Some(compared) = compared.filter(|_| !self.parts.is_closed()) else {
                return Ok(None);
            };
            // A small range joins the changes before it, or each backup would add a small part.
            let bytes_min = if changed.is_some() { self.copy.part_bytes() as u64 / 4 } else { 0 };
            // After an error, reading the rows reports or repairs the damage.
            if !compared.is_ok_and(|bytes| bytes.is_some_and(|bytes| bytes >= bytes_min)) {
                let start = changed.map_or(range.start, |it| it.start);
                changed = Some(KeyRange { start, end: range.end });
                continue;
            }
            if let Some(range) = changed.take()
                && self.send_rows(range).await?.is_none()
            {
                return Ok(None);
            }
            let part = BackupPart { unchanged: Some(index), ..BackupPart::default() };
            if self.parts.send(Ok(part)).await.is_err() {
                return Ok(None);
            }
        }
        match changed {
            Some(range) => self.send_rows(range).await,
            None => Ok(Some(())),
        }
    }

    async fn send_rows(&self, range: KeyRange) -> Result<Option<()>, Error> {
        let is_catalog = self.shard == ShardId::CATALOG;
        let has_digest = !is_catalog;
        let cluster =
            || self.node.catalog.read(|it| it.cluster().cloned()).ok_or_else(Error::not_ready);
        let (cluster, secrets) =
            (is_catalog.then(cluster).transpose()?.map(Arc::new), self.secrets);
        let (mut reader, mut repaired) = (self.copy.rows(range), None);
        loop {
            let copy = has_digest.then(|| self.copy.clone());
            let cluster = cluster.clone();
            let read = read_blocking(move || {
                let part = reader.next_part().and_then(|mut rows| {
                    if let Some(cluster) = &cluster {
                        for row in &mut rows {
                            export_row(cluster, &row.key, &mut row.value, secrets)?;
                        }
                    }
                    let digest = copy.map(|copy| copy.digest(&rows)).unwrap_or_default();
                    Ok(BackupPart { crc: checksum(&rows), digest, rows, ..BackupPart::default() })
                });
                (part, reader)
            });
            let Some((part, rest)) = read.await else { return Ok(None) };
            reader = rest;
            match part {
                Ok(part) if part.rows.is_empty() => return Ok(Some(())),
                Ok(part) => {
                    self.node.raft.yield_to_clients(size_of_rows(&part.rows)).await;
                    if self.parts.send(Ok(part)).await.is_err() {
                        return Ok(None);
                    }
                }
                Err(error) => {
                    let repair = Box::pin(repair(&self.node, self.shard, error, repaired));
                    repaired = Some(repair.await?);
                }
            }
        }
    }
}

/// Runs `read` on a blocking thread. Returns `None` if the runtime shuts down.
async fn read_blocking<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    // Read inline in the single-threaded simulation: a second thread would break determinism.
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Some(read());
    }
    tokio::task::spawn_blocking(read).await.ok()
}

/// Repairs the payload that `error` names, and returns its location. Fails for any other error, and
/// if the payload is the one that was `repaired` last.
async fn repair(
    node: &Arc<Node>,
    shard: ShardId,
    error: kontiki_storage::Error,
    repaired: Option<PayloadLocation>,
) -> Result<PayloadLocation, Error> {
    let Some(replica) = node.raft.shard(shard) else { return Err(error.into()) };
    match error.damaged_payload() {
        Some(location) if Some(location) != repaired => {
            let (deadline, started) = (node.default_deadline(), Instant::now());
            let reading = ReadContext { node, replica: &replica, deadline, started };
            return reading.payload(location).await.map(|_| location);
        }
        // Report the corrupt row, so that the replica is rebuilt.
        None if error.is_corrupt() => {
            check_corruption(&replica, Err::<(), _>(error.clone())).await;
        }
        Some(_) | None => {}
    }
    Err(error.into())
}

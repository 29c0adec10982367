//! Sends one snapshot of one shard over a dedicated connection: as a [range copy](super::ranges)
//! if possible, and otherwise whole.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use kontiki_lock::Mutex;
use kontiki_proto::node::SnapshotPart;
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::snapshot_part::{Head, Row};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::{Family, blocking, key};
use openraft::AsyncRuntime as _;
use tokio::time::Instant;

use super::server::FULL_ERROR;
use super::{CopySource, NetworkFactory, ranges};
use crate::codec;
use crate::log::transfers::Transfer;
use crate::replica::take_snapshot;
use crate::snapshot::{self, RowReader, Snapshot, SnapshotData, checksum};
use crate::supervisor::Runtime;
use crate::types::Vote;

/// Timeout for sending one snapshot chunk, and for installing the snapshot. It is needed because an
/// open snapshot keeps deleted data on disk. The transfer as a whole has no timeout.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The pause in replication to an incomplete follower, which accepts no entries.
const INCOMPLETE_BACKOFF: Duration = Duration::from_secs(1);

/// How a snapshot is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Whole,
    Ranges,
    /// A range copy that the follower declines if it has become complete meanwhile.
    RangesIfIncomplete,
}

/// The reason why sending a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("node {0} has no known address")]
    NoAddress(NodeId),
    #[error("only a complete snapshot of this leader's own state can be sent")]
    NotLive,
    #[error("the follower rejected the snapshot: {}", .0.message())]
    Rejected(#[from] tonic::Status),
    #[error("invalid response from the follower: {0}")]
    InvalidResponse(#[from] codec::DecodeError),
    #[error("failed to read the snapshot: {0}")]
    Read(#[from] kontiki_storage::Error),
    #[error("node {0} has accepted no snapshot data for {STALL_TIMEOUT:?}")]
    Stalled(NodeId),
    #[error("copies were paused after an earlier failure")]
    Paused,
}

/// Yields rows in parts, with a running checksum, at the permitted rate.
pub(super) struct PartReader {
    rows: RowReader,
    source: Arc<CopySource>,
    transfer: Transfer,
    /// Whether the receiver accepts a row without its payload.
    may_omit: bool,
    crc: u32,
    total: u64,
    done: bool,
}

impl PartReader {
    pub(super) fn new(
        rows: RowReader,
        source: Arc<CopySource>,
        transfer: Transfer,
        may_omit: bool,
    ) -> Self {
        Self { rows, source, transfer, may_omit, crc: 0, total: 0, done: false }
    }

    pub(super) async fn next(&mut self) -> Result<Option<SnapshotPart>, kontiki_storage::Error> {
        if self.done {
            return Ok(None);
        }
        let rows = self.next_rows().await?;
        self.source.admit(&self.transfer, snapshot::size(&rows)).await;
        self.done = rows.is_empty();
        self.crc = checksum(self.crc, &rows);
        self.total += rows.len() as u64;
        let (crc, rows_total, last) = (self.crc, self.total, self.done);
        Ok(Some(SnapshotPart { rows, crc, last, rows_total, ..SnapshotPart::default() }))
    }

    async fn next_rows(&mut self) -> Result<Vec<Row>, kontiki_storage::Error> {
        let mut repaired = None;
        loop {
            let error = match blocking::run(|| self.rows.next_part()) {
                Ok(rows) => return Ok(rows),
                Err(error) => error,
            };
            let Some(location) = error.damaged_payload() else { return Err(error) };
            let is_new = repaired.replace(location) != Some(location);
            if is_new && self.source.damage.repair(location).await.is_ok() {
                self.transfer.advance(0);
                continue;
            }
            // A read error may be transient, and this replica may be removed after the copy.
            if !self.may_omit || error.is_unreadable() {
                return Err(error);
            }
            self.rows.omit(location);
        }
    }
}

/// Sends a snapshot and returns the receiver's vote.
pub(crate) async fn send(
    factory: &NetworkFactory,
    target: ReplicaId,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<Vote, SendError> {
    let _turn = factory.log.transfers.turn(target).lock_owned().await;
    // A node must always be able to load its catalog, so that is never changed in place.
    let uses_ranges = factory.shard != ShardId::CATALOG && factory.source.allows_ranges();
    let mode = if uses_ranges { Mode::Ranges } else { Mode::Whole };
    Box::pin(send_and_report(factory, target, vote, snapshot, mode)).await
}

/// Handles a follower's rejection of log entries, given by its text.
///
/// An incomplete follower needs a range copy even if this leader's log has the entries after its
/// own, in which case openraft sends no snapshot.
pub(super) async fn on_rejection(
    factory: &NetworkFactory,
    target: ReplicaId,
    vote: Option<Vote>,
    error: String,
) {
    if error.contains(FULL_ERROR) && factory.shard != ShardId::CATALOG {
        factory.log.transfers.record_full(target);
    }
    let Some(vote) = vote.filter(|_| error.contains(ranges::INCOMPLETE_ERROR)) else { return };
    complete_follower(factory, target, vote);
    tokio::time::sleep(INCOMPLETE_BACKOFF).await;
}

/// Starts a range copy to an incomplete follower, unless one is running.
pub(super) fn complete_follower(factory: &NetworkFactory, target: ReplicaId, vote: Vote) {
    if let Ok(turn) = factory.log.transfers.turn(target).try_lock_owned() {
        let factory = factory.clone();
        Runtime::spawn(Box::pin(async move {
            let _turn = turn;
            let Ok(snapshot) = take_snapshot(&factory.source.staging, factory.shard) else {
                return factory.progress.unreadable.notify_one();
            };
            let (mut role, mode) = (factory.progress.role.subscribe(), Mode::RangesIfIncomplete);
            let has_failed = tokio::select! {
                biased;
                _ = role.wait_for(|role| !role.leads || role.term != vote.leader_id.term) => false,
                sent = send_and_report(&factory, target, vote, snapshot, mode) => sent.is_err(),
            };
            // The follower's next response after this pause starts another copy.
            if has_failed {
                tokio::time::sleep(INCOMPLETE_BACKOFF).await;
            }
        }));
    }
}

async fn send_and_report(
    factory: &NetworkFactory,
    target: ReplicaId,
    vote: Vote,
    snapshot: Snapshot,
    mode: Mode,
) -> Result<Vote, SendError> {
    if let Some(until) = factory.source.paused_until(target.node()) {
        drop(snapshot);
        tokio::time::sleep_until(until).await;
        return Err(SendError::Paused);
    }
    let (index, started) = (snapshot.meta.last_log_id.map_or(0, |id| id.index), Instant::now());
    let transfer = Transfer::new(target, index);
    // A follower that declines may still need the entries after its previous copy.
    if mode != Mode::RangesIfIncomplete {
        factory.log.transfers.track(&transfer);
    }
    let sent = tokio::select! {
        biased;
        sent = try_send(factory, target, vote, snapshot, &transfer, mode) => sent,
        () = transfer.stalled(STALL_TIMEOUT) => Err(SendError::Stalled(target.node())),
    };
    let Err(error) = &sent else { return sent };
    tracing::warn!(shard = %factory.shard, to = %target, %error, "snapshot transfer failed");
    if let SendError::Read(error) = error
        && error.is_corrupt()
        && error.damaged_payload().is_none()
    {
        factory.progress.unreadable.notify_one();
    } else if matches!(error, SendError::Read(_))
        || matches!(error, SendError::Rejected(it) if it.code() == tonic::Code::ResourceExhausted)
    {
        factory.source.pause(target.node(), started.elapsed());
    }
    sent
}

async fn try_send(
    factory: &NetworkFactory,
    target: ReplicaId,
    vote: Vote,
    Snapshot { meta, snapshot }: Snapshot,
    transfer: &Transfer,
    mode: Mode,
) -> Result<Vote, SendError> {
    let node = target.node();
    let mut client = factory.links.dedicated_client(node).ok_or(SendError::NoAddress(node))?;
    let SnapshotData::Live(live) = snapshot else { return Err(SendError::NotLive) };
    let applied = live.view.get(Family::State, &key::applied(live.space))?.unwrap_or_default();
    // This replica may have been deposed, and have followed another leader since.
    let is_from_later_term =
        meta.last_log_id.is_some_and(|id| id.leader_id.term > vote.leader_id.term);
    if is_from_later_term || snapshot::is_incomplete(&applied) {
        return Err(SendError::NotLive);
    }
    let head = Head {
        version: super::VERSION,
        cluster_id: factory.links.cluster(),
        shard: factory.shard.0,
        from: factory.own.0,
        to: target.0,
        vote: codec::encode_vote(&vote),
        meta: codec::encode_meta(&meta),
        applied,
        if_incomplete: mode == Mode::RangesIfIncomplete,
    };
    let head = SnapshotPart { head: Some(head), ..SnapshotPart::default() };
    tracing::info!(shard = %factory.shard, to = %target, at = ?meta.last_log_id,
        ?mode, "sending a snapshot");
    let source = &factory.source;
    let vote = if mode != Mode::Whole {
        let on_accepted = || factory.log.transfers.track(transfer);
        ranges::serve(&mut client, head, source, live, transfer, on_accepted).await?
    } else {
        let parts =
            PartReader::new(source.reader(live), Arc::clone(source), transfer.clone(), false);
        send_whole(&mut client, head, parts).await?
    };
    Ok(codec::decode_vote(vote)?)
}

/// Streams all rows, and returns the receiver's encoded vote.
async fn send_whole(
    client: &mut RaftClient<super::PeerChannel>,
    head: SnapshotPart,
    parts: PartReader,
) -> Result<bytes::Bytes, SendError> {
    // A read error ends the stream early.
    let read_error = Arc::new(Mutex::new(None));
    let state = (Some(head), parts, Arc::clone(&read_error));
    let parts = stream::unfold(state, |(head, mut parts, read_error)| async move {
        let part = if head.is_some() { Ok(head) } else { parts.next().await };
        let part = part.unwrap_or_else(|error| {
            *read_error.lock() = Some(error);
            None
        });
        Some((part?, (None, parts, read_error)))
    });
    let sent = client.snapshot(parts).await;
    if let Some(error) = read_error.lock().take() {
        return Err(SendError::Read(error));
    }
    Ok(sent?.into_inner().reply)
}

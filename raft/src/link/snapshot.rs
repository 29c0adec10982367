//! Sends one snapshot of one shard over a dedicated connection.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_proto::node::SnapshotPart;
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::snapshot_part::Head;
use kontiki_storage::id::{NodeId, ReplicaId};

use super::{NetworkFactory, PeerChannel};
use crate::codec;
use crate::snapshot::{RowReader, Snapshot, SnapshotData, checksum};
use crate::types::Vote;

/// Timeout for sending one snapshot chunk, and for installing the snapshot. It is needed because an
/// open snapshot keeps deleted data on disk. The transfer as a whole has no timeout.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The reason why sending a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("node {0} has no known address")]
    NoAddress(NodeId),
    #[error("only a snapshot of this node's own state can be sent")]
    NotLive,
    #[error("node {node} rejected the snapshot: {reason}")]
    Rejected { node: NodeId, reason: String },
    #[error("invalid response from node {node}: {source}")]
    InvalidResponse { node: NodeId, source: codec::DecodeError },
    #[error("failed to read the snapshot: {0}")]
    Read(kontiki_storage::Error),
    #[error("node {0} has accepted no snapshot data for {STALL_TIMEOUT:?}")]
    Stalled(NodeId),
}

/// Reads a snapshot's rows and yields them in parts, with a running checksum. A read error ends the
/// stream early and is kept in `read_error`.
struct PartReader {
    rows: RowReader,
    head: Option<Head>,
    crc: u32,
    total: u64,
    done: bool,
    read_error: std::sync::Arc<std::sync::Mutex<Option<kontiki_storage::Error>>>,
}

impl PartReader {
    fn next(&mut self) -> Option<SnapshotPart> {
        if self.done {
            return None;
        }
        if self.head.is_some() {
            return Some(SnapshotPart { head: self.head.take(), ..SnapshotPart::default() });
        }
        match self.rows.next_part() {
            Ok(rows) => {
                self.done = rows.is_empty();
                self.crc = checksum(self.crc, &rows);
                self.total += rows.len() as u64;
                let (crc, rows_total, last) = (self.crc, self.total, self.done);
                Some(SnapshotPart { head: None, rows, crc, last, rows_total })
            }
            Err(error) => {
                *self.read_error.lock().expect("nothing panics under this lock") = Some(error);
                self.done = true;
                None
            }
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
    let node = target.node();
    let link = factory.links.get(node).ok_or(SendError::NoAddress(node))?;
    let SnapshotData::Live(live) = snapshot.snapshot else { return Err(SendError::NotLive) };
    let head = Head {
        version: super::VERSION,
        cluster_id: factory.links.cluster(),
        shard: factory.shard.0,
        from: factory.own.0,
        to: target.0,
        vote: codec::encode_vote(&vote),
        meta: codec::encode_meta(&snapshot.meta),
    };
    let read_error = std::sync::Arc::default();
    let parts = PartReader {
        rows: RowReader::new(live, factory.payloads.clone(), factory.snapshot_part_bytes),
        head: Some(head),
        crc: 0,
        total: 0,
        done: false,
        read_error: std::sync::Arc::clone(&read_error),
    };
    let index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
    let transfer = factory.log.transfers.begin(target, index);
    let parts = stream::unfold(parts, |mut parts| async move {
        let part = parts.next()?;
        Some((part, parts))
    });
    let (links, address) = (&factory.links, link.address());
    let channel =
        PeerChannel::new(links, node, &address, links.dialer().dial_for_snapshot(&address));
    let mut client = RaftClient::new(channel)
        .max_encoding_message_size(link.message_bytes_max)
        .max_decoding_message_size(link.message_bytes_max);
    tracing::info!(shard = %factory.shard, to = %target, at = ?snapshot.meta.last_log_id,
        "sending a snapshot");
    let progress = transfer.clone();
    let parts = parts.map(move |part| {
        progress.advance();
        part
    });
    let sent = tokio::select! {
        biased;
        sent = client.snapshot(parts) => sent,
        () = transfer.stalled(STALL_TIMEOUT) => return Err(SendError::Stalled(node)),
    };
    if let Some(error) = read_error.lock().expect("nothing panics under this lock").take() {
        if error.is_corrupt() {
            factory.progress.unreadable.notify_one();
        }
        return Err(SendError::Read(error));
    }
    let done = sent
        .map_err(|status| SendError::Rejected { node, reason: status.message().to_owned() })?
        .into_inner();
    codec::decode_vote(done.reply).map_err(|source| SendError::InvalidResponse { node, source })
}

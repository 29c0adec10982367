//! Streams the rows of a shard's backup snapshot, from this node or a peer.

use std::sync::Arc;

use kontiki_proto::node::peer_client::PeerClient;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_proto::node::{CopyPart, Failure, ReadCopyRequest};
use kontiki_raft::{PeerChannel, ShardCopy, checksum};
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Error, Node, check_corruption};
use kontiki_state::catalog::backup::remove_secrets;
use kontiki_state::restore::BackupId;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::payload::PayloadLocation;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::backup::Backups;
use crate::backup::begin::{backup_id, status_error};

/// Number of parts to read ahead of the consumer.
const READ_AHEAD: usize = 2;

/// A chunk of rows from a shard's backup snapshot.
#[derive(Debug, Clone)]
pub struct BackupPart {
    /// The rows; empty in the last part.
    pub rows: Vec<Row>,
    /// Checksum of the rows, computed on the node that read them from disk.
    pub crc: u32,
    /// Whether this is the last part.
    pub last: bool,
}

/// The chunks of a shard's backup snapshot, in order. The snapshot is incomplete unless the final
/// chunk has `last` set.
pub type BackupPartStream = mpsc::Receiver<Result<BackupPart, Error>>;

impl Backups {
    pub(crate) fn peer(&self, node: NodeId) -> Result<PeerClient<PeerChannel>, Error> {
        let peer = self.node.router.peer(node);
        peer.ok_or_else(|| Error::unreachable(node, "address unknown"))
    }

    /// Streams the backup snapshot of `shard` on `node`, starting after the key `after`, or at the
    /// beginning if that is empty.
    ///
    /// # Errors
    /// The node has no such copy, or is unreachable.
    pub async fn read(
        &self,
        backup: BackupId,
        (shard, node): (ShardId, NodeId),
        after: bytes::Bytes,
    ) -> Result<BackupPartStream, Error> {
        if node == self.node.id {
            return self.read_local(backup, shard, &after);
        }
        let mut peer = self.peer(node)?;
        let request = ReadCopyRequest { backup: backup.0.to_vec().into(), shard: shard.0, after };
        let response =
            peer.read_copy(request).await.map_err(|status| status_error(node, &status))?;
        let mut stream = response.into_inner();
        let (sender, parts) = mpsc::channel(READ_AHEAD);
        tokio::spawn(async move {
            loop {
                let part = match stream.message().await {
                    Ok(Some(CopyPart { failure: None, rows, crc, last })) => {
                        Ok(BackupPart { rows, crc, last })
                    }
                    Ok(Some(CopyPart { failure: Some(failure), .. })) => Err(failure.into()),
                    Ok(None) => return,
                    Err(status) => Err(Error::unreachable(node, status.message())),
                };
                let is_end = part.as_ref().map_or(true, |part| part.last);
                if sender.send(part).await.is_err() || is_end {
                    return;
                }
            }
        });
        Ok(parts)
    }

    fn read_local(
        &self,
        backup: BackupId,
        shard: ShardId,
        after: &[u8],
    ) -> Result<BackupPartStream, Error> {
        let copy = self.copies.get(backup, shard)?;
        let (sender, parts) = mpsc::channel(READ_AHEAD);
        let (node, after) = (Arc::clone(&self.node), after.to_vec());
        tokio::spawn(async move {
            if let Err(error) = send_rows(&node, shard, copy, after, &sender).await {
                // The receiver may have been dropped.
                let _ = sender.send(Err(error)).await;
            }
        });
        Ok(parts)
    }

    /// Streams a local backup snapshot to the peer that requested it.
    ///
    /// # Errors
    /// This node has no such copy.
    pub fn handle_read(&self, request: &ReadCopyRequest) -> Result<BackupPartStream, Error> {
        self.read_local(backup_id(&request.backup)?, ShardId(request.shard), &request.after)
    }
}

/// Sends the rows of a backup snapshot in chunks, reading from disk on a blocking thread.
async fn send_rows(
    node: &Arc<Node>,
    shard: ShardId,
    copy: ShardCopy,
    after: Vec<u8>,
    parts: &mpsc::Sender<Result<BackupPart, Error>>,
) -> Result<(), Error> {
    let (mut rows, mut repaired) = (copy.rows(&after), None);
    loop {
        let read = move || (rows.next_part(), rows);
        // Read inline in the single-threaded simulation: a second thread would break determinism.
        let is_single_threaded = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let read =
            if is_single_threaded { Ok(read()) } else { tokio::task::spawn_blocking(read).await };
        // The blocking task is canceled if the runtime shuts down; just stop then.
        let Ok((part, rest)) = read else { return Ok(()) };
        rows = rest;
        let part = part.and_then(|mut part| {
            if shard == ShardId::CATALOG {
                part.iter_mut().try_for_each(|row| remove_secrets(&row.key, &mut row.value))?;
            }
            Ok(part)
        });
        let part = match part {
            Ok(part) => part,
            Err(error) => {
                repaired = Some(Box::pin(repair(node, shard, error, repaired)).await?);
                continue;
            }
        };
        let (crc, last) = (checksum(&part), part.is_empty());
        if parts.send(Ok(BackupPart { rows: part, crc, last })).await.is_err() || last {
            return Ok(());
        }
    }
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

/// Converts a chunk of backup rows, or an error, into the message sent to a peer.
#[must_use]
pub fn part_to_wire(part: Result<BackupPart, Error>) -> CopyPart {
    match part {
        Ok(BackupPart { rows, crc, last }) => CopyPart { failure: None, rows, crc, last },
        Err(error) => CopyPart { failure: Some(Failure::from(&error)), ..CopyPart::default() },
    }
}

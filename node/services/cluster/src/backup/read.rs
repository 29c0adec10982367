//! Streams the rows of a shard's backup snapshot, from this node or a peer.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_proto::node::{CopyPart, Failure, KnownRange, ReadCopyRequest};
use kontiki_raft::PeerChannel;
use kontiki_shards::boxed;
use kontiki_state::restore::BackupId;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::mpsc;

use crate::backup::Backups;
use crate::backup::begin::backup_id;
use crate::backup::parts::{self, PartSender};

/// Number of parts to read ahead of the consumer.
const READ_AHEAD: usize = 2;

/// A chunk of rows from a shard's backup snapshot.
#[derive(Debug, Clone, Default)]
pub struct BackupPart {
    /// The rows; empty in the last part.
    pub rows: Vec<Row>,
    /// Checksum of the rows, computed on the node that read them from disk.
    pub crc: u32,
    /// Whether this is the last part.
    pub last: bool,
    /// Identifies the rows in a later [`KnownRange`]; empty if the shard offers none.
    pub digest: Bytes,
    /// The index of the known range for which this part stands, instead of having rows.
    pub unchanged: Option<u32>,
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
    /// beginning if that is empty. With `known` ranges, streams only the changes in them.
    /// With `secrets`, the catalog's rows keep the users' password hashes and access keys.
    ///
    /// # Errors
    /// The ranges are invalid, or the node has no such copy or is unreachable.
    #[boxed]
    pub async fn read(
        &self,
        backup: BackupId,
        (shard, node): (ShardId, NodeId),
        after: Bytes,
        known: Vec<KnownRange>,
        secrets: bool,
    ) -> Result<BackupPartStream, Error> {
        parts::validate(shard, &after, &known)?;
        if node == self.node.id {
            return self.read_local(backup, shard, after, known, secrets);
        }
        let peer = self.node.router.bulk_peer(node);
        let mut peer = peer.ok_or_else(|| Error::unreachable(node, "address unknown"))?;
        let backup = backup.0.to_vec().into();
        let request = ReadCopyRequest { backup, shard: shard.0, after, known, secrets };
        let response = peer
            .read_copy(request)
            .await
            .map_err(|status| Error::unreachable(node, status.message()))?;
        let mut stream = response.into_inner();
        let (sender, parts) = mpsc::channel(READ_AHEAD);
        let raft = self.node.raft.clone();
        kontiki_base::spawn_for_request(async move {
            loop {
                let part = match stream.message().await {
                    Ok(Some(CopyPart { failure: None, rows, crc, last, digest, unchanged })) => {
                        raft.yield_to_clients(parts::size_of_rows(&rows)).await;
                        Ok(BackupPart { rows, crc, last, digest, unchanged })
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
        after: Bytes,
        known: Vec<KnownRange>,
        secrets: bool,
    ) -> Result<BackupPartStream, Error> {
        let copy = self.copies.get(backup, shard)?;
        let (sender, parts) = mpsc::channel(READ_AHEAD);
        let sender =
            PartSender { node: Arc::clone(&self.node), shard, copy, secrets, parts: sender };
        kontiki_base::spawn_for_request(sender.run(after, known));
        Ok(parts)
    }

    /// Streams a local backup snapshot to the peer that requested it.
    ///
    /// # Errors
    /// This node has no such copy.
    pub fn handle_read(&self, request: ReadCopyRequest) -> Result<BackupPartStream, Error> {
        let ReadCopyRequest { backup, shard, after, known, secrets } = request;
        parts::validate(ShardId(shard), &after, &known)?;
        self.read_local(backup_id(&backup)?, ShardId(shard), after, known, secrets)
    }
}

/// Converts a chunk of backup rows, or an error, into the message sent to a peer.
pub fn part_to_wire(part: Result<BackupPart, Error>) -> CopyPart {
    match part {
        Ok(BackupPart { rows, crc, last, digest, unchanged }) => {
            CopyPart { failure: None, rows, crc, last, digest, unchanged }
        }
        Err(error) => CopyPart { failure: Some(Failure::from(&error)), ..CopyPart::default() },
    }
}

//! The rows of a copy, on whichever node it is.

use kontiki_proto::node::peer_client::PeerClient;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_proto::node::{CopyPart, Failure, ReadCopyRequest};
use kontiki_raft::{PeerChannel, ShardCopy, checksum};
use kontiki_shards::{Error, sound};
use kontiki_state::catalog::backup::remove_secrets;
use kontiki_state::restore::BackupId;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;

use crate::Backups;
use crate::begin::{backup_id, refused};

/// Parts that are read before somebody wants them.
const AHEAD: usize = 2;

/// The next rows of a copy.
#[derive(Debug, Clone)]
pub struct Part {
    /// None where it is the last one.
    pub rows: Vec<Row>,
    /// Of the rows, made where they were read from disk.
    pub crc: u32,
    /// There are no more.
    pub last: bool,
}

/// The rows of a copy, as they are read. Without a last part, the rest is missing.
pub type Parts = mpsc::Receiver<Result<Part, Error>>;

impl Backups {
    pub(crate) fn peer(&self, node: NodeId) -> Result<PeerClient<PeerChannel>, Error> {
        let peer = self.node.router.peer(node);
        peer.ok_or_else(|| Error::unreachable(node, "its address is unknown"))
    }

    /// Reads the copy that a node has of a shard, after a key; from the beginning, where that is
    /// empty.
    ///
    /// # Errors
    /// The node has none, or can't be reached.
    pub async fn read(
        &self,
        backup: BackupId,
        (shard, node): (ShardId, NodeId),
        after: bytes::Bytes,
    ) -> Result<Parts, Error> {
        if node == self.node.id {
            return self.read_here(backup, shard, &after);
        }
        let mut peer = self.peer(node)?;
        let request = ReadCopyRequest { backup: backup.0.to_vec().into(), shard: shard.0, after };
        let answer = peer.read_copy(request).await.map_err(|status| refused(node, &status))?;
        let mut there = answer.into_inner();
        let (sender, parts) = mpsc::channel(AHEAD);
        tokio::spawn(async move {
            loop {
                let part = match there.message().await {
                    Ok(Some(CopyPart { failure: None, rows, crc, last })) => {
                        Ok(Part { rows, crc, last })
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

    fn read_here(&self, backup: BackupId, shard: ShardId, after: &[u8]) -> Result<Parts, Error> {
        let copy = self.copies.get(backup, shard)?;
        let (sender, parts) = mpsc::channel(AHEAD);
        let replica = self.node.raft.shard(shard);
        let after = after.to_vec();
        tokio::spawn(async move {
            if let Err(error) = send_rows(shard, copy, after, &sender).await {
                let error = match replica {
                    // A replica with damaged rows is to be rebuilt.
                    Some(replica) if error.is_corrupt() => {
                        sound(&replica, Err::<(), _>(error.clone())).await;
                        error
                    }
                    Some(_) | None => error,
                };
                // Whoever reads may have gone.
                let _ = sender.send(Err(error.into())).await;
            }
        });
        Ok(parts)
    }

    /// Reads a copy that this node has, for another one.
    ///
    /// # Errors
    /// It has none.
    pub fn take_read(&self, request: &ReadCopyRequest) -> Result<Parts, Error> {
        self.read_here(backup_id(&request.backup)?, ShardId(request.shard), &request.after)
    }
}

/// Disks are waited for where that holds up nobody else.
async fn send_rows(
    shard: ShardId,
    copy: ShardCopy,
    after: Vec<u8>,
    parts: &mpsc::Sender<Result<Part, Error>>,
) -> Result<(), kontiki_storage::Error> {
    let mut rows = copy.rows(&after);
    loop {
        let read = move || (rows.next_part(), rows);
        // The simulation has one thread: another one would make its runs differ.
        let is_single = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let read = if is_single { Ok(read()) } else { tokio::task::spawn_blocking(read).await };
        // The runtime ends.
        let Ok((part, rest)) = read else { return Ok(()) };
        rows = rest;
        let mut part = part?;
        if shard == ShardId::CATALOG {
            part.iter_mut().try_for_each(|row| remove_secrets(&row.key, &mut row.value))?;
        }
        let (crc, last) = (checksum(&part), part.is_empty());
        if parts.send(Ok(Part { rows: part, crc, last })).await.is_err() || last {
            return Ok(());
        }
    }
}

/// For another node.
#[must_use]
pub fn wire(part: Result<Part, Error>) -> CopyPart {
    match part {
        Ok(Part { rows, crc, last }) => CopyPart { failure: None, rows, crc, last },
        Err(error) => CopyPart { failure: Some(Failure::from(&error)), ..CopyPart::default() },
    }
}

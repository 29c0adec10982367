//! `kontiki.v1.Backup`: backup and restore.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::backup::{
    BackupContents, BackupId, BackupInfo, BackupPart, RestoreStatus, Row,
};
use kontiki_proto::v1;
use kontiki_proto::v1::backup_server::Backup;
use kontiki_storage::id::{NodeId, ShardId};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::deadline::Deadline;
use super::{Service, fields};

type RpcResult<T> = Result<Response<T>, Status>;
type PartStream = futures_util::stream::BoxStream<'static, Result<v1::BackupPart, Status>>;

#[tonic::async_trait]
impl Backup for Service {
    async fn begin_backup(
        &self,
        request: Request<v1::BeginBackupRequest>,
    ) -> RpcResult<v1::BeginBackupResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let begun = deadline.within("BeginBackup", self.session.begin_backup()).await;
        Ok(Response::new(begin_response(begun.map_err(|error| self.status(error))?)))
    }

    async fn keep_backup(
        &self,
        request: Request<v1::KeepBackupRequest>,
    ) -> RpcResult<v1::KeepBackupResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::KeepBackupRequest { backup_id, node_ids } = request.into_inner();
        let kept = async {
            let kept =
                self.session.keep_backup(parse_backup_id(&backup_id)?, parse_node_ids(node_ids)?);
            deadline.within("KeepBackup", kept).await
        };
        kept.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::KeepBackupResponse {}))
    }

    type ReadBackupStream = PartStream;

    async fn read_backup(
        &self,
        request: Request<v1::ReadBackupRequest>,
    ) -> RpcResult<Self::ReadBackupStream> {
        let v1::ReadBackupRequest { backup_id, shard, node_id, after } = request.into_inner();
        let parts = async {
            let of = (ShardId(shard), fields::node_id("node_id", node_id)?);
            self.session.read_backup(parse_backup_id(&backup_id)?, of, after).await
        };
        let parts = parts.await.map_err(|error| self.status(error))?;
        let service = self.clone();
        let parts = ReceiverStream::new(parts).map(move |part| match part {
            Ok(_) if !service.session.client().is_current() => {
                Err(service.status(Error::permissions_changed()))
            }
            Ok(part) => Ok(part_to_wire(part)),
            Err(error) => Err(service.status(error)),
        });
        Ok(Response::new(Box::pin(parts)))
    }

    async fn end_backup(
        &self,
        request: Request<v1::EndBackupRequest>,
    ) -> RpcResult<v1::EndBackupResponse> {
        let v1::EndBackupRequest { backup_id, node_ids } = request.into_inner();
        let parsed =
            parse_backup_id(&backup_id).and_then(|backup| Ok((backup, parse_node_ids(node_ids)?)));
        let (backup, nodes) = parsed.map_err(|error| self.status(error))?;
        let ended = self.session.end_backup(backup, nodes).await;
        ended.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::EndBackupResponse {}))
    }

    async fn record_backup(
        &self,
        request: Request<v1::RecordBackupRequest>,
    ) -> RpcResult<v1::RecordBackupResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let recorded = self.session.record_backup(request.into_inner().time_ms);
        deadline.within("RecordBackup", recorded).await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::RecordBackupResponse::default()))
    }

    async fn begin_restore(
        &self,
        request: Request<v1::BeginRestoreRequest>,
    ) -> RpcResult<v1::BeginRestoreResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::BeginRestoreRequest { backup_id, shard_count, feature_level } =
            request.into_inner();
        let begun = async {
            let backup = parse_backup_id(&backup_id)?;
            let contents = BackupContents { backup, shard_count, feature_level };
            deadline.within("BeginRestore", self.session.begin_restore(contents)).await
        };
        let begun = begun.await.map_err(|error| self.status(error))?;
        let shard = |(shard, done): (ShardId, RestoreStatus)| v1::RestoredShard {
            shard: shard.0,
            parts: done.parts,
            finished: done.finished,
        };
        let shards = begun.into_iter().map(shard).collect();
        Ok(Response::new(v1::BeginRestoreResponse { shards }))
    }

    async fn restore_part(
        &self,
        request: Request<v1::RestorePartRequest>,
    ) -> RpcResult<v1::RestorePartResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::RestorePartRequest { backup_id, shard, part, rows, crc } = request.into_inner();
        let restored = async {
            let rows = rows.into_iter().map(row_from_wire).collect();
            let of = (ShardId(shard), part);
            let restored = self.session.restore_part(parse_backup_id(&backup_id)?, of, rows, crc);
            deadline.within("RestorePart", restored).await
        };
        let done = restored.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::RestorePartResponse { parts: done.parts }))
    }

    async fn finish_restore(
        &self,
        request: Request<v1::FinishRestoreRequest>,
    ) -> RpcResult<v1::FinishRestoreResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::FinishRestoreRequest { backup_id, shards } = request.into_inner();
        let finished = async {
            let parts: BTreeMap<ShardId, u64> =
                shards.into_iter().map(|one| (ShardId(one.shard), one.parts)).collect();
            let finished = self.session.finish_restore(parse_backup_id(&backup_id)?, parts);
            deadline.within("FinishRestore", finished).await
        };
        finished.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::FinishRestoreResponse {}))
    }
}

fn parse_backup_id(id: &Bytes) -> Result<BackupId, Error> {
    let bytes = <[u8; 16]>::try_from(id.as_ref());
    bytes.map(BackupId).map_err(|_| {
        let value = format!("{} bytes long", id.len());
        Error::invalid("backup_id", value, "the 16-byte id returned by BeginBackup")
    })
}

fn parse_node_ids(ids: Vec<u32>) -> Result<Vec<NodeId>, Error> {
    ids.into_iter().map(|id| fields::node_id("node_ids", id)).collect()
}

fn begin_response(begun: BackupInfo) -> v1::BeginBackupResponse {
    let shard =
        |(shard, node): (ShardId, NodeId)| v1::BackupShard { shard: shard.0, node_id: node.0 };
    v1::BeginBackupResponse {
        backup_id: begun.backup.0.to_vec().into(),
        cluster_id: begun.cluster_id,
        time_ms: begun.time_ms,
        feature_level: begun.feature_level.0,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        paused_ms: u32::try_from(begun.paused.as_millis()).unwrap_or(u32::MAX),
        shards: begun.shards.into_iter().map(shard).collect(),
    }
}

fn part_to_wire(part: BackupPart) -> v1::BackupPart {
    let row = |Row { key, value, payload }| v1::BackupRow { key, value, payload };
    let BackupPart { rows, crc, last } = part;
    v1::BackupPart { rows: rows.into_iter().map(row).collect(), crc, last }
}

fn row_from_wire(row: v1::BackupRow) -> Row {
    let v1::BackupRow { key, value, payload } = row;
    Row { key, value, payload }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_id_has_16_bytes() {
        assert_eq!(parse_backup_id(&vec![3; 16].into()), Ok(BackupId([3; 16])));
        let error = parse_backup_id(&vec![3; 15].into()).expect_err("too short");
        assert!(error.detail.starts_with("backup_id is 15 bytes long"), "{error}");
        assert!(parse_node_ids(vec![1, 0]).is_err());
    }
}

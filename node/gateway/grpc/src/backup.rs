//! `kontiki.v1.Backup`: backup and restore.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::backup::{
    BackupContents, BackupId, BackupInfo, BackupPart, KnownRange, RestoreStatus, Row,
};
use kontiki_proto::latest as v1;
use kontiki_proto::latest::backup_server::Backup;
use kontiki_storage::id::{NodeId, ShardId};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::call::{Call, calls};
use super::{Service, fields};

type PartStream = futures_util::stream::BoxStream<'static, Result<v1::BackupPart, Status>>;

calls! {
    impl Backup {
        timed self::begin_backup(BeginBackupRequest) -> BeginBackupResponse;
        timed self::keep_backup(KeepBackupRequest) -> KeepBackupResponse;
        manual self::end_backup(EndBackupRequest) -> EndBackupResponse;
        timed self::record_backup(RecordBackupRequest) -> RecordBackupResponse;
        timed self::begin_restore(BeginRestoreRequest) -> BeginRestoreResponse;
        timed self::restore_part(RestorePartRequest) -> RestorePartResponse;
        timed self::finish_restore(FinishRestoreRequest) -> FinishRestoreResponse;
    }
    streams {
        type ReadBackupStream = PartStream;
        self::read_backup(v1::ReadBackupRequest);
    }
}

async fn begin_backup(
    service: &Service,
    _: v1::BeginBackupRequest,
) -> Result<v1::BeginBackupResponse, Error> {
    let begun = service.session.begin_backup().await?;
    Ok(begin_response(begun))
}

async fn keep_backup(
    service: &Service,
    request: v1::KeepBackupRequest,
) -> Result<v1::KeepBackupResponse, Error> {
    let v1::KeepBackupRequest { backup_id, node_ids } = request;
    service.session.keep_backup(parse_backup_id(&backup_id)?, parse_node_ids(node_ids)?).await?;
    Ok(v1::KeepBackupResponse {})
}

async fn read_backup(
    service: &Service,
    request: v1::ReadBackupRequest,
    _: Call,
) -> Result<PartStream, Error> {
    let v1::ReadBackupRequest { backup_id, shard, node_id, after, known } = request;
    let of = (ShardId(shard), fields::node_id("node_id", node_id)?);
    let range = |it: v1::KnownRange| KnownRange { last_key: it.last_key, digest: it.digest };
    let (backup, known) = (parse_backup_id(&backup_id)?, known.into_iter().map(range).collect());
    let parts = service.session.read_backup_changes(backup, of, after, known).await?;
    let service = service.clone();
    let parts = ReceiverStream::new(parts).map(move |part| match part {
        Ok(_) if !service.session.client().is_current() => {
            Err(service.status(Error::permissions_changed()))
        }
        Ok(part) => Ok(part_to_wire(part)),
        Err(error) => Err(service.status(error)),
    });
    Ok(Box::pin(parts))
}

async fn end_backup(
    service: &Service,
    request: v1::EndBackupRequest,
    _: Call,
) -> Result<v1::EndBackupResponse, Error> {
    let v1::EndBackupRequest { backup_id, node_ids } = request;
    let (backup, nodes) = (parse_backup_id(&backup_id)?, parse_node_ids(node_ids)?);
    service.session.end_backup(backup, nodes).await?;
    Ok(v1::EndBackupResponse {})
}

async fn record_backup(
    service: &Service,
    request: v1::RecordBackupRequest,
) -> Result<v1::RecordBackupResponse, Error> {
    service.session.record_backup(request.time_ms).await?;
    Ok(v1::RecordBackupResponse::default())
}

async fn begin_restore(
    service: &Service,
    request: v1::BeginRestoreRequest,
) -> Result<v1::BeginRestoreResponse, Error> {
    let v1::BeginRestoreRequest { backup_id, shard_count, feature_level } = request;
    let backup = parse_backup_id(&backup_id)?;
    let contents = BackupContents { backup, shard_count, feature_level };
    let begun = service.session.begin_restore(contents).await?;
    let shard = |(shard, done): (ShardId, RestoreStatus)| v1::RestoredShard {
        shard: shard.0,
        parts: done.parts,
        finished: done.finished,
    };
    let shards = begun.into_iter().map(shard).collect();
    Ok(v1::BeginRestoreResponse { shards })
}

async fn restore_part(
    service: &Service,
    request: v1::RestorePartRequest,
) -> Result<v1::RestorePartResponse, Error> {
    let v1::RestorePartRequest { backup_id, shard, part, rows, crc } = request;
    let rows = rows.into_iter().map(row_from_wire).collect();
    let of = (ShardId(shard), part);
    let done = service.session.restore_part(parse_backup_id(&backup_id)?, of, rows, crc).await?;
    Ok(v1::RestorePartResponse { parts: done.parts })
}

async fn finish_restore(
    service: &Service,
    request: v1::FinishRestoreRequest,
) -> Result<v1::FinishRestoreResponse, Error> {
    let v1::FinishRestoreRequest { backup_id, shards } = request;
    let parts: BTreeMap<ShardId, u64> =
        shards.into_iter().map(|one| (ShardId(one.shard), one.parts)).collect();
    service.session.finish_restore(parse_backup_id(&backup_id)?, parts).await?;
    Ok(v1::FinishRestoreResponse {})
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
    let BackupPart { rows, crc, last, digest, unchanged } = part;
    v1::BackupPart { rows: rows.into_iter().map(row).collect(), crc, last, digest, unchanged }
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

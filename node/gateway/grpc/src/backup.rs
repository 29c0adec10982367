//! `kontiki.v1.Backup`: backup, restore and standby.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::backup::{
    BackupContents, BackupId, BackupInfo, BackupPart, KnownRange, Progress, RestoreStatus, Row,
    Standby, Switch, SwitchStatus, SwitchStep,
};
use kontiki_broker::topics::grace::GraceRequest;
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_proto::v1;
use kontiki_proto::v1::backup_server::Backup;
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
        timed self::describe_grace(DescribeGraceRequest) -> DescribeGraceResponse;
        timed self::change_grace(ChangeGraceRequest) -> ChangeGraceResponse;
        timed self::describe_standby(DescribeStandbyRequest) -> DescribeStandbyResponse;
        timed self::follow_backup(FollowBackupRequest) -> BeginRestoreResponse;
        manual self::replace_range(ReplaceRangeRequest) -> RestorePartResponse;
        timed self::complete_backup(FinishRestoreRequest) -> FinishRestoreResponse;
        timed self::switch_primary(SwitchPrimaryRequest) -> SwitchPrimaryResponse;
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
    call: Call,
) -> Result<PartStream, Error> {
    let v1::ReadBackupRequest { backup_id, shard, node_id, after, known, secrets } = request;
    let of = (ShardId(shard), fields::node_id("node_id", node_id)?);
    let range = |it: v1::KnownRange| KnownRange { last_key: it.last_key, digest: it.digest };
    let (backup, known) = (parse_backup_id(&backup_id)?, known.into_iter().map(range).collect());
    let parts = if secrets && of.0 == ShardId::CATALOG {
        service.session.read_backup_secrets(backup, of.1, after, is_encrypted(&call)).await?
    } else {
        service.session.read_backup_changes(backup, of, after, known).await?
    };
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

async fn describe_grace(
    service: &Service,
    request: v1::DescribeGraceRequest,
) -> Result<v1::DescribeGraceResponse, Error> {
    let page = service.session.describe_grace(&request.after).await?;
    let mut response = v1::DescribeGraceResponse::default();
    (response.more, response.low_disk_node_id) = (page.has_more, page.low_disk);
    response.until_ms = page.until_ms.unwrap_or(0);
    for it in page.periods {
        let mut period = v1::GracePeriod::default();
        (period.name, period.kind, period.expiring) = (it.name, it.kind.to_owned(), it.expiring);
        (period.until_ms, period.delivers_expired) = (it.grace.until_ms, it.grace.delivers_expired);
        period.also = it.also.into_iter().map(str::to_owned).collect();
        response.periods.push(period);
    }
    Ok(response)
}

async fn change_grace(
    service: &Service,
    request: v1::ChangeGraceRequest,
) -> Result<v1::ChangeGraceResponse, Error> {
    use v1::change_grace_request::Change;
    let change = match &request.change {
        Some(Change::EndTopic(topic)) => GraceRequest::EndTopic(topic),
        Some(Change::EndQueue(queue)) => GraceRequest::EndQueue(queue),
        Some(Change::EndAll(true)) => GraceRequest::EndAll,
        Some(Change::DeliverExpired(queue)) => GraceRequest::DeliverExpired(queue),
        Some(Change::EndAll(false)) | None => {
            return Err(Error::invalid("change", "missing", "one of its fields"));
        }
    };
    service.session.change_grace(change).await?;
    Ok(v1::ChangeGraceResponse::default())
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
    Ok(restore_response(service.session.begin_restore(contents).await?))
}

fn restore_response(begun: BTreeMap<ShardId, RestoreStatus>) -> v1::BeginRestoreResponse {
    let shard = |(shard, done): (ShardId, RestoreStatus)| v1::RestoredShard {
        shard: shard.0,
        parts: done.parts,
        finished: done.finished,
    };
    v1::BeginRestoreResponse { shards: begun.into_iter().map(shard).collect() }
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

async fn describe_standby(
    service: &Service,
    _: v1::DescribeStandbyRequest,
) -> Result<v1::DescribeStandbyResponse, Error> {
    let mut response = v1::DescribeStandbyResponse::default();
    let (progress, status) = service.session.describe_standby().await?;
    if let Some(SwitchStatus { cluster_id, fence, decision, obstacle, only_default_store }) = status
    {
        let wire = response.switch_status.get_or_insert_default();
        (wire.cluster_id, wire.obstacle) = (cluster_id, obstacle.unwrap_or_default());
        wire.fence_number = fence.as_ref().map_or(0, |it| it.number);
        wire.fenced_for =
            fence.and_then(|it| it.is_active().then_some(it.standby)).unwrap_or_default();
        (wire.decided_number, wire.accepted) =
            decision.map_or((0, false), |it| (it.number, it.is_accepted));
        wire.only_default_store = only_default_store;
        wire.missing_permissions = service.session.missing_link_permissions();
    }
    if let Some(Progress { backup, done, standby: Some(standby), .. }) = progress {
        let (wire, id) = (response.backup.get_or_insert_default(), |it: BackupId| it.0.to_vec());
        wire.backup_id = id(backup).into();
        wire.base_id = standby.base.map(id).unwrap_or_default().into();
        (wire.cluster_id, wire.time_ms) = (standby.primary, standby.time_ms);
        (wire.shard_count, wire.behind_ms_max) = (standby.shard_count, standby.behind_ms_max);
        (response.complete_ms, response.promoted) = (standby.complete_ms, done.finished);
    }
    Ok(response)
}

async fn follow_backup(
    service: &Service,
    request: v1::FollowBackupRequest,
) -> Result<v1::BeginRestoreResponse, Error> {
    let wire = request.backup.unwrap_or_default();
    let standby = Standby {
        primary: wire.cluster_id,
        time_ms: wire.time_ms,
        shard_count: wire.shard_count,
        base: (!wire.base_id.is_empty()).then(|| parse_backup_id(&wire.base_id)).transpose()?,
        behind_ms_max: wire.behind_ms_max,
        complete_ms: None,
    };
    let (backup, level) = (parse_backup_id(&wire.backup_id)?, request.feature_level);
    Ok(restore_response(service.session.follow_backup(backup, standby, level).await?))
}

async fn replace_range(
    service: &Service,
    request: v1::ReplaceRangeRequest,
    call: Call,
) -> Result<v1::RestorePartResponse, Error> {
    let v1::RestorePartRequest { backup_id, shard, part, rows, crc } =
        request.part.unwrap_or_default();
    let (backup, part) = (parse_backup_id(&backup_id)?, (ShardId(shard), part));
    let (range, rows) = ((request.after, request.last_key), rows.into_iter().map(row_from_wire));
    let (rows, is_encrypted) = ((rows.collect(), crc), is_encrypted(&call));
    let done = service.session.replace_range(backup, part, range, rows, is_encrypted).await?;
    Ok(v1::RestorePartResponse { parts: done.parts })
}

async fn complete_backup(
    service: &Service,
    request: v1::FinishRestoreRequest,
) -> Result<v1::FinishRestoreResponse, Error> {
    let parts = request.shards.iter().map(|one| (ShardId(one.shard), one.parts)).collect();
    service.session.complete_backup(parse_backup_id(&request.backup_id)?, parts).await?;
    Ok(v1::FinishRestoreResponse {})
}

async fn switch_primary(
    service: &Service,
    request: v1::SwitchPrimaryRequest,
) -> Result<v1::SwitchPrimaryResponse, Error> {
    let step = match v1::SwitchStep::try_from(request.step) {
        Ok(v1::SwitchStep::Fence) => SwitchStep::Fence,
        Ok(v1::SwitchStep::Accept) => SwitchStep::Accept,
        Ok(v1::SwitchStep::Refuse) => SwitchStep::Refuse,
        Ok(v1::SwitchStep::Lift) => SwitchStep::Lift,
        Ok(v1::SwitchStep::Finish) => SwitchStep::Finish,
        Ok(v1::SwitchStep::Unspecified) | Err(_) => {
            return Err(Error::invalid("step", request.step, "a SwitchStep"));
        }
    };
    let (primary, standby) = (request.primary_id, request.standby_id);
    service
        .session
        .switch_primary(step, Switch { number: request.number, primary, standby })
        .await?;
    Ok(v1::SwitchPrimaryResponse::default())
}

fn is_encrypted(call: &Call) -> bool {
    call.extensions.get::<PeerInfo>().is_some_and(PeerInfo::is_encrypted)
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
        fenced_ms: begun.fenced_ms,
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

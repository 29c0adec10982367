//! The methods of `kontiki.v1.Cluster` that move partitions between shards.

use kontiki_broker::Error;
use kontiki_broker::topics::moves::{MoveReport, MoveRequest, MoveState};
use kontiki_proto::latest as v1;
use kontiki_storage::id::ShardId;

use crate::Service;

pub(super) async fn move_partition(
    service: &Service,
    request: v1::MovePartitionRequest,
) -> Result<v1::MovePartitionResponse, Error> {
    let v1::MovePartitionRequest { topic, partition, shard, dry_run, .. } = request;
    let shard = (shard != 0).then_some(ShardId(shard));
    let request = MoveRequest { topic, partition, shard, dry_run };
    let mut response = v1::MovePartitionResponse::default();
    response.partition_move = service.session.move_partition(request).await?.map(to_wire);
    Ok(response)
}

pub(super) async fn list_partition_moves(
    service: &Service,
    request: v1::ListPartitionMovesRequest,
) -> Result<v1::ListPartitionMovesResponse, Error> {
    let moves = service.session.list_partition_moves(named(&request.topic)).await?;
    let mut response = v1::ListPartitionMovesResponse::default();
    response.moves = moves.into_iter().map(to_wire).collect();
    Ok(response)
}

pub(super) async fn cancel_partition_moves(
    service: &Service,
    request: v1::CancelPartitionMovesRequest,
) -> Result<v1::CancelPartitionMovesResponse, Error> {
    let v1::CancelPartitionMovesRequest { topic, partition, dry_run, .. } = request;
    let moves = service.session.cancel_partition_moves(named(&topic), partition, dry_run).await?;
    let mut response = v1::CancelPartitionMovesResponse::default();
    response.moves = moves.into_iter().map(to_wire).collect();
    Ok(response)
}

pub(super) async fn rebalance_partitions(
    service: &Service,
    request: v1::RebalancePartitionsRequest,
) -> Result<v1::RebalancePartitionsResponse, Error> {
    let result = service.session.rebalance_partitions(request.dry_run).await?;
    let mut response = v1::RebalancePartitionsResponse::default();
    response.moves = result.moves.into_iter().map(to_wire).collect();
    response.deferred_moves = u32::try_from(result.deferred).unwrap_or(u32::MAX);
    response.unavailable_shards = result.unavailable_shards.iter().map(|shard| shard.0).collect();
    response.full_shards = result.full_shards.iter().map(|shard| shard.0).collect();
    Ok(response)
}

fn named(topic: &str) -> Option<&str> {
    (!topic.is_empty()).then_some(topic)
}

fn to_wire(report: MoveReport) -> v1::PartitionMove {
    let mut wire = v1::PartitionMove::default();
    wire.canceled_by_operator = report.is_canceled_by_operator();
    let (state, cancel_reason) = match report.state {
        MoveState::Planned => (v1::PartitionMoveState::Planned, String::new()),
        MoveState::Running => (v1::PartitionMoveState::Running, String::new()),
        MoveState::Moved => (v1::PartitionMoveState::Moved, String::new()),
        MoveState::Canceled(reason) => (v1::PartitionMoveState::Canceled, reason),
    };
    (wire.state, wire.cancel_reason) = (state.into(), cancel_reason);
    (wire.topic, wire.partition, wire.is_queue) = (report.topic, report.partition, report.is_queue);
    (wire.from_shard, wire.to_shard) = (report.source.0, report.target.0);
    (wire.number, wire.started_ms) = (report.number, report.started_ms);
    (wire.size_bytes, wire.copied_bytes) = (report.size_bytes, report.copied_bytes);
    wire.finished = report.is_finished;
    wire
}

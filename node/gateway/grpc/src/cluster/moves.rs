//! The methods of `kontiki.v1.Cluster` that move partitions between shards.

use kontiki_broker::Error;
use kontiki_broker::topics::moves::{MoveReport, MoveRequest, MoveState};
use kontiki_proto::v1;
use kontiki_storage::id::ShardId;

use crate::Service;

pub(super) async fn move_partition(
    service: &Service,
    request: v1::MovePartitionRequest,
) -> Result<v1::MovePartitionResponse, Error> {
    let v1::MovePartitionRequest { topic, partition, shard, dry_run, .. } = request;
    let shard = (shard != 0).then_some(ShardId(shard));
    let request = MoveRequest { topic, partition, shard, dry_run };
    Ok(v1::MovePartitionResponse {
        partition_move: service.session.move_partition(request).await?.map(to_wire),
    })
}

pub(super) async fn list_partition_moves(
    service: &Service,
    request: v1::ListPartitionMovesRequest,
) -> Result<v1::ListPartitionMovesResponse, Error> {
    let moves = service.session.list_partition_moves(named(&request.topic)).await?;
    Ok(v1::ListPartitionMovesResponse { moves: moves.into_iter().map(to_wire).collect() })
}

pub(super) async fn cancel_partition_moves(
    service: &Service,
    request: v1::CancelPartitionMovesRequest,
) -> Result<v1::CancelPartitionMovesResponse, Error> {
    let v1::CancelPartitionMovesRequest { topic, partition, dry_run, .. } = request;
    let moves = service.session.cancel_partition_moves(named(&topic), partition, dry_run).await?;
    Ok(v1::CancelPartitionMovesResponse { moves: moves.into_iter().map(to_wire).collect() })
}

pub(super) async fn rebalance_partitions(
    service: &Service,
    request: v1::RebalancePartitionsRequest,
) -> Result<v1::RebalancePartitionsResponse, Error> {
    let result = service.session.rebalance_partitions(request.dry_run).await?;
    Ok(v1::RebalancePartitionsResponse {
        moves: result.moves.into_iter().map(to_wire).collect(),
        deferred_moves: u32::try_from(result.deferred).unwrap_or(u32::MAX),
        unavailable_shards: result.unavailable_shards.iter().map(|shard| shard.0).collect(),
        full_shards: result.full_shards.iter().map(|shard| shard.0).collect(),
    })
}

fn named(topic: &str) -> Option<&str> {
    (!topic.is_empty()).then_some(topic)
}

fn to_wire(report: MoveReport) -> v1::PartitionMove {
    let mut wire = v1::PartitionMove {
        canceled_by_operator: report.is_canceled_by_operator(),
        ..Default::default()
    };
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

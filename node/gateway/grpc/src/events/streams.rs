//! `DescribeStream`, `AlterStream` and `DeleteStream`.

use kontiki_broker::Error;
use kontiki_broker::events::request::LimitChanges;
use kontiki_proto::v1;

use super::wire::{condition_from_wire, description_to_wire, without_conflict};
use crate::Service;

pub(super) async fn describe_stream(
    service: &Service,
    request: v1::DescribeStreamRequest,
) -> Result<v1::DescribeStreamResponse, Error> {
    let row = service.session.describe_stream(&request.store, &request.stream).await?;
    Ok(v1::DescribeStreamResponse { stream: Some(description_to_wire(row)) })
}

pub(super) async fn alter_stream(
    service: &Service,
    request: v1::AlterStreamRequest,
) -> Result<v1::AlterStreamResponse, Error> {
    let v1::AlterStreamRequest { count_max, age_ms_max, truncate_before, .. } = request;
    let changes = LimitChanges { count_max, age_ms_max, truncate_before };
    service.session.alter_stream(&request.store, &request.stream, changes).await?;
    Ok(v1::AlterStreamResponse::default())
}

pub(super) async fn delete_stream(
    service: &Service,
    request: v1::DeleteStreamRequest,
) -> Result<v1::DeleteStreamResponse, Error> {
    let v1::DeleteStreamRequest { store, condition, tombstone, .. } = request;
    let absent = || Error::invalid("condition", "absent", "the stream to delete");
    let (stream, expected) = condition_from_wire(condition.ok_or_else(absent)?)?;
    let outcome = service.session.delete_stream(&store, &stream, expected, tombstone).await?;
    Ok(v1::DeleteStreamResponse { position: without_conflict(outcome)?.position })
}

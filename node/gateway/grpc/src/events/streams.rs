//! `DescribeStream`, `AlterStream` and `DeleteStream`.

use kontiki_broker::Error;
use kontiki_broker::events::request::LimitChanges;
use kontiki_proto::v1;

use super::wire::{condition_from_wire, description_to_wire, without_conflict};
use crate::Service;

impl Service {
    pub(super) async fn handle_describe_stream(
        &self,
        request: v1::DescribeStreamRequest,
    ) -> Result<v1::DescribeStreamResponse, Error> {
        let row = self.session.describe_stream(&request.store, &request.stream).await?;
        let mut response = v1::DescribeStreamResponse::default();
        response.stream = Some(description_to_wire(row));
        Ok(response)
    }

    pub(super) async fn handle_alter_stream(
        &self,
        request: v1::AlterStreamRequest,
    ) -> Result<v1::AlterStreamResponse, Error> {
        let v1::AlterStreamRequest { count_max, age_ms_max, truncate_before, .. } = request;
        let changes = LimitChanges { count_max, age_ms_max, truncate_before };
        self.session.alter_stream(&request.store, &request.stream, changes).await?;
        Ok(v1::AlterStreamResponse::default())
    }

    pub(super) async fn handle_delete_stream(
        &self,
        request: v1::DeleteStreamRequest,
    ) -> Result<v1::DeleteStreamResponse, Error> {
        let v1::DeleteStreamRequest { store, condition, tombstone, .. } = request;
        let absent = || Error::invalid("condition", "absent", "the stream to delete");
        let (stream, expected) = condition_from_wire(condition.ok_or_else(absent)?)?;
        let outcome = self.session.delete_stream(&store, &stream, expected, tombstone).await?;
        let mut response = v1::DeleteStreamResponse::default();
        response.position = without_conflict(outcome)?.position;
        Ok(response)
    }
}

//! `InitProducerId`: allocates the ID of an idempotent producer. Transactional IDs are rejected.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use kontiki_broker::access::Kind as ResourceKind;

use crate::api::{Api, RequestContext};
use crate::error::code;

pub(crate) struct InitProducerId;

impl Api for InitProducerId {
    const KEY: ApiKey = ApiKey::InitProducerId;
    /// The supported versions. Version 6 (two-phase commit) is not yet stable in Kafka.
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = InitProducerIdRequest;
    type Response = InitProducerIdResponse;

    async fn handle(
        call: RequestContext,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        let response = InitProducerIdResponse::default().with_throttle_time_ms(call.throttle_ms);
        let error_response = |error: ResponseError| {
            response.clone().with_error_code(error.code()).with_producer_id(ProducerId(-1))
        };
        if request.transactional_id.is_some() {
            return error_response(ResponseError::TransactionalIdAuthorizationFailed);
        }
        // As in Kafka, a non-transactional producer always gets a new ID.
        match call.session.init_producer(None).await {
            Ok((id, epoch)) => response
                .with_producer_id(ProducerId(id.cast_signed()))
                .with_producer_epoch(i16::try_from(epoch).unwrap_or(i16::MAX)),
            // Producers retry on this error code.
            Err(error) if error.is_retryable() => {
                error_response(ResponseError::CoordinatorNotAvailable)
            }
            Err(error) => error_response(code(&error, ResourceKind::Cluster)),
        }
    }
}

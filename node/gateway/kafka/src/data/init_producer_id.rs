//! `InitProducerId`: allocates the ID of an idempotent producer, or fences the earlier producers of
//! a transactional ID.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use kontiki_broker::access::Kind as ResourceKind;

use crate::api::{Api, RequestContext};
use crate::error::code;
use crate::transactions::{self, identity};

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
        let initialized = match &request.transactional_id {
            Some(name) => Box::pin(transactional(&call, name, &request)).await,
            None => idempotent(&call).await,
        };
        match initialized {
            Ok((id, epoch)) => {
                response.with_producer_id(ProducerId(id.cast_signed())).with_producer_epoch(epoch)
            }
            Err(error) => response.with_error_code(error.code()).with_producer_epoch(-1),
        }
    }
}

async fn idempotent(call: &RequestContext) -> Result<(u64, i16), ResponseError> {
    // As in Kafka, a non-transactional producer always gets a new ID.
    match call.session.init_producer(None).await {
        Ok((id, epoch)) => Ok((id, i16::try_from(epoch).unwrap_or(i16::MAX))),
        // Producers retry on this error code.
        Err(error) if error.is_retryable() => Err(ResponseError::CoordinatorNotAvailable),
        Err(error) => Err(code(&error, ResourceKind::Cluster)),
    }
}

async fn transactional(
    call: &RequestContext,
    name: &str,
    request: &InitProducerIdRequest,
) -> Result<(u64, i16), ResponseError> {
    // A producer that recovers from an error names its current identity (KIP-360).
    let current = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (id @ 0.., epoch @ 0..) => Some(identity(id, epoch)),
        _ => return Err(ResponseError::InvalidRequest),
    };
    let timeout_ms = request.transaction_timeout_ms.into();
    match call.session.init_transactions(name, current, timeout_ms).await {
        Ok(producer) => Ok((producer.id.0, producer.epoch.0)),
        Err(error) => Err(transactions::error::code(&error, ApiKey::InitProducerId, call.version)),
    }
}

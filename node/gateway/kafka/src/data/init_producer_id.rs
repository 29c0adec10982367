//! `InitProducerId`: the id of an idempotent producer. Transactions are refused.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use kontiki_broker::access::Kind as Thing;

use crate::api::{Api, Call};
use crate::error::code;

pub(crate) struct InitProducerId;

impl Api for InitProducerId {
    const KEY: ApiKey = ApiKey::InitProducerId;
    /// Version 6 is for transactions in two phases, which Kafka hasn't finished.
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = InitProducerIdRequest;
    type Answer = InitProducerIdResponse;

    async fn call(call: Call, request: InitProducerIdRequest) -> InitProducerIdResponse {
        let answer = InitProducerIdResponse::default().with_throttle_time_ms(call.throttle_ms);
        let refused = |error: ResponseError| {
            answer.clone().with_error_code(error.code()).with_producer_id(ProducerId(-1))
        };
        if request.transactional_id.is_some() {
            return refused(ResponseError::TransactionalIdAuthorizationFailed);
        }
        // As in Kafka, a producer without transactions gets a new id, whatever it had.
        match call.session.init_producer(None).await {
            Ok((id, epoch)) => answer
                .with_producer_id(ProducerId(id.cast_signed()))
                .with_producer_epoch(i16::try_from(epoch).unwrap_or(i16::MAX)),
            // Whoever has no id yet asks again.
            Err(error) if error.is_retryable() => refused(ResponseError::CoordinatorNotAvailable),
            Err(error) => refused(code(&error, Thing::Cluster)),
        }
    }
}

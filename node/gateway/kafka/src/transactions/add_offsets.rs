//! `AddOffsetsToTxn`: adds a group to a transaction, and begins one if none is open.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ApiKey};

use super::error::code_with_group;
use super::{connections, identity};
use crate::api::{Api, RequestContext};

pub(crate) struct AddOffsetsToTxn;

impl Api for AddOffsetsToTxn {
    const KEY: ApiKey = ApiKey::AddOffsetsToTxn;
    const VERSIONS: (i16, i16) = (0, 4);
    type Request = AddOffsetsToTxnRequest;
    type Response = AddOffsetsToTxnResponse;

    async fn handle(
        call: RequestContext,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        let (name, group) = (request.transactional_id.as_str(), request.group_id.as_str());
        let producer = identity(request.producer_id.0, request.producer_epoch);
        connections::record(&call, name, producer);
        let response = AddOffsetsToTxnResponse::default().with_throttle_time_ms(call.throttle_ms);
        match call.session.add_group_to_transaction(name, producer, group).await {
            Ok(()) => response,
            Err(error) => {
                response.with_error_code(code_with_group(&error, Self::KEY, &call, name).code())
            }
        }
    }
}

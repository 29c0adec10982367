//! `AddOffsetsToTxn`: always rejected.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ApiKey};

use super::unsupported_code;
use crate::api::{Api, RequestContext};

pub(crate) struct AddOffsetsToTxn;

impl Api for AddOffsetsToTxn {
    const KEY: ApiKey = ApiKey::AddOffsetsToTxn;
    const VERSIONS: (i16, i16) = (0, 4);
    type Request = AddOffsetsToTxnRequest;
    type Response = AddOffsetsToTxnResponse;

    async fn handle(call: RequestContext, _: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
        AddOffsetsToTxnResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_error_code(unsupported_code())
    }
}

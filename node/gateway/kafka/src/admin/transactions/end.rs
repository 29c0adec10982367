//! `EndTxn`: always rejected.

use kafka_protocol::messages::{ApiKey, EndTxnRequest, EndTxnResponse};

use super::unsupported_code;
use crate::api::{Api, RequestContext};

pub(crate) struct EndTxn;

impl Api for EndTxn {
    const KEY: ApiKey = ApiKey::EndTxn;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = EndTxnRequest;
    type Response = EndTxnResponse;

    async fn handle(call: RequestContext, _: EndTxnRequest) -> EndTxnResponse {
        EndTxnResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_error_code(unsupported_code())
    }
}

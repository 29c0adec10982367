//! `EndTxn`: always rejected.

use kafka_protocol::messages::{ApiKey, EndTxnRequest, EndTxnResponse};

use super::refused;
use crate::api::{Api, Call};

pub(crate) struct EndTxn;

impl Api for EndTxn {
    const KEY: ApiKey = ApiKey::EndTxn;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = EndTxnRequest;
    type Answer = EndTxnResponse;

    async fn call(call: Call, _: EndTxnRequest) -> EndTxnResponse {
        EndTxnResponse::default().with_throttle_time_ms(call.throttle_ms).with_error_code(refused())
    }
}

//! `Heartbeat`: keeps a member's session alive and signals when it must rejoin.

use kafka_protocol::messages::{ApiKey, HeartbeatRequest, HeartbeatResponse};
use kontiki_broker::groups::coordinator::{ClassicHeartbeat, CoordinatorRequest};

use super::error::code;
use super::optional_string;
use crate::api::{Api, RequestContext};

pub(crate) struct Heartbeat;

impl Api for Heartbeat {
    const KEY: ApiKey = ApiKey::Heartbeat;
    const VERSIONS: (i16, i16) = (0, 4);
    type Request = HeartbeatRequest;
    type Response = HeartbeatResponse;

    async fn handle(call: RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
        let beat = ClassicHeartbeat {
            member: request.member_id.to_string(),
            instance: optional_string(&request.group_instance_id),
            generation: request.generation_id.cast_unsigned(),
        };
        let result = call
            .session
            .group_request(
                &request.group_id.0,
                CoordinatorRequest::ClassicHeartbeat(beat),
                call.session.routing(),
            )
            .await;
        HeartbeatResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_error_code(result.map_or_else(|error| code(&error).code(), |_| 0))
    }
}

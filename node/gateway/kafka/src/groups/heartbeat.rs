//! `Heartbeat`: keeps a member's session alive and signals when it must rejoin.

use kafka_protocol::messages::{ApiKey, HeartbeatRequest, HeartbeatResponse};
use kontiki_broker::groups::coordinator::{Ask, Beat};

use super::error::code;
use super::owned;
use crate::api::{Api, Call};

pub(crate) struct Heartbeat;

impl Api for Heartbeat {
    const KEY: ApiKey = ApiKey::Heartbeat;
    const VERSIONS: (i16, i16) = (0, 4);
    type Request = HeartbeatRequest;
    type Answer = HeartbeatResponse;

    async fn call(call: Call, request: HeartbeatRequest) -> HeartbeatResponse {
        let beat = Beat {
            member: request.member_id.to_string(),
            instance: owned(&request.group_instance_id),
            generation: request.generation_id.cast_unsigned(),
        };
        let heard = call
            .session
            .ask_group(&request.group_id.0, Ask::Beat(beat), call.session.routing())
            .await;
        HeartbeatResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_error_code(heard.map_or_else(|error| code(&error).code(), |_| 0))
    }
}

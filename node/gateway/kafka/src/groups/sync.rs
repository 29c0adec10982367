//! `SyncGroup`: the group leader submits the assignments, and each member receives its own.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, SyncGroupRequest, SyncGroupResponse};
use kontiki_broker::groups::coordinator::{Answer, Ask, Assigned, Sync};

use super::error::code;
use super::{owned, text};
use crate::api::{Api, Call, Order};

pub(crate) struct SyncGroup;

impl Api for SyncGroup {
    const KEY: ApiKey = ApiKey::SyncGroup;
    const VERSIONS: (i16, i16) = (0, 5);
    const ORDER: Order = Order::AtOnce;
    type Request = SyncGroupRequest;
    type Answer = SyncGroupResponse;

    async fn call(call: Call, request: SyncGroupRequest) -> SyncGroupResponse {
        let answer = SyncGroupResponse::default().with_throttle_time_ms(call.throttle_ms);
        let assignments = request.assignments.into_iter().map(|one| Assigned {
            member: one.member_id.to_string(),
            assignment: one.assignment.into(),
        });
        let sync = Sync {
            member: request.member_id.to_string(),
            instance: owned(&request.group_instance_id),
            generation: request.generation_id.cast_unsigned(),
            protocol_type: owned(&request.protocol_type),
            protocol: owned(&request.protocol_name),
            assignments: assignments.collect(),
        };
        match call
            .session
            .ask_group(&request.group_id.0, Ask::Sync(sync), call.session.routing())
            .await
        {
            Ok(Answer::Synced(synced)) => answer
                .with_protocol_type(Some(text(synced.protocol_type)))
                .with_protocol_name(Some(text(synced.protocol)))
                .with_assignment(synced.assignment.into()),
            Ok(_) => answer.with_error_code(ResponseError::UnknownServerError.code()),
            Err(error) => answer.with_error_code(code(&error).code()),
        }
    }
}

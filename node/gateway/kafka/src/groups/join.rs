//! `JoinGroup`: membership in a group through the classic protocol.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{ApiKey, JoinGroupRequest, JoinGroupResponse};
use kontiki_broker::Code;
use kontiki_broker::groups::coordinator::{
    CoordinatorRequest, CoordinatorResponse, JoinRequest, JoinResponse, JoinedMember, Protocol,
};

use super::error::code;
use super::{member_info, text};
use crate::api::{Api, RequestContext};

/// Kafka's default `group.min.session.timeout.ms`. Nodes accept shorter sessions.
const KAFKA_SESSION_MS_MIN: i32 = 6_000;

pub(crate) struct JoinGroup;

impl Api for JoinGroup {
    const KEY: ApiKey = ApiKey::JoinGroup;
    const VERSIONS: (i16, i16) = (0, 9);
    type Request = JoinGroupRequest;
    type Response = JoinGroupResponse;

    async fn handle(call: RequestContext, request: JoinGroupRequest) -> JoinGroupResponse {
        let (version, member) = (call.version, request.member_id.clone());
        let response = JoinGroupResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_generation_id(-1)
            // The protocol name is not nullable before version 7.
            .with_protocol_name((version < 7).then(|| text("")))
            .with_member_id(member);
        let group = request.group_id.0.clone();
        // A join without protocols never succeeds. Kafka reports its session timeout first.
        let reports_session =
            request.protocols.is_empty() && request.session_timeout_ms < KAFKA_SESSION_MS_MIN;
        let join_request = CoordinatorRequest::Join(join(&call, request));
        match call.session.group_request(&group, join_request, call.session.routing()).await {
            Ok(CoordinatorResponse::Joined(joined)) => build_response(response, joined),
            Ok(CoordinatorResponse::MemberIdRequired(id)) => response
                .with_member_id(text(id))
                .with_error_code(ResponseError::MemberIdRequired.code()),
            Ok(_) => response.with_error_code(ResponseError::UnknownServerError.code()),
            Err(error) if reports_session && error.code == Code::GROUP_OTHER_PROTOCOL => {
                response.with_error_code(ResponseError::InvalidSessionTimeout.code())
            }
            Err(error) => response.with_error_code(code(&error).code()),
        }
    }
}

fn join(call: &RequestContext, request: JoinGroupRequest) -> JoinRequest {
    let ms = |ms: i32| u32::try_from(ms).unwrap_or(0);
    // Version 0 has no rebalance timeout, so the session timeout applies.
    let rebalance = if call.version == 0 { -1 } else { request.rebalance_timeout_ms };
    let rebalance = if rebalance < 0 { request.session_timeout_ms } else { rebalance };
    let protocols = request.protocols.into_iter().map(|protocol| Protocol {
        name: protocol.name.to_string(),
        metadata: protocol.metadata.into(),
    });
    JoinRequest {
        info: member_info(call, &request.group_instance_id),
        require_member_id: call.version >= 4,
        member: request.member_id.to_string(),
        session_ms: ms(request.session_timeout_ms),
        rebalance_ms: ms(rebalance),
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols.collect(),
        can_skip_assignment: call.version >= 9,
    }
}

fn build_response(response: JoinGroupResponse, joined: JoinResponse) -> JoinGroupResponse {
    let member = |peer: JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(text(peer.member))
            .with_group_instance_id(peer.instance.map(text))
            .with_metadata(peer.metadata.into())
    };
    response
        .with_generation_id(joined.generation.cast_signed())
        .with_protocol_type(Some(text(joined.protocol_type)))
        .with_protocol_name(Some(text(joined.protocol)))
        .with_leader(text(joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(text(joined.member))
        .with_members(joined.members.into_iter().map(member).collect())
}

//! `LeaveGroup`: removes one or more members from a group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{ApiKey, LeaveGroupRequest, LeaveGroupResponse};
use kontiki_broker::groups::coordinator::{
    CoordinatorRequest, CoordinatorResponse, GroupRejection, LeavingMember,
};

use super::error::code;
use super::optional_string;
use crate::api::{Api, RequestContext};

pub(crate) struct LeaveGroup;

impl Api for LeaveGroup {
    const KEY: ApiKey = ApiKey::LeaveGroup;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = LeaveGroupRequest;
    type Response = LeaveGroupResponse;

    async fn handle(call: RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let response = LeaveGroupResponse::default().with_throttle_time_ms(call.throttle_ms);
        let members = match call.version {
            // Up to version 2, the request removes only the member that sends it.
            ..=2 => vec![MemberIdentity::default().with_member_id(request.member_id)],
            3.. => request.members,
        };
        let leaver = |member: &MemberIdentity| LeavingMember {
            member: member.member_id.to_string(),
            instance: optional_string(&member.group_instance_id),
        };
        let leave_request = CoordinatorRequest::Leave(members.iter().map(leaver).collect());
        let outcomes = match call
            .session
            .group_request(&request.group_id.0, leave_request, call.session.routing())
            .await
        {
            Ok(CoordinatorResponse::Left(outcomes)) => outcomes,
            Ok(_) => return response.with_error_code(ResponseError::UnknownServerError.code()),
            Err(error) => return response.with_error_code(code(&error).code()),
        };
        let error_code = |rejection: Option<GroupRejection>| match rejection {
            None => 0,
            Some(GroupRejection::InstanceFenced) => ResponseError::FencedInstanceId.code(),
            Some(_) => ResponseError::UnknownMemberId.code(),
        };
        if call.version <= 2 {
            return response.with_error_code(outcomes.into_iter().next().map_or(0, error_code));
        }
        let members = members.into_iter().zip(outcomes).map(|(member, rejection)| {
            MemberResponse::default()
                .with_member_id(member.member_id)
                .with_group_instance_id(member.group_instance_id)
                .with_error_code(error_code(rejection))
        });
        response.with_members(members.collect())
    }
}

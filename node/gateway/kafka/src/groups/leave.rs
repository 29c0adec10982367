//! `LeaveGroup`: removes one or more members from a group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{ApiKey, LeaveGroupRequest, LeaveGroupResponse};
use kontiki_broker::groups::coordinator::{Answer, Ask, Leaver, Refusal};

use super::error::code;
use super::owned;
use crate::api::{Api, Call};

pub(crate) struct LeaveGroup;

impl Api for LeaveGroup {
    const KEY: ApiKey = ApiKey::LeaveGroup;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = LeaveGroupRequest;
    type Answer = LeaveGroupResponse;

    async fn call(call: Call, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let answer = LeaveGroupResponse::default().with_throttle_time_ms(call.throttle_ms);
        let members = match call.version {
            // Up to version 2, the request names only the client itself.
            ..=2 => vec![MemberIdentity::default().with_member_id(request.member_id)],
            3.. => request.members,
        };
        let leaver = |member: &MemberIdentity| Leaver {
            member: member.member_id.to_string(),
            instance: owned(&member.group_instance_id),
        };
        let ask = Ask::Leave(members.iter().map(leaver).collect());
        let left =
            match call.session.ask_group(&request.group_id.0, ask, call.session.routing()).await {
                Ok(Answer::Left(left)) => left,
                Ok(_) => return answer.with_error_code(ResponseError::UnknownServerError.code()),
                Err(error) => return answer.with_error_code(code(&error).code()),
            };
        let told = |refusal: Option<Refusal>| match refusal {
            None => 0,
            Some(Refusal::InstanceFenced) => ResponseError::FencedInstanceId.code(),
            Some(_) => ResponseError::UnknownMemberId.code(),
        };
        if call.version <= 2 {
            return answer.with_error_code(left.into_iter().next().map_or(0, told));
        }
        let members = members.into_iter().zip(left).map(|(member, refusal)| {
            MemberResponse::default()
                .with_member_id(member.member_id)
                .with_group_instance_id(member.group_instance_id)
                .with_error_code(told(refusal))
        });
        answer.with_members(members.collect())
    }
}

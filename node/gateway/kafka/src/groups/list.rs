//! `ListGroups`: the groups that this node coordinates. Clients query every node.

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{ApiKey, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::groups::coordinator::Kind;

use super::error::code;
use super::text;
use crate::api::{Api, Call};

/// Number of groups to read from the broker per call.
const PAGE: u32 = 1_000;

pub(crate) struct ListGroups;

impl Api for ListGroups {
    const KEY: ApiKey = ApiKey::ListGroups;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = ListGroupsRequest;
    type Answer = ListGroupsResponse;

    async fn call(call: Call, request: ListGroupsRequest) -> ListGroupsResponse {
        let answer = ListGroupsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let wanted = |filter: &[StrBytes], is: &str| {
            filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(is))
        };
        let (mut groups, mut after) = (Vec::new(), String::new());
        loop {
            let listed = match call.session.list_groups(&after, PAGE).await {
                Ok(listed) => listed,
                Err(error) => return answer.with_error_code(code(&error).code()),
            };
            for (name, head) in listed.groups {
                after.clone_from(&name);
                if !call.session.coordinates(&name) {
                    continue;
                }
                let state = if head.members == 0 { "Empty" } else { "Stable" };
                let kind = match head.kind {
                    Kind::Offsets | Kind::Classic => "classic",
                    Kind::Consumer => "consumer",
                };
                if !wanted(&request.states_filter, state) || !wanted(&request.types_filter, kind) {
                    continue;
                }
                let shown = ListedGroup::default()
                    .with_group_id(text(name).into())
                    .with_protocol_type(text(head.protocol));
                let shown =
                    if call.version >= 4 { shown.with_group_state(text(state)) } else { shown };
                groups.push(if call.version >= 5 {
                    shown.with_group_type(text(kind))
                } else {
                    shown
                });
            }
            if !listed.more {
                return answer.with_groups(groups);
            }
        }
    }
}

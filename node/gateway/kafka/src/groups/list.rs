//! `ListGroups`: the groups that this node coordinates. Clients query every node.

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{ApiKey, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::groups::coordinator::{GroupKind, GroupState};

use super::error::code;
use super::{UNNAMED, consumer_describe, describe, text};
use crate::api::{Api, RequestContext};

/// Number of groups to read from the broker per call.
const PAGE: u32 = 1_000;
/// The first version that reports and filters states.
const STATES_SINCE: i16 = 4;

pub(crate) struct ListGroups;

impl Api for ListGroups {
    const KEY: ApiKey = ApiKey::ListGroups;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = ListGroupsRequest;
    type Response = ListGroupsResponse;

    async fn handle(call: RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
        let response = ListGroupsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let matches_filter = |filter: &[StrBytes], is: &str| {
            filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(is))
        };
        let (mut groups, mut after) = (Vec::new(), String::new());
        loop {
            let listed = match call.session.list_groups(&after, PAGE).await {
                Ok(listed) => listed,
                Err(error) => return response.with_error_code(code(&error).code()),
            };
            for (name, head) in listed.groups {
                after.clone_from(&name);
                if !call.session.coordinates(&name) {
                    continue;
                }
                // Only the coordinator's memory shows a rebalance.
                let state = match (head.members, call.version) {
                    (0, _) | (_, ..STATES_SINCE) => GroupState::Empty,
                    _ => call.session.group_state(&name).await.unwrap_or(GroupState::Stable),
                };
                let (kind, state) = match head.kind {
                    GroupKind::Offsets | GroupKind::Classic => {
                        ("classic", describe::state_name(state))
                    }
                    GroupKind::Consumer => ("consumer", consumer_describe::state_name(state)),
                    GroupKind::Share => ("share", consumer_describe::state_name(state)),
                };
                if !matches_filter(&request.states_filter, state)
                    || !matches_filter(&request.types_filter, kind)
                {
                    continue;
                }
                let entry = ListedGroup::default()
                    .with_group_id(text(if name == UNNAMED { String::new() } else { name }).into())
                    .with_protocol_type(text(head.protocol));
                let entry = if call.version >= STATES_SINCE {
                    entry.with_group_state(text(state))
                } else {
                    entry
                };
                groups.push(if call.version >= 5 {
                    entry.with_group_type(text(kind))
                } else {
                    entry
                });
            }
            if !listed.more {
                return response.with_groups(groups);
            }
        }
    }
}

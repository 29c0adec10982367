//! The consumer group APIs, one file per API.
//!
//! A client finds its group's coordinator and connects to it. Other nodes respond with
//! `NOT_COORDINATOR`.

mod commit;
mod consumer_describe;
mod consumer_heartbeat;
mod delete;
mod delete_offsets;
mod describe;
mod error;
mod fetch_offsets;
mod find_coordinator;
mod heartbeat;
mod join;
mod leave;
mod list;
mod sync;

use kafka_protocol::protocol::StrBytes;

pub(crate) use self::commit::{committer, offset};
use crate::api::{ApiEntry, RequestContext};

/// The consumer group APIs.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<find_coordinator::FindCoordinator>(),
    ApiEntry::of::<join::JoinGroup>(),
    ApiEntry::of::<sync::SyncGroup>(),
    ApiEntry::of::<heartbeat::Heartbeat>(),
    ApiEntry::of::<leave::LeaveGroup>(),
    ApiEntry::of::<commit::OffsetCommit>(),
    ApiEntry::of::<fetch_offsets::OffsetFetch>(),
    ApiEntry::of::<describe::DescribeGroups>(),
    ApiEntry::of::<list::ListGroups>(),
    ApiEntry::of::<delete::DeleteGroups>(),
    ApiEntry::of::<delete_offsets::OffsetDelete>(),
    ApiEntry::of::<consumer_heartbeat::ConsumerGroupHeartbeat>(),
    ApiEntry::of::<consumer_describe::ConsumerGroupDescribe>(),
];

/// Converts text to the codec's string type.
pub(crate) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

/// Converts a nullable string of the codec.
pub(crate) fn optional_string(text: &Option<StrBytes>) -> Option<String> {
    text.as_ref().map(|text| text.to_string())
}

/// Returns a member's instance ID, client ID and host, for group descriptions.
fn member_info(
    call: &RequestContext,
    instance: &Option<StrBytes>,
) -> kontiki_broker::groups::coordinator::MemberInfo {
    kontiki_broker::groups::coordinator::MemberInfo {
        instance: optional_string(instance),
        client: optional_string(&call.client_id).unwrap_or_default(),
        host: call.peer_address.map(|from| from.ip().to_string()).unwrap_or_default(),
    }
}

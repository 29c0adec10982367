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

use crate::api::{Call, Row};

/// The consumer group APIs.
pub(crate) const APIS: &[Row] = &[
    Row::of::<find_coordinator::FindCoordinator>(),
    Row::of::<join::JoinGroup>(),
    Row::of::<sync::SyncGroup>(),
    Row::of::<heartbeat::Heartbeat>(),
    Row::of::<leave::LeaveGroup>(),
    Row::of::<commit::OffsetCommit>(),
    Row::of::<fetch_offsets::OffsetFetch>(),
    Row::of::<describe::DescribeGroups>(),
    Row::of::<list::ListGroups>(),
    Row::of::<delete::DeleteGroups>(),
    Row::of::<delete_offsets::OffsetDelete>(),
    Row::of::<consumer_heartbeat::ConsumerGroupHeartbeat>(),
    Row::of::<consumer_describe::ConsumerGroupDescribe>(),
];

/// Converts text to the codec's string type.
pub(crate) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn owned(text: &Option<StrBytes>) -> Option<String> {
    text.as_ref().map(|text| text.to_string())
}

/// Returns a member's instance ID, client ID and host, for group descriptions.
fn about(call: &Call, instance: &Option<StrBytes>) -> kontiki_broker::groups::coordinator::About {
    kontiki_broker::groups::coordinator::About {
        instance: owned(instance),
        client: owned(&call.client_id).unwrap_or_default(),
        host: call.from.map(|from| from.ip().to_string()).unwrap_or_default(),
    }
}

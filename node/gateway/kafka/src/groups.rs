//! The consumer group APIs, one file per API.
//!
//! A client finds its group's coordinator and connects to it. Other nodes respond with
//! `NOT_COORDINATOR`, but forward `OffsetCommit` and `OffsetFetch`.

mod commit;
mod consumer_describe;
mod consumer_heartbeat;
mod delete;
mod delete_offsets;
mod describe;
pub(crate) mod error;
mod fetch_offsets;
mod find_coordinator;
mod heartbeat;
mod join;
mod leave;
mod list;
mod sync;

use kafka_protocol::protocol::StrBytes;
use kontiki_broker::{Code, Error, Kind};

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

/// The name under which the group with the empty id is stored. Consumers that assign their own
/// partitions can commit offsets in it; members cannot join it.
const UNNAMED: &str = "(unnamed)";

/// Returns the stored name of a group, for the APIs that accept an empty id.
fn stored_name(id: &str) -> &str {
    if id.is_empty() { UNNAMED } else { id }
}

/// Refuses a request whose topic names would take too much memory once each is copied for each of
/// its partitions. An item is the length of a name and its number of partitions.
pub(crate) fn check_name_bytes(topics: impl Iterator<Item = (usize, usize)>) -> Result<(), Error> {
    const BYTES_MAX: usize = 32 << 20;
    let bytes: usize = topics.map(|(length, partitions)| length * partitions).sum();
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the topic names of all partitions have {bytes} bytes, more than {BYTES_MAX}: list fewer \
         partitions per request"
    );
    Err(Error::new(Kind::Invalid, Code::INVALID_FIELD, detail))
}

/// Converts text to the codec's string type.
pub(crate) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

/// Converts a nullable string of the codec.
pub(crate) fn optional_string(text: &Option<StrBytes>) -> Option<String> {
    text.as_ref().map(|text| text.to_string())
}

/// Returns a member's instance ID, client ID and host, for group descriptions.
pub(crate) fn member_info(
    call: &RequestContext,
    instance: &Option<StrBytes>,
) -> kontiki_broker::groups::coordinator::MemberInfo {
    kontiki_broker::groups::coordinator::MemberInfo {
        instance: optional_string(instance),
        client: optional_string(&call.client_id).unwrap_or_default(),
        host: call.peer_address.map(|from| from.ip().to_string()).unwrap_or_default(),
    }
}

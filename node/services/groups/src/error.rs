//! Client-facing errors for consumer groups.

use kontiki_base::{Code, Error, Kind};

use crate::coordinator::GroupRejection;

const NOT_ASSIGNED: &str = "a partition is not assigned to this member, or was reassigned after \
                            the given epoch: commit offsets only for assigned partitions";

const OTHER_PROTOCOL: &str = "the existing members use a different group protocol or assignment \
                              strategy: use the same one, or a different group";

/// Converts a coordinator's rejection into the error that the client receives.
pub(crate) fn rejection_error(group: &str, rejection: GroupRejection) -> Error {
    let (kind, code, reason) = match rejection {
        GroupRejection::UnknownMember => (
            Kind::NotFound,
            Code::GROUP_UNKNOWN_MEMBER,
            "unknown member (its session timed out, or it left): rejoin the group",
        ),
        GroupRejection::IllegalGeneration => (
            Kind::Conflict,
            Code::GROUP_OLD_GENERATION,
            "the generation is out of date: rejoin the group",
        ),
        GroupRejection::Rebalancing => (
            Kind::Conflict,
            Code::GROUP_REBALANCING,
            "a rebalance is in progress: rejoin the group",
        ),
        GroupRejection::InstanceFenced => (
            Kind::Fenced,
            Code::GROUP_INSTANCE_FENCED,
            "another client has taken over this instance id: stop this client, or use a different \
             instance id",
        ),
        GroupRejection::InstanceInUse => (
            Kind::Conflict,
            Code::GROUP_INSTANCE_IN_USE,
            "the instance id is in use by another client: stop that client, or use a different \
             instance id",
        ),
        GroupRejection::InconsistentProtocol => {
            (Kind::Conflict, Code::GROUP_OTHER_PROTOCOL, OTHER_PROTOCOL)
        }
        GroupRejection::InvalidSessionTimeout => (
            Kind::Invalid,
            Code::GROUP_SESSION_TIME,
            "session timeout is out of range: use a value between broker.groups.session_min_ms and \
             broker.groups.session_max_ms",
        ),
        GroupRejection::Full => (
            Kind::Throttled,
            Code::GROUP_FULL,
            "member limit reached (broker.groups.members_max): stop some members, or use a \
             different group",
        ),
        GroupRejection::EpochFenced => (
            Kind::Fenced,
            Code::GROUP_EPOCH_FENCED,
            "the member epoch is fenced: rejoin the group with epoch 0",
        ),
        GroupRejection::EpochStale => (
            Kind::Conflict,
            Code::GROUP_EPOCH_STALE,
            "the member epoch is stale: retry with the current epoch",
        ),
        GroupRejection::UnknownAssignor => {
            (Kind::Invalid, Code::GROUP_UNKNOWN_ASSIGNOR, "unknown assignor: use uniform or range")
        }
        GroupRejection::InvalidPattern => {
            (Kind::Invalid, Code::GROUP_INVALID_PATTERN, "invalid topic pattern: check its syntax")
        }
        GroupRejection::NotEmpty => {
            (Kind::Conflict, Code::GROUP_NOT_EMPTY, "the group has active members: stop them first")
        }
        GroupRejection::NotAssigned => (Kind::Conflict, Code::GROUP_NOT_ASSIGNED, NOT_ASSIGNED),
    };
    Error::new(kind, code, format!("group {group:.255}: {reason}"))
}

pub(crate) fn unknown_group(group: &str) -> Error {
    let detail = format!(
        "group {group:.255} does not exist: check the name, or start a consumer in this group"
    );
    Error::new(Kind::NotFound, Code::UNKNOWN_GROUP, detail)
}

pub(crate) fn subscribed_to(group: &str, topic: &str) -> Error {
    let detail = format!(
        "group {group:?} subscribes to topic {topic:?}: stop or unsubscribe its members before you \
         delete the topic's offsets"
    );
    Error::new(Kind::Conflict, Code::GROUP_SUBSCRIBED, detail)
}

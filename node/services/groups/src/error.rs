//! Client-facing errors for consumer groups.

use kontiki_coordinator::Refusal;
use kontiki_shards::{Code, Error, Kind, Node};
use kontiki_state::catalog::FeatureLevel;

/// Converts a coordinator's rejection into the error that the client receives.
pub(crate) fn refused(group: &str, refusal: Refusal) -> Error {
    let (kind, code, why) = match refusal {
        Refusal::UnknownMember => (
            Kind::NotFound,
            Code::GROUP_UNKNOWN_MEMBER,
            "unknown member (its session timed out, or it left): rejoin the group",
        ),
        Refusal::OldGeneration => (
            Kind::Conflict,
            Code::GROUP_OLD_GENERATION,
            "the generation is out of date: rejoin the group",
        ),
        Refusal::Rebalancing => (
            Kind::Conflict,
            Code::GROUP_REBALANCING,
            "a rebalance is in progress: rejoin the group",
        ),
        Refusal::InstanceFenced => (
            Kind::Fenced,
            Code::GROUP_INSTANCE_FENCED,
            "another client has taken over this instance id: stop this client, or use a different \
             instance id",
        ),
        Refusal::InstanceInUse => (
            Kind::Conflict,
            Code::GROUP_INSTANCE_IN_USE,
            "the instance id is in use by another client: stop that client, or use a different \
             instance id",
        ),
        Refusal::OtherProtocol => (
            Kind::Conflict,
            Code::GROUP_OTHER_PROTOCOL,
            "the existing members use a different group protocol or assignment strategy: use the \
             same one, or a different group",
        ),
        Refusal::SessionTime => (
            Kind::Invalid,
            Code::GROUP_SESSION_TIME,
            "session timeout is out of range: use a value between broker.groups.session_min_ms and \
             broker.groups.session_max_ms",
        ),
        Refusal::Full => (
            Kind::Throttled,
            Code::GROUP_FULL,
            "member limit reached (broker.groups.members_max): stop some members, or use a \
             different group",
        ),
        Refusal::EpochFenced => (
            Kind::Fenced,
            Code::GROUP_EPOCH_FENCED,
            "the member epoch is fenced: rejoin the group with epoch 0",
        ),
        Refusal::EpochStale => (
            Kind::Conflict,
            Code::GROUP_EPOCH_STALE,
            "the member epoch is stale: retry with the current epoch",
        ),
        Refusal::UnknownAssignor => {
            (Kind::Invalid, Code::GROUP_UNKNOWN_ASSIGNOR, "unknown assignor: use uniform or range")
        }
        Refusal::InvalidPattern => {
            (Kind::Invalid, Code::GROUP_INVALID_PATTERN, "invalid topic pattern: check its syntax")
        }
        Refusal::NotEmpty => {
            (Kind::Conflict, Code::GROUP_NOT_EMPTY, "the group has active members: stop them first")
        }
    };
    Error::new(kind, code, format!("group {group}: {why}"))
}

pub(crate) fn unknown_group(group: &str) -> Error {
    let detail =
        format!("group {group} does not exist: check the name, or start a consumer in this group");
    Error::new(Kind::NotFound, Code::UNKNOWN_GROUP, detail)
}

/// Fails if the cluster's feature level is too low for consumer groups.
pub(crate) fn level(node: &Node) -> Result<(), Error> {
    let (needed, current) = (FeatureLevel::GROUPS, node.feature_level());
    if current >= needed {
        return Ok(());
    }
    let detail = format!(
        "consumer groups require feature level {needed}, but the cluster is at {current}: upgrade \
         every node to this release, then run `kontiki cluster raise-feature-level`"
    );
    Err(Error::new(Kind::Conflict, Code::NOT_OFFERED, detail))
}

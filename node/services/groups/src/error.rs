//! Why a coordinator refuses something, in words.

use kontiki_coordinator::Refusal;
use kontiki_shards::{Code, Error, Kind, Node};
use kontiki_state::catalog::FeatureLevel;

/// A refusal, as a caller is told.
pub(crate) fn refused(group: &str, refusal: Refusal) -> Error {
    let (kind, code, why) = match refusal {
        Refusal::UnknownMember => (
            Kind::NotFound,
            Code::GROUP_UNKNOWN_MEMBER,
            "this member isn't one of it: it was silent for too long, or has left; join again",
        ),
        Refusal::OldGeneration => (
            Kind::Conflict,
            Code::GROUP_OLD_GENERATION,
            "it has another generation by now: join again",
        ),
        Refusal::Rebalancing => (
            Kind::Conflict,
            Code::GROUP_REBALANCING,
            "partitions are being shared out anew: join again",
        ),
        Refusal::InstanceFenced => (
            Kind::Fenced,
            Code::GROUP_INSTANCE_FENCED,
            "another client has taken over this instance: end this one, or give it another name",
        ),
        Refusal::InstanceInUse => (
            Kind::Conflict,
            Code::GROUP_INSTANCE_IN_USE,
            "another client has this instance: end it, or choose another name",
        ),
        Refusal::OtherProtocol => (
            Kind::Conflict,
            Code::GROUP_OTHER_PROTOCOL,
            "its members share partitions out in another way: use theirs, or another group",
        ),
        Refusal::SessionTime => (
            Kind::Invalid,
            Code::GROUP_SESSION_TIME,
            "the session is shorter than broker.groups.session_min_ms or longer than \
             broker.groups.session_max_ms: choose another one",
        ),
        Refusal::Full => (
            Kind::Throttled,
            Code::GROUP_FULL,
            "it has as many members as broker.groups.members_max permits: end some, or use another \
             group",
        ),
        Refusal::EpochFenced => (
            Kind::Fenced,
            Code::GROUP_EPOCH_FENCED,
            "the member was left behind: join again with epoch 0",
        ),
        Refusal::EpochStale => (
            Kind::Conflict,
            Code::GROUP_EPOCH_STALE,
            "the member has a newer epoch: ask with that one",
        ),
        Refusal::UnknownAssignor => (
            Kind::Invalid,
            Code::GROUP_UNKNOWN_ASSIGNOR,
            "there is no such assignor: use uniform or range",
        ),
        Refusal::InvalidPattern => (
            Kind::Invalid,
            Code::GROUP_INVALID_PATTERN,
            "the pattern of topics can't be understood: correct it",
        ),
        Refusal::NotEmpty => {
            (Kind::Conflict, Code::GROUP_NOT_EMPTY, "it has members: end them first")
        }
    };
    Error::new(kind, code, format!("group {group}: {why}"))
}

pub(crate) fn unknown_group(group: &str) -> Error {
    let detail = format!("group {group} does not exist: correct the name, or let a member join");
    Error::new(Kind::NotFound, Code::UNKNOWN_GROUP, detail)
}

/// Refuses where some nodes may not know of groups.
pub(crate) fn level(node: &Node) -> Result<(), Error> {
    let (needed, current) = (FeatureLevel::GROUPS, node.feature_level());
    if current >= needed {
        return Ok(());
    }
    let detail = format!(
        "consumer groups need feature level {needed}, and the cluster is at {current}: run this \
         release on every node, then `kontiki cluster raise-feature-level`"
    );
    Err(Error::new(Kind::Conflict, Code::NOT_OFFERED, detail))
}

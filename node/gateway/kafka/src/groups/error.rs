//! Maps group errors to Kafka error codes.

use kafka_protocol::ResponseError;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::{Code, Error, Kind};

use crate::error;

/// Returns the Kafka error code for a failed group operation.
pub(crate) fn code(failure: &Error) -> ResponseError {
    match (failure.code, failure.kind) {
        (Code::GROUP_UNKNOWN_MEMBER, _) => ResponseError::UnknownMemberId,
        (Code::GROUP_OLD_GENERATION, _) => ResponseError::IllegalGeneration,
        (Code::GROUP_REBALANCING, _) => ResponseError::RebalanceInProgress,
        (Code::GROUP_INSTANCE_FENCED, _) => ResponseError::FencedInstanceId,
        (Code::GROUP_INSTANCE_IN_USE, _) => ResponseError::UnreleasedInstanceId,
        (Code::GROUP_OTHER_PROTOCOL, _) => ResponseError::InconsistentGroupProtocol,
        (Code::GROUP_SESSION_TIME, _) => ResponseError::InvalidSessionTimeout,
        (Code::GROUP_FULL, _) => ResponseError::GroupMaxSizeReached,
        (Code::GROUP_EPOCH_FENCED, _) => ResponseError::FencedMemberEpoch,
        (Code::GROUP_EPOCH_STALE, _) => ResponseError::StaleMemberEpoch,
        (Code::GROUP_UNKNOWN_ASSIGNOR, _) => ResponseError::UnsupportedAssignor,
        (Code::GROUP_INVALID_PATTERN, _) => ResponseError::InvalidRegularExpression,
        (Code::GROUP_NOT_EMPTY, _) => ResponseError::NonEmptyGroup,
        (Code::UNKNOWN_GROUP, _) => ResponseError::GroupIdNotFound,
        (Code::OFFSET_METADATA, _) => ResponseError::OffsetMetadataTooLarge,
        (Code::INVALID_FIELD, _) => ResponseError::InvalidGroupId,
        (_, Kind::NotLeader) => ResponseError::NotCoordinator,
        (_, Kind::Unavailable) => ResponseError::CoordinatorNotAvailable,
        (_, _) => error::code(failure, ResourceKind::Group),
    }
}

/// Like [`code`], for a request that commits or fetches offsets. Only a heartbeat fences a member.
pub(super) fn offset_code(failure: &Error) -> ResponseError {
    if failure.code == Code::GROUP_EPOCH_FENCED {
        ResponseError::StaleMemberEpoch
    } else {
        code(failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_errors_map_to_coordinator_error_codes() {
        let kafka_code = |kind| code(&Error::new(kind, Code::NOT_LEADER, "")).code();
        assert_eq!(
            (kafka_code(Kind::NotLeader), kafka_code(Kind::Unavailable), kafka_code(Kind::Unknown)),
            (16, 15, 7)
        );
    }
}

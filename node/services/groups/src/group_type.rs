//! Keeps share groups and other groups apart. They have one namespace, and never change their type.

use kontiki_base::{Code, Error, Kind};

use crate::coordinator::CoordinatorRequest;
use crate::request::GroupOperation;

/// Whether the operation makes a group that does not exist yet a share group.
pub(crate) fn creates_share(operation: &GroupOperation) -> bool {
    if let GroupOperation::Coordinator(CoordinatorRequest::Heartbeat(heartbeat)) = operation {
        return heartbeat.is_share && heartbeat.epoch == 0;
    }
    *operation == GroupOperation::EnsureShare
}

/// Refuses an operation that is meant for the other type of group.
pub(crate) fn check(
    group: &str,
    operation: &GroupOperation,
    is_share: bool,
    is_new: bool,
) -> Result<(), Error> {
    use {CoordinatorRequest as Request, GroupOperation as Operation};
    let needs_share = match operation {
        Operation::Coordinator(Request::Describe | Request::CheckEmpty) | Operation::Delete => {
            return Ok(());
        }
        Operation::Coordinator(Request::Heartbeat(heartbeat)) => heartbeat.is_share,
        Operation::EnsureShare => true,
        Operation::Coordinator(_)
        | Operation::Commit { .. }
        | Operation::Committed(_)
        | Operation::DeleteOffsets(_)
        | Operation::List(_)
        | Operation::Validate { .. }
        | Operation::Stable(_)
        | Operation::DeleteUnsubscribed(_) => false,
    };
    // The member of a group that no longer exists is unknown, and joins again.
    if needs_share == is_share || is_new && !is_share {
        return Ok(());
    }
    let is = if is_share { "is" } else { "is not" };
    let detail = format!("group {group:.255} {is} a share group: use another name, or delete it");
    if matches!(operation, Operation::Coordinator(Request::Join(_))) {
        return Err(Error::new(Kind::Conflict, Code::GROUP_OTHER_PROTOCOL, detail));
    }
    Err(Error::new(Kind::NotFound, Code::UNKNOWN_GROUP, detail))
}

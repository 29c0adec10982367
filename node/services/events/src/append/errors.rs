//! The errors of appends: conditions that do not hold, and interruptions that a retry overcomes.

use kontiki_base::{Code, Error, Kind};

use crate::request::{Conflict, Expected, StreamRow, StreamStatus};

/// Number of conflicts that a message lists.
const LISTED_MAX: usize = 8;

/// Returns the error for a refused append, with the expected and actual values.
pub fn conflict_error(conflicts: &[Conflict]) -> Error {
    for conflict in conflicts {
        if let Conflict::Stream { stream, actual, .. } = conflict
            && actual.status == StreamStatus::Tombstoned
        {
            return tombstoned_error(stream);
        }
    }
    let mut listed: Vec<String> = conflicts.iter().take(LISTED_MAX).map(describe).collect();
    if conflicts.len() > LISTED_MAX {
        listed.push(format!("and {} more conflicts", conflicts.len() - LISTED_MAX));
    }
    let detail =
        format!("{}: nothing was written; read the current events and retry", listed.join("; "));
    Error::new(Kind::Conflict, Code::APPEND_CONFLICT, detail)
}

/// Returns the error for the use of a permanently deleted stream.
pub fn tombstoned_error(stream: &str) -> Error {
    let detail = format!("stream {stream:?} is permanently deleted: use another stream name");
    Error::new(Kind::Conflict, Code::STREAM_TOMBSTONED, detail)
}

/// Whether a change of the store's leader or shard, or of a stream's access rules, caused an error.
pub(super) fn is_interruption(error: &Error) -> bool {
    let codes =
        [Code::NOT_READY, Code::SHARD_FAILED, Code::OUTCOME_UNKNOWN, Code::PERMISSIONS_CHANGED];
    error.kind == Kind::NotLeader || error.is_moved() || codes.contains(&error.code)
}

/// Returns the error for an append that was not stored, and that the next appender can decide.
pub(super) fn interrupted() -> Error {
    let detail = "the append was not stored, because the store's leader is changing: retry";
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

pub(super) fn postponed() -> Error {
    let detail = "the append was not stored, because the store is busy with tag conditions: retry";
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

/// Returns the error for an append that must be checked against the access rules of its streams.
pub(super) fn unchecked() -> Error {
    let detail = "the append was not stored, because the $acl of a stream is changing: retry";
    Error::new(Kind::Unavailable, Code::PERMISSIONS_CHANGED, detail)
}

pub(super) fn is_unchecked<T>(result: &Result<T, Error>) -> bool {
    result.as_ref().is_err_and(|error| error.code == Code::PERMISSIONS_CHANGED)
}

/// Replaces the advice for producers in a timeout with that for appends.
pub(super) fn explain_unknown(error: &mut Error) {
    if error.code == Code::OUTCOME_UNKNOWN {
        "the store's leader did not confirm the append in time, so it may or may not be stored: \
         repeat it with the same event ids"
            .clone_into(&mut error.detail);
    }
}

fn describe(conflict: &Conflict) -> String {
    match conflict {
        Conflict::Stream { stream, expected, actual } => {
            let actual = actual_text(*expected, actual);
            format!("conflict on stream {stream:?}: expected {}, actual {actual}", text(*expected))
        }
        Conflict::Tags { after, position } => format!(
            "conflict on the tag condition: expected no matching event after position {after}, \
             actual one at position {position}"
        ),
    }
}

fn text(expected: Expected) -> String {
    match expected {
        Expected::Any => "any state".to_owned(),
        Expected::NoStream => "no stream".to_owned(),
        Expected::Exists => "an existing stream".to_owned(),
        Expected::Revision(revision) => format!("revision {revision}"),
        Expected::Count(count) => format!("event count {count}"),
    }
}

fn actual_text(expected: Expected, actual: &StreamRow) -> String {
    let state = match (expected, actual.count.checked_sub(1)) {
        (Expected::Count(_), _) => Expected::Count(actual.count),
        (_, Some(revision)) => Expected::Revision(revision),
        (_, None) => Expected::NoStream,
    };
    let suffix = if actual.status == StreamStatus::Deleted { " (deleted)" } else { "" };
    format!("{}{suffix}", text(state))
}

//! The `Delete` and `Tombstone` calls.

use kontiki_broker::Session;
use kontiki_broker::events::event::METADATA_PREFIX;
use kontiki_broker::events::request::{Append, AppendOutcome, Expected, StreamRow, StreamStatus};
use tonic::{Code, Status};

use super::target;
use crate::append::Mismatch;
use crate::error::{exception, status, stream_deleted, unsupported};
use crate::event::position;
use crate::persistent::parked::Parked;
use crate::wire::streams::{DeleteRequest, DeleteResponse};

pub(super) async fn serve(
    session: &Session,
    store: &str,
    request: DeleteRequest,
    is_permanent: bool,
) -> Result<DeleteResponse, Status> {
    let (stream, expected) = target::decode(request.target.as_ref())?;
    if let Some(parked) = Box::pin(Parked::find(session, store, &stream)).await.map_err(status)? {
        if is_permanent {
            return Err(unsupported("a tombstone on a parked stream", "soft-delete it"));
        }
        return Box::pin(delete_parked(&parked, stream, expected)).await;
    }
    // KurrentDB refuses to soft-delete a stream that never existed, whatever is expected.
    let accepts_missing = matches!(expected, Expected::Any | Expected::NoStream);
    if !is_permanent && accepts_missing && never_existed(session, store, &stream).await? {
        return Err(refusal(&Mismatch { stream, expected, actual: StreamRow::default() }));
    }
    match session.delete_stream(store, &stream, expected, is_permanent).await.map_err(status)? {
        AppendOutcome::Appended(appended) => {
            Ok(DeleteResponse { position: Some(position(appended.position)) })
        }
        AppendOutcome::Conflict(failed) => {
            Err(Mismatch::all(failed).first().map_or_else(|| stream_deleted(&stream), refusal))
        }
    }
}

async fn delete_parked(
    parked: &Parked<'_>,
    stream: String,
    expected: Expected,
) -> Result<DeleteResponse, Status> {
    parked.authorize_removal().map_err(status)?;
    let actual = parked.row().await.map_err(status)?;
    let holds = match expected {
        Expected::Any => actual.status != StreamStatus::NotFound,
        Expected::NoStream => actual.status == StreamStatus::Deleted,
        Expected::Exists => actual.status == StreamStatus::Exists,
        Expected::Revision(revision) => actual.count.checked_sub(1) == Some(revision),
        Expected::Count(count) => actual.count == count,
    };
    if !holds {
        return Err(refusal(&Mismatch { stream, expected, actual }));
    }
    parked.delete(actual.count).await.map_err(status)?;
    // The deletion is not an event of the store.
    Ok(DeleteResponse { position: Some(position(0)) })
}

/// Asks with an append without events, so that a deletion does not need the right to read.
async fn never_existed(session: &Session, store: &str, stream: &str) -> Result<bool, Status> {
    // Metadata alone makes a stream deletable.
    let names = [stream.to_owned(), format!("{METADATA_PREFIX}{stream}")];
    let conditions = names.map(|name| (name, Expected::Count(0))).into();
    let check = Append { conditions, ..Append::default() };
    let outcome = session.append_events(store, vec![check]).await.map_err(status)?.pop();
    Ok(matches!(outcome.transpose().map_err(status)?, Some(AppendOutcome::Appended(_))))
}

fn refusal(mismatch: &Mismatch) -> Status {
    let stream = &mismatch.stream;
    if mismatch.is_deleted() {
        return stream_deleted(stream);
    }
    let expected = mismatch.expected_number().to_string();
    let actual = mismatch.actual_number().to_string();
    // Clients parse this message with a regular expression.
    let message = format!(
        "Delete failed due to WrongExpectedVersion. Stream: {stream}, Expected version: \
         {expected}, Actual version: {actual}"
    );
    let trailers = [
        ("stream-name", stream.as_str()),
        ("expected-version", expected.as_str()),
        ("actual-version", actual.as_str()),
    ];
    exception(Code::FailedPrecondition, "wrong-expected-version", message, &trailers)
}

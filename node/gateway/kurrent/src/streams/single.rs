//! The `Append` call: one append, with each event in its own request.

use kontiki_broker::Session;
use kontiki_broker::events::request::{Appended, Expected};
use tonic::{Code, Status, Streaming};

use super::target;
use crate::append::{self, Builder, Failure, Mismatch};
use crate::error::{exception, missing, stream_deleted};
use crate::gateway::Gateway;
use crate::wire::Empty;
use crate::wire::streams::append_request::Content;
use crate::wire::streams::{
    AppendConflict, AppendRequest, AppendResponse, append_conflict, append_response,
};

pub(super) async fn serve(
    session: &Session,
    gateway: &Gateway,
    mut requests: Streaming<AppendRequest>,
) -> Result<AppendResponse, Status> {
    let Some(AppendRequest { content: Some(Content::Target(first)) }) = requests.message().await?
    else {
        return Err(missing("stream"));
    };
    let (stream, expected) = target::decode(Some(&first))?;
    let outcome = receive_and_append(session, gateway, (&stream, expected), requests).await;
    let result = match outcome {
        Ok(appended) => {
            let success = target::succeeded(session, &gateway.store, &stream, &appended).await?;
            append_response::Result::Success(success)
        }
        Err(Failure::Conflict(failed)) => match failed.first() {
            Some(mismatch) if !failed.iter().any(Mismatch::is_deleted) => {
                append_response::Result::Conflict(conflict(mismatch))
            }
            Some(_) | None => return Err(stream_deleted(&stream)),
        },
        Err(Failure::TooLarge { message, bytes_max, .. }) => {
            let (name, limit) = ("maximum-append-size-exceeded", bytes_max.to_string());
            let trailers = [("maximum-append-size", limit.as_str())];
            return Err(exception(Code::InvalidArgument, name, message, &trailers));
        }
        Err(Failure::Other(status)) => return Err(status),
    };
    Ok(AppendResponse { result: Some(result) })
}

async fn receive_and_append(
    session: &Session,
    gateway: &Gateway,
    (stream, expected): (&str, Expected),
    mut requests: Streaming<AppendRequest>,
) -> Result<Appended, Failure> {
    let mut builder = Builder::new(gateway.limits.message_bytes_max);
    builder.require(stream.to_owned(), expected);
    while let Some(request) = requests.message().await? {
        let Some(Content::Event(event)) = request.content else {
            return Err(missing("event").into());
        };
        builder.push(target::new_event(stream, event)?)?;
    }
    append::one(session, &gateway.store, builder.finish()).await
}

fn conflict(mismatch: &Mismatch) -> AppendConflict {
    use append_conflict::{Actual, Expected as Wanted};
    let actual =
        mismatch.last_revision().map_or(Actual::ActualNoStream(Empty {}), Actual::ActualRevision);
    let expected = match mismatch.expected {
        Expected::Revision(revision) => Wanted::Revision(revision),
        Expected::NoStream => Wanted::NoStream(Empty {}),
        Expected::Exists => Wanted::Exists(Empty {}),
        Expected::Any | Expected::Count(_) => Wanted::Any(Empty {}),
    };
    AppendConflict { actual: Some(actual), expected: Some(expected) }
}

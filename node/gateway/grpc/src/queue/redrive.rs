//! gRPC calls for redrives (background moves of a queue's messages to other queues): start, stream
//! progress, list, describe and cancel.

use std::collections::BTreeMap;

use kontiki_broker::queues::{
    Language, Progress, Redrive, RedriveHandle, Status as TaskStatus, Task,
};
use kontiki_broker::{Code, Error, Kind};
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::call::{Call, Responses};
use crate::{Service, fields};

/// Maximum number of progress messages buffered for the client.
const PROGRESS_MAX: usize = 4;

type ProgressSender = mpsc::Sender<Result<v1::RedriveProgress, Status>>;

pub(super) async fn redrive(
    service: &Service,
    request: v1::RedriveRequest,
    _: Call,
) -> Result<Responses<v1::RedriveProgress>, Error> {
    let redriving = service.session.redrive(parse_request(request)?).await?;
    let (responses, receiver) = mpsc::channel(PROGRESS_MAX);
    tokio::spawn(stream_progress(service.clone(), redriving, responses));
    Ok(ReceiverStream::new(receiver))
}

pub(super) async fn start_redrive(
    service: &Service,
    request: v1::RedriveRequest,
) -> Result<v1::StartRedriveResponse, Error> {
    let redrive = parse_request(request)?;
    let redrive = service.session.start_redrive(redrive).await?;
    Ok(v1::StartRedriveResponse { redrive })
}

pub(super) async fn list_redrives(
    service: &Service,
    request: v1::ListRedrivesRequest,
) -> Result<v1::ListRedrivesResponse, Error> {
    fields::non_empty("queue", &request.queue)?;
    let tasks = service.session.redrives(&request.queue).await?;
    Ok(v1::ListRedrivesResponse { redrives: tasks.into_iter().map(task_to_wire).collect() })
}

pub(super) async fn describe_redrive(
    service: &Service,
    request: v1::DescribeRedriveRequest,
) -> Result<v1::DescribeRedriveResponse, Error> {
    let v1::DescribeRedriveRequest { queue, redrive } = request;
    fields::non_empty("queue", &queue)?;
    let task = service.session.describe_redrive(&queue, redrive).await?;
    Ok(v1::DescribeRedriveResponse { redrive: Some(task_to_wire(task)) })
}

pub(super) async fn cancel_redrive(
    service: &Service,
    request: v1::CancelRedriveRequest,
) -> Result<v1::CancelRedriveResponse, Error> {
    let v1::CancelRedriveRequest { queue, redrive } = request;
    fields::non_empty("queue", &queue)?;
    let state = service.session.cancel_redrive(&queue, redrive).await?;
    Ok(v1::CancelRedriveResponse { status: status_to_wire(state).into() })
}

/// Streams the progress of a redrive (a move of messages between queues) to the client. Cancels the
/// redrive if the client disconnects.
async fn stream_progress(
    service: Service,
    mut redriving: RedriveHandle,
    responses: ProgressSender,
) {
    let number = redriving.number();
    loop {
        let stepped = tokio::select! {
            stepped = redriving.step() => stepped,
            () = responses.closed() => {
                if let Err(error) = redriving.cancel().await {
                    tracing::warn!(redrive = number, %error, "failed to cancel redrive");
                }
                return;
            }
            () = service.session.client().changed() => {
                let detail = format!(
                    "credentials are no longer valid or permissions have changed; redrive {number} \
                     is still running"
                );
                Err(Error::new(Kind::Unavailable, Code::PERMISSIONS_CHANGED, detail))
            }
            () = service.session.stopped() => {
                let detail = format!(
                    "this node is stopping; redrive {number} is still running: check its progress \
                     through another node"
                );
                Err(Error::new(Kind::Unavailable, Code::STOPPING, detail))
            }
        };
        let (response, done) = match stepped {
            Ok((progress, done)) => (Ok(progress_to_wire(number, progress, done)), done),
            Err(error) => (Err(service.status(error)), true),
        };
        // If the client has disconnected, the next loop iteration detects it.
        let _ = responses.send(response).await;
        if done {
            return;
        }
    }
}

fn parse_request(request: v1::RedriveRequest) -> Result<Redrive, Error> {
    let v1::RedriveRequest { queue, target, filter, filter_kind, dry_run, .. } = request;
    let v1::RedriveRequest { messages_per_second, max_messages, .. } = request;
    let v1::RedriveRequest { set_headers, remove_headers, .. } = request;
    fields::non_empty("queue", &queue)?;
    let filter_kind = parse_filter_kind(filter_kind)?;
    // Sort the headers by name, so that equal requests produce identical Raft commands.
    let set_headers: BTreeMap<_, _> = set_headers.into_iter().collect();
    Ok(Redrive {
        queue,
        target,
        filter,
        filter_kind: Some(filter_kind),
        per_second: messages_per_second,
        max: max_messages,
        dry_run,
        set_headers: set_headers.into_iter().collect(),
        remove_headers,
        before: None,
        only_available: false,
    })
}

pub(crate) fn parse_filter_kind(filter_kind: i32) -> Result<Language, Error> {
    let name = |kind: &v1::RedriveFilterKind| kind.as_str_name();
    Ok(match fields::parse_enum("filter_kind", filter_kind, name)? {
        v1::RedriveFilterKind::Cel => Language::Cel,
        v1::RedriveFilterKind::SnsAttributes => Language::PolicyOnHeaders,
        v1::RedriveFilterKind::SnsBody => Language::PolicyOnBody,
    })
}

fn progress_to_wire(redrive: u64, progress: Progress, done: bool) -> v1::RedriveProgress {
    let Progress { examined, moved, stranded, filter_errors } = progress;
    v1::RedriveProgress { examined, moved, stranded, filter_errors, done, redrive }
}

fn task_to_wire(task: Task) -> v1::RedriveTask {
    let done = match task.status {
        TaskStatus::Running | TaskStatus::Cancelling => false,
        TaskStatus::Completed | TaskStatus::Cancelled | TaskStatus::Failed => true,
    };
    v1::RedriveTask {
        redrive: task.number,
        status: status_to_wire(task.status).into(),
        progress: Some(progress_to_wire(task.number, task.progress, done)),
        target: task.target.unwrap_or_default(),
        dry_run: task.dry_run,
        started_ms: task.started_ms,
        changed_ms: task.changed_ms,
        failure: task.failure.unwrap_or_default(),
    }
}

fn status_to_wire(state: TaskStatus) -> v1::RedriveStatus {
    match state {
        TaskStatus::Running => v1::RedriveStatus::Running,
        TaskStatus::Completed => v1::RedriveStatus::Completed,
        TaskStatus::Cancelling => v1::RedriveStatus::Cancelling,
        TaskStatus::Cancelled => v1::RedriveStatus::Cancelled,
        TaskStatus::Failed => v1::RedriveStatus::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_filter_kind_is_rejected() {
        let request = v1::RedriveRequest { queue: "dead".to_owned(), ..Default::default() };
        let redrive = parse_request(request.clone()).expect("only the queue is required");
        assert_eq!(redrive.filter_kind, Some(Language::Cel));
        let error = parse_request(v1::RedriveRequest { filter_kind: 7, ..request }).expect_err("7");
        assert!(error.detail.contains("REDRIVE_FILTER_KIND_SNS_BODY (2)"), "{error}");
    }
}

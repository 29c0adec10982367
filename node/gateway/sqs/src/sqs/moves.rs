//! Message move tasks, which redrive messages from a dead-letter queue.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use kontiki_broker::Kind;
use kontiki_broker::access::policy::{Effect, Sqs};
use kontiki_broker::queues::{Redrive, Status, Task};
use serde_json::{Value, json};
use uuid::Uuid;

use super::lists::QueueFilter;
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::wire::json::parse_document;
use crate::wire::{Member, Writer};

const RESULTS: Member = Member::new("Results", "ListMessageMoveTasksResultEntry");
const RATE: &str = "MaxNumberOfMessagesPerSecond";
const RATE_MAX: u32 = 500;
/// Number of queues to read per call.
const PAGE: u32 = 200;

pub(super) async fn start(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let arn = call.input.required("SourceArn")?;
    let source = queue_by_arn(call, "SourceArn", arn, Sqs::StartMessageMoveTask)?;
    let per_second = call.input.number(RATE, 1..=RATE_MAX)?.unwrap_or(0);
    let source_queues = QueueFilter { prefix: "", dead_letter: Some(&source.info.name) };
    if source_queues.names(&call.gateway.catalog, String::new(), 1)?.is_empty() {
        return Err(Fault::invalid("Source queue must be configured as a Dead Letter Queue."));
    }
    let mut target = String::new();
    if let Some(arn) = call.input.text("DestinationArn")?.filter(|arn| !arn.is_empty()) {
        let destination = queue_by_arn(call, "DestinationArn", arn, Sqs::SendMessage)?.info;
        if destination.settings.fifo != source.info.settings.fifo {
            return Err(Fault::invalid("Source and destination must be queues of the same type."));
        }
        target = destination.name;
    }
    let mut redrive = Redrive {
        queue: source.info.name.clone(),
        target,
        per_second,
        remove_headers: Redrive::SQS_REMOVED_HEADERS.map(str::to_owned).to_vec(),
        only_available: true,
        ..Redrive::default()
    };
    if redrive.target.is_empty() {
        Box::pin(check_origins(call, &mut redrive)).await?;
    }
    let number = match source.session.start_redrive(redrive).await {
        Err(error) if error.kind == Kind::Conflict => {
            return Err(Fault::invalid(
                "There is already a task running. Only one active task is allowed for a source \
                 queue arn at a given time.",
            ));
        }
        started => started?,
    };
    out.unescaped("TaskHandle", task_handle(arn, number));
    Ok(())
}

pub(super) async fn list(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let arn = call.input.required("SourceArn")?;
    let source = queue_by_arn(call, "SourceArn", arn, Sqs::ListMessageMoveTasks)?;
    let max = call.input.number("MaxResults", 1..=10)?.unwrap_or(1) as usize;
    let tasks = source.session.redrives(&source.info.name).await?;
    let tasks = tasks.iter().filter(|task| !task.dry_run).take(max);
    out.list(RESULTS, tasks, |out, task| write_task(call, arn, task, out));
    Ok(())
}

pub(super) async fn cancel(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let handle = call.input.required("TaskHandle")?;
    let invalid = || Fault::invalid("Value for parameter TaskHandle is invalid.");
    let (arn, number) = parse_handle(handle).ok_or_else(invalid)?;
    let AuthorizedQueue { info, session } =
        queue_by_arn(call, "SourceArn", &arn, Sqs::CancelMessageMoveTask)?;
    let tasks = session.redrives(&info.name).await?;
    let task = tasks.iter().find(|task| Some(task.number) == number);
    let task = task.ok_or_else(|| Code::ResourceNotFoundException.with("Task does not exist."))?;
    let number = task.number;
    if task.status != Status::Running {
        return Err(Fault::invalid("Only active tasks can be cancelled."));
    }
    session.cancel_redrive(&info.name, number).await?;
    let task = session.describe_redrive(&info.name, number).await?;
    out.literal("ApproximateNumberOfMessagesMoved", task.progress.moved);
    Ok(())
}

/// Fails if a redrive would return a message to a queue whose SQS policy denies the caller
/// `SendMessage`. The broker leaves the policies to this gateway in its sessions.
async fn check_origins(call: &RequestContext<'_>, redrive: &mut Redrive) -> Result<(), Fault> {
    let denying = denying_queues(call)?;
    // If no queue's policy denies the caller, there is no need to scan the messages for their
    // original queues.
    if denying.is_empty() {
        return Ok(());
    }
    let Some(origins) = call.gateway.catalog.redrive_origins(redrive).await? else {
        call.session.audit_denial(call.action.name(), "queue", &redrive.queue);
        return Err(Code::AccessDenied.with(format!(
            "Cannot return more than {} messages to their source queues while a queue policy \
             denies you sqs:SendMessage. Specify a DestinationArn.",
            Redrive::ORIGINS_MESSAGES_MAX
        )));
    };
    for origin in origins.intersection(&denying) {
        // The audit entry is then the same as for an explicit destination.
        call.queue_named(origin, Sqs::SendMessage, None)
            .map_err(|fault| call.redact_denial(&[origin.as_str()], fault))?;
    }
    Ok(())
}

/// Returns the names of the queues whose policy denies the caller `SendMessage`.
fn denying_queues(call: &RequestContext<'_>) -> Result<BTreeSet<String>, Fault> {
    let (mut names, mut after) = (BTreeSet::new(), String::new());
    loop {
        let page = call.gateway.catalog.queue_infos("", &after, PAGE)?;
        let Some(last) = page.last() else { return Ok(names) };
        after.clone_from(&last.name);
        for info in page {
            if call.policy_effect(&info, Sqs::SendMessage, None) == Some(Effect::Deny) {
                names.insert(info.name);
            }
        }
    }
}

fn queue_by_arn<'a>(
    call: &RequestContext<'a>,
    parameter: &str,
    arn: &str,
    action: Sqs,
) -> Result<AuthorizedQueue<'a>, Fault> {
    let found = match call.options().name_in_arn("sqs", arn) {
        Ok(name) => call.queue_named(name, action, None),
        // A well-formed ARN names a queue of another account.
        Err(_) if matches!(arn.split(':').collect::<Vec<_>>()[..], ["arn", _, "sqs", _, _, _]) => {
            Err(Fault::queue_does_not_exist())
        }
        Err(reason) => Err(Fault::invalid_value(parameter, arn, reason)),
    };
    match found {
        Err(fault) if fault.code == Code::QueueDoesNotExist => Err(Code::ResourceNotFoundException
            .with(format!(
                "The resource that you specified for the {parameter} parameter doesn't exist."
            ))),
        found => found,
    }
}

fn write_task(call: &RequestContext<'_>, arn: &str, task: &Task, out: &mut Writer) {
    let (status, failure) = match task.status {
        Status::Running => ("RUNNING", task.failure.as_deref()),
        Status::Cancelling => ("CANCELLING", None),
        Status::Cancelled => ("CANCELLED", None),
        Status::Failed if task.is_partial => ("FAILED", Some("CouldNotDetermineMessageSource")),
        Status::Completed => ("COMPLETED", None),
        Status::Failed => ("FAILED", task.failure.as_deref()),
    };
    out.text("Status", status);
    out.text("SourceArn", arn);
    out.literal("ApproximateNumberOfMessagesMoved", task.progress.moved);
    out.literal("ApproximateNumberOfMessagesToMove", task.total);
    out.literal("StartedTimestamp", task.started_ms);
    if task.status == Status::Running {
        out.unescaped("TaskHandle", task_handle(arn, task.number));
    }
    if let Some(target) = &task.target {
        out.text("DestinationArn", &call.options().arn("sqs", target));
    }
    if task.per_second > 0 {
        out.literal(RATE, task.per_second);
    }
    if let Some(failure) = failure {
        out.text("FailureReason", failure);
    }
}

/// Formats a handle as SQS does, with a UUID as the task ID.
fn task_handle(arn: &str, number: u64) -> String {
    let id = Uuid::from_u128(number.into()).to_string();
    BASE64.encode(json!({"taskId": id, "sourceArn": arn}).to_string())
}

/// Returns the source ARN and the redrive's number, which is `None` if no redrive can have the ID.
fn parse_handle(handle: &str) -> Option<(String, Option<u64>)> {
    let fields = parse_document(str::from_utf8(&BASE64.decode(handle).ok()?).ok()?).ok()?;
    let field = |name| fields.get(name).and_then(Value::as_str);
    let number = u64::try_from(Uuid::try_parse(field("taskId")?).ok()?.as_u128()).ok();
    Some((field("sourceArn")?.to_owned(), number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_id_is_a_uuid() {
        let number = |id: &str| {
            let handle = BASE64.encode(json!({"taskId": id, "sourceArn": "a"}).to_string());
            parse_handle(&handle).map(|(_, number)| number)
        };
        assert_eq!(parse_handle(&task_handle("a", 17)), Some(("a".to_owned(), Some(17))));
        assert_eq!(number("00000000-0000-0000-0000-000000000011"), Some(Some(17)));
        assert_eq!(number("10000000-0000-0000-0000-000000000011"), Some(None));
        assert_eq!(number("x"), None);
    }
}

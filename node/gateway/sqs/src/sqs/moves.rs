//! Message move tasks: the redrives of a dead-letter queue.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use kontiki_broker::Kind;
use kontiki_broker::queues::{Redrive, Status, Task};
use serde_json::{Value, json};

use super::lists::Search;
use crate::action::Sqs;
use crate::call::{Call, Queue};
use crate::fault::{Code, Fault};
use crate::wire::json::document;
use crate::wire::{Member, Writer};

const RESULTS: Member = Member::new("Results", "ListMessageMoveTasksResultEntry");
const RATE: &str = "MaxNumberOfMessagesPerSecond";
const RATE_MAX: u32 = 500;
/// A moved message is a new one: if it fails again, these must tell of its new life.
const FORGOTTEN: [&str; 3] =
    ["kontiki.dlq.original-id", "kontiki.dlq.original-queue", "kontiki.dlq.original-sent-at"];

pub(super) async fn start(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let arn = call.input.required("SourceArn")?;
    let source = queue(call, "SourceArn", arn, Sqs::StartMessageMoveTask)?;
    let per_second = call.input.number(RATE, 1..=RATE_MAX)?.unwrap_or(0);
    let users = Search { prefix: "", dead_letter: Some(&source.info.name) };
    if users.names(&call.gateway.catalog, String::new(), 1)?.is_empty() {
        return Err(Fault::invalid("Source queue must be configured as a Dead Letter Queue."));
    }
    let mut target = String::new();
    if let Some(arn) = call.input.text("DestinationArn")?.filter(|arn| !arn.is_empty()) {
        let destination = queue(call, "DestinationArn", arn, Sqs::SendMessage)?.info;
        if destination.settings.fifo != source.info.settings.fifo {
            return Err(Fault::invalid("Source and destination must be queues of the same type."));
        }
        target = destination.name;
    }
    let redrive = Redrive {
        queue: source.info.name.clone(),
        target,
        per_second,
        remove_headers: FORGOTTEN.map(str::to_owned).to_vec(),
        ..Redrive::default()
    };
    let number = match source.session.start_redrive(redrive).await {
        Err(error) if error.kind == Kind::Conflict => {
            return Err(Fault::invalid(
                "There is already a task running. Only one active task is allowed for a source \
                 queue arn at a given time.",
            ));
        }
        started => started?,
    };
    out.plain("TaskHandle", handle(arn, number));
    Ok(())
}

pub(super) async fn list(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let arn = call.input.required("SourceArn")?;
    let source = queue(call, "SourceArn", arn, Sqs::ListMessageMoveTasks)?;
    let max = call.input.number("MaxResults", 1..=10)?.unwrap_or(1) as usize;
    let tasks = source.session.redrives(&source.info.name).await?;
    let tasks = tasks.iter().filter(|task| !task.dry_run).take(max);
    out.list(RESULTS, tasks, |out, task| write(call, arn, task, out));
    Ok(())
}

pub(super) async fn cancel(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let handle = call.input.required("TaskHandle")?;
    let wrong = || Fault::value("TaskHandle", handle, "It is not the handle of a task");
    let (arn, number) = parse_handle(handle).ok_or_else(wrong)?;
    let Queue { info, session } = queue(call, "SourceArn", &arn, Sqs::CancelMessageMoveTask)?;
    if session.describe_redrive(&info.name, number).await?.status != Status::Running {
        return Err(Fault::invalid("Only active tasks can be cancelled."));
    }
    session.cancel_redrive(&info.name, number).await?;
    let task = session.describe_redrive(&info.name, number).await?;
    out.literal("ApproximateNumberOfMessagesMoved", task.progress.moved);
    Ok(())
}

fn queue<'a>(call: &Call<'a>, parameter: &str, arn: &str, action: Sqs) -> Result<Queue<'a>, Fault> {
    let name = call.options().name_in_arn("sqs", arn);
    let name = name.map_err(|why| Fault::value(parameter, arn, why))?;
    match call.queue_named(name, action, None) {
        Err(fault) if fault.code == Code::QueueDoesNotExist => Err(Code::ResourceNotFoundException
            .with(format!(
                "The resource that you specified for the {parameter} parameter doesn't exist."
            ))),
        found => found,
    }
}

fn write(call: &Call<'_>, arn: &str, task: &Task, out: &mut Writer) {
    let stranded = task.progress.stranded > 0;
    let (status, failure) = match task.status {
        Status::Running => ("RUNNING", None),
        Status::Cancelling => ("CANCELLING", None),
        Status::Cancelled => ("CANCELLED", None),
        Status::Completed if stranded => ("FAILED", Some("CouldNotDetermineMessageSource")),
        Status::Completed => ("COMPLETED", None),
        Status::Failed => ("FAILED", task.failure.as_deref()),
    };
    out.text("Status", status);
    out.text("SourceArn", arn);
    out.literal("ApproximateNumberOfMessagesMoved", task.progress.moved);
    out.literal("ApproximateNumberOfMessagesToMove", task.total);
    out.literal("StartedTimestamp", task.started_ms);
    if task.status == Status::Running {
        out.plain("TaskHandle", handle(arn, task.number));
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

fn handle(arn: &str, number: u64) -> String {
    BASE64.encode(json!({"taskId": number.to_string(), "sourceArn": arn}).to_string())
}

fn parse_handle(handle: &str) -> Option<(String, u64)> {
    let fields = document(str::from_utf8(&BASE64.decode(handle).ok()?).ok()?).ok()?;
    let field = |name| fields.get(name).and_then(Value::as_str);
    Some((field("sourceArn")?.to_owned(), field("taskId")?.parse().ok()?))
}

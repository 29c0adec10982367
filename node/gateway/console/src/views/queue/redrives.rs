//! Starts, lists and cancels redrives. A preview is a redrive with `dry_run`.

use kontiki_broker::Error;
use kontiki_broker::queues::{Redrive, Status, Task};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::request::{ViewRequest, json as to_json};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StartInput {
    name: String,
    target: String,
    filter: String,
    per_second: u32,
    max: u64,
    dry_run: bool,
}

pub(super) async fn start(request: &ViewRequest<'_>) -> Result<String, Error> {
    let StartInput { name: queue, target, filter, per_second, max, dry_run } = request.input()?;
    let redrive = Redrive { queue, target, filter, per_second, max, dry_run, ..Redrive::default() };
    let number = request.session.start_redrive(redrive).await?;
    to_json(&json!({ "number": number.to_string() }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CancelInput {
    name: String,
    number: String,
}

pub(super) async fn cancel(request: &ViewRequest<'_>) -> Result<String, Error> {
    let CancelInput { name, number } = request.input()?;
    let invalid = |_| Error::invalid("number", "not an integer", "the number of a redrive");
    let number = number.parse().map_err(invalid)?;
    let status = request.session.cancel_redrive(&name, number).await?;
    to_json(&json!({ "status": status_name(status) }))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Redrive"))]
pub(super) struct Row {
    number: String,
    #[cfg_attr(test, ts(type = "'running' | 'completed' | 'cancelling' | 'cancelled' | 'failed'"))]
    status: &'static str,
    is_active: bool,
    dry_run: bool,
    /// Null for the original queue of each message.
    target: Option<String>,
    started_ms: i64,
    per_second: u32,
    total: u64,
    examined: u64,
    moved: u64,
    stranded: u64,
    filter_errors: u64,
    failure: Option<String>,
}

/// The cause of a failure can quote a message, so it is omitted without `shows_contents`.
pub(super) fn rows(tasks: Vec<Task>, shows_contents: bool) -> Vec<Row> {
    let row = |task: Task| Row {
        number: task.number.to_string(),
        status: status_name(task.status),
        is_active: task.status.is_active(),
        dry_run: task.dry_run,
        target: task.target,
        started_ms: task.started_ms,
        per_second: task.per_second,
        total: task.total,
        examined: task.progress.examined,
        moved: task.progress.moved,
        stranded: task.progress.stranded,
        filter_errors: task.progress.filter_errors,
        failure: task.failure.filter(|_| shows_contents || task.status.is_active()),
    };
    tasks.into_iter().map(row).collect()
}

fn status_name(status: Status) -> &'static str {
    match status {
        Status::Running => "running",
        Status::Completed => "completed",
        Status::Cancelling => "cancelling",
        Status::Cancelled => "cancelled",
        Status::Failed => "failed",
    }
}

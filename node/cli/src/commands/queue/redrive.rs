//! Redrive commands, which move messages to another queue or back to their source queues.

use std::convert::Infallible;
use std::sync::OnceLock;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use crate::commands::globals::strip_bom;
use crate::commands::topic::{print_result, setting};
use crate::commands::{CommandError, output};

/// Interval between checks whether a redrive waits for its target.
const WAIT_CHECK: Duration = Duration::from_secs(1);

/// Arguments of `queue redrive`.
#[derive(Debug, Args)]
pub struct RedriveArgs {
    /// Queue to move messages from
    queue: String,
    /// Target queue [default: the queue in which each message failed]
    #[arg(long, default_value = "", hide_default_value = true, value_name = "QUEUE")]
    to: String,
    /// Move only messages that match this filter, such as 'headers.color == "red"'
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    #[arg(value_parser = strip_bom)]
    filter: String,
    /// Filter language
    #[arg(long, value_enum, default_value_t = FilterKind::Cel, value_name = "KIND")]
    filter_kind: FilterKind,
    /// Maximum messages per second (0: unlimited)
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    rate: u32,
    /// Maximum number of messages to move (0: all that are currently in the queue)
    #[arg(long = "count", default_value_t = 0, value_name = "NUMBER")]
    max: u64,
    /// Count the matching messages without moving them
    #[arg(long)]
    dry_run: bool,
    /// Header to set on the moved messages (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set_header: Vec<(String, String)>,
    /// Header to remove from the moved messages (repeatable)
    #[arg(long, value_name = "NAME")]
    remove_header: Vec<String>,
    /// Run the redrive in the background and return immediately
    #[arg(long)]
    detach: bool,
}

/// Filter language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FilterKind {
    /// CEL expression
    Cel,
    /// Amazon SNS filter policy, applied to the headers
    SnsAttributes,
    /// Amazon SNS filter policy, applied to the body
    SnsBody,
}

impl From<FilterKind> for v1::RedriveFilterKind {
    fn from(kind: FilterKind) -> Self {
        match kind {
            FilterKind::Cel => Self::Cel,
            FilterKind::SnsAttributes => Self::SnsAttributes,
            FilterKind::SnsBody => Self::SnsBody,
        }
    }
}

pub(super) async fn run(admin: &Admin, args: RedriveArgs, json: bool) -> Result<(), CommandError> {
    let RedriveArgs { queue, to, filter, filter_kind, rate, max, dry_run, .. } = args;
    let RedriveArgs { set_header, remove_header, detach, .. } = args;
    let set_headers = set_header.into_iter().map(|(name, value)| (name, value.into()));
    let request = v1::RedriveRequest {
        queue: queue.clone(),
        target: to,
        filter,
        messages_per_second: rate,
        max_messages: max,
        dry_run,
        filter_kind: v1::RedriveFilterKind::from(filter_kind).into(),
        set_headers: set_headers.collect(),
        remove_headers: remove_header,
    };
    if detach {
        let redrive = admin.start_redrive(request).await?.redrive;
        let text = format!(
            "Started redrive {redrive} of queue {queue}; see `kontiki queue redrives {queue}` for \
             progress"
        );
        return print_result(json, &text, || json!({ "queue": queue, "redrive": redrive }));
    }
    let (number, mut last) = (OnceLock::new(), v1::RedriveProgress::default());
    let log_progress = |step: &v1::RedriveProgress| {
        number.get_or_init(|| step.redrive);
        last = *step;
        tracing::info!(examined = step.examined, moved = step.moved, "redriving");
    };
    let ended = tokio::select! {
        ended = admin.redrive(request, log_progress) => ended,
        never = Box::pin(report_waits(admin, &queue, &number)) => match never {},
    };
    if ended.is_ok() || last.stranded > 0 {
        print_counts(last, dry_run, json)?;
    }
    Ok(ended.map(drop)?)
}

fn print_counts(
    progress: v1::RedriveProgress,
    dry_run: bool,
    json: bool,
) -> Result<(), CommandError> {
    let v1::RedriveProgress { examined, moved, stranded, filter_errors, redrive, .. } = progress;
    let verb = if dry_run { "Would move" } else { "Moved" };
    let mut text = format!("{verb} {moved} of {examined} messages");
    if stranded > 0 {
        text += &format!("; {stranded} cannot be moved");
    }
    if filter_errors > 0 {
        text += &format!("; the filter failed to evaluate for {filter_errors}");
    }
    print_result(json, &text, || {
        json!({
            "redrive": redrive,
            "examined": examined,
            "moved": moved,
            "stranded": stranded,
            "filter_errors": filter_errors,
            "dry_run": dry_run,
        })
    })
}

/// Prints the reason why a redrive waits, which its progress stream does not carry.
async fn report_waits(admin: &Admin, queue: &str, number: &OnceLock<u64>) -> Infallible {
    let mut reported = String::new();
    loop {
        tokio::time::sleep(WAIT_CHECK).await;
        let Some(&redrive) = number.get() else { continue };
        let request = v1::DescribeRedriveRequest { queue: queue.to_owned(), redrive };
        // The progress stream reports errors.
        if let Some(task) = admin.describe_redrive(request).await.ok().and_then(|it| it.redrive)
            && task.status() == v1::RedriveStatus::Running
            && !task.failure.is_empty()
            && task.failure != reported
        {
            output::notice(&format!("Redrive {redrive} is {}", task.failure));
            reported = task.failure;
        }
    }
}

pub(super) async fn list(admin: &Admin, queue: String, json: bool) -> Result<(), CommandError> {
    let redrives = admin.list_redrives(v1::ListRedrivesRequest { queue }).await?.redrives;
    if json {
        return output::json(&redrives.iter().map(redrive_json).collect());
    }
    let rows: Vec<Vec<String>> = redrives
        .iter()
        .map(|task| {
            let progress = task.progress.unwrap_or_default();
            let to = if task.target.is_empty() { "(back)" } else { task.target.as_str() };
            let note = if task.dry_run { "dry run" } else { task.failure.as_str() };
            vec![
                task.redrive.to_string(),
                status(task.status()),
                to.to_owned(),
                progress.examined.to_string(),
                progress.moved.to_string(),
                progress.stranded.to_string(),
                progress.filter_errors.to_string(),
                note.to_owned(),
            ]
        })
        .collect();
    let head = ["ID", "STATUS", "TO", "EXAMINED", "MOVED", "STRANDED", "FILTER_ERRORS", "NOTE"];
    output::table(&head, &rows)
}

pub(super) async fn cancel(
    admin: &Admin,
    queue: String,
    redrive: u64,
    json: bool,
) -> Result<(), CommandError> {
    let request = v1::CancelRedriveRequest { queue: queue.clone(), redrive };
    let status = status(admin.cancel_redrive(request).await?.status());
    let text = format!("Redrive {redrive} of queue {queue} is {status}");
    print_result(json, &text, || json!({ "queue": queue, "redrive": redrive, "status": status }))
}

fn redrive_json(task: &v1::RedriveTask) -> Value {
    let progress = task.progress.unwrap_or_default();
    json!({
        "redrive": task.redrive,
        "status": status(task.status()),
        "target": task.target,
        "dry_run": task.dry_run,
        "examined": progress.examined,
        "moved": progress.moved,
        "stranded": progress.stranded,
        "filter_errors": progress.filter_errors,
        "started_ms": task.started_ms,
        "changed_ms": task.changed_ms,
        "failure": task.failure,
    })
}

fn status(status: v1::RedriveStatus) -> String {
    let name = status.as_str_name();
    name.strip_prefix("REDRIVE_STATUS_").unwrap_or(name).to_lowercase()
}

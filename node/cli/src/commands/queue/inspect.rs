//! Commands that show, count and delete the messages of a queue without receiving them.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};

use clap::Args;
use kontiki_client::{Admin, Client, v1};
use serde_json::{Value, json};

use super::print::{peeked_json, print_peeked};
use super::redrive::FilterKind;
use crate::commands::conversion::ConversionArgs;
use crate::commands::globals::strip_bom;
use crate::commands::output::{counted, format_time, line};
use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};

/// A filtered peek ends its page once the bodies that it has found reach this size.
const PAGE_BYTES_MAX: usize = 32 << 20;

/// Arguments of `queue peek`.
#[derive(Debug, Args)]
pub struct PeekArgs {
    /// Queue name
    queue: String,
    /// Maximum number of messages
    #[arg(long = "count", default_value_t = 10, value_name = "NUMBER")]
    max: u32,
    /// Position to start at, as printed at the end of the previous page ("next" in JSON)
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    from: u64,
    /// Show only messages that match this filter, such as 'headers.color == "red"'
    #[arg(long, value_name = "TEXT", value_parser = strip_bom)]
    filter: Option<String>,
    /// Filter language
    #[arg(long, value_enum, default_value_t = FilterKind::Cel, value_name = "KIND")]
    filter_kind: FilterKind,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Arguments of `queue summary`.
#[derive(Debug, Args)]
pub struct SummaryArgs {
    /// Queue name
    queue: String,
    /// Count only messages that match this CEL expression, such as 'headers.color == "red"'
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    #[arg(value_parser = strip_bom)]
    filter: String,
}

/// Arguments of `queue delete-messages`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Queue name
    queue: String,
    /// Ids of the messages, as printed by `queue peek`; at most 1,000
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
}

/// The totals of a scan. They are shown on standard error while it runs, if that is a terminal.
#[derive(Default)]
struct Progress {
    scanned: u64,
    filter_errors: u64,
    is_drawn: bool,
}

impl Progress {
    fn add(&mut self, scanned: u64, filter_errors: u64) {
        self.scanned += scanned;
        self.filter_errors += filter_errors;
        if io::stderr().is_terminal() {
            self.is_drawn = true;
            // A failure to print progress must not fail the command.
            let _ = write!(io::stderr(), "\rExamined {}\x1b[K", counted(self.scanned, "message"));
        }
    }

    /// Ends the scan. Returns the numbers of examined messages and of filter errors.
    fn finish(self) -> (u64, u64) {
        let (scanned, filter_errors) = (self.scanned, self.filter_errors);
        drop(self);
        if filter_errors > 0 {
            output::notice(&format!(
                "warning: the filter failed to evaluate for {filter_errors} of {}, for example \
                 because a header or field is missing",
                counted(scanned, "message")
            ));
        }
        (scanned, filter_errors)
    }
}

impl Drop for Progress {
    /// Erases the line, also before an error is printed.
    fn drop(&mut self) {
        if self.is_drawn {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

pub(super) async fn peek(client: &Client, args: PeekArgs, json: bool) -> Result<(), CommandError> {
    let PeekArgs { queue, max, from, filter, filter_kind, conversion } = args;
    let admin = conversion.apply(client).admin();
    let Some(filter) = filter else {
        let page = admin
            .peek(v1::PeekRequest { queue, from, max_messages: max, ..Default::default() })
            .await?;
        return if json { output::json(&peeked_json(&page)) } else { print_peeked(&page) };
    };
    let mut request = v1::ScanQueueRequest::default();
    (request.queue, request.start) = (queue, from);
    (request.filter, request.max_messages) = (filter, max);
    request.set_filter_kind(filter_kind.into());
    let mut progress = Progress::default();
    let page = scan(&admin, request, &mut progress).await?;
    let (scanned, filter_errors) = progress.finish();
    if json {
        let mut document = peeked_json(&page);
        document["scanned"] = Value::from(scanned);
        document["filter_errors"] = Value::from(filter_errors);
        return output::json(&document);
    }
    if page.messages.is_empty() {
        return line(&format!("No match in {}", counted(scanned, "message")));
    }
    print_peeked(&page)
}

/// Repeats a scan until it has filled a page or reached the end of the queue.
async fn scan(
    admin: &Admin,
    mut request: v1::ScanQueueRequest,
    progress: &mut Progress,
) -> Result<v1::PeekResponse, CommandError> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    loop {
        let response = admin.scan_queue(request.clone()).await?;
        progress.add(response.scanned, response.filter_errors);
        let page = response.page.unwrap_or_default();
        let found = u32::try_from(page.messages.len()).unwrap_or(u32::MAX);
        let incoming = page.messages.iter().filter_map(|peeked| peeked.message.as_ref());
        bytes += incoming.map(|message| message.body.len()).sum::<usize>();
        messages.extend(page.messages);
        request.start = page.next;
        request.max_messages = request.max_messages.saturating_sub(found);
        if !page.more || bytes >= PAGE_BYTES_MAX || found > 0 && request.max_messages == 0 {
            return Ok(v1::PeekResponse { messages, next: page.next, more: page.more });
        }
    }
}

pub(super) async fn summary(
    admin: &Admin,
    args: SummaryArgs,
    json: bool,
) -> Result<(), CommandError> {
    let mut request = v1::SummarizeQueueRequest::default();
    (request.queue, request.filter) = (args.queue, args.filter);
    let (mut progress, mut totals) = (Progress::default(), BTreeMap::new());
    loop {
        let page = admin.summarize_queue(request.clone()).await?;
        progress.add(page.scanned, page.filter_errors);
        for group in page.groups {
            merge(&mut totals, group);
        }
        if !page.more {
            break;
        }
        request.start = page.next;
    }
    let (scanned, filter_errors) = progress.finish();
    let mut groups: Vec<v1::MessageGroup> = totals.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.count));
    if json {
        return output::json(&json!({
            "queue": request.queue,
            "groups": groups.iter().map(group_json).collect::<Value>(),
            "scanned": scanned,
            "filter_errors": filter_errors,
        }));
    }
    if groups.is_empty() {
        return line(&format!("No matching messages in queue {}", request.queue));
    }
    let rows: Vec<_> = groups.iter().map(group_row).collect();
    output::table(&["MESSAGES", "REASON", "ORIGIN", "OLDEST", "NEWEST"], &rows)
}

fn merge(totals: &mut BTreeMap<(String, String), v1::MessageGroup>, group: v1::MessageGroup) {
    let key = (group.reason.clone(), group.origin.clone());
    if let Some(total) = totals.get_mut(&key) {
        total.count += group.count;
        total.oldest_ms = total.oldest_ms.min(group.oldest_ms);
        total.newest_ms = total.newest_ms.max(group.newest_ms);
    } else {
        totals.insert(key, group);
    }
}

fn group_json(group: &v1::MessageGroup) -> Value {
    json!({
        "reason": group.reason,
        "origin": group.origin,
        "count": group.count,
        "oldest_ms": group.oldest_ms,
        "newest_ms": group.newest_ms,
        "filter": group.filter,
    })
}

fn group_row(group: &v1::MessageGroup) -> Vec<String> {
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    vec![
        group.count.to_string(),
        or_dash(&group.reason),
        or_dash(&group.origin),
        format_time(group.oldest_ms),
        format_time(group.newest_ms),
    ]
}

pub(super) async fn delete(
    admin: &Admin,
    args: DeleteArgs,
    json: bool,
) -> Result<(), CommandError> {
    let DeleteArgs { queue, ids } = args;
    let mut request = v1::DeleteMessagesRequest::default();
    (request.queue, request.message_ids) = (queue.clone(), ids);
    let v1::DeleteMessagesResponse { deleted, skipped, .. } =
        admin.delete_messages(request).await?;
    let mut text = format!("Deleted {} from queue {queue}", counted(deleted, "message"));
    if skipped > 0 {
        text += &format!(
            "; skipped {skipped} (not in the queue, being moved, or in an unfinished unit of work)"
        );
    }
    print_result(json, &text, || json!({ "queue": queue, "deleted": deleted, "skipped": skipped }))
}

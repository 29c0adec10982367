//! `kontiki event read` and `kontiki event subscribe`, and the output format of events.

use std::io::{self, BufWriter, IsTerminal as _, Write};

use chrono::{DateTime, SecondsFormat};
use clap::{ArgGroup, Args};
use kontiki_client::events::{EventStore, Read, Selection};
use kontiki_client::v1;
use kontiki_text::{escape, escape_multiline};
use serde_json::{Map, Value};

use super::streams::check_exists;
use crate::commands::conversion::{ConversionArgs, report_unchanged};
use crate::commands::position::time_ms;
use crate::commands::{CommandError, output};

/// Maximum number of events that one request asks for.
const PAGE_EVENTS_MAX: u32 = 1_000;

/// The value of `--from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EventStart {
    Earliest,
    Latest,
    /// A revision in a stream, or else a position.
    Cursor(u64),
}

fn start(text: &str) -> Result<EventStart, &'static str> {
    match text {
        "earliest" => Ok(EventStart::Earliest),
        "latest" => Ok(EventStart::Latest),
        _ => text.parse().map(EventStart::Cursor).map_err(|_| {
            "expected earliest, latest, a revision or a position; `event read` has --since for a \
             time, and --backward --count N for the last events"
        }),
    }
}

/// The arguments that select events.
#[derive(Debug, Args)]
struct SelectionArgs {
    /// Stream name
    stream: Option<String>,
    /// Select the events that have this tag, in all streams; if repeated, they need all tags
    #[arg(long, conflicts_with = "stream")]
    tag: Vec<String>,
    /// Print only events of this type (repeatable)
    #[arg(long = "type", value_name = "TYPE")]
    types: Vec<String>,
}

/// Arguments of `event read`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Prints one event per line: its position, time, STREAM@REVISION, type and data. With --output json,
each event is one line of JSON with all fields. On a terminal, control characters are escaped. If
the stream does not exist or is deleted, the exit status is 3.

A TIME is a date or time (2026-01-31, 2026-01-31T12:00:00+01:00; UTC by default), a duration ago
(15m, 2h, 7d), or @MILLISECONDS since 1970.

Examples:
  kontiki event read order-17
  kontiki event read order-17 --as-of 2026-01-31T12:00:00Z
  kontiki event read --all --backward --count 10
  kontiki event read --tag customer:7 --type OrderShipped --output json")]
#[command(group(ArgGroup::new("source").required(true).args(["stream", "tag", "all"])))]
pub(super) struct ReadArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// Read the whole store, including deleted events that are not removed yet
    #[arg(long)]
    all: bool,
    /// Read from newer to older events
    #[arg(long)]
    backward: bool,
    /// First event to read: earliest, latest (with --backward), or a number, which is a revision
    /// if STREAM is given and otherwise a position
    #[arg(long, value_name = "WHERE", value_parser = start)]
    from: Option<EventStart>,
    /// Print at most this many events
    #[arg(long = "count", value_name = "NUMBER")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Omit events appended after this time
    #[arg(long, value_name = "TIME", value_parser = time_ms, allow_hyphen_values = true)]
    as_of: Option<i64>,
    /// Omit events appended before this time
    #[arg(long, value_name = "TIME", value_parser = time_ms, allow_hyphen_values = true)]
    since: Option<i64>,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Arguments of `event subscribe`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Without STREAM or --tag, it subscribes to the whole store. The output is that of `event read`. If a
node fails, the subscription resumes on another one, without missing or repeating an event. Press
Ctrl-C to stop.

Examples:
  kontiki event subscribe
  kontiki event subscribe order-17 --new --count 1")]
pub(super) struct SubscribeArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// First event to print: earliest, latest (only new events), or a number, which is a revision
    /// if STREAM is given and otherwise a position [default: earliest]
    #[arg(long, value_name = "WHERE", value_parser = start)]
    from: Option<EventStart>,
    /// Print only the events that are appended from now on
    #[arg(long, conflicts_with = "from")]
    new: bool,
    /// Exit after this many events
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    #[command(flatten)]
    conversion: ConversionArgs,
}

impl SelectionArgs {
    fn to_selection(&self) -> Selection {
        let selection = match &self.stream {
            Some(stream) => Selection::stream(stream),
            None if self.tag.is_empty() => Selection::all(),
            None => {
                let mut item = v1::tag_query::Item::default();
                item.tags.clone_from(&self.tag);
                let mut query = v1::TagQuery::default();
                query.items.push(item);
                Selection::tags(query)
            }
        };
        let mut filter = v1::EventFilter::default();
        filter.r#type.insert(v1::TextMatch::default()).values.clone_from(&self.types);
        selection.filter(filter)
    }
}

impl ReadArgs {
    fn to_read(&self) -> Read {
        let limit = self.limit.and_then(|limit| u32::try_from(limit).ok());
        let limit = limit.map_or(PAGE_EVENTS_MAX, |limit| limit.min(PAGE_EVENTS_MAX));
        let mut read = Read::new(self.selection.to_selection()).limit(limit);
        if self.backward {
            read = read.backward();
        }
        if let Some(EventStart::Cursor(cursor)) = self.from {
            read = read.start(cursor);
        }
        if let Some(ms) = self.since {
            read = read.since_ms(ms);
        }
        if let Some(ms) = self.as_of {
            read = read.as_of_ms(ms);
        }
        read
    }
}

pub(super) async fn read(
    store: &EventStore,
    args: ReadArgs,
    json: bool,
) -> Result<(), CommandError> {
    if args.from == Some(if args.backward { EventStart::Earliest } else { EventStart::Latest }) {
        return Err(CommandError::usage(
            "the read would start at its end: use --from earliest, or --from latest --backward",
        ));
    }
    let store = &args.conversion.apply(store.client()).events(store.name());
    let mut printer = Printer::new(json, args.limit);
    let mut pages = store.pages(args.to_read());
    while printer.remaining > 0 {
        let Some(page) = pages.next().await? else { break };
        if let Some((stream, description)) = args.selection.stream.as_ref().zip(page.stream) {
            check_exists(store, stream, description.status())?;
        }
        printer.print(&page.events)?;
    }
    Ok(())
}

pub(super) async fn subscribe(
    store: &EventStore,
    args: SubscribeArgs,
    json: bool,
) -> Result<(), CommandError> {
    let store = &args.conversion.apply(store.client()).events(store.name());
    let mut printer = Printer::new(json, args.count);
    let start = match args.from {
        None | Some(EventStart::Earliest) => (!args.new).then_some(0),
        Some(EventStart::Latest) => None,
        Some(EventStart::Cursor(cursor)) => Some(cursor),
    };
    let mut subscription = store.subscribe(args.selection.to_selection(), start).await?;
    let interrupt = tokio::signal::ctrl_c();
    let stdout_closed = output::stdout_closed();
    tokio::pin!(interrupt, stdout_closed);
    let mut next = start;
    while printer.remaining > 0 {
        let batch = tokio::select! {
            batch = subscription.next() => batch,
            _ = &mut interrupt => break,
            () = &mut stdout_closed => break,
        };
        let batch = batch.map_err(|error| match next.filter(|_| error.is_retriable()) {
            Some(next) => CommandError::from(error).with_note(format!("resume with --from {next}")),
            None => CommandError::from(error),
        })?;
        if batch.missed {
            output::notice("warning: some events were deleted before they could be received");
        }
        printer.print(&batch.events)?;
        next = Some(batch.next);
    }
    Ok(())
}

/// Output format of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    /// A line of text that ends with the data.
    Text,
    /// Like `Text`, with control characters in the data escaped except for line feeds and tabs.
    Terminal,
    /// One JSON object per line.
    Json,
}

/// Writes a limited number of events to standard output.
struct Printer {
    format: Format,
    remaining: u64,
}

impl Printer {
    fn new(json: bool, limit: Option<u64>) -> Self {
        let text = if io::stdout().is_terminal() { Format::Terminal } else { Format::Text };
        let format = if json { Format::Json } else { text };
        Self { format, remaining: limit.unwrap_or(u64::MAX) }
    }

    fn print(&mut self, events: &[v1::Event]) -> io::Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        for event in events.iter().take(usize::try_from(self.remaining).unwrap_or(usize::MAX)) {
            if let Some(reason) = event.conversion_error() {
                report_unchanged(&format!("event {}", event.position), reason);
            }
            write_event(&mut out, self.format, event)?;
            self.remaining -= 1;
        }
        out.flush()
    }
}

fn write_event(out: &mut impl Write, format: Format, event: &v1::Event) -> io::Result<()> {
    if format == Format::Json {
        return output::json_line(out, &event_json(event));
    }
    let time = DateTime::from_timestamp_millis(event.time_ms).unwrap_or_default();
    let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
    let (stream, event_type) = (escape(&event.stream), escape(&event.r#type));
    write!(out, "{} {time} {stream}@{} {event_type} ", event.position, event.revision)?;
    // Data from `echo` or a text file has its own line feed.
    let data = event.data.strip_suffix(b"\n").unwrap_or(&event.data[..]);
    if format == Format::Terminal {
        return writeln!(out, "{}", escape_multiline(data));
    }
    out.write_all(data)?;
    out.write_all(b"\n")
}

fn event_json(event: &v1::Event) -> Value {
    let fields = [
        ("stream", Value::from(event.stream.as_str())),
        ("revision", Value::from(event.revision)),
        ("position", Value::from(event.position)),
        ("time_ms", Value::from(event.time_ms)),
        ("id", Value::from(event.id.as_str())),
        ("type", Value::from(event.r#type.as_str())),
        ("content_type", Value::from(event.content_type.as_str())),
        ("tags", Value::from(event.tags.clone())),
    ];
    let mut object: Map<String, Value> =
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    output::put_bytes(&mut object, "data", Some(&event.data[..]));
    output::put_bytes(&mut object, "metadata", Some(&event.metadata[..]));
    if let Some(reason) = event.conversion_error() {
        object.insert("convert_error".to_owned(), Value::from(reason));
    }
    Value::Object(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_always_escaped_and_data_only_for_a_terminal() {
        let mut event = v1::Event::default();
        (event.stream, event.r#type) = ("s\u{202e}".to_owned(), "T".to_owned());
        (event.position, event.revision, event.time_ms) = (9, 2, 1_500);
        event.data = "\x1b[2J\n".into();
        let written = |format| {
            let mut out = Vec::new();
            write_event(&mut out, format, &event).unwrap();
            String::from_utf8(out).unwrap()
        };
        let head = r"9 1970-01-01T00:00:01.500Z s\u{202e}@2 T";
        assert_eq!(written(Format::Text), format!("{head} \x1b[2J\n"));
        assert_eq!(written(Format::Terminal), format!("{head} \\x1b[2J\n"));
        let object: Value = serde_json::from_str(&written(Format::Json)).unwrap();
        assert_eq!(object["data"], "\x1b[2J\n");
    }
}

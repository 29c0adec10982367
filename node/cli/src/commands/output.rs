//! Command output: text and tables for humans, JSON for programs.
//!
//! Names, headers and error messages are untrusted, so their control characters are escaped here.

use std::io::{self, IsTerminal as _, Write};
use std::os::fd::{AsFd as _, BorrowedFd};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{DateTime, SecondsFormat};
use kontiki_text::{escape, escape_json, escape_multiline};
use serde::Serialize as _;
use serde_json::{Map, Value};
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::CommandError;
use crate::commands::raw_json::RawObject;

/// Prints one line, with control characters (including line feeds) escaped.
pub(super) fn line(text: &str) -> Result<(), CommandError> {
    unescaped_line(escape(text).as_bytes())
}

/// Prints a payload and a line feed: escaped on a terminal, byte for byte otherwise.
pub(super) fn payload(bytes: &[u8]) -> Result<(), CommandError> {
    if io::stdout().is_terminal() {
        return unescaped_line(escape_multiline(bytes).as_bytes());
    }
    unescaped_line(bytes)
}

fn unescaped_line(bytes: &[u8]) -> Result<(), CommandError> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

/// Prints one line to standard error, with control characters escaped.
pub(super) fn notice(text: &str) {
    // A closed standard error must not fail the command.
    let _ = writeln!(io::stderr(), "kontiki: {}", escape(text));
}

/// Marks a table as the result of a dry run. Scripts read the table, so this uses standard error.
pub(super) fn dry_run_notice(is_dry_run: bool) {
    if is_dry_run {
        notice("dry run: nothing was changed");
    }
}

/// Prints text unescaped. A broken pipe, as with `| head`, is not an error.
pub fn print(text: &str) -> Result<(), CommandError> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Resolves when the reader of standard output closes the pipe. Without this, an idle consumer
/// would notice only on its next write, and a pipeline with `| head` would hang.
pub(super) async fn stdout_closed() {
    closed(io::stdout().as_fd()).await;
}

async fn closed(out: BorrowedFd<'_>) {
    let watched = out.try_clone_to_owned();
    match watched.and_then(Sender::from_owned_fd_unchecked) {
        Ok(out) => drop(out.ready(Interest::ERROR).await),
        // Standard output cannot be polled, so it is a file, not a pipe. It is never closed by a
        // reader: wait forever.
        Err(_) => std::future::pending().await,
    }
}

/// Prints a JSON document with indentation.
pub(super) fn json(value: &Value) -> Result<(), CommandError> {
    let text = serde_json::to_string_pretty(value);
    let text = text.map_err(|error| CommandError::failed(error.to_string()))?;
    unescaped_line(escape_json(&text).as_bytes())
}

/// Writes a JSON document as one line.
pub(super) fn json_line(out: &mut impl Write, value: &Value) -> io::Result<()> {
    value.serialize(&mut serde_json::Serializer::with_formatter(&mut *out, EscapingFormatter))?;
    out.write_all(b"\n")
}

/// Compact JSON whose strings are safe to display in a terminal.
struct EscapingFormatter;

impl serde_json::ser::Formatter for EscapingFormatter {
    fn write_string_fragment<W>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()>
    where
        W: ?Sized + Write,
    {
        writer.write_all(escape_json(fragment).as_bytes())
    }
}

/// Prints a table with a header row and aligned columns.
pub(super) fn table(head: &[&str], rows: &[Vec<String>]) -> Result<(), CommandError> {
    unescaped_line(aligned(head, rows).as_bytes())
}

fn aligned(head: &[&str], rows: &[Vec<String>]) -> String {
    let head: Vec<String> = head.iter().map(|name| (*name).to_owned()).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(escape).collect()).collect();
    let mut widths: Vec<usize> = head.iter().map(String::len).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let lines = std::iter::once(&head).chain(&rows).map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Formats a count with its noun, such as "1 queue" or "2 queues".
pub(super) fn counted(count: impl Into<u64>, noun: &str) -> String {
    match count.into() {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// Formats milliseconds since 1970 as an RFC 3339 time in UTC.
pub(super) fn format_time(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).filter(|_| ms > 0);
    time.map_or_else(
        || "unknown time".to_owned(),
        |time| time.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}

/// Formats a duration, rounded down to a single unit.
pub(super) fn format_duration(ms: i64) -> String {
    let s = ms.max(0) / 1_000;
    match s {
        0..120 => format!("{s} s"),
        120..7_200 => format!("{} min", s / 60),
        7_200..172_800 => format!("{} h", s / 3_600),
        _ => format!("{} days", s / 86_400),
    }
}

/// Joins numbers with commas, or returns a dash if there are none.
pub(super) fn list(numbers: &[u32]) -> String {
    if numbers.is_empty() {
        return "-".to_owned();
    }
    numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
}

/// Inserts bytes into a JSON object: as a string under `name` if they are UTF-8, otherwise as
/// base64 under `NAME_base64`. `None` becomes null.
pub(super) fn put_bytes(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(std::str::from_utf8) {
        None => object.insert(name.to_owned(), Value::Null),
        Some(Ok(text)) => object.insert(name.to_owned(), Value::from(text)),
        Some(Err(_)) => {
            let encoded = BASE64.encode(bytes.unwrap_or_default());
            object.insert(format!("{name}_base64"), Value::from(encoded))
        }
    };
}

/// Removes a field from a JSON object and returns its bytes; the inverse of [`put_bytes`].
pub(super) fn take_bytes(
    object: &mut RawObject<'_>,
    name: &str,
) -> Result<Option<Vec<u8>>, CommandError> {
    if let Some(encoded) = object.remove(&format!("{name}_base64")) {
        let encoded = serde_json::from_str::<String>(encoded).ok();
        let bytes = encoded.and_then(|encoded| BASE64.decode(encoded).ok());
        let invalid = || CommandError::usage(format!("{name}_base64 is not valid Base64"));
        return bytes.ok_or_else(invalid).map(Some);
    }
    match object.remove(name) {
        None | Some("null") => Ok(None),
        Some(string) if string.starts_with('"') => serde_json::from_str::<String>(string)
            .map(|text| Some(text.into_bytes()))
            .map_err(|_| CommandError::usage(format!("{name} has an invalid Unicode escape"))),
        // Keep the raw text: parsing would change digits, key order and whitespace.
        Some(json) => Ok(Some(json.as_bytes().to_vec())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::raw_json;

    #[test]
    fn columns_are_aligned() {
        let rows = [vec!["1".to_owned(), "long value".to_owned()], vec!["22".into(), "x".into()]];
        assert_eq!(aligned(&["id", "what"], &rows), "id  what\n1   long value\n22  x");
        assert_eq!((list(&[]), list(&[1, 2])), ("-".to_owned(), "1,2".to_owned()));
    }

    #[test]
    fn only_a_count_of_one_is_singular() {
        let texts = [0_u32, 1, 2].map(|count| counted(count, "queue"));
        assert_eq!(texts, ["0 queues", "1 queue", "2 queues"]);
    }

    #[test]
    fn a_cell_with_control_characters_stays_one_aligned_cell() {
        let rows = [vec!["a\n\x1b".to_owned(), "x".to_owned()]];
        assert_eq!(aligned(&["id", "what"], &rows), "id       what\na\\n\\x1b  x");
    }

    #[test]
    fn escaped_json_keeps_its_values() {
        let value = Value::from("\x1b\x7f\u{9b}\u{202e}\\");
        let mut out = Vec::new();
        json_line(&mut out, &value).unwrap();
        assert_eq!(out.trim_ascii_end(), br#""\u001b\u007f\u009b\u202e\\""#);
        assert_eq!(serde_json::from_slice::<Value>(&out).unwrap(), value);
    }

    #[tokio::test]
    async fn closing_the_pipe_is_detected() {
        let (reader, writer) = io::pipe().expect("a pipe can be created");
        let mut closed = std::pin::pin!(closed(writer.as_fd()));
        let early = std::future::poll_fn(|context| {
            std::task::Poll::Ready(closed.as_mut().poll(context).is_ready())
        });
        assert!(!early.await, "the reader is still open");
        drop(reader);
        closed.await;
    }

    #[test]
    fn bytes_round_trip_through_json() {
        for bytes in [None, Some(&b"text"[..]), Some(&[0xff, 0x00]), Some(b"")] {
            let mut object = Map::new();
            put_bytes(&mut object, "value", bytes);
            let text = Value::Object(object).to_string();
            let mut object = raw_json::object(&text).expect("the JSON is valid");
            let back = take_bytes(&mut object, "value").expect("the field was just inserted");
            assert_eq!(back.as_deref(), bytes);
            assert!(object.is_empty());
        }
        let mut object = raw_json::object(r#"{"key_base64":"%"}"#).expect("the JSON is valid");
        assert!(take_bytes(&mut object, "key").is_err());
    }
}

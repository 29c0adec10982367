//! Answers on the standard output: tables for people, JSON for programs.
//!
//! Names, headers and error messages are untrusted, so their control characters are escaped here.

use std::io::{self, IsTerminal as _, Write};
use std::os::fd::{AsFd as _, BorrowedFd};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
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

/// A text as it is, also for those who are no command of a client. Where nobody reads it any more,
/// as with `| head`, that is no failure.
///
/// # Errors
/// It can't be written.
pub fn print(text: &str) -> Result<(), CommandError> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Resolves when nobody reads the standard output any more. Whoever waits for records would notice
/// it only with the next one, and keep `| head` from ending.
pub(super) async fn unread() {
    closed(io::stdout().as_fd()).await;
}

async fn closed(out: BorrowedFd<'_>) {
    let watched = out.try_clone_to_owned();
    match watched.and_then(Sender::from_owned_fd_unchecked) {
        Ok(out) => drop(out.ready(Interest::ERROR).await),
        // It is a file, which is never closed.
        Err(_) => std::future::pending().await,
    }
}

/// A JSON document.
pub(super) fn json(value: &Value) -> Result<(), CommandError> {
    let text = serde_json::to_string_pretty(value);
    let text = text.map_err(|error| CommandError::fault(error.to_string()))?;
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

/// Columns with a head, as wide as what is in them.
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

/// Numbers, joined by commas; a dash for none.
pub(super) fn list(numbers: &[u32]) -> String {
    if numbers.is_empty() {
        return "-".to_owned();
    }
    numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
}

/// Puts bytes into an object: as text under their name, or else as base64 under `NAME_base64`.
/// None is null.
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

/// Takes bytes out of an object, as [`put_bytes`] puts them there.
pub(super) fn take_bytes(
    object: &mut RawObject<'_>,
    name: &str,
) -> Result<Option<Vec<u8>>, CommandError> {
    if let Some(encoded) = object.remove(&format!("{name}_base64")) {
        let encoded = serde_json::from_str::<String>(encoded).ok();
        let bytes = encoded.and_then(|encoded| BASE64.decode(encoded).ok());
        let wrong = || CommandError::usage(format!("{name}_base64 is not base64"));
        return bytes.ok_or_else(wrong).map(Some);
    }
    match object.remove(name) {
        None | Some("null") => Ok(None),
        Some(string) if string.starts_with('"') => serde_json::from_str::<String>(string)
            .map(|text| Some(text.into_bytes()))
            .map_err(|_| CommandError::usage(format!("{name} has an invalid Unicode escape"))),
        // Parsing would change digits, the order of keys and white space.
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
    async fn a_reader_that_goes_is_noticed() {
        let (reader, writer) = io::pipe().expect("there are descriptors");
        let mut closed = std::pin::pin!(closed(writer.as_fd()));
        let early = std::future::poll_fn(|context| {
            std::task::Poll::Ready(closed.as_mut().poll(context).is_ready())
        });
        assert!(!early.await, "somebody reads");
        drop(reader);
        closed.await;
    }

    #[test]
    fn bytes_go_through_json_and_back() {
        for bytes in [None, Some(&b"text"[..]), Some(&[0xff, 0x00]), Some(b"")] {
            let mut object = Map::new();
            put_bytes(&mut object, "value", bytes);
            let text = Value::Object(object).to_string();
            let mut object = raw_json::object(&text).expect("it is JSON");
            let back = take_bytes(&mut object, "value").expect("it was put there");
            assert_eq!(back.as_deref(), bytes);
            assert!(object.is_empty());
        }
        let mut object = raw_json::object(r#"{"key_base64":"%"}"#).expect("it is JSON");
        assert!(take_bytes(&mut object, "key").is_err());
    }
}

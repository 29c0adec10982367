//! Converts lines of standard input to records.

use std::sync::Arc;

use kontiki_client::{Header, NewRecord};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::encoder::Encoder;
use super::sender::Sender;
use super::{InputArg, ProduceArgs};
use crate::commands::CommandError;
use crate::commands::lines::Lines;
use crate::commands::output::take_bytes;
use crate::commands::raw_json::{self, RawObject};
use crate::text::Line;

/// Opens standard input. If it is a regular file, validates every line first, so that an invalid
/// line fails the command before any record is written.
pub(super) fn validated_stdin(
    args: &ProduceArgs,
    encoder: &Encoder,
) -> Result<Lines, CommandError> {
    let mut lines = Lines::from_stdin(args.encoding)?;
    let topic: Arc<str> = Arc::from("");
    let add_note = |error: CommandError| error.with_note("nothing was written");
    lines.check(|line| record(args, encoder, topic.clone(), line).map(drop)).map_err(add_note)?;
    Ok(lines)
}

/// Sends each line as a record, until the input ends or Ctrl-C is pressed. If a line from a pipe is
/// invalid, the lines before it are still written.
pub(super) async fn send(
    lines: Lines,
    args: &ProduceArgs,
    encoder: &Encoder,
    sender: &mut Sender,
) -> Result<(), CommandError> {
    let mut lines = lines.read();
    let headers = args.headers();
    let interrupt = tokio::signal::ctrl_c();
    tokio::pin!(interrupt);
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            _ = &mut interrupt => return Ok(()),
        };
        let Some(line) = line else { return Ok(()) };
        let number = line.as_ref().map_or(0, |line| line.number);
        match line.and_then(|line| record(args, encoder, sender.topic(), line)) {
            Ok(None) => {}
            Ok(Some(mut record)) => {
                record.headers.extend(headers.iter().cloned());
                sender.send(number, record).await?;
            }
            Err(error) => return Err(sender.stop(error).await),
        }
    }
}

/// Converts a line to a record. Returns `None` for a blank line in JSON or keyed input.
fn record(
    args: &ProduceArgs,
    encoder: &Encoder,
    topic: Arc<str>,
    line: Line,
) -> Result<Option<NewRecord>, CommandError> {
    let separator = args.key_separator.as_deref().filter(|separator| !separator.is_empty());
    let number = line.number;
    let is_blank = line.is_blank();
    let record = match (args.input, separator) {
        (InputArg::Json, _) if is_blank => return Ok(None),
        (InputArg::Json, _) => from_json(topic, &line.bytes),
        (InputArg::Lines, _) if is_blank && encoder.encodes_values() => return Ok(None),
        (InputArg::Lines, None) => Ok(NewRecord::new(topic, line.bytes)),
        (InputArg::Lines, Some(separator)) => match split(line.bytes, separator) {
            Some((key, value)) => Ok(NewRecord::new(topic, value).key(key)),
            None if is_blank => return Ok(None),
            None => {
                let tab = if separator == "\\t" { "; for a tab, use $'\\t'" } else { "" };
                let reason = format!("key separator {separator:?} not found{tab}");
                Err(CommandError::usage(reason))
            }
        },
    };
    let record = record.and_then(|record| encoder.encode(record));
    let mut record = record.map_err(|error| error.context(format!("line {number}")))?;
    record.partition = args.partition.or(record.partition);
    Ok(Some(record))
}

/// Splits a line into key and value at the first separator.
fn split(mut line: Vec<u8>, separator: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let needle = separator.as_bytes();
    let at = line.windows(needle.len()).position(|window| window == needle)?;
    let value = line.split_off(at + needle.len());
    line.truncate(at);
    Some((line, value))
}

fn from_json(topic: Arc<str>, line: &[u8]) -> Result<NewRecord, CommandError> {
    let wrong = |what: String| CommandError::usage(what);
    let hint = "expected one JSON object per line, as written by `jq -c`";
    serde_json::from_slice::<IgnoredAny>(line).map_err(|error| {
        // Drop the line number from serde's message: it is always 1.
        let reason = error.to_string();
        let reason = reason.split(" at line ").next().unwrap_or_default();
        wrong(format!("invalid JSON at column {}: {reason}; {hint}", error.column()))
    })?;
    let line = str::from_utf8(line).map_err(|error| wrong(format!("{error}; {hint}")))?;
    let mut object =
        raw_json::object(line).ok_or_else(|| wrong(format!("not a JSON object; {hint}")))?;
    let mut record = NewRecord::tombstone(topic);
    record.key = take_bytes(&mut object, "key")?.map(Into::into);
    record.value = take_bytes(&mut object, "value")?.map(Into::into);
    record.headers = headers(object.remove("headers"))?;
    if let Some(raw) = object.remove("partition") {
        let invalid = || wrong("partition must be a non-negative integer".to_owned());
        record.partition = parse(raw).ok_or_else(invalid)?;
    }
    if let Some(raw) = object.remove("timestamp_ms") {
        let invalid = || wrong("timestamp_ms must be an integer".to_owned());
        record.timestamp_ms = parse(raw).ok_or_else(invalid)?;
    }
    // Ignore `topic` and `offset`, so that the output of `consume --output json` is valid input.
    object.remove("topic");
    object.remove("offset");
    match object.keys().next() {
        None => Ok(record),
        Some(name) => Err(wrong(format!(
            "unknown field {name}: expected key, value, headers, partition or timestamp_ms"
        ))),
    }
}

/// Parses a raw JSON value. Returns `None` if it is not a `T`.
fn parse<'a, T: Deserialize<'a>>(raw: &'a str) -> Option<T> {
    serde_json::from_str(raw).ok()
}

/// Parses headers from an array of name/value objects, or from an object that maps names to values.
fn headers(raw: Option<&str>) -> Result<Vec<Header>, CommandError> {
    let wrong = || {
        CommandError::usage("headers must be [{\"name\": .., \"value\": ..}, ..] or {name: value}")
    };
    let to_header = |name: String, mut object: RawObject<'_>| {
        let value = take_bytes(&mut object, "value")?.map(Into::into);
        Ok(Header { name: name.into(), value })
    };
    let Some(raw) = raw.filter(|raw| *raw != "null") else { return Ok(Vec::new()) };
    if let Some(all) = raw_json::object(raw) {
        let header =
            |(name, value)| to_header(name, RawObject::from([("value".to_owned(), value)]));
        return all.into_iter().map(header).collect();
    }
    let all = raw_json::array(raw).and_then(|all| all.into_iter().map(raw_json::object).collect());
    let all: Vec<RawObject<'_>> = all.ok_or_else(wrong)?;
    all.into_iter()
        .map(|mut header| {
            to_header(header.remove("name").and_then(parse).ok_or_else(wrong)?, header)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic() -> Arc<str> {
        Arc::from("t")
    }

    /// Converts a line with the given flags and returns its key and value, or the error message.
    fn read(flags: &[&str], line: &str) -> Result<Option<(String, String)>, String> {
        #[derive(clap::Parser)]
        struct Cli {
            #[command(flatten)]
            args: ProduceArgs,
        }
        let cli = <Cli as clap::Parser>::parse_from([&["produce", "t"][..], flags].concat());
        let text = |bytes: Option<bytes::Bytes>| {
            String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
        };
        let line = Line { number: 3, bytes: line.into() };
        match record(&cli.args, &Encoder::default(), topic(), line) {
            Ok(record) => Ok(record.map(|record| (text(record.key), text(record.value)))),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn a_line_is_a_value_or_key_and_value() {
        let pair = |key: &str, value: &str| Ok(Some((key.to_owned(), value.to_owned())));
        assert_eq!(read(&[], "a:b"), pair("", "a:b"));
        assert_eq!(read(&[], " "), pair("", " "));
        let keyed = ["--key-separator", "::"];
        assert_eq!(read(&keyed, "a::b::c"), pair("a", "b::c"));
        assert_eq!(read(&keyed, " "), Ok(None));
        assert_eq!(read(&["--key-separator", "\t"], "\t"), pair("", ""));
        let wrong = read(&keyed, "a:b").expect_err("the separator is missing");
        assert_eq!(wrong, "line 3: key separator \"::\" not found");
        let wrong =
            read(&["--key-separator", "\\t"], "a\tb").expect_err("the separator is not a real tab");
        assert!(wrong.ends_with("use $'\\t'"), "{wrong}");
        assert_eq!(read(&["--input", "json"], ""), Ok(None));
        let wrong = read(&["--input", "json"], "[").expect_err("the JSON is incomplete");
        assert!(wrong.starts_with("line 3: ") && wrong.contains("jq -c"), "{wrong}");
    }

    #[test]
    fn json_is_stored_as_it_was_written() {
        for json in [
            "51.248178375505404",
            "123456789012345678901234567890",
            "1e400",
            r#"{"z": 1.10, "a": [-0, 1E2, "\u00e9"], "z": null}"#,
        ] {
            for headers in
                [format!(r#"{{"h":{json}}}"#), format!(r#"[{{"name":"h","value":{json}}}]"#)]
            {
                let line = format!(r#"{{"key": {json} ,"value":{json},"headers":{headers}}}"#);
                let mut record = from_json(topic(), line.as_bytes()).expect("valid");
                for stored in [record.key, record.value, record.headers.remove(0).value] {
                    assert_eq!(stored.as_deref(), Some(json.as_bytes()));
                }
            }
        }
    }

    #[test]
    fn json_input_sets_all_record_fields() {
        let text = br#"{"topic":"x","offset":4,"key":"k","value_base64":"/wA=","partition":2,
            "timestamp_ms":7,"headers":[{"name":"h","value":null},{"name":"i","value":"v"}]}"#;
        let record = from_json(topic(), text).expect("complete");
        assert_eq!(record.value.as_deref(), Some(&[0xff, 0][..]));
        assert_eq!((record.partition, record.timestamp_ms), (Some(2), Some(7)));
        assert_eq!(record.headers.len(), 2);
        assert_eq!(record.headers[0].value, None);
        let short = from_json(topic(), br#"{"headers":{"a":"b"}}"#).expect("a tombstone");
        assert_eq!((short.value, short.headers.len()), (None, 1));
        for wrong in [&b"[]"[..], b"{", br#"{"vlaue":1}"#, br#"{"partition":-1}"#] {
            assert_eq!(from_json(topic(), wrong).expect_err("the record is invalid").exit, 2);
        }
    }
}

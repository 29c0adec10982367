//! `kontiki event append`, and the values of `--expect`.

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Read};

use clap::Args;
use kontiki_client::events::{Append, EventStore, Expected, new_event, new_id};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};
use crate::text;

/// Maximum size of the input: the largest `message_bytes_max` that a store can have.
const DATA_BYTES_MAX: u64 = 64 << 20;

/// Arguments of `event append`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
All of standard input is the event's data, byte for byte, except that JSON with a byte-order mark is
stored as UTF-8 without it. If the stream is not as expected, nothing is written and the exit status
is 4. With --id, repeating the command stores the event only once.

Examples:
  echo '{\"total\": 99}' | kontiki event append order-17 --type OrderCreated --expect no-stream
  echo '{}' | kontiki event append order-17 --type OrderShipped --expect 0 --tag customer:7")]
pub(super) struct AppendArgs {
    /// Stream name
    stream: String,
    /// Event type
    #[arg(long = "type", value_name = "TYPE")]
    event_type: String,
    /// Required state of the stream: no-stream, exists, any, or the REVISION of its last event
    #[arg(long, default_value = "any", value_name = "STATE", value_parser = expected)]
    expect: Expected,
    /// Event id, unique within the stream [default: a random UUID]
    #[arg(long)]
    id: Option<String>,
    /// Tag of the event (repeatable)
    #[arg(long)]
    tag: Vec<String>,
    /// Application data about the event, such as a correlation id
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    metadata: Option<String>,
    /// Media type of the data
    #[arg(long, default_value = "application/json", value_name = "MEDIA-TYPE")]
    content_type: String,
}

/// Parses the value of `--expect`.
pub(super) fn expected(text: &str) -> Result<Expected, String> {
    match text {
        "any" => Ok(Expected::Any),
        "no-stream" => Ok(Expected::NoStream),
        "exists" => Ok(Expected::Exists),
        _ => text.parse().map(Expected::Revision).map_err(|_| {
            "expected no-stream, exists, any, or the revision of the stream's last event".to_owned()
        }),
    }
}

pub(super) async fn run(
    store: &EventStore,
    args: AppendArgs,
    json: bool,
) -> Result<(), CommandError> {
    let AppendArgs { stream, event_type, expect, id, tag, metadata, content_type } = args;
    if io::stdin().is_terminal() {
        output::notice("reading the event's data from standard input; end it with Ctrl-D");
    }
    let (data, warning) = prepare(read_data(io::stdin(), DATA_BYTES_MAX)?, &content_type);
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
    let id = id.filter(|id| !id.is_empty()).unwrap_or_else(new_id);
    let mut event = new_event(&stream, event_type, data);
    (event.id, event.tags, event.content_type) = (id.clone(), tag, content_type);
    event.metadata = metadata.unwrap_or_default().into();
    let append = Append::new().event(event).expect(&stream, expect);
    let appended = store.append(append).await.map_err(|failure| {
        let is_refused = failure.error.surely_not_done();
        let error = CommandError::from(failure.error);
        if is_refused { error } else { error.with_note(format_args!("repeat it with --id {id}")) }
    })?;
    let (revision, position) = (appended.streams.first().map(|it| it.revision), appended.position);
    let revision = revision.ok_or_else(|| {
        CommandError::failed("invalid response from the node: the revision is missing")
    })?;
    let verb = if appended.duplicate { "Already appended" } else { "Appended" };
    let text = format!("{verb} to {stream}: revision {revision}, position {position}");
    print_result(json, &text, || {
        json!({
            "stream": stream,
            "id": id,
            "revision": revision,
            "position": position,
            "duplicate": appended.duplicate,
        })
    })
}

fn read_data(input: impl Read, bytes_max: u64) -> Result<Vec<u8>, CommandError> {
    let mut data = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut data)?;
    if data.len() as u64 > bytes_max {
        return Err(CommandError::usage(format!(
            "standard input exceeds {bytes_max} bytes, the largest event that any store accepts: \
             append a smaller event"
        )));
    }
    Ok(data)
}

/// Returns the data to store, and a warning if readers may fail to parse it.
fn prepare(data: Vec<u8>, content_type: &str) -> (Vec<u8>, Option<String>) {
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    if media_type != "application/json" && !media_type.ends_with("+json") {
        let warning = text::bom_encoding(&data).map(|encoding| {
            format!("the data starts with a {encoding} byte-order mark, which is stored unchanged")
        });
        return (data, warning);
    }
    let decoded = text::decode(&data).map(Cow::into_owned);
    let (data, error) = match decoded {
        Ok(json) if json.is_empty() => (Vec::new(), None),
        Ok(json) => {
            let error = serde_json::from_str::<IgnoredAny>(&json).err().map(|it| it.to_string());
            (json.into_bytes(), error)
        }
        // Data that is not text is stored byte for byte.
        Err(error) => (data, Some(error)),
    };
    let warning = error.map(|error| {
        format!(
            "the data is not valid JSON ({error}), but is stored as {media_type}; for other data, \
             set --content-type"
        )
    });
    (data, warning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expectation_is_a_word_or_a_revision() {
        assert_eq!(expected("no-stream"), Ok(Expected::NoStream));
        assert_eq!(expected("7"), Ok(Expected::Revision(7)));
        for text in ["", "-1", "none", "1.5"] {
            assert!(expected(text).is_err(), "{text}");
        }
    }

    #[test]
    fn json_loses_its_byte_order_mark_and_malformed_json_causes_a_warning() {
        for marked in [&b"\xef\xbb\xbf{}"[..], b"\xff\xfe{\0}\0"] {
            assert_eq!(prepare(marked.to_vec(), "application/json"), (b"{}".to_vec(), None));
            let (data, warning) = prepare(marked.to_vec(), "text/plain");
            assert!(data == marked && warning.is_some());
        }
        for malformed in [&b"{a: 1}"[..], b"\"\xe9\""] {
            let (data, warning) = prepare(malformed.to_vec(), "application/a+json; charset=utf-8");
            assert!(data == malformed && warning.is_some());
            assert_eq!(prepare(malformed.to_vec(), "application/octet-stream").1, None);
        }
        let truncated = b"\xff\xfe{\0}";
        let (data, warning) = prepare(truncated.to_vec(), "application/json");
        assert!(data == truncated && warning.is_some());
    }

    #[test]
    fn input_is_unchanged_and_endless_input_is_refused() {
        assert_eq!(read_data(&b"\xff\0\r\n"[..], 4).unwrap(), b"\xff\0\r\n");
        assert_eq!(read_data(io::repeat(0), 4).unwrap_err().exit, 2);
    }
}

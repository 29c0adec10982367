//! The text and JSON formats of the log. Fields and messages contain names chosen by clients, so
//! control characters are escaped: they could forge log lines or control the operator's terminal.

use std::{fmt, io};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Json, JsonFields, Writer};
use tracing_subscriber::fmt::{FormatFields, Layer, MakeWriter};

/// Returns a layer that writes one line for each event.
pub(super) fn layer<S, W>(writer: W, ansi: bool) -> Layer<S, EscapedFields, Format, W>
where
    W: for<'writer> MakeWriter<'writer> + 'static,
{
    tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(ansi).fmt_fields(EscapedFields)
}

/// Returns a layer that writes one JSON object for each event.
pub(super) fn json_layer<S, W: io::Write + 'static>(
    writer: impl Fn() -> W + 'static,
) -> Layer<S, JsonFields, Format<Json>, impl Fn() -> EscapedJson<W>> {
    let layer = tracing_subscriber::fmt::layer().with_writer(move || EscapedJson(writer()));
    layer.json().flatten_event(true)
}

/// A writer for JSON log lines that also escapes the control characters that JSON leaves unescaped.
/// Each write must be valid UTF-8 on its own.
pub(super) struct EscapedJson<W>(W);

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(kontiki_text::escape_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Formats log fields like `tracing`'s default formatter, but escapes control characters. The
/// default leaves them unescaped in `%value` fields.
pub(super) struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&kontiki_text::escape(text))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn control_characters_are_escaped_in_messages_fields_and_spans() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let writer = Arc::new(log.reopen().unwrap());
        let subscriber = tracing_subscriber::registry().with(layer(writer, false));
        let name = "a\x1b[31m\r\nb";
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("connection", client = %name).entered();
            tracing::info!(group = %name, "deleted {name}");
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(text.matches(r"a\x1b[31m\r\nb").count(), 3, "{text:?}");
        assert!(!text.trim_end().contains(char::is_control), "{text:?}");
    }

    #[test]
    fn control_characters_are_escaped_in_json() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let file = Arc::new(log.reopen().unwrap());
        let subscriber = tracing_subscriber::registry().with(json_layer(move || Arc::clone(&file)));
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(group = "a\x1b\u{9b}\u{202e}b", "deleted");
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        assert!(text.contains(r#""group":"a\u001b\u009b\u202eb""#), "{text:?}");
    }
}

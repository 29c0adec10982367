//! The text format of the log. Fields and messages contain names chosen by clients, so control
//! characters are escaped: they could forge log lines or control the operator's terminal.

use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Writer};
use tracing_subscriber::fmt::{FormatFields, Layer, MakeWriter};

/// Returns a layer that writes one line for each event.
pub(super) fn layer<S, W>(writer: W, ansi: bool) -> Layer<S, EscapedFields, Format, W>
where
    W: for<'writer> MakeWriter<'writer> + 'static,
{
    tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(ansi).fmt_fields(EscapedFields)
}

/// The default field format, escaped. The default alone writes `%value` fields unchanged.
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
}

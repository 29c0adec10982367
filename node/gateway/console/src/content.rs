//! Keys, values and headers as the pages show them. A page gets a bounded preview of any
//! bytes. JSON stays text, because parsing it would round large numbers.

use kontiki_broker::Session;
use kontiki_broker::queues::Header as StoredHeader;
use kontiki_broker::schemas::formats::frame;
use kontiki_broker::schemas::reading::{StoredValue, ValueReader};
use kontiki_broker::schemas::scanning::{DECODED_BYTES_MAX, STORED_BYTES_MAX};
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::request::ViewRequest;

/// The size of a preview in a row of a list.
pub(crate) const PREVIEW_BYTES: usize = 256;
/// The size of a preview on the page of one message.
pub(crate) const DETAIL_BYTES: usize = 64 << 10;
/// The longest preview of binary data. Nobody reads more hexadecimal digits.
const HEX_BYTES_MAX: usize = 4 << 10;
/// The number of headers that are shown for one message.
const HEADERS_MAX: usize = 200;
/// The longest preview of a header's value.
const HEADER_BYTES_MAX: usize = 4 << 10;
/// After this many bytes of header values, further previews are short.
const HEADERS_BYTES_MAX: usize = 32 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ContentFormat"))]
#[serde(rename_all = "lowercase")]
enum Format {
    Text,
    Json,
    /// JSON that was decoded with a registered schema.
    Decoded,
    Hex,
}

/// A preview of bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Content {
    format: Format,
    text: String,
    /// The stored size.
    bytes: usize,
    is_truncated: bool,
    /// The reason why a value that names a schema is shown as stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    problem: Option<String>,
}

impl Content {
    /// Returns a preview of at most the first `limit` bytes. It does not read the others.
    pub(crate) fn of(bytes: &[u8], limit: usize) -> Self {
        let (format, text, shown) = match text_prefix(bytes, limit) {
            Some(text) if is_json(text, text.len() < bytes.len()) => {
                (Format::Json, text.to_owned(), text.len())
            }
            Some(text) => (Format::Text, text.to_owned(), text.len()),
            None => {
                let shown = bytes.len().min(limit).min(HEX_BYTES_MAX);
                (Format::Hex, hex(&bytes[..shown]), shown)
            }
        };
        Self { format, text, bytes: bytes.len(), is_truncated: shown < bytes.len(), problem: None }
    }

    fn decoded(json: &[u8], stored: &[u8], limit: usize) -> Self {
        let content = Self::of(json, limit);
        let format = if content.format == Format::Hex { Format::Hex } else { Format::Decoded };
        Self { format, bytes: stored.len(), ..content }
    }
}

/// Returns the whole characters in the first `limit` bytes; `None` if those bytes are not text.
fn text_prefix(bytes: &[u8], limit: usize) -> Option<&str> {
    let prefix = &bytes[..bytes.len().min(limit)];
    let text = match str::from_utf8(prefix) {
        Ok(text) => text,
        Err(error) if error.error_len().is_none() && prefix.len() < bytes.len() => {
            str::from_utf8(&prefix[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    (!text.contains('\0')).then_some(text)
}

/// Whether `text` is a JSON object or array, or the beginning of one.
fn is_json(text: &str, is_truncated: bool) -> bool {
    // The parser reports a number that ends early, such as `1.`, as invalid and not as incomplete.
    let text = if is_truncated { text.trim_end_matches(['-', '+', '.', 'e', 'E']) } else { text };
    text.trim_start().starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text)
            .map_or_else(|error| is_truncated && error.is_eof(), |_| true)
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Makes previews, and decodes the schemas that the user may read. Other schemas cause no denial.
pub(crate) struct Decoder<'a> {
    session: &'a Session,
    /// The topic, queue or event store of the values.
    source: &'a str,
    wants_readable: bool,
    reader: Option<ValueReader>,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(request: &ViewRequest<'a>, source: &'a str) -> Self {
        Self {
            session: request.session,
            source,
            wants_readable: request.wants_readable,
            reader: None,
        }
    }

    /// Returns the preview of a value, which may begin with the id of its schema.
    pub(crate) async fn content(&mut self, bytes: &[u8], limit: usize) -> Content {
        self.decode(bytes, None, limit).await
    }

    /// Like [`content`](Self::content), and also finds the schema's id in the headers.
    pub(crate) async fn value(
        &mut self,
        bytes: &[u8],
        headers: &[StoredHeader],
        limit: usize,
    ) -> Content {
        match header(headers, frame::VALUE_HEADER) {
            Some(schema_id) => self.decode(bytes, Some(schema_id), limit).await,
            None => self.content(bytes, limit).await,
        }
    }

    /// Returns the preview of a key. Integer keys often begin like a schema id, so a failure to
    /// decode is not reported.
    pub(crate) async fn key(
        &mut self,
        bytes: &[u8],
        headers: &[StoredHeader],
        limit: usize,
    ) -> Content {
        let content = self.decode(bytes, header(headers, frame::KEY_HEADER), limit).await;
        Content { problem: None, ..content }
    }

    async fn decode(&mut self, bytes: &[u8], schema_id: Option<&[u8]>, limit: usize) -> Content {
        if schema_id.is_none() && frame::split(bytes).is_none() {
            return Content::of(bytes, limit);
        }
        match self.read(StoredValue { bytes, version: None, schema_id }).await {
            Ok(Some(json)) => Content::decoded(&json, bytes, limit),
            Ok(None) => Content::of(bytes, limit),
            Err(reason) => {
                let problem = Some(reason.chars().take(PREVIEW_BYTES).collect());
                Content { problem, ..Content::of(bytes, limit) }
            }
        }
    }

    async fn read(&mut self, stored: StoredValue<'_>) -> Result<Option<Vec<u8>>, String> {
        if stored.bytes.len() > STORED_BYTES_MAX {
            return Err(format!(
                "the console decodes at most {STORED_BYTES_MAX} bytes: use the command line with \
                 `--decode`"
            ));
        }
        tokio::task::yield_now().await;
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => self
                .session
                .value_reader(None, DECODED_BYTES_MAX)
                .await
                .map_err(|error| error.detail)?,
        };
        let reader = self.reader.insert(reader);
        if self.wants_readable {
            reader.show_readable();
        }
        reader.set_source(self.source);
        reader.value(stored).map_err(|failure| failure.reason)
    }
}

fn header<'a>(headers: &'a [StoredHeader], name: &str) -> Option<&'a [u8]> {
    headers.iter().rfind(|header| header.name == name)?.value.as_deref()
}

/// The preview of a header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Header {
    name: String,
    value: Option<Content>,
}

/// Returns previews of headers, in order. If there are too many, the last row counts the others.
pub(crate) fn headers<N: AsRef<[u8]>, V: AsRef<[u8]>>(
    all: impl IntoIterator<Item = (N, Option<V>)>,
) -> Vec<Header> {
    let (mut all, mut shown, mut used) = (all.into_iter(), Vec::new(), 0);
    for (name, value) in all.by_ref().take(HEADERS_MAX) {
        let name = name.as_ref();
        let name = String::from_utf8_lossy(&name[..name.len().min(PREVIEW_BYTES)]).into_owned();
        let limit = if used < HEADERS_BYTES_MAX { HEADER_BYTES_MAX } else { PREVIEW_BYTES };
        let value = value.map(|value| Content::of(value.as_ref(), limit));
        used += value.as_ref().map_or(0, |value| value.text.len());
        shown.push(Header { name, value });
    }
    let omitted = all.count();
    if omitted > 0 {
        let value = Content::of(format!("{omitted} are not shown").as_bytes(), PREVIEW_BYTES);
        shown.push(Header { name: "(further headers)".to_owned(), value: Some(value) });
    }
    shown
}

#[cfg(test)]
mod tests;

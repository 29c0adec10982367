//! The borrowed view of a message that filters read. The body is parsed lazily.

use std::cell::OnceCell;
use std::fmt;
use std::marker::PhantomData;

use crate::error::EvaluationError;
use crate::json::{Document, Json};

/// The cost that a filter is charged for each JSON value when it parses a message body.
const STEPS_PER_VALUE: usize = 1;
/// Number of body bytes that can be parsed for one unit of filter evaluation cost.
const BYTES_PER_STEP: usize = 16;

/// The headers of a message, in order.
///
/// If a name occurs more than once, filters use its last value.
pub trait Headers {
    /// Calls the callback with the name and value of each header.
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8]));
}

impl<N: AsRef<str>, V: AsRef<[u8]>> Headers for Vec<(N, V)> {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        self.iter().for_each(|(name, value)| visitor(name.as_ref(), value.as_ref()));
    }
}

impl<N: AsRef<str>, V: AsRef<[u8]>> Headers for &[(N, V)] {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        self.iter().for_each(|(name, value)| visitor(name.as_ref(), value.as_ref()));
    }
}

impl<N: AsRef<str>, V: AsRef<[u8]>, const COUNT: usize> Headers for [(N, V); COUNT] {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        self.iter().for_each(|(name, value)| visitor(name.as_ref(), value.as_ref()));
    }
}

/// Adapts an iterator to [`Headers`], for example one that decodes headers from a record. The
/// iterator is cloned for each traversal.
#[derive(Debug, Clone)]
pub struct HeaderIter<'h, I> {
    headers: I,
    lifetime: PhantomData<&'h ()>,
}

impl<'h, I: Iterator<Item = (&'h str, &'h [u8])> + Clone> HeaderIter<'h, I> {
    /// Wraps an iterator that yields header names and values in order.
    pub fn new(headers: I) -> Self {
        Self { headers, lifetime: PhantomData }
    }
}

impl<'h, I: Iterator<Item = (&'h str, &'h [u8])> + Clone> Headers for HeaderIter<'h, I> {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        self.headers.clone().for_each(|(name, value)| visitor(name, value));
    }
}

/// Message metadata. CEL expressions read it as `meta`; policies cannot access it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Meta<'a> {
    /// Topic name.
    pub topic: &'a str,
    /// Partition number.
    pub partition: u32,
    /// Offset of the message in its partition.
    pub offset: u64,
    /// Message timestamp, in milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// Message priority; 0 if priorities are not used.
    pub priority: u8,
    /// Number of earlier deliveries; 0 for the first delivery.
    pub attempts: u32,
}

/// A borrowed view of one message, on which any number of filters can be evaluated.
///
/// The body is parsed as JSON once, when a filter first reads it. Evaluate all filters on the same
/// `Message` to share that work.
pub struct Message<'a> {
    headers: &'a dyn Headers,
    key: Option<&'a [u8]>,
    decoded_key: Option<&'a [u8]>,
    pub(crate) is_undecodable: bool,
    body: &'a [u8],
    meta: Meta<'a>,
    json: OnceCell<ParsedBody>,
    header_stats: OnceCell<(usize, usize)>,
    size: OnceCell<usize>,
}

impl<'a> Message<'a> {
    /// Creates a view of a message without copying or parsing anything.
    pub fn new<H: Headers>(
        headers: &'a H,
        key: Option<&'a [u8]>,
        body: &'a [u8],
        meta: Meta<'a>,
    ) -> Self {
        Self {
            headers,
            key,
            decoded_key: None,
            is_undecodable: false,
            body,
            meta,
            json: OnceCell::new(),
            header_stats: OnceCell::new(),
            size: OnceCell::new(),
        }
    }

    /// Sets the form of the key that a text search examines. Expressions see the stored key.
    #[must_use]
    pub fn with_decoded_key(self, decoded_key: Option<&'a [u8]>) -> Self {
        Self { decoded_key, ..self }
    }

    /// Marks a body that has a schema but was not decoded. A search that finds nothing then fails,
    /// so that its negation does not select the message.
    #[must_use]
    pub fn with_undecodable_body(self, is_undecodable: bool) -> Self {
        Self { is_undecodable, ..self }
    }

    /// Visits the parts that a text search examines.
    pub(crate) fn visit_contents(&self, visitor: &mut dyn FnMut(&[u8])) {
        visitor(self.decoded_key.or(self.key).unwrap_or_default());
        self.headers.visit(&mut |_, value| visitor(value));
        visitor(self.body);
    }

    /// Returns the total length of the key, the headers and the body.
    pub fn size(&self) -> usize {
        *self.size.get_or_init(|| {
            let mut bytes = self.body.len().saturating_add(self.key.map_or(0, <[u8]>::len));
            self.headers.visit(&mut |name, value| {
                bytes = bytes.saturating_add(name.len()).saturating_add(value.len());
            });
            bytes
        })
    }

    /// Returns the number of headers and the total length of their names, from which the cost of a
    /// header lookup is computed.
    pub(crate) fn header_stats(&self) -> (usize, usize) {
        *self.header_stats.get_or_init(|| {
            let (mut count, mut bytes) = (0_usize, 0_usize);
            self.headers.visit(&mut |name, _| {
                count = count.saturating_add(1);
                bytes = bytes.saturating_add(name.len());
            });
            (count, bytes)
        })
    }

    /// Returns the value of the last header called `name`.
    pub(crate) fn header(&self, name: &str) -> Option<&[u8]> {
        let mut found = None;
        self.headers.visit(&mut |header_name, value| {
            if header_name == name {
                found = Some(value);
            }
        });
        found
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.body.is_empty()
    }

    /// Whether the body is plain text: neither malformed JSON, nor binary, such as Avro.
    pub(crate) fn is_text(&self) -> bool {
        !matches!(self.body.trim_ascii_start().first(), Some(b'{' | b'[' | 0))
            && std::str::from_utf8(self.body).is_ok()
    }

    pub(crate) fn headers(&self) -> &dyn Headers {
        self.headers
    }

    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.key
    }

    pub(crate) fn meta(&self) -> &Meta<'a> {
        &self.meta
    }

    /// Returns the cost of parsing the body, in steps; 0 until a filter reads the body.
    pub fn parse_steps(&self) -> u64 {
        self.json.get().map_or(0, |parsed| parsed.steps)
    }

    /// Returns the body as JSON, parsing it on first use.
    ///
    /// # Errors
    ///
    /// Fails if the body is invalid JSON, or has too many values or levels.
    pub(crate) fn json(&self) -> Result<Json<'_>, EvaluationError> {
        let parsed = self.json.get_or_init(|| ParsedBody::new(self.body));
        parsed.json.as_ref().map(Document::root).map_err(Clone::clone)
    }
}

/// The result and cost of parsing a body as JSON.
struct ParsedBody {
    json: Result<Document, EvaluationError>,
    steps: u64,
}

impl ParsedBody {
    fn new(body: &[u8]) -> Self {
        Self { json: Document::parse(body), steps: steps_to_parse(body) }
    }
}

/// Estimates the cost of parsing `body` as JSON, from its length and its number of values. Values
/// are counted roughly, by counting the characters `,:[{`.
fn steps_to_parse(body: &[u8]) -> u64 {
    let is_delimiter = |byte: &&u8| matches!(byte, b',' | b':' | b'[' | b'{');
    let value_steps = body.iter().filter(is_delimiter).count().saturating_mul(STEPS_PER_VALUE);
    u64::try_from(value_steps.saturating_add(body.len() / BYTES_PER_STEP)).unwrap_or(u64::MAX)
}

impl fmt::Debug for Message<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits headers, key and body: message content must not appear in logs.
        f.debug_struct("Message").field("meta", &self.meta).finish_non_exhaustive()
    }
}

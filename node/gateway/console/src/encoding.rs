//! Turns the fields of a form into a message, encoded with the schemas of its destination.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kontiki_broker::queues::Header;
use kontiki_broker::schemas::Format;
use kontiki_broker::schemas::formats::frame::{KEY_HEADER, VALUE_HEADER};
use kontiki_broker::schemas::writing::{DestinationSchema, Part};
use kontiki_broker::{Code, Error, Session};
use serde::Deserialize;

/// A message to send, as `newContent` in `compose.tsx` builds it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NewContent {
    key: Option<String>,
    /// The value as text. A message with neither this nor `value_base64` has a null value.
    value: Option<String>,
    value_base64: Option<String>,
    /// Pairs of name and value.
    headers: Vec<(String, String)>,
    pub(crate) encoding: Encoding,
    /// The Protobuf message of the value; the default is the schema's first.
    message_type: Option<String>,
}

/// Whether typed text is encoded with the destination's schemas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Encoding {
    /// Encoded, except for a value that the destination validates as plain JSON.
    Auto,
    Schema,
    /// The default, on which scripts rely. Pages send `Auto`.
    #[default]
    None,
}

impl Encoding {
    pub(crate) fn applies_to(self, schema: &DestinationSchema) -> bool {
        match self {
            Self::Auto => !(schema.is_required && schema.format == Format::Json),
            Self::Schema => true,
            Self::None => false,
        }
    }
}

/// The bytes of a message to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Parts {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
}

impl NewContent {
    /// Returns the message for these topics and queues, with typed text encoded by their schemas.
    ///
    /// # Errors
    /// The text does not match the schema, the user may not read it, or the schemas differ.
    pub(crate) async fn encode(
        mut self,
        session: &Session,
        destinations: &[String],
    ) -> Result<Parts, Error> {
        let key = self.schema(session, destinations, Part::Key)?;
        let value = self.schema(session, destinations, Part::Value)?;
        let message_type = self.message_type.take();
        if message_type.is_some() && value.is_none() {
            return Err(Error::invalid(
                "the message type",
                "set",
                "none, because the value is not encoded",
            ));
        }
        let mut parts = self.into_parts()?;
        for (name, schema, bytes, message_type) in
            [("key", key, &mut parts.key, None), ("value", value, &mut parts.value, message_type)]
        {
            if let (Some(schema), Some(bytes)) = (schema, bytes) {
                let encoded = encode_text(session, &schema, bytes, message_type).await;
                *bytes = encoded
                    .map_err(|it| it.about(format_args!("cannot encode the {name}")))?
                    .into();
            }
        }
        Ok(parts)
    }

    /// Returns the schema of a part. One whose header names a schema is encoded already.
    fn schema(
        &self,
        session: &Session,
        destinations: &[String],
        part: Part,
    ) -> Result<Option<DestinationSchema>, Error> {
        let (text, header) = match part {
            Part::Key => (&self.key, KEY_HEADER),
            Part::Value => (&self.value, VALUE_HEADER),
        };
        if text.is_none() || self.headers.iter().any(|(name, _)| name == header) {
            return Ok(None);
        }
        let schema_of = |name: &String| {
            session.destination_schema(name, part).filter(|it| self.encoding.applies_to(it))
        };
        let Some(first) = destinations.iter().find_map(schema_of) else { return Ok(None) };
        let differs = |name: &&String| schema_of(name).is_none_or(|it| it.id != first.id);
        if let Some(other) = destinations.iter().find(differs) {
            let found = format!("{:?}, but not for {other:?}", first.subject);
            let expected = "one for all: send to one destination, or choose the encoding None";
            return Err(Error::invalid("the schema of the destinations", found, expected));
        }
        Ok(Some(first))
    }

    /// Returns the message without encoding it.
    ///
    /// # Errors
    /// The value is given twice, or is not valid Base64.
    pub(crate) fn into_parts(self) -> Result<Parts, Error> {
        let invalid = |found, expected| Error::invalid("value_base64", found, expected);
        let value = match (self.value, self.value_base64) {
            (Some(_), Some(_)) => return Err(invalid("set with value", "only one of them")),
            (None, Some(encoded)) => {
                Some(STANDARD.decode(encoded).map_err(|_| invalid("invalid", "Base64"))?.into())
            }
            (text, None) => text.map(Bytes::from),
        };
        let header = |(name, value): (String, String)| Header {
            name: name.into(),
            value: Some(value.into()),
        };
        let headers = self.headers.into_iter().map(header).collect();
        Ok(Parts { key: self.key.map(Bytes::from), value, headers })
    }
}

/// Encodes JSON, or a string that was typed without its quotes.
async fn encode_text(
    session: &Session,
    schema: &DestinationSchema,
    text: &[u8],
    message_type: Option<String>,
) -> Result<Vec<u8>, Error> {
    let is_bare = !matches!(text.trim_ascii_start(), [b'{' | b'[' | b'"', ..]);
    match session.encode_value(schema, text, message_type.clone()).await {
        Err(error) if is_bare && error.code == Code::SCHEMA_VIOLATION => {
            let quoted = serde_json::Value::from(String::from_utf8_lossy(text)).to_string();
            session.encode_value(schema, quoted.as_bytes(), message_type).await.map_err(|_| error)
        }
        result => result,
    }
}

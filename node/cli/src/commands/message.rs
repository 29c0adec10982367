//! Converts message bodies and headers from command-line arguments and to JSON.

use std::io::Read as _;

use kontiki_client::v1;
use serde_json::{Map, Value};

use super::{CommandError, output};
use crate::text;

/// Returns the body argument, or else all of standard input unchanged, since it may be binary.
pub(super) fn body(given: Option<String>) -> Result<Vec<u8>, CommandError> {
    if let Some(given) = given {
        return Ok(given.into_bytes());
    }
    let mut body = Vec::new();
    std::io::stdin().lock().read_to_end(&mut body)?;
    if let Some(encoding) = text::bom_encoding(&body) {
        tracing::warn!(
            "the body starts with a {encoding} byte-order mark, which is sent unchanged; consumers \
             and filters that expect plain UTF-8 or JSON may fail to parse it"
        );
    }
    Ok(body)
}

pub(super) fn headers(given: Vec<(String, String)>) -> Vec<v1::Header> {
    let header = |(name, value): (String, String)| v1::Header { name, value: Some(value.into()) };
    given.into_iter().map(header).collect()
}

pub(super) fn headers_json(headers: &[v1::Header]) -> Value {
    let headers = headers.iter().map(|header| {
        let mut one = Map::new();
        one.insert("name".to_owned(), Value::from(header.name.clone()));
        output::put_bytes(&mut one, "value", header.value.as_deref());
        Value::from(one)
    });
    headers.collect()
}

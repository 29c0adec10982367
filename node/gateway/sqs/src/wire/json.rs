//! Parses JSON. Duplicate keys are rejected, because parsers disagree on which value wins.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::{VALUES_MAX, Value};
use crate::fault::{Code, Fault, truncated};

/// Parses a JSON request body. Returns its parameters and the number of JSON values in it. An empty
/// body has no parameters.
pub(crate) fn parse(body: &Bytes) -> Result<(Value, usize), Fault> {
    if body.is_empty() {
        return Ok((Value::Null, 0));
    }
    parse_object(body)
        .map_err(|reason| Code::Serialization.with(format!("Invalid request body: {reason}.")))
}

/// Parses a JSON object embedded in a parameter, such as a policy.
pub(crate) fn parse_document(text: &str) -> Result<Document, String> {
    // Reject duplicate keys first, because serde_json would silently keep the last value.
    parse_object(&Bytes::copy_from_slice(text.as_bytes()))?;
    serde_json::from_str(text).map_err(|error| error.to_string())
}

pub(crate) type Document = serde_json::Map<String, serde_json::Value>;

fn parse_object(body: &Bytes) -> Result<(Value, usize), String> {
    let mut reader = serde_json::Deserializer::from_slice(body);
    let count = Cell::new(0);
    let value = ValueVisitor { body, count: &count }.deserialize(&mut reader);
    match value.and_then(|value| reader.end().map(|()| value)) {
        Ok(value @ Value::Map(_)) => Ok((value, count.get())),
        Ok(_) => Err("expected a JSON object".to_owned()),
        Err(error) => Err(format!("invalid JSON: {error}")),
    }
}

#[derive(Clone, Copy)]
struct ValueVisitor<'a> {
    body: &'a Bytes,
    count: &'a Cell<usize>,
}

impl<'de> DeserializeSeed<'de> for ValueVisitor<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        if self.count.replace(self.count.get() + 1) == VALUES_MAX {
            return Err(Error::custom(format_args!("more than {VALUES_MAX} keys and values")));
        }
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueVisitor<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Value, E> {
        Ok(Value::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Value, E> {
        Ok(Value::Other)
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Integer(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(i64::try_from(number).map_or(Value::Other, Value::Integer))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Value, E> {
        Ok(Value::Text(self.body.slice_ref(text.as_bytes())))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(Bytes::copy_from_slice(text.as_bytes())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(self)? {
            list.push(element);
        }
        Ok(Value::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = BTreeMap::new();
        while let Some((Value::Text(key), value)) = entries.next_entry_seed(self, self)? {
            if map.contains_key(&key) {
                let key = String::from_utf8_lossy(&key);
                return Err(Error::custom(format_args!("duplicate key {:?}", truncated(&key))));
            }
            map.insert(key, value);
        }
        Ok(Value::Map(map))
    }
}

//! The JSON document of a schema. Unlike `serde_json::Value`, it keeps the order of members.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

#[derive(Debug, Clone)]
pub(super) enum Value {
    /// Null, a boolean, a number or a string.
    Scalar(serde_json::Value),
    Array(Vec<Value>),
    Object(Vec<(String, Value)>),
}

impl Value {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        serde_json::from_slice(&without_comments(text)).map_err(|error| {
            if error.to_string().starts_with("recursion limit") {
                "its JSON is nested more than 127 levels deep".to_owned()
            } else {
                format!("invalid JSON: {error}")
            }
        })
    }

    pub(super) fn string(text: &str) -> Self {
        Self::Scalar(text.into())
    }

    pub(super) fn scalar(&self) -> Option<&serde_json::Value> {
        if let Self::Scalar(scalar) = self { Some(scalar) } else { None }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        self.scalar()?.as_str()
    }

    pub(super) fn items(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(super) fn members(&self) -> Option<&[(String, Self)]> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.members()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The member `key`, if it is a string.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// Sorts the members of all objects by name.
    pub(super) fn sort(&mut self) {
        match self {
            Self::Scalar(_) => {}
            Self::Array(items) => items.iter_mut().for_each(Self::sort),
            Self::Object(members) => {
                members.sort_by(|a, b| a.0.cmp(&b.0));
                members.iter_mut().for_each(|(_, value)| value.sort());
            }
        }
    }
}

/// Replaces the comments that Avro's Java parser allows with spaces, so that errors keep their
/// positions. A comment that is not closed stays, and is a syntax error.
fn without_comments(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    let (mut index, mut is_in_string) = (0, false);
    while index < bytes.len() {
        let rest = &mut bytes[index..];
        let comment = match (&*rest, is_in_string) {
            ([b'/', b'/', ..], false) => rest.iter().take_while(|byte| **byte != b'\n').count(),
            ([b'/', b'*', body @ ..], false) => {
                let Some(end) = body.windows(2).position(|pair| pair == b"*/") else { break };
                end + 4
            }
            _ => 0,
        };
        for byte in rest[..comment].iter_mut().filter(|byte| **byte != b'\n') {
            *byte = b' ';
        }
        is_in_string ^= rest[0] == b'"';
        index += if rest[0] == b'\\' { 2 } else { comment.max(1) };
    }
    bytes
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Scalar(scalar) => scalar.serialize(serializer),
            Self::Array(items) => serializer.collect_seq(items),
            Self::Object(members) => serializer.collect_map(members.iter().map(|(k, v)| (k, v))),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Scalar(serde_json::Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Scalar(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Scalar(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::string(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut members: Vec<(String, Value)> = Vec::new();
        let mut positions = BTreeMap::new();
        while let Some((key, value)) = access.next_entry::<String, Value>()? {
            // The last value of a repeated key counts, as in Avro's Java parser.
            let position = *positions.entry(key.clone()).or_insert(members.len());
            match members.get_mut(position) {
                Some(member) => member.1 = value,
                None => members.push((key, value)),
            }
        }
        Ok(Value::Object(members))
    }
}

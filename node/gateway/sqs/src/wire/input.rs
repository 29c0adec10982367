//! Reads parameters by name, for either wire protocol. As in SQS, unknown parameters are ignored.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{Member, Value, WireProtocol};
use crate::fault::{Fault, truncated};

/// A request's parameters, or a nested part of them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Input<'a> {
    value: &'a Value,
    protocol: WireProtocol,
}

impl<'a> Input<'a> {
    pub(crate) fn new(value: &'a Value, protocol: WireProtocol) -> Self {
        Self { value, protocol }
    }

    fn get(self, name: &str) -> Self {
        let found = if let Value::Map(map) = self.value { map.get(name.as_bytes()) } else { None };
        Self { value: found.unwrap_or(&Value::Null), ..self }
    }

    fn as_bytes(self, name: &str) -> Result<Option<&'a Bytes>, Fault> {
        match self.value {
            Value::Null => Ok(None),
            Value::Text(text) => Ok(Some(text)),
            Value::Integer(_) | Value::Other | Value::List(_) | Value::Map(_) => {
                Err(wrong_type(name, "a string"))
            }
        }
    }

    /// Returns a string parameter as bytes that can be retained without a copy.
    pub(crate) fn bytes(self, name: &str) -> Result<Option<&'a Bytes>, Fault> {
        self.get(name).as_bytes(name)
    }

    pub(crate) fn text(self, name: &str) -> Result<Option<&'a str>, Fault> {
        Ok(self.bytes(name)?.map(as_str))
    }

    /// Returns a string parameter that must be present and non-empty.
    pub(crate) fn required(self, name: &str) -> Result<&'a str, Fault> {
        self.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| Fault::missing(name))
    }

    pub(crate) fn number(
        self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>, Fault> {
        let number = match self.get(name).value {
            Value::Null => return Ok(None),
            Value::Integer(number) => Some(*number),
            Value::Text(text) => as_str(text).parse().ok(),
            Value::Other | Value::List(_) | Value::Map(_) => None,
        };
        let number = number.ok_or_else(|| wrong_type(name, "an integer"))?;
        let within = u32::try_from(number).ok().filter(|number| range.contains(number));
        within.map(Some).ok_or_else(|| {
            let reason = match range.into_inner() {
                (0, high) => format!("Must be >= 0 and <= {high}, if provided"),
                (low, high) => format!("Must be between {low} and {high}, if provided"),
            };
            Fault::invalid_value(name, number, reason)
        })
    }

    pub(crate) fn list(self, member: Member) -> Result<Vec<Self>, Fault> {
        if self.protocol == WireProtocol::Query {
            return member.query.split('.').fold(self, Self::get).numbered(member.query);
        }
        match self.get(member.json).value {
            Value::Null => Ok(Vec::new()),
            Value::List(list) => Ok(list.iter().map(|value| Self { value, ..self }).collect()),
            Value::Integer(_) | Value::Other | Value::Text(_) | Value::Map(_) => {
                Err(wrong_type(member.json, "a list"))
            }
        }
    }

    /// Returns the elements `.1`, `.2`, ... of a Query list. A single element may omit its index.
    fn numbered(self, name: &str) -> Result<Vec<Self>, Fault> {
        let Value::Map(map) = self.value else {
            let is_present = self.as_bytes(name)?.is_some_and(|text| !text.is_empty());
            return Ok(Vec::from_iter(is_present.then_some(self)));
        };
        let element = |(key, value)| Some((as_str(key).parse().ok()?, Self { value, ..self }));
        let elements: BTreeMap<u32, Self> = map.iter().filter_map(element).collect();
        match elements.len() {
            0 => Ok(vec![self]),
            count if count == map.len() => Ok(elements.into_values().collect()),
            _ => Err(wrong_type(name, "a list with distinct numeric indexes")),
        }
    }

    pub(crate) fn texts(self, member: Member) -> Result<Vec<&'a str>, Fault> {
        let text = |element: Self| Ok(element.as_bytes(member.json)?.map_or("", as_str));
        self.list(member)?.into_iter().map(text).collect()
    }

    pub(crate) fn map(self, member: Member) -> Result<BTreeMap<&'a str, Self>, Fault> {
        let mut entries = BTreeMap::new();
        match (self.protocol, self.get(member.json).value) {
            (WireProtocol::Json, Value::Null) => {}
            (WireProtocol::Json, Value::Map(map)) => {
                entries
                    .extend(map.iter().map(|(key, value)| (as_str(key), Self { value, ..self })));
            }
            (WireProtocol::Json, _) => return Err(wrong_type(member.json, "a map")),
            (WireProtocol::Query, _) => {
                for entry in self.list(member)? {
                    let key = entry.text(member.entry.0)?.unwrap_or_default();
                    if entries.insert(key, entry.get(member.entry.1)).is_some() {
                        return Err(Fault::invalid_value(member.query, key, "Duplicate name"));
                    }
                }
            }
        }
        Ok(entries)
    }

    pub(crate) fn text_map(self, member: Member) -> Result<BTreeMap<&'a str, &'a str>, Fault> {
        let text = |(key, value): (_, Self)| Ok((key, value.as_bytes(key)?.map_or("", as_str)));
        self.map(member)?.into_iter().map(text).collect()
    }
}

fn as_str(text: &Bytes) -> &str {
    str::from_utf8(text).expect("the parsers accept only UTF-8")
}

fn wrong_type(name: &str, expected: &str) -> Fault {
    Fault::invalid(format!("The parameter {} must be {expected}.", truncated(name)))
}

//! A parsed JSON message. It is a flat list of tokens, because building a `serde_json::Value`
//! allocates for every member and takes longer than validating it.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};

use crate::error::Violation;
use crate::limits::VALUE_DEPTH_MAX;
use crate::text;

/// The index of a token. The whole message is at 0.
pub(crate) type Position = usize;

/// A value, or the name of the member whose value follows.
#[derive(Debug, Clone)]
pub(crate) enum Token {
    Null,
    Bool(bool),
    Number(Number),
    /// A range of the text; past its end, a range of the unescaped strings.
    String {
        start: usize,
        end: usize,
    },
    /// `end` is the position after the last descendant.
    Array {
        length: usize,
        end: Position,
    },
    Object {
        end: Position,
    },
}

/// A JSON message that is parsed once, and then validated or converted.
#[derive(Debug, Clone)]
pub struct JsonValue {
    text: String,
    unescaped: String,
    tokens: Vec<Token>,
}

impl JsonValue {
    /// Parses a message.
    ///
    /// # Errors
    ///
    /// The bytes are not JSON in UTF-8, or are nested deeper than [`VALUE_DEPTH_MAX`].
    pub fn parse(bytes: &[u8]) -> Result<Self, Violation> {
        let invalid =
            |error: &dyn fmt::Display| Violation::new("", format!("invalid JSON: {error}"));
        let text = std::str::from_utf8(bytes).map_err(|error| invalid(&error))?;
        let mut value = Self {
            text: text.to_owned(),
            unescaped: String::new(),
            tokens: Vec::with_capacity((text.len() / 6).min(1024) + 1),
        };
        let mut parser = serde_json::Deserializer::from_str(text);
        Tokenizer { source: text, value: &mut value, depth: 0 }
            .deserialize(&mut parser)
            .and_then(|()| parser.end())
            .map_err(|error| invalid(&error))?;
        Ok(value)
    }

    /// The top-level member `version`, if it is a string or a number.
    pub fn version(&self) -> Option<Cow<'_, str>> {
        let (_, position) = self.members(0).filter(|(name, _)| *name == "version").last()?;
        let is_number = |token: &&Token| matches!(token, Token::Number(_));
        if is_number(&self.token(position)) {
            // The spelling matters: 1.10 is not version 1.1.
            let earlier = self.tokens[..position].iter().filter(is_number).count();
            return text::numbers(&self.text).nth(earlier).map(Cow::Borrowed);
        }
        self.string(position).map(Cow::Borrowed)
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn into_text(self) -> String {
        self.text
    }

    #[inline]
    pub(crate) fn token(&self, position: Position) -> &Token {
        &self.tokens[position]
    }

    #[inline]
    pub(crate) fn string(&self, position: Position) -> Option<&str> {
        let Token::String { start, end } = *self.token(position) else { return None };
        match start.checked_sub(self.text.len()) {
            None => self.text.get(start..end),
            Some(start) => self.unescaped.get(start..end - self.text.len()),
        }
    }

    /// The position after a value and its descendants.
    #[inline]
    pub(crate) fn end(&self, position: Position) -> Position {
        match self.token(position) {
            Token::Array { end, .. } | Token::Object { end } => *end,
            Token::Null | Token::Bool(_) | Token::Number(_) | Token::String { .. } => position + 1,
        }
    }

    /// The items of an array; none for another value.
    pub(crate) fn items(&self, position: Position) -> impl Iterator<Item = Position> {
        let end = if let Token::Array { end, .. } = self.token(position) { *end } else { 0 };
        let mut next = position + 1;
        std::iter::from_fn(move || {
            let item = Some(next).filter(|item| *item < end)?;
            next = self.end(item);
            Some(item)
        })
    }

    /// The members of an object; none for another value. A name is at its value's position - 1.
    pub(crate) fn members(&self, position: Position) -> impl Iterator<Item = (&str, Position)> {
        let end = if let Token::Object { end } = self.token(position) { *end } else { 0 };
        let mut next = position + 1;
        std::iter::from_fn(move || {
            let name = Some(next).filter(|name| *name < end)?;
            next = self.end(name + 1);
            Some((self.string(name)?, name + 1))
        })
    }

    /// Builds the tree of a value. Of members with the same name, the last one is kept.
    pub(crate) fn tree(&self, position: Position) -> Value {
        match self.token(position) {
            Token::Null => Value::Null,
            Token::Bool(value) => Value::Bool(*value),
            Token::Number(number) => Value::Number(number.clone()),
            Token::String { .. } => self.string(position).into(),
            Token::Array { .. } => self.items(position).map(|item| self.tree(item)).collect(),
            Token::Object { .. } => {
                self.members(position).map(|(name, value)| (name, self.tree(value))).collect()
            }
        }
    }

    /// The JSON Pointer of a value.
    pub(crate) fn pointer(&self, target: Position) -> String {
        let (mut pointer, mut parent) = (String::new(), 0);
        let contains = |child: Position| (child..self.end(child)).contains(&target);
        loop {
            if let Some((name, child)) = self.members(parent).find(|(_, child)| contains(*child)) {
                push_segment(&mut pointer, name);
                parent = child;
            } else if let Some((index, child)) =
                self.items(parent).enumerate().find(|(_, child)| contains(*child))
            {
                push_segment(&mut pointer, &index.to_string());
                parent = child;
            } else {
                return pointer;
            }
        }
    }
}

/// Appends a member name or an index to a JSON Pointer (RFC 6901).
pub(crate) fn push_segment(pointer: &mut String, segment: &str) {
    pointer.push('/');
    pointer.push_str(&segment.replace('~', "~0").replace('/', "~1"));
}

/// Appends the tokens of each value that `serde_json` parses.
struct Tokenizer<'a> {
    source: &'a str,
    value: &'a mut JsonValue,
    depth: usize,
}

impl Tokenizer<'_> {
    #[inline]
    fn push<E>(&mut self, token: Token) -> Result<(), E> {
        self.value.tokens.push(token);
        Ok(())
    }

    /// Reserves the token of an array or object, whose length is not known yet.
    #[inline]
    fn open<E: Error>(&mut self) -> Result<Position, E> {
        self.depth += 1;
        if self.depth > VALUE_DEPTH_MAX {
            return Err(E::custom(format!("nested deeper than the limit of {VALUE_DEPTH_MAX}")));
        }
        self.push(Token::Null)?;
        Ok(self.value.tokens.len() - 1)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Tokenizer<'de> {
    type Value = ();

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Tokenizer<'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.push(Token::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.push(Token::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.push(Token::Number(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.push(Token::Number(value.into()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        let number = Number::from_f64(value).ok_or_else(|| E::custom("number out of range"))?;
        self.push(Token::Number(number))
    }

    #[inline]
    fn visit_borrowed_str<E: Error>(self, value: &'de str) -> Result<(), E> {
        let start = value.as_ptr().addr() - self.source.as_ptr().addr();
        self.push(Token::String { start, end: start + value.len() })
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        let start = self.source.len() + self.value.unescaped.len();
        self.value.unescaped.push_str(value);
        self.push(Token::String { start, end: start + value.len() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let (position, mut length) = (self.open()?, 0);
        while items.next_element_seed(&mut *self)?.is_some() {
            length += 1;
        }
        self.value.tokens[position] = Token::Array { length, end: self.value.tokens.len() };
        self.depth -= 1;
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let position = self.open()?;
        while members.next_key_seed(&mut *self)?.is_some() {
            members.next_value_seed(&mut *self)?;
        }
        self.value.tokens[position] = Token::Object { end: self.value.tokens.len() };
        self.depth -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> JsonValue {
        JsonValue::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn the_tree_equals_that_of_serde_json() {
        let text = r#" {"a\n":["","é\"",{},[],-1,2.5,null,true],"":{"b":"\u0041"},"c":1,"c":2} "#;
        assert_eq!(parse(text).tree(0), serde_json::from_str::<Value>(text).unwrap());
    }

    #[test]
    fn the_version_is_a_top_level_string_or_number_as_spelled() {
        let version = |text| parse(text).version().map(Cow::into_owned);
        assert_eq!(version(r#"{"a":{"version":"9"},"version":"2.0"}"#).unwrap(), "2.0");
        assert_eq!(version(r#"{"a":[1,"2",-3],"version": 1.10}"#).unwrap(), "1.10");
        for text in [r#"{"a":{"version":"9"}}"#, r#"{"version":null}"#, r#"["version",1]"#, "1"] {
            assert_eq!(version(text), None);
        }
    }

    #[test]
    fn invalid_and_deep_messages_are_refused() {
        let reason = |bytes: &[u8]| JsonValue::parse(bytes).unwrap_err().reason;
        for bytes in [&b""[..], b"secret", b"{} 1", b"\"\xff\"", b"1e999", b"{1:2}"] {
            assert!(reason(bytes).starts_with("invalid JSON") && !reason(bytes).contains("secret"));
        }
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        parse(&nested(VALUE_DEPTH_MAX));
        assert!(reason(nested(VALUE_DEPTH_MAX + 1).as_bytes()).contains("limit of 100"));
    }
}

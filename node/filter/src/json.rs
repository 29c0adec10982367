//! A message body, parsed as JSON into flat arrays.
//!
//! A `serde_json::Value` can be 100 times larger than its text. Here a value takes 12 bytes, and a
//! member of an object 20, besides one copy of the strings.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

use crate::error::EvaluationError;
use crate::limits::{BODY_DEPTH_MAX, BODY_VALUES_MAX};

/// A range of one of a document's arrays.
#[derive(Debug, Clone, Copy)]
struct Span {
    start: u32,
    end: u32,
}

impl Span {
    fn new<E: Error>(start: usize, end: usize) -> Result<Self, E> {
        let narrow = |at| u32::try_from(at).map_err(E::custom);
        Ok(Self { start: narrow(start)?, end: narrow(end)? })
    }

    fn range(self) -> std::ops::Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// A stored value. Numbers are byte arrays, because their alignment would enlarge every node.
#[derive(Debug, Clone, Copy, Default)]
enum Node {
    #[default]
    Null,
    Bool(bool),
    Int([u8; 8]),
    Uint([u8; 8]),
    Float([u8; 8]),
    Text(Span),
    Array(Span),
    Object(Span),
}

/// A parsed body. The children of each array and object are adjacent.
#[derive(Debug, Default)]
pub(crate) struct Document {
    root: Node,
    strings: String,
    items: Vec<Node>,
    /// Names and values. The members of one object are sorted by name, and unique.
    members: Vec<(Span, Node)>,
}

/// A value of a [`Document`].
#[derive(Debug, Clone)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(&'a str),
    Array(Array<'a>),
    Object(Object<'a>),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Array<'a>(&'a Document, Span);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Object<'a>(&'a Document, Span);

impl Document {
    /// Parses a body. Of members with the same name, the last one is kept.
    pub(crate) fn parse(body: &[u8]) -> Result<Self, EvaluationError> {
        Self::parse_within(body, BODY_VALUES_MAX)
    }

    fn parse_within(body: &[u8], values_max: usize) -> Result<Self, EvaluationError> {
        let mut builder = Builder { values_left: values_max, ..Builder::default() };
        let mut json = serde_json::Deserializer::from_slice(body);
        let parsed = (&mut builder).deserialize(&mut json);
        let error = match parsed.and_then(|root| json.end().map(|()| root)) {
            Ok(root) => return Ok(Self { root, ..builder.document }),
            // Only valid JSON is worth waiting for. This check has no limit on the depth.
            Err(_) if builder.is_exceeded => match serde_json::from_slice::<IgnoredAny>(body) {
                Ok(IgnoredAny) => return Err(EvaluationError::BodyTooComplex),
                Err(error) => error,
            },
            Err(error) => error,
        };
        Err(EvaluationError::BodyNotJson { problem: error.to_string() })
    }

    pub(crate) fn root(&self) -> Json<'_> {
        self.value(self.root)
    }

    fn value(&self, node: Node) -> Json<'_> {
        match node {
            Node::Null => Json::Null,
            Node::Bool(value) => Json::Bool(value),
            Node::Int(bytes) => Json::Number(i64::from_ne_bytes(bytes).into()),
            Node::Uint(bytes) => Json::Number(u64::from_ne_bytes(bytes).into()),
            Node::Float(bytes) => {
                Number::from_f64(f64::from_ne_bytes(bytes)).map_or(Json::Null, Json::Number)
            }
            Node::Text(span) => Json::Text(self.text(span)),
            Node::Array(span) => Json::Array(Array(self, span)),
            Node::Object(span) => Json::Object(Object(self, span)),
        }
    }

    fn text(&self, span: Span) -> &str {
        self.strings.get(span.range()).unwrap_or_default()
    }
}

impl<'a> Array<'a> {
    fn nodes(self) -> &'a [Node] {
        self.0.items.get(self.1.range()).unwrap_or_default()
    }

    pub(crate) fn len(self) -> usize {
        self.nodes().len()
    }

    pub(crate) fn get(self, index: usize) -> Option<Json<'a>> {
        self.nodes().get(index).map(|node| self.0.value(*node))
    }

    pub(crate) fn items(self) -> impl Iterator<Item = Json<'a>> {
        self.nodes().iter().map(move |node| self.0.value(*node))
    }
}

impl<'a> Object<'a> {
    fn members(self) -> &'a [(Span, Node)] {
        self.0.members.get(self.1.range()).unwrap_or_default()
    }

    pub(crate) fn len(self) -> usize {
        self.members().len()
    }

    pub(crate) fn get(self, name: &str) -> Option<Json<'a>> {
        let members = self.members();
        let at = members.binary_search_by(|(other, _)| self.0.text(*other).cmp(name)).ok()?;
        members.get(at).map(|(_, node)| self.0.value(*node))
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        self.members().iter().map(move |(name, _)| self.0.text(*name))
    }
}

#[derive(Default)]
struct Builder {
    document: Document,
    /// The children of the arrays and objects that have not ended yet.
    open_items: Vec<Node>,
    open_members: Vec<(Span, Node)>,
    depth: usize,
    values_left: usize,
    is_exceeded: bool,
}

impl Builder {
    fn exceed<E: Error>(&mut self) -> E {
        self.is_exceeded = true;
        E::custom("limit exceeded")
    }

    fn enter<E: Error>(&mut self) -> Result<(), E> {
        self.depth = self.depth.saturating_add(1);
        if self.depth > BODY_DEPTH_MAX { Err(self.exceed()) } else { Ok(()) }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Builder {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        let Some(left) = self.values_left.checked_sub(1) else { return Err(self.exceed()) };
        self.values_left = left;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Builder {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Int(value.to_ne_bytes()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Uint(value.to_ne_bytes()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Float(value.to_ne_bytes()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Node, E> {
        let strings = &mut self.document.strings;
        let start = strings.len();
        strings.push_str(text);
        Span::new(start, strings.len()).map(Node::Text)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Node, A::Error> {
        self.enter::<A::Error>()?;
        let first = self.open_items.len();
        while let Some(item) = elements.next_element_seed(&mut *self)? {
            self.open_items.push(item);
        }
        self.depth = self.depth.saturating_sub(1);
        let items = &mut self.document.items;
        let start = items.len();
        items.extend(self.open_items.drain(first..));
        Span::new(start, items.len()).map(Node::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        self.enter::<A::Error>()?;
        let first = self.open_members.len();
        while let Some(Node::Text(name)) = entries.next_key_seed(&mut *self)? {
            let value = entries.next_value_seed(&mut *self)?;
            self.open_members.push((name, value));
        }
        self.depth = self.depth.saturating_sub(1);
        let Document { strings, members, .. } = &mut self.document;
        let name = |member: &(Span, Node)| strings.as_bytes().get(member.0.range());
        let own = self.open_members.get_mut(first..).unwrap_or_default();
        // The sort is stable, so the last member of a name stays last.
        own.sort_by(|a, b| name(a).cmp(&name(b)));
        let start = members.len();
        members.extend(own.chunk_by(|a, b| name(a) == name(b)).filter_map(<[_]>::last));
        self.open_members.truncate(first);
        Span::new(start, members.len()).map(Node::Object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_member_of_a_name_is_kept() {
        let document = Document::parse(br#"{"b": 1, "\u0061": {"b": []}, "b": "x"}"#).unwrap();
        let Json::Object(object) = document.root() else { panic!("expected an object") };
        assert_eq!(object.names().collect::<Vec<_>>(), ["a", "b"]);
        assert!(matches!(object.get("b"), Some(Json::Text("x"))));
    }

    #[test]
    fn memory_is_limited_by_the_number_of_values() {
        assert_eq!((size_of::<Node>(), size_of::<(Span, Node)>()), (12, 20));
        assert!(Document::parse_within(b"[1, 2]", 3).is_ok());
        let error = |body: &str| Document::parse_within(body.as_bytes(), 3).unwrap_err();
        assert_eq!(error("[1, 2, 3]"), EvaluationError::BodyTooComplex);
        assert!(matches!(error("[1, 2, 3, x"), EvaluationError::BodyNotJson { .. }));
    }
}

//! The two wire forms, so that every action is written once.
//!
//! * `json`, `query`: a request's parameters become one kind of tree
//! * `input`: actions read that tree
//! * `writer`: actions write their results, as JSON or XML
//! * `text`: the characters of XML, and hexadecimal digits

mod input;
pub(crate) mod json;
pub(crate) mod query;
pub(crate) mod text;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::memory::{Memory, Purpose, Share};

pub(crate) use self::input::Input;
pub(crate) use self::writer::Writer;

/// Values in one request. A full batch with all attributes has about 700.
const VALUES_MAX: usize = 2_048;
/// Values in a request that is never refused for lack of memory, such as a batch of deletes.
const VALUES_SMALL: usize = 64;
/// What a value takes at most beside its text: a node of a B-tree.
const VALUE_BYTES: usize = 832;

/// How a request and its response are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// AWS JSON 1.0.
    Json,
    /// AWS Query: form parameters, answered with XML.
    Query,
}

impl Form {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/x-amz-json-1.0",
            Self::Query => "text/xml; charset=utf-8",
        }
    }
}

/// Parameters. Texts and keys are UTF-8, and slices of the body where nothing was escaped.
#[derive(Debug, PartialEq)]
pub(crate) enum Value {
    Null,
    Integer(i64),
    /// A boolean, a fraction or a huge number: no parameter is one.
    Other,
    Text(Bytes),
    List(Vec<Value>),
    Map(BTreeMap<Bytes, Value>),
}

/// Counts a tree of so many values in the budget: a long poll keeps it for a while.
pub(crate) fn room_for(values: usize, memory: &Arc<Memory>) -> Result<Option<Share>, Error> {
    if values <= VALUES_SMALL {
        return Ok(None);
    }
    let bytes = values * VALUE_BYTES;
    let share = memory.take(bytes, Purpose::Write);
    share.map(Some).ok_or_else(|| memory.refusal(bytes, Purpose::Write))
}

/// What a list or a map is called in each form.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Member {
    json: &'static str,
    /// The name of each element. SNS puts an element around them: `Topics.member`.
    query: &'static str,
    /// What the Query form calls key and value of a map's entry.
    entry: (&'static str, &'static str),
}

impl Member {
    pub(crate) const fn new(json: &'static str, query: &'static str) -> Self {
        Self { json, query, entry: ("Name", "Value") }
    }

    /// One of SNS, which has only the Query form.
    pub(crate) const fn query(query: &'static str) -> Self {
        Self::new(query, query)
    }

    pub(crate) const fn with_entry(self, key: &'static str, value: &'static str) -> Self {
        Self { entry: (key, value), ..self }
    }
}

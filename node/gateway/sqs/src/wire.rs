//! The JSON and Query wire protocols behind one interface, so that each action is implemented once.
//!
//! * `json`, `query`: parse request parameters into a common tree
//! * `input`: reads parameters from the tree
//! * `writer`: writes results as JSON or XML
//! * `text`: XML character rules and hexadecimal encoding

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

/// Maximum number of parameter values per request. A full message batch with all attributes has
/// about 700.
const VALUES_MAX: usize = 2_048;
/// A request with at most this many parameter values is small enough not to count against the
/// memory budget.
const VALUES_SMALL: usize = 64;
/// The memory that each parsed request parameter may need in addition to its text: one `BTreeMap`
/// node.
const VALUE_BYTES: usize = 832;

/// The wire protocol of a request and its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WireProtocol {
    /// AWS JSON 1.0.
    Json,
    /// AWS Query: form-encoded parameters and an XML response.
    Query,
}

impl WireProtocol {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/x-amz-json-1.0",
            Self::Query => "text/xml; charset=utf-8",
        }
    }
}

/// A tree of request parameters. Strings and keys are valid UTF-8, and share the request body's
/// buffer unless they had to be unescaped.
#[derive(Debug, PartialEq)]
pub(crate) enum Value {
    Null,
    Integer(i64),
    /// A JSON value that no request parameter accepts: a boolean, a fraction or an out-of-range
    /// integer.
    Other,
    Text(Bytes),
    List(Vec<Value>),
    Map(BTreeMap<Bytes, Value>),
}

/// Reserves memory for the parsed parameters of a request, which can be held for a whole long poll.
/// `values` is their number.
pub(crate) fn reserve_values(values: usize, memory: &Arc<Memory>) -> Result<Option<Share>, Error> {
    if values <= VALUES_SMALL {
        return Ok(None);
    }
    let bytes = values * VALUE_BYTES;
    let share = memory.try_reserve(bytes, Purpose::Write);
    share.map(Some).ok_or_else(|| memory.limit_error(bytes, Purpose::Write))
}

/// The names that a list or map parameter has in the JSON and Query protocols.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Member {
    json: &'static str,
    /// The parameter's name in the AWS Query protocol, such as `Topics.member`.
    query: &'static str,
    /// The names of the key and of the value in each entry of a map parameter, in the AWS Query
    /// protocol.
    entry: (&'static str, &'static str),
}

impl Member {
    pub(crate) const fn new(json: &'static str, query: &'static str) -> Self {
        Self { json, query, entry: ("Name", "Value") }
    }

    /// Names a list or map parameter of SNS, which has no JSON name because SNS uses only the Query
    /// protocol.
    pub(crate) const fn query(query: &'static str) -> Self {
        Self::new(query, query)
    }

    pub(crate) const fn with_entry(self, key: &'static str, value: &'static str) -> Self {
        Self { entry: (key, value), ..self }
    }
}

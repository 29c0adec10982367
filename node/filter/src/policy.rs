//! Filter policies in the JSON format of Amazon SNS.
//!
//! | module | contents |
//! |---|---|
//! | [`parse`] | parsing and validation, with JSON paths in errors |
//! | [`rule`] | matching one rule against one value |
//! | [`wildcard`], [`cidr`] | wildcard and IP network matching |
//! | [`headers`], [`body`] | evaluation on message headers and on the message body |

mod body;
mod cidr;
mod headers;
mod parse;
mod rule;
mod wildcard;

use rule::Rule;

/// A filter policy: a list of clauses that must all match.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    clauses: Vec<Clause>,
}

#[derive(Debug)]
enum Clause {
    /// At least one rule must match the value of the key `name`.
    Field { name: Box<str>, rules: Vec<Rule> },
    /// `policy` must match the object under the key `name`. Only valid in body policies.
    Nested { name: Box<str>, policy: Policy },
    /// At least one of the policies must match (`$or`).
    AnyOf(Vec<Policy>),
}

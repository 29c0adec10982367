//! Content filters of subscriptions: compiled once, evaluated for each message.
//!
//! | module | contents |
//! |---|---|
//! | [`filter`](Filter) | a filter's source text and compiled form |
//! | [`message`](Message) | the borrowed view of a message that filters read |
//! | `json` | the compact form of a parsed body |
//! | [`expression`](Filter::cel) | CEL: limit checks, compilation, evaluation |
//! | [`policy`](Filter::policy) | filter policies in the JSON format of Amazon SNS |
//! | [`search`](Filter::search) | plain text search, for scans |
//! | [`limits`] | all limits, with their units |
//! | [`error`](FilterError) | compilation and evaluation errors |
//!
//! The crate is pure: it uses no sockets, clocks, tasks, randomness or server state. No filter and
//! no message can make it panic, recurse without bound, or take more than
//! [`limits::COST_LIMIT_MAX`] steps.
//!
//! ```
//! use kontiki_filter::{Filter, Message, Meta, Scope};
//!
//! let headers = [("kind", "order.placed"), ("price", "210.75")];
//! let body = br#"{"lines": [{"sku": "tea", "count": 2}]}"#;
//! let message = Message::new(&headers, None, body, Meta::default());
//!
//! let cel = Filter::cel("body.lines.exists(l, l.sku == 'tea' && l.count > 1)")?;
//! assert_eq!(cel.evaluate(&message), Ok(true));
//!
//! let policy = r#"{"kind": [{"prefix": "order."}], "price": [{"numeric": [">", 100]}]}"#;
//! let policy = Filter::policy(policy, Scope::Attributes)?;
//! assert_eq!(policy.evaluate(&message), Ok(true));
//! # Ok::<(), kontiki_filter::FilterError>(())
//! ```
//!
//! Evaluation errors are returned to the caller, which should treat them as "no match" and count
//! them. The exception is a [resource limit](EvaluationError::is_limit): the message may match.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]
#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod cost;
mod error;
mod expression;
mod filter;
mod json;
pub mod limits;
mod message;
mod number;
mod policy;
mod search;

#[cfg(test)]
mod tests;

pub use error::{EvaluationError, FilterError, Position};
pub use filter::{Evaluation, Filter, Kind, Scope};
pub use message::{HeaderIter, Headers, Message, Meta};

//! Message routing: finds the destination queues of a message from its exchange, routing key and
//! headers.
//!
//! | module | contents |
//! |---|---|
//! | [`table`](Table) | the routing table: exchanges, bindings and their traversal |
//! | [`exchange`](Declaration) | exchange properties and indexes (hash table, trie, ring) |
//! | [`binding`](Binding) | bindings from an exchange to a queue or another exchange |
//! | [`pattern`](Pattern) | a single topic pattern, in AMQP or NATS syntax |
//! | `trie`, `words` | matching all patterns of a topic exchange at once |
//! | [`headers`](Headers), `arguments` | binding arguments and the index of headers exchanges |
//! | `ring`, `hash` | consistent hashing; the hash function must never change |
//! | `selector` | destination selection for random and modulus-hash exchanges |
//! | [`output`](RouteOutput) | the destination queues of a message, and reusable buffers |
//! | [`limits`] | size and count limits |
//! | `slab`, `sinks`, `visited` | containers for small integer IDs |
//!
//! Every node builds its own routing table from committed state and updates it incrementally. The
//! crate is sans-io: it uses no clock, tasks, randomness or storage, and does not track which
//! queues exist. The default exchange `""` is not part of the table; see [`Table`].
//!
//! Semantics: AMQP 0-9-1 with RabbitMQ's extensions (exchange-to-exchange bindings, alternate
//! exchanges, `x-match` with `-with-x`, consistent-hash exchanges). Bindings may form loops:
//! a message passes each exchange once.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod arguments;
mod binding;
mod error;
mod exchange;
mod hash;
mod headers;
pub mod limits;
mod output;
mod pattern;
mod ring;
mod selector;
mod sinks;
mod slab;
mod table;
mod trie;
mod visited;
mod words;

#[cfg(test)]
mod tests;

pub use binding::{Binding, Candidate, Destination, GateId, QueueId, Verdict};
pub use error::Error;
pub use exchange::{Declaration, Kind};
pub use headers::Headers;
pub use output::{Hop, RouteOutput};
pub use pattern::{Pattern, Syntax};
pub use table::Table;

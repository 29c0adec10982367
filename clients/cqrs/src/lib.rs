//! Event sourcing and CQRS on Kontiki. The application writes plain functions; this crate runs them
//! and commits their effects exactly once.
//!
//! | the application implements | run by | stored in |
//! |---|---|---|
//! | [`Aggregate`] | [`Repository`] | a stream of an event store |
//! | [`Projection`] | [`Projector`] | a compacted topic, read with [`ReadModel`] |
//! | [`Command`] | [`serve_commands`] | a queue, written with [`CommandBus`] |
//! | a query function | [`serve_queries`] | a queue, written with [`QueryBus`] |
//! | [`Saga`] | [`SagaRunner`] | a stream, with queues for its inputs |
//!
//! Events, commands and queries are enums with serde's default representation. The variant's name
//! is the type, and its fields are the JSON data. `examples/orders.rs` is a complete program.

mod aggregate;
mod bus;
mod command;
mod error;
mod fingerprint;
mod json;
mod message;
mod projector;
mod query;
mod read_model;
mod repository;
mod saga;

pub use aggregate::{Aggregate, Entity};
pub use bus::{CommandBus, QueryBus};
pub use command::{Command, Receipt, serve_commands};
pub use error::Error;
pub use json::decode_event;
pub use projector::{Projection, Projector, View};
pub use query::serve_queries;
pub use read_model::{Entries, ReadModel};
pub use repository::Repository;
pub use saga::{Input, Saga, SagaRunner, Step};

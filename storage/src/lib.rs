//! Node-local storage: ordered rows in an [`Engine`](engine::Engine), large payloads in
//! [segments](payload), and the ids and keys that identify them.
//!
//! This crate contains the traits and shared types, the segment files, and a simulated disk with
//! fault injection. The production engine (RocksDB) is a separate crate. Nothing here
//! interprets the meaning of a row.

pub mod accounting;
pub mod batch;
pub mod blocking;
pub mod cold;
pub mod compaction;
#[cfg(any(test, feature = "conformance"))]
pub mod conformance;
pub mod engine;
pub mod erasure;
pub mod error;
pub mod files;
pub mod id;
pub mod journaled;
pub mod key;
pub mod memory;
pub mod mutant;
pub mod payload;
mod pins;
pub mod range;
pub mod row;
pub mod settings;
pub mod space;

pub use accounting::Accounting;
pub use batch::WriteBatch;
pub use engine::{Engine, Family, View};
pub use error::Error;

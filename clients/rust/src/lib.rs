//! The Rust client for Kontiki: an idempotent producer, a prefetching consumer, consumer groups,
//! subscriptions, queue workers, exchange publishers, request/reply messaging, [`transactions`],
//! [`events`], lookups by key, converted reads and administration.
//!
//! Start with [`Client`]. See `docs/clients/rust.md` for examples.
//!
//! Guarantees:
//!
//! - A record whose [`Delivery`] resolves to `Ok` is stored exactly once, and after the records
//!   sent earlier to the same partition, despite node and network failures (see
//!   [`ProducerOptions::idempotent`]).
//! - An [`Error`] reports whether the request may have taken effect: see
//!   [`Error::surely_not_done`].
//! - Every request has a timeout and every buffer a limit, configured in [`Options`],
//!   [`ProducerOptions`] or [`ConsumerOptions`].
//!
//! The client requires a Tokio runtime. [`Admin`] uses the request and response types of the gRPC
//! API, which are in [`v1`].

mod admin;
mod availability;
mod backoff;
mod client;
mod connection;
mod consumer;
mod conversion;
mod error;
pub mod events;
mod group;
mod isolation;
mod lookups;
mod metadata;
mod options;
mod pool;
mod producer;
mod publisher;
mod record;
mod request_stream;
mod requests;
mod security;
mod sender;
mod subscription;
mod tracking;
pub mod transactions;
mod worker;

pub use admin::{Admin, BackupParts};
// Shared with `kontiki-archive`; not part of the supported API.
#[doc(hidden)]
pub use backoff::Backoff;
pub use client::Client;
pub use consumer::{Consumer, ConsumerOptions, Fetched, OutOfRange, Position};
pub use error::Error;
pub use group::{Begin, GroupConsumer, GroupEvent, GroupOptions};
pub use isolation::Isolation;
pub use kontiki_proto::{codes, v1};
pub use kontiki_records::Compression;
pub use lookups::Lookups;
pub use options::Options;
pub use pool::{Connect, Connecting};
pub use producer::{Acks, Delivered, Delivery, Producer, ProducerOptions};
pub use publisher::{Publisher, PublisherOptions, Publishing};
pub use record::{ConsumedRecord, Header, NewRecord};
pub use requests::Response;
pub use security::Security;
pub use sender::{Sender, SenderOptions, Sending};
pub use subscription::{Published, SubscribeOptions, Subscription};
pub use worker::{Failure, Verdict, WorkerOptions, WorkerSummary};

/// Compiles the examples in the manual as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/clients/rust.md")]
mod manual {}

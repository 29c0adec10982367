//! The Rust client of Kontiki: an idempotent producer, a prefetching consumer, consumer groups,
//! subscriptions, workers of queues, publishers to exchanges, requests and replies, administration.
//!
//! `docs/clients/rust.md` has examples.
//!
//! What it promises:
//!
//! - A record whose [`Delivery`] is `Ok` is stored, once, after those that were sent before it to
//!   the same partition, whatever broke on the way (see [`ProducerOptions::idempotent`]).
//! - An [`Error`] says whether something may have been done: [`Error::surely_not_done`].
//! - Every wait has an end and every buffer a limit, each a field of [`Options`],
//!   [`ProducerOptions`] or [`ConsumerOptions`].
//!
//! It needs a Tokio runtime. Requests and answers of [`Admin`] are the contract's own types,
//! [`v1`].

mod admin;
mod backoff;
mod client;
mod connection;
mod consumer;
mod error;
mod group;
mod link;
mod metadata;
mod options;
mod pool;
mod producer;
mod publisher;
mod record;
mod requests;
mod security;
mod sender;
mod subscription;
mod trouble;
mod worker;

pub use admin::{Admin, BackupParts};
pub use client::Client;
pub use consumer::{Consumer, ConsumerOptions, Fetched, OutOfRange, Position};
pub use error::Error;
pub use group::{Begin, GroupConsumer, GroupEvent, GroupOptions};
pub use kontiki_proto::v1;
pub use kontiki_records::Compression;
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

/// The examples of the manual, to be compiled.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/clients/rust.md")]
mod manual {}

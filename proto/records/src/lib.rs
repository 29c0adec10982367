//! Kafka's record batch format v2 (magic 2), in which records are produced, replicated, stored and
//! fetched.
//!
//! | module | contents |
//! |---|---|
//! | [`header`](BatchHeader) | the 61-byte batch header and its validation |
//! | [`batch`](Batch) | a validated batch; patching of the fields that its checksum does not cover |
//! | [`builder`](BatchBuilder) | encoding of records into a batch |
//! | [`record`](Record) | lazy, zero-copy decoding of records |
//! | [`retain`](Batch::retain) | removal of records from a batch, for log compaction |
//! | [`validate`](validate_records) | full validation of an untrusted batch |
//! | [`compression`](Compression) | the four codecs, each with a limit on the decompressed size |
//! | [`control`](ControlMarker) | transaction markers |
//! | [`partitioner`](partition_for_key) | mapping of keys to partitions |
//!
//! The crate is sans-io: it uses no sockets, clocks, tasks or server state. No input can make it
//! panic or allocate more than its [`Limits`] allow.
//!
//! Format: <https://kafka.apache.org/documentation/#recordbatch>.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]
#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod batch;
mod builder;
mod compression;
mod control;
mod error;
mod header;
mod limits;
mod partitioner;
mod record;
mod retain;
mod validate;
mod varint;
mod wire;

#[cfg(test)]
mod tests;

pub use batch::{Batch, Batches};
pub use builder::BatchBuilder;
pub use compression::{Compression, Decompressor};
pub use control::ControlMarker;
pub use error::Error;
pub use header::{BatchHeader, HEADER_BYTES, PREFIX_BYTES, Producer, TimestampType};
pub use limits::Limits;
pub use partitioner::{murmur2, partition_for_key};
pub use record::{Header, HeaderRefs, Headers, Record, RecordIter, RecordRef, RecordRefs};
pub use retain::Retained;
pub use validate::{inspect_records, validate_records, visit_records};

//! Support code for the integration tests: clusters of real `kontiki` processes on loopback, and a
//! checker that compares the records that were sent, acknowledged and read.
//!
//! | module | contents |
//! |---|---|
//! | [`process`] | one node: its process, files and signals |
//! | [`cluster`] | a cluster of nodes, with leader and health queries |
//! | [`api`] | `kontiki.v1` clients for one node or any available node |
//! | [`files`] | corrupting a node's files and filling its disk |
//! | [`slow_link`] | limiting the bandwidth and adding latency between nodes |
//! | [`slow_disk`] | delaying the reads and syncs of nodes |
//! | [`ledger`] | invariants between sent, acknowledged and read records |
//! | [`payload`] | self-identifying record values that can be verified byte for byte |
//! | [`writer`] | an idempotent producer that retries until it is acknowledged |
//! | [`reader`] | reading and verifying a whole partition |
//! | [`requests`], [`raw`] | generating and sending a request for every gRPC method |
//! | [`fixture`] | a cluster with running writers, and the final check |
//! | [`wait`] | polling for conditions instead of sleeping |
//! | [`s3`] | a mock S3 server for backups |
//! | [`collector`] | a mock OpenTelemetry collector |
//!
//! [`process::binary`] selects the executable under test.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print diagnostics")]

pub mod api;
pub mod cluster;
pub mod collector;
pub mod files;
pub mod fixture;
pub mod http;
pub mod ledger;
pub mod payload;
pub mod process;
pub mod raw;
pub mod reader;
pub mod requests;
pub mod s3;
pub mod scratch;
pub mod slow_disk;
pub mod slow_link;
pub mod wait;
pub mod writer;

pub use api::{Api, CallError};
pub use cluster::{Cluster, LaunchConfig};
pub use kontiki_bench::harness::ports;
pub use ledger::{Ledger, RecordCounts};
pub use reader::read_all;
pub use writer::{Writer, WriterOptions};

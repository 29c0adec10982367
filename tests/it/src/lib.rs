//! What the integration tests stand on: clusters of real `kontiki` processes on loopback, and a
//! ledger that knows what was sent, acknowledged and read.
//!
//! | module | what it holds |
//! |---|---|
//! | [`process`] | one node: its process, its files, its signals |
//! | [`cluster`] | several nodes, their leaders, their health |
//! | [`api`] | calls of `kontiki.v1` to any node that answers |
//! | [`files`] | the files of a node, to be damaged |
//! | [`ledger`] | sent, acknowledged, read; what must hold between them |
//! | [`payload`] | record values that say whose they are and that can be checked byte for byte |
//! | [`writer`] | an idempotent producer that never gives up |
//! | [`reader`] | a partition from its first record to its last |
//! | [`requests`], [`raw`] | a call of every method there is |
//! | [`scene`] | a cluster with running writers, and the final comparison |
//! | [`wait`] | conditions instead of sleeps |
//! | [`s3`] | a store for backups |
//!
//! [`process::binary`] says which executable the tests start.

pub mod api;
pub mod cluster;
pub mod files;
pub mod http;
pub mod ledger;
pub mod payload;
pub mod ports;
pub mod process;
pub mod raw;
pub mod reader;
pub mod requests;
pub mod s3;
pub mod scene;
pub mod scratch;
pub mod wait;
pub mod writer;

pub use api::{Api, CallError};
pub use cluster::{Cluster, Launch};
pub use ledger::{Counts, Ledger};
pub use reader::read_all;
pub use writer::{Writer, WriterOptions};

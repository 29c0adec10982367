//! The guarantees of a cluster, and the observations of clients and nodes that they are checked
//! against. This crate does not run a cluster.
//!
//! * [`history`]: the clients' requests and responses
//! * [`check`]: the guarantees and their checks
//! * [`names`], [`routes`]: the topics, queues and exchanges shared by workloads and checks

pub mod check;
pub mod history;
pub mod names;
pub mod routes;

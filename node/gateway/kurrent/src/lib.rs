//! The KurrentDB gateway: serves one event store to the gRPC clients of KurrentDB (formerly
//! EventStoreDB).
//!
//! | module | contents |
//! |---|---|
//! | `streams` | reads, subscriptions, appends and deletions |
//! | `records` | appends to several streams |
//! | `append` | the rules for repeated event ids, for all appends |
//! | `persistent` | persistent subscriptions |
//! | `projection` | the streams `$ce-CATEGORY` and `$et-TYPE` |
//! | `discovery` | the nodes and the methods that clients can use |
//! | `http_api` | appends and the liveness probe over plain HTTP |
//! | `routes`, `authentication` | the services of a listener, and the session of a call |
//! | `responses` | the byte limit of a call's queued responses |
//! | `event`, `id`, `link`, `filter`, `error` | conversions |
//! | `wire` | generated code |

// The broker's futures are deeply nested.
#![recursion_limit = "256"]

mod append;
mod authentication;
mod discovery;
mod error;
mod event;
mod filter;
mod gateway;
mod http_api;
mod id;
mod link;
mod options;
mod persistent;
mod projection;
mod records;
mod responses;
mod routes;
mod streams;
mod wire;

pub use self::options::Options;
pub use self::routes::routes;

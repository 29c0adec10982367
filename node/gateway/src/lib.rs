//! Code shared by the gateways of all protocols. A gateway decodes and validates a client's
//! request, calls the broker through the client's session, and encodes the response or error. It
//! does no routing, no retries and no storage access.
//!
//! * [`accept`]: a listener with limits, and [`connections`], its metrics
//! * [`budget`]: the file descriptors that listeners share
//! * [`tls`], [`secret`]: encryption and peer authentication of a [`connection`]
//! * [`peer_info`]: the address, certificate and quota of a connection's peer
//! * [`http`](mod@crate::http): the HTTP/1.1 server
//! * [`authorization`]: credentials in the `authorization` header
//! * [`browser`]: recognizes the requests of web pages
//! * [`pipeline`]: pipelined requests, with responses in request or completion order
//! * [`wakeups`]: avoids the scheduler when the task of a connection or stream wakes itself
//! * [`consumer`]: credit and unsettled messages of a queue consumer
//! * [`definitions`]: the gRPC calls that need the rules of other gateways

pub mod accept;
pub mod authorization;
pub mod browser;
pub mod budget;
mod closing;
pub mod connection;
pub mod connections;
pub mod consumer;
pub mod definitions;
pub mod http;
pub mod peer_info;
pub mod pipeline;
pub mod secret;
pub mod tls;
pub mod wakeups;

//! What the gateways of all protocols share. A gateway decodes what a client sends, names the field
//! that can't be, calls a use case on the client's session, and encodes the answer or the error. It
//! decides nothing: it routes nothing, retries nothing and touches no storage.
//!
//! * [`accept`]: a listener with limits, whose [`connections`] are counted
//! * [`budget`]: the file descriptors that listeners share
//! * [`tls`], [`secret`]: what the other side of a [`connection`] has to prove
//! * [`line`]: what is known of a connection
//! * [`http`](mod@crate::http): the HTTP/1.1 server
//! * [`authorization`]: what a request says of who makes it
//! * [`answers`]: a stream of requests, answered in order or as they finish
//! * [`consumer`]: credit and leases of a client that consumes a queue, and their return
//! * [`options`]: checks of settings

pub mod accept;
pub mod answers;
pub mod authorization;
pub mod budget;
mod closing;
pub mod connection;
pub mod connections;
pub mod consumer;
pub mod http;
pub mod line;
pub mod options;
pub mod secret;
pub mod tls;

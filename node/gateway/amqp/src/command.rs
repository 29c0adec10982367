//! What a connection hands to one of its channels.

use std::sync::Arc;

use amq_protocol::protocol::{AMQPClass, basic};
use bytes::Bytes;
use kontiki_broker::memory::Share;
use tokio::sync::watch;

use crate::gauge::Charge;
use crate::wire::method::Fault;

/// What a command takes in memory beside its bytes.
pub(crate) const COMMAND_BYTES: usize = 512;

/// A published message that is complete.
#[derive(Debug)]
pub(crate) struct Content {
    /// Shared by neighbours that are published in the same way.
    pub(crate) publish: Arc<basic::Publish>,
    pub(crate) properties: Bytes,
    pub(crate) body: Bytes,
}

#[derive(Debug)]
pub(crate) enum Request {
    Method(AMQPClass),
    Publish(Content),
    /// A message that was not read: the channel fails when it comes to it.
    Refused(Fault),
    /// Dropped when the channel's earlier settlements are stored.
    Flush {
        _done: watch::Receiver<()>,
    },
    /// Waits until other channels have dropped their [`Request::Flush`].
    AwaitFlushes(watch::Sender<()>),
}

/// What a request takes of the node's memory and of the connection's backlog.
#[derive(Debug)]
pub(crate) struct Cost {
    pub(crate) memory: Share,
    pub(crate) backlog: Option<Charge>,
}

#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) request: Request,
    pub(crate) cost: Cost,
}

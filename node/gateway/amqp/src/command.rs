//! Commands that a connection sends to its channel tasks.

use std::sync::Arc;

use amq_protocol::protocol::{AMQPClass, basic};
use bytes::Bytes;
use kontiki_broker::memory::Share;
use tokio::sync::watch;

use crate::gauge::GaugeGuard;
use crate::wire::method::Fault;

/// Estimated memory of a command, excluding its payload.
pub(crate) const COMMAND_BYTES: usize = 512;

/// A fully received published message.
#[derive(Debug)]
pub(crate) struct Content {
    /// Shared by consecutive messages with an identical `basic.publish`.
    pub(crate) publish: Arc<basic::Publish>,
    pub(crate) properties: Bytes,
    pub(crate) body: Bytes,
}

#[derive(Debug)]
pub(crate) enum ChannelRequest {
    Method(AMQPClass),
    Publish(Content),
    /// A published message that the connection discarded without reading it. The channel closes
    /// with this error after handling its earlier requests.
    Discarded(Fault),
    /// Signals, by being dropped, that the channel's earlier acks and rejects are stored.
    Flush {
        _done: watch::Receiver<()>,
    },
    /// Waits until the connection's other channels have stored their earlier acks and rejects,
    /// which each signals by dropping its [`ChannelRequest::Flush`].
    AwaitFlushes(watch::Sender<()>),
}

/// The memory reserved for a request, and its share of the connection's count of unprocessed data.
#[derive(Debug)]
pub(crate) struct Cost {
    pub(crate) memory: Share,
    pub(crate) backlog: Option<GaugeGuard>,
}

#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) request: ChannelRequest,
    pub(crate) cost: Cost,
}

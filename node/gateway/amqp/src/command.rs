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
    /// A message that was discarded unread. The channel closes with this error when it reaches the
    /// command.
    Discarded(Fault),
    /// A marker that is dropped once the channel's earlier settlements are stored.
    Flush {
        _done: watch::Receiver<()>,
    },
    /// Waits until other channels have dropped their [`ChannelRequest::Flush`].
    AwaitFlushes(watch::Sender<()>),
}

/// A request's reservations of node memory and connection backlog.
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

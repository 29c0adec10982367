//! Commands that a connection sends to its channel tasks.

use std::sync::Arc;

use amq_protocol::protocol::{AMQPClass, basic};
use bytes::Bytes;
use kontiki_broker::memory::Share;
use tokio::sync::watch;

use crate::gauge::GaugeGuard;
use crate::wire::method::Fault;

/// Estimated memory of one command to a channel task, excluding its payload.
pub(crate) const COMMAND_BYTES: usize = 512;

/// A fully received published message.
#[derive(Debug)]
pub(crate) struct Content {
    /// The `basic.publish` method. Consecutive messages with identical methods share one copy.
    pub(crate) publish: Arc<basic::Publish>,
    pub(crate) properties: Bytes,
    pub(crate) body: Bytes,
}

#[derive(Debug)]
pub(crate) enum ChannelRequest {
    Method(AMQPClass),
    Publish(Content),
    /// The connection discarded a published message without reading it. The channel must close with
    /// this error, after handling its earlier requests.
    Discarded(Fault),
    /// Asks the channel to store its earlier acks and rejects. It signals completion by dropping
    /// this value.
    Flush {
        _done: watch::Receiver<()>,
    },
    /// Makes the channel wait until the connection's other channels have stored their earlier acks
    /// and rejects. Each of them signals this by dropping its [`ChannelRequest::Flush`].
    AwaitFlushes(watch::Sender<()>),
}

/// Guards that count a request's bytes toward the memory budget and toward the connection's
/// unprocessed data.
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

//! The Raft transport. A node's link to a peer has two connections, which all shards share: the
//! control connection for heartbeats and votes, and the data connection for entries. Each has one
//! gRPC stream, in which queued frames are batched.
//!
//! `client` connects and sends requests; `server` responds. `snapshot` and `ranges` use a separate
//! connection for each transfer, so that they do not delay entries. `relay` bridges a cut link.

mod catch_up;
mod client;
mod contact;
mod copy_source;
mod foreign;
mod fragments;
mod network;
mod outbox;
mod pacing;
mod peers;
mod quorum_probe;
pub(crate) mod ranges;
mod recipient;
mod relay;
mod server;
mod snapshot;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::{Frame, FrameKind, Frames};
use kontiki_storage::id::NodeId;
use tokio::sync::mpsc;

pub(crate) use self::client::Links;
pub use self::contact::LinkState;
pub(crate) use self::copy_source::CopySource;
pub use self::foreign::{ForeignCaller, ForeignCallers};
pub(crate) use self::network::NetworkFactory;
pub use self::outbox::SendWindow;
pub(crate) use self::quorum_probe::QuorumProbe;
pub use self::recipient::{PeerChannel, RecipientCheck, is_misdirected};
pub use self::relay::{Relay, RelayChannels, RelayLookup};
pub use self::server::RaftService;

/// The version of the link protocol.
pub(crate) const VERSION: u32 = 1;

/// A batch of frames is sent once it reaches this many bytes.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The maximum number of frames in one batch.
const BATCH_FRAMES_MAX: usize = 512;

impl Links {
    /// Returns a client with a connection of its own, for large messages. `None` if the node's
    /// address is unknown.
    pub(crate) fn dedicated_client(
        self: &Arc<Self>,
        node: NodeId,
    ) -> Option<RaftClient<PeerChannel>> {
        let link = self.get(node)?;
        let address = link.address();
        let channel = self.dialer().dial_for_snapshot(&address);
        let client = RaftClient::new(PeerChannel::new(self, node, &address, channel));
        let limit = link.message_bytes_max;
        Some(client.max_encoding_message_size(limit).max_decoding_message_size(limit))
    }
}

fn frame_bytes(frame: &Frame) -> usize {
    64 + frame.body.len() + frame.payloads.iter().map(Bytes::len).sum::<usize>()
}

/// Returns the requests of a control connection, which batch the queued frames.
fn outgoing(frames: mpsc::Receiver<Frame>) -> impl Stream<Item = Frames> + Send + 'static {
    stream::unfold(frames, |mut queued| async move {
        let mut frames = Vec::new();
        queued.recv_many(&mut frames, BATCH_FRAMES_MAX).await;
        (!frames.is_empty()).then_some((Frames { hello: None, frames }, queued))
    })
}

/// Builds the response to a request frame by copying its identifying fields and swapping sender and
/// recipient.
fn response_to(request: &Frame, kind: FrameKind, body: Bytes) -> Frame {
    Frame {
        kind: kind as i32,
        shard: request.shard,
        from: request.to,
        to: request.from,
        session: request.session,
        sequence: request.sequence,
        body,
        ..Frame::default()
    }
}

//! Carries this node's reads of messages and records from another one over a single stream, whose
//! other end is an [`Outbox`](crate::outbox::Outbox). Only the latest credit of each
//! [standing receive](crate::standing) waits to be sent, so a slow link builds up no backlog.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use kontiki_lock::Mutex;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_proto::node::{ConsumeRequest, ConsumeResponse, Credit, ReadRequest, ReadResponse};
use kontiki_raft::PeerChannel;
use kontiki_storage::id::{NodeId, ShardId};
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;

use super::connections::Connection;
use super::{Inner, Router};
use crate::outbox::RECEIPT_ID;
use crate::standing::DeliverySender;

impl Router {
    /// Returns the last time at which a response of a shard's leader arrived after it had waited
    /// for the link. While that continues, a read that is late probably waits for the link too.
    pub fn last_delayed_response(&self, shard: ShardId) -> Option<Instant> {
        let leader = self.leader(shard)?;
        let streams = self.0.consume_streams.0.lock();
        streams.get(&leader).and_then(|stream| stream.state.lock().delayed_at)
    }
}

/// The stream to each node.
#[derive(Default)]
pub(super) struct ConsumeStreams(Mutex<BTreeMap<NodeId, Arc<ConsumeStream>>>);

impl ConsumeStreams {
    /// Returns the stream to a node. If there is none, opens it with the `client` of `connection`.
    pub(super) fn get(
        &self,
        node: NodeId,
        connection: &Arc<Connection>,
        client: PeerClient<PeerChannel>,
        Inner { raft, supervisor, .. }: &Inner,
    ) -> Arc<ConsumeStream> {
        let mut streams = self.0.lock();
        if let Some(known) = streams.get(&node) {
            if known.connection.reaches(&connection.address) && known.state.lock().failure.is_none()
            {
                return Arc::clone(known);
            }
            // When a relay ends, its connection still works, and closing it would lose responses.
            let is_lost = raft.since_link_lost(node).is_some_and(|it| it < known.created.elapsed());
            known.state.lock().is_retired = true;
            if is_lost || known.state.lock().reads.is_empty() {
                known.close(Status::unavailable("the node has another address"));
            }
        }
        let (state, sender) = Default::default();
        let (connection, created) = (Arc::clone(connection), Instant::now());
        let stream = Arc::new(ConsumeStream { connection, created, state, sender });
        streams.insert(node, Arc::clone(&stream));
        supervisor.spawn("consume stream", Arc::clone(&stream).run(client));
        stream
    }
}

pub(super) struct ConsumeStream {
    connection: Arc<Connection>,
    created: Instant,
    state: Mutex<State>,
    sender: AtomicWaker,
}

#[derive(Default)]
struct State {
    last_id: u64,
    reads: BTreeMap<u64, PendingRead>,
    unsent: BTreeMap<u64, ConsumeRequest>,
    delayed_at: Option<Instant>,
    /// Whether another stream takes the new reads, so that this one ends with its last.
    is_retired: bool,
    /// Set when the stream has ended.
    failure: Option<Status>,
}

struct PendingRead {
    deliveries: Option<DeliverySender>,
    responder: oneshot::Sender<ReadResponse>,
    /// The start of a response that arrives in fragments.
    fragments: Vec<u8>,
}

/// A standing receive in the stream to another node.
#[derive(Debug)]
pub(crate) struct RemoteReceive {
    stream: Weak<ConsumeStream>,
    id: u64,
}

impl RemoteReceive {
    /// Sends a new credit, unless the receive has ended.
    pub(crate) fn grant(&self, credit: Credit) {
        let Some(stream) = self.stream.upgrade() else { return };
        let (id, mut state) = (self.id, stream.state.lock());
        if state.reads.contains_key(&id) {
            let request = || ConsumeRequest { id, ..Default::default() };
            state.unsent.entry(id).or_insert_with(request).credit = Some(credit);
            drop(state);
            stream.sender.wake();
        }
    }
}

/// Cancels a read.
struct CancelGuard<'a> {
    stream: &'a ConsumeStream,
    id: u64,
    is_standing: bool,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.stream.state.lock();
        let is_pending = state.reads.remove(&self.id).is_some();
        let is_unused = state.is_retired && state.reads.is_empty();
        drop(state);
        if is_unused {
            return self.stream.close(Status::unavailable("the node has another address"));
        }
        // This node may have dropped a delivery, and a leader of 0.3.0 keeps a receive that has
        // ended until it is canceled.
        if is_pending || self.is_standing {
            self.stream.cancel(self.id);
        }
    }
}

impl ConsumeStream {
    /// Runs a read, and returns its result. With `deliveries`, it is a standing receive.
    pub(super) async fn read(
        self: &Arc<Self>,
        read: ReadRequest,
        mut deliveries: Option<DeliverySender>,
    ) -> Result<ReadResponse, Status> {
        let (responder, result) = oneshot::channel();
        let id = {
            let mut state = self.state.lock();
            state.failure.clone().map_or(Ok(()), Err)?;
            state.last_id += 1;
            let (id, credit) = (state.last_id, deliveries.as_mut().map(DeliverySender::credit));
            let (deliveries, fragments) = (deliveries.clone(), Vec::new());
            state.reads.insert(id, PendingRead { deliveries, responder, fragments });
            state.unsent.insert(id, ConsumeRequest { id, read: Some(read), credit, receipts: 0 });
            id
        };
        let _guard = CancelGuard { stream: self, id, is_standing: deliveries.is_some() };
        if let Some(deliveries) = &mut deliveries {
            deliveries.forward_credit(RemoteReceive { stream: Arc::downgrade(self), id });
        }
        self.sender.wake();
        let dropped = || Status::aborted("a delivery was dropped");
        result.await.map_err(|_| self.state.lock().failure.clone().unwrap_or_else(dropped))
    }

    fn cancel(&self, id: u64) {
        let mut state = self.state.lock();
        // The leader need not learn of a read that is canceled before it was sent.
        if state.unsent.remove(&id).is_none_or(|unsent| unsent.read.is_none()) {
            state.unsent.insert(id, ConsumeRequest { id, ..Default::default() });
        }
        drop(state);
        self.sender.wake();
    }

    fn close(&self, status: Status) {
        let mut state = self.state.lock();
        state.failure.get_or_insert(status);
        state.reads.clear();
        drop(state);
        self.sender.wake();
    }

    async fn run(self: Arc<Self>, mut client: PeerClient<PeerChannel>) {
        let source = Arc::clone(&self);
        let requests = futures_util::stream::poll_fn(move |context| source.poll_request(context));
        let forwarding = async {
            let mut responses = client.consume(requests).await?.into_inner();
            while let Some(response) = responses.message().await? {
                self.forward(response)?;
            }
            Ok(())
        };
        let closed = || Status::unavailable("the peer closed the stream");
        self.close(forwarding.await.err().unwrap_or_else(closed));
    }

    fn poll_request(&self, context: &Context<'_>) -> Poll<Option<ConsumeRequest>> {
        self.sender.register(context.waker());
        let mut state = self.state.lock();
        if state.failure.is_some() {
            return Poll::Ready(None);
        }
        state.unsent.pop_first().map_or(Poll::Pending, |(_, request)| Poll::Ready(Some(request)))
    }

    fn forward(&self, response: ConsumeResponse) -> Result<(), Status> {
        let ConsumeResponse { id, read, is_last, fragment, remaining_bytes, is_delayed } = response;
        let mut state = self.state.lock();
        if id == RECEIPT_ID {
            // Its id puts it ahead of all other requests.
            state.unsent.entry(RECEIPT_ID).or_default().receipts += 1;
            drop(state);
            self.sender.wake();
            return Ok(());
        }
        if is_delayed {
            state.delayed_at = Some(Instant::now());
        }
        // The read may just be being canceled.
        let Some(pending) = state.reads.get_mut(&id) else { return Ok(()) };
        let read = match read {
            Some(read) => read,
            None => {
                pending.fragments.reserve_exact(fragment.len() + remaining_bytes as usize);
                pending.fragments.extend_from_slice(&fragment);
                if remaining_bytes > 0 {
                    return Ok(());
                }
                let whole = Bytes::from(std::mem::take(&mut pending.fragments));
                ReadResponse::decode(whole).map_err(|error| Status::internal(error.to_string()))?
            }
        };
        if is_last {
            drop(state.reads.remove(&id).map(|pending| pending.responder.send(read)));
        } else if !pending.deliveries.as_ref().is_some_and(|it| it.forward(read)) {
            state.reads.remove(&id);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use futures_util::FutureExt as _;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::standing::Inbox;

    /// Takes the unsent requests. Returns whether each starts a read, and its credit.
    fn take_requests(stream: &ConsumeStream) -> Vec<(bool, Option<u64>)> {
        let (context, mut taken) = (Context::from_waker(Waker::noop()), Vec::new());
        while let Poll::Ready(Some(request)) = stream.poll_request(&context) {
            taken.push((request.read.is_some(), request.credit.map(|credit| credit.limit)));
        }
        taken
    }

    #[tokio::test]
    async fn the_latest_credit_is_sent_without_polling_the_receive_until_it_is_canceled() {
        let channel = Endpoint::from_static("http://unused.invalid").connect_lazy();
        let (address, is_misdirected, state, sender) = Default::default();
        let connection = Arc::new(Connection { address, channel, is_misdirected });
        let stream = Arc::new(ConsumeStream { connection, created: Instant::now(), state, sender });
        let (inbox, deliveries) = Inbox::new(1, Arc::new(Ok));
        let grant = |limit| inbox.grant(Credit { limit, ..Credit::default() });
        let mut read = Box::pin(stream.read(ReadRequest::default(), Some(deliveries)));
        assert!(read.as_mut().now_or_never().is_none());
        grant(2);
        assert_eq!(take_requests(&stream), [(true, Some(2))]);
        grant(3);
        grant(4);
        assert_eq!(take_requests(&stream), [(false, Some(4))]);
        drop(read);
        grant(5);
        assert_eq!(take_requests(&stream), [(false, None)]);
    }
}

//! Carries all [standing receives](crate::standing) that this node has at another one over a single
//! stream. Only the latest credit of each waits to be sent, so a slow link builds up no backlog.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_proto::node::{ConsumeRequest, ConsumeResponse, Credit, ReadRequest, ReadResponse};
use kontiki_raft::PeerChannel;
use kontiki_storage::id::NodeId;
use tokio::sync::oneshot;
use tonic::Status;

use super::connections::Connection;
use crate::standing::DeliverySender;
use crate::tasks::Supervisor;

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
        supervisor: &Supervisor,
    ) -> Arc<ConsumeStream> {
        let mut streams = self.0.lock().expect("nothing panics under this lock");
        if let Some(known) = streams.get(&node) {
            if known.connection.reaches(&connection.address) && known.lock().failure.is_none() {
                return Arc::clone(known);
            }
            known.close(Status::unavailable("the node has another address"));
        }
        let (state, sender) = Default::default();
        let stream = Arc::new(ConsumeStream { connection: Arc::clone(connection), state, sender });
        streams.insert(node, Arc::clone(&stream));
        supervisor.spawn("consume stream", Arc::clone(&stream).run(client));
        stream
    }
}

pub(super) struct ConsumeStream {
    connection: Arc<Connection>,
    state: Mutex<State>,
    sender: AtomicWaker,
}

#[derive(Default)]
struct State {
    last_id: u64,
    receives: BTreeMap<u64, (DeliverySender, oneshot::Sender<ReadResponse>)>,
    unsent: BTreeMap<u64, ConsumeRequest>,
    /// Set when the stream has ended.
    failure: Option<Status>,
}

/// Cancels a receive, and lets the leader forget one that has ended.
struct CancelGuard<'a>(&'a ConsumeStream, u64);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().receives.remove(&self.1);
        self.0.send(self.1, None);
    }
}

impl ConsumeStream {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    /// Runs a standing receive, and returns its result.
    pub(super) async fn receive(
        &self,
        read: ReadRequest,
        mut deliveries: DeliverySender,
    ) -> Result<ReadResponse, Status> {
        let (responder, mut result) = oneshot::channel();
        let id = {
            let mut state = self.lock();
            state.failure.clone().map_or(Ok(()), Err)?;
            state.last_id += 1;
            let (id, credit) = (state.last_id, Some(deliveries.credit()));
            state.receives.insert(id, (deliveries.clone(), responder));
            state.unsent.insert(id, ConsumeRequest { id, read: Some(read), credit });
            id
        };
        let _guard = CancelGuard(self, id);
        self.sender.wake();
        loop {
            tokio::select! {
                biased;
                result = &mut result => {
                    let dropped = || Status::aborted("a delivery was dropped");
                    return result.map_err(|_| self.lock().failure.clone().unwrap_or_else(dropped));
                }
                true = deliveries.credit_changed() => self.send(id, Some(deliveries.credit())),
            }
        }
    }

    fn send(&self, id: u64, credit: Option<Credit>) {
        let mut state = self.lock();
        let read = state.unsent.remove(&id).and_then(|unsent| unsent.read);
        // The leader need not learn of a receive that is canceled before it was sent.
        if credit.is_some() || read.is_none() {
            state.unsent.insert(id, ConsumeRequest { id, read, credit });
        }
        drop(state);
        self.sender.wake();
    }

    fn close(&self, status: Status) {
        let mut state = self.lock();
        state.failure.get_or_insert(status);
        state.receives.clear();
        drop(state);
        self.sender.wake();
    }

    async fn run(self: Arc<Self>, mut client: PeerClient<PeerChannel>) {
        let source = Arc::clone(&self);
        let requests = futures_util::stream::poll_fn(move |context| source.poll_request(context));
        let forwarding = async {
            let mut responses = client.consume(requests).await?.into_inner();
            while let Some(response) = responses.message().await? {
                self.forward(response);
            }
            Ok(())
        };
        let closed = || Status::unavailable("the peer closed the stream");
        self.close(forwarding.await.err().unwrap_or_else(closed));
    }

    fn poll_request(&self, context: &Context<'_>) -> Poll<Option<ConsumeRequest>> {
        self.sender.register(context.waker());
        let mut state = self.lock();
        if state.failure.is_some() {
            return Poll::Ready(None);
        }
        state.unsent.pop_first().map_or(Poll::Pending, |(_, request)| Poll::Ready(Some(request)))
    }

    fn forward(&self, ConsumeResponse { id, read, is_last }: ConsumeResponse) {
        let (receives, read) = (&mut self.lock().receives, read.unwrap_or_default());
        if is_last {
            // The receive may just be being canceled.
            drop(receives.remove(&id).map(|(_, responder)| responder.send(read)));
        } else if receives.get(&id).is_some_and(|(deliveries, _)| !deliveries.forward(read)) {
            receives.remove(&id);
        }
    }
}

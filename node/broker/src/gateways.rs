//! Lets a protocol gateway collect state that each node keeps locally, such as its client
//! connections. The gateway that asks must check the client's permissions.
//!
//! The broker's own queries for memory and owners use the same method, `AskGateway`, because nodes
//! of the previous release send and expect them there. Only this file knows their text.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_lock::Mutex;
use kontiki_proto::node::GatewayMessage;
use kontiki_storage::id::NodeId;

use crate::broker::Broker;
use crate::owners::OwnerState;
use crate::services::Services;

/// Timeout for each peer's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The query for a node's shortage of client memory, and the start of a response that reports one.
const MEMORY_QUERY: &str = "kontiki.memory:";
/// The start of a query for the owner of exclusive queues. The owner's id follows.
const OWNER_QUERY: &str = "kontiki.owner:";

/// Answers a query from another node for this node's protocol state, such as its client
/// connections.
type Responder = Box<dyn Fn(&[u8]) -> Bytes + Send + Sync>;

/// The responders of a node.
#[derive(Default)]
pub(crate) struct Responders {
    by_prefix: Mutex<Vec<(&'static str, Responder)>>,
    /// Answers the queries that have none of the prefixes.
    fallback: OnceLock<Responder>,
}

impl Broker {
    /// Sets the function that answers [`query_gateways`](Self::query_gateways) on this node. Only
    /// the first call has an effect.
    pub fn set_gateway_responder(
        &self,
        responder: impl Fn(&[u8]) -> Bytes + Send + Sync + 'static,
    ) {
        self.responders.fallback.get_or_init(|| Box::new(responder));
    }

    /// Adds a function that answers the queries that start with `prefix`, and gets their rest. A
    /// node's response is the concatenation of the results of all such functions.
    pub fn add_gateway_responder(
        &self,
        prefix: &'static str,
        responder: impl Fn(&[u8]) -> Bytes + Send + Sync + 'static,
    ) {
        let mut all = self.responders.by_prefix.lock();
        all.push((prefix, Box::new(responder)));
    }

    /// Sends a query about protocol state, such as client connections, to all reachable nodes.
    /// Returns the responses that arrive in time.
    pub async fn query_gateways(&self, request: Bytes) -> Vec<Bytes> {
        let cluster = self.overview();
        let others = cluster.nodes.iter().filter(|it| it.node != self.node().id);
        let pending: Vec<_> =
            others.map(|it| self.services.query(it.node, request.clone())).collect();
        join_all(pending).await.into_iter().flatten().chain([self.respond(&request)]).collect()
    }

    pub(crate) fn respond(&self, request: &[u8]) -> Bytes {
        if let Some(response) = self.services.respond(request) {
            return response;
        }
        let Responders { by_prefix, fallback } = &*self.responders;
        let responses: Vec<Bytes> = by_prefix
            .lock()
            .iter()
            .filter_map(|(prefix, responder)| {
                request.strip_prefix(prefix.as_bytes()).map(responder)
            })
            .collect();
        if responses.is_empty() {
            return fallback.get().map(|responder| responder(request)).unwrap_or_default();
        }
        Bytes::from(responses.concat::<u8>())
    }
}

impl Services {
    /// Asks `node` to describe its shortage of client memory. Returns `None` if it has none, or
    /// does not respond.
    pub(crate) async fn memory_shortage(&self, node: NodeId) -> Option<String> {
        let response = self.query(node, MEMORY_QUERY.into()).await?;
        Some(str::from_utf8(&response).ok()?.strip_prefix(MEMORY_QUERY)?.to_owned())
    }

    /// Asks `node` for the state of its owner `id`.
    pub(crate) async fn owner_state(&self, node: NodeId, id: &str) -> OwnerState {
        let query = Bytes::from(format!("{OWNER_QUERY}{id}"));
        match self.query(node, query).await.as_deref() {
            Some(b"gone") => OwnerState::Gone,
            Some(b"closing") => OwnerState::Closing,
            Some(_) => OwnerState::Open,
            None => OwnerState::Unknown,
        }
    }

    /// Sends a query to one node. Returns `None` if it does not respond in time. For this node
    /// itself, only the queries of [`respond`](Self::respond) are answered.
    async fn query(&self, node: NodeId, body: Bytes) -> Option<Bytes> {
        if node == self.node.id {
            return self.respond(&body);
        }
        let mut peer = self.node.router.peer(node).filter(|_| self.node.raft.reachable(node))?;
        let pending = peer.ask_gateway(GatewayMessage { body });
        Some(tokio::time::timeout(RESPONSE_TIMEOUT, pending).await.ok()?.ok()?.into_inner().body)
    }

    /// Answers the queries that need no gateway, and so are answered from the node's start on.
    fn respond(&self, request: &[u8]) -> Option<Bytes> {
        if request == MEMORY_QUERY.as_bytes() {
            let shortage = self.node.memory.shortage();
            return Some(
                shortage.map(|it| format!("{MEMORY_QUERY}{it}")).unwrap_or_default().into(),
            );
        }
        let id = request.strip_prefix(OWNER_QUERY.as_bytes())?;
        Some(Bytes::from(match self.owners.is_closing(&String::from_utf8_lossy(id)) {
            Some(false) => "open",
            Some(true) => "closing",
            None => "gone",
        }))
    }
}

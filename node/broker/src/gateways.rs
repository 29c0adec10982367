//! Lets a protocol gateway collect state that each node keeps locally, such as its client
//! connections. The gateway that asks must check the client's permissions.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_proto::node::GatewayMessage;

use crate::broker::Broker;

/// Timeout for each peer's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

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
    ///
    /// # Panics
    /// A responder has panicked.
    pub fn add_gateway_responder(
        &self,
        prefix: &'static str,
        responder: impl Fn(&[u8]) -> Bytes + Send + Sync + 'static,
    ) {
        let mut all = self.responders.by_prefix.lock().expect("no responder panics");
        all.push((prefix, Box::new(responder)));
    }

    /// Sends a query about protocol state, such as client connections, to all reachable nodes.
    /// Returns the responses that arrive in time.
    pub async fn query_gateways(&self, request: Bytes) -> Vec<Bytes> {
        let (cluster, node, request) = (self.overview(), self.node(), &request);
        let others = cluster.nodes.iter().map(|it| it.node);
        let others = others.filter(|other| *other != node.id && node.raft.reachable(*other));
        let pending: Vec<_> = others
            .map(|other| async move {
                let mut peer = node.router.peer(other)?;
                let pending = peer.ask_gateway(GatewayMessage { body: request.clone() });
                Some(
                    tokio::time::timeout(RESPONSE_TIMEOUT, pending)
                        .await
                        .ok()?
                        .ok()?
                        .into_inner()
                        .body,
                )
            })
            .collect();
        join_all(pending).await.into_iter().flatten().chain([self.respond(request)]).collect()
    }

    pub(crate) fn respond(&self, request: &[u8]) -> Bytes {
        let Responders { by_prefix, fallback } = &*self.responders;
        let responses: Vec<Bytes> = by_prefix
            .lock()
            .expect("no responder panics")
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

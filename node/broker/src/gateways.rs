//! Requests from a gateway to the same gateway on every node, for node-local state such as
//! connections. The requesting gateway checks the client's permissions.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_proto::node::GatewayMessage;

use crate::broker::Broker;

/// Timeout for each peer's response.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// Handles a gateway request on this node.
pub(crate) type Responder = Box<dyn Fn(&[u8]) -> Bytes + Send + Sync>;

impl Broker {
    /// Sets this node's handler for gateway requests. Only the first call has an effect.
    pub fn answer_gateways(&self, responder: impl Fn(&[u8]) -> Bytes + Send + Sync + 'static) {
        self.responder.get_or_init(|| Box::new(responder));
    }

    /// Sends a request to the gateways of all nodes, and returns the responses that arrive in time.
    pub async fn ask_gateways(&self, question: Bytes) -> Vec<Bytes> {
        let (cluster, node, question) = (self.overview(), self.node(), &question);
        let others = cluster.nodes.iter().map(|it| it.node);
        let others = others.filter(|other| *other != node.id && node.raft.reachable(*other));
        let asked: Vec<_> = others
            .map(|other| async move {
                let mut peer = node.router.peer(other)?;
                let asked = peer.ask_gateway(GatewayMessage { body: question.clone() });
                Some(
                    tokio::time::timeout(ANSWERED_WITHIN, asked)
                        .await
                        .ok()?
                        .ok()?
                        .into_inner()
                        .body,
                )
            })
            .collect();
        join_all(asked).await.into_iter().flatten().chain([self.respond(question)]).collect()
    }

    pub(crate) fn respond(&self, question: &[u8]) -> Bytes {
        self.responder.get().map(|responder| responder(question)).unwrap_or_default()
    }
}

//! Questions of a gateway to its counterparts on all nodes, about what only each of them knows:
//! its connections. The gateway that asks checks the client's rights.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_proto::node::GatewayMessage;

use crate::broker::Broker;

/// How long other nodes are waited for.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// Answers a question on this node.
pub(crate) type Responder = Box<dyn Fn(&[u8]) -> Bytes + Send + Sync>;

impl Broker {
    /// Sets what answers on this node. The first call counts.
    pub fn answer_gateways(&self, responder: impl Fn(&[u8]) -> Bytes + Send + Sync + 'static) {
        self.responder.get_or_init(|| Box::new(responder));
    }

    /// The answers of this node and of all others that answer in time.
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

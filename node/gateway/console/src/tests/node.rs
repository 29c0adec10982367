//! An in-memory test node with its HTTP endpoint.

use std::ops::Deref;
use std::sync::Arc;

use kontiki_broker::BrokerConfig;
use kontiki_broker::access::Options as AccessOptions;
pub(super) use kontiki_broker::testing::eventually;
use kontiki_broker::testing::{self, Disk};

use super::*;

pub(super) struct TestNode {
    pub(super) address: SocketAddr,
    base: testing::TestNode,
    _stop: watch::Sender<bool>,
}

impl Deref for TestNode {
    type Target = testing::TestNode;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

/// Starts a node and waits until it is ready.
pub(super) async fn node(access: AccessOptions) -> TestNode {
    let clock = Arc::new(|| 1_700_000_000_000);
    let start = BrokerConfig { access, clock, ..testing::start(&Disk::new(), 0) };
    let base = testing::TestNode::start(start).await;
    let (probe_broker, console_broker) = (base.broker.clone(), base.broker.clone());
    let endpoint = HttpEndpoint {
        node: 1,
        metrics: Arc::new(String::new),
        ready: Arc::new(move || probe_broker.is_ready().map(|()| probe_broker.warning())),
        broker: Arc::new(move || Some(console_broker.clone())),
    };
    let (address, stop, _) = listen(endpoint, LIMITS).await;
    TestNode { address, base, _stop: stop }
}

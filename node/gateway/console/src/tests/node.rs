//! An in-memory test node with its HTTP endpoint.

use std::ops::Deref;
use std::sync::Arc;

use kontiki_broker::Start;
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
    let start = Start { access, clock, ..testing::start(&Disk::new(), 0) };
    let base = testing::TestNode::start(start).await;
    let (asked, shown) = (base.broker.clone(), base.broker.clone());
    let pages = Pages {
        node: 1,
        metrics: Arc::new(String::new),
        ready: Arc::new(move || asked.is_ready().map(|()| asked.warning())),
        broker: Arc::new(move || Some(shown.clone())),
    };
    let (address, stop, _) = listen(pages, LIMITS).await;
    TestNode { address, base, _stop: stop }
}

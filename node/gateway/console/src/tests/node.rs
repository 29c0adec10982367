//! A node in memory with its pages.

use std::sync::Arc;

use kontiki_broker::access::Options as AccessOptions;
pub(super) use kontiki_broker::testing::eventually;
use kontiki_broker::testing::{self, Disk};
use kontiki_broker::{Broker, Client, Listener, Protocol, Session, Start};

use super::*;

pub(super) struct TestNode {
    pub(super) address: SocketAddr,
    pub(super) broker: Broker,
    /// Of somebody who may do everything.
    pub(super) session: Session,
    _stop: watch::Sender<bool>,
}

/// A node that is ready.
pub(super) async fn node(access: AccessOptions) -> TestNode {
    let clock = Arc::new(|| 1_700_000_000_000);
    let broker = testing::run(Start { access, clock, ..testing::start(&Disk::new(), 0) }).await;
    let (asked, shown) = (broker.clone(), broker.clone());
    let pages = Pages {
        node: 1,
        metrics: Arc::new(String::new),
        ready: Arc::new(move || asked.is_ready().map(|()| asked.warning())),
        broker: Arc::new(move || Some(shown.clone())),
    };
    let (address, stop, _) = listen(pages, LIMITS).await;
    let session = broker.session(Listener::own(Protocol::Grpc), Client::anonymous());
    TestNode { address, broker, session, _stop: stop }
}

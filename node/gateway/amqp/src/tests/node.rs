//! A test node that runs on tokio's clock, so that tests with paused time do not sleep.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::testing::{self, Disk};
use kontiki_broker::{BrokerConfig, access};
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_storage::memory::Device;

use super::client::Client;
use crate::{Gateway, Options, Registry, serve_connection};

const BEGIN_MS: i64 = 1_800_000_000_000;

pub(super) struct TestNode(pub(super) Arc<Gateway>, testing::TestNode);

impl Deref for TestNode {
    type Target = testing::TestNode;

    fn deref(&self) -> &Self::Target {
        &self.1
    }
}

impl TestNode {
    pub(super) async fn start() -> Self {
        Self::with(Options::default(), access::Options::default()).await
    }

    pub(super) async fn with(options: Options, access: access::Options) -> Self {
        Self::on_disk(&Disk::new(), options, access).await
    }

    /// Starts a node whose commits wait for a sync of this duration.
    pub(super) async fn with_sync_time(sync: Duration) -> Self {
        let disk = Disk::new();
        let node = Self::on_disk(&disk, Options::default(), access::Options::default()).await;
        disk.faults().set_sync_delay(Device::Rows, sync);
        node
    }

    /// Starts a node on a disk that may already contain data.
    pub(super) async fn on_disk(disk: &Disk, options: Options, access: access::Options) -> Self {
        Self::run(BrokerConfig { access, ..testing::start(disk, BEGIN_MS) }, options).await
    }

    pub(super) async fn run(start: BrokerConfig, options: Options) -> Self {
        let base = testing::TestNode::start(start).await;
        Self(Gateway::new(base.broker.clone(), &options, None, Registry::default()), base)
    }

    /// Opens a connection without starting the handshake.
    pub(super) fn dial(&self) -> Client {
        let (client_io, server_io) = tokio::io::duplex(64 << 10);
        tokio::spawn(serve_connection(Arc::clone(&self.0), server_io, PeerInfo::default()));
        Client::new(client_io)
    }

    /// Returns a connection with channel 1 open and the queue `q` declared.
    pub(super) async fn connect(&self) -> Client {
        let mut client = self.dial();
        client.log_in("PLAIN", b"\0guest\0guest").await;
        client.tune("/", 0).await;
        client.next().await;
        client.open(1).await;
        client.declare("q", &[]).await;
        client
    }
}

//! The behavior that `kontiki dev` requests from its nodes. No setting enables it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::dev::DevNode;
use kontiki_broker::{Broker, Protocol};
use tokio::task::JoinSet;

use crate::config::NodeOptions;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The options of a node of `kontiki dev`. The default changes nothing.
#[derive(Debug, Default)]
pub struct DevOptions {
    /// Advertise the address that each client dialed, unless an address is configured.
    pub advertises_dialed: bool,
    /// The node is not ready until this file is deleted.
    pub pending_file: Option<PathBuf>,
    /// The addresses to dial instead of those that peers advertise.
    pub peer_proxies: BTreeMap<String, String>,
}

impl DevOptions {
    /// Applies the options to a broker that does not serve clients yet.
    pub(super) fn install(self, broker: &Broker, node: &NodeOptions, tasks: &mut JoinSet<()>) {
        if !self.advertises_dialed && self.pending_file.is_none() {
            return;
        }
        // Kafka's default address has the host of `client_advertise`.
        let has_host = node.client_advertise.is_some();
        let protocols = [
            (!has_host).then_some(Protocol::Grpc),
            (!has_host && node.kafka_advertise.is_none()).then_some(Protocol::Kafka),
            Some(Protocol::Kurrent),
        ];
        let protocols = protocols.into_iter().flatten().filter(|_| self.advertises_dialed);
        let dev = Arc::new(DevNode::new(protocols.collect()));
        broker.set_dev(Arc::clone(&dev));
        if let Some(path) = self.pending_file {
            dev.set_applying(true);
            tasks.spawn(async move {
                while path.exists() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                dev.set_applying(false);
            });
        }
    }
}

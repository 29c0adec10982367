//! A node's connections to other nodes. It mirrors `node/server/src/net/dial.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::{Dialer, TaskGroup};
use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

use super::{Connector, Network, Role};
use crate::profile::SeedParams;

/// The keepalive timeout of connections for entries and snapshots.
const BULK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The keepalive timeout of dedicated and accepted connections, in those of a control connection.
pub(super) const DATA_KEEPALIVE_FACTOR: u64 = 5;

pub(super) struct PeerDialer {
    connector: Connector,
    network: Network,
    keepalive_ms: (u64, u64),
    connect_timeout: Duration,
    /// The control connection to each address.
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl PeerDialer {
    pub(super) fn new(connector: Connector, network: &Network, params: &SeedParams) -> Self {
        let (network, keepalive_ms) = (network.clone(), params.keepalive_ms);
        let connect_timeout = Duration::from_millis(params.connect_timeout_ms);
        Self { connector, network, keepalive_ms, connect_timeout, channels: Mutex::default() }
    }

    fn channel(&self, address: &str, role: Role) -> Channel {
        let (interval_ms, timeout_ms) = self.keepalive_ms;
        let timeout = match role {
            Role::Control => Duration::from_millis(timeout_ms),
            Role::Dedicated => Duration::from_millis(timeout_ms * DATA_KEEPALIVE_FACTOR),
            Role::Entries | Role::Snapshot => BULK_KEEPALIVE_TIMEOUT,
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .expect("node addresses are valid host:port pairs")
            .connect_timeout(self.connect_timeout)
            .http2_keep_alive_interval(Duration::from_millis(interval_ms))
            .keep_alive_timeout(timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        let is_grouped = !matches!(role, Role::Snapshot);
        let endpoint = if is_grouped { endpoint.executor(TaskGroup::default()) } else { endpoint };
        self.connector.clone().on_network(self.network.clone(), role).lazy_channel(&endpoint)
    }
}

impl Dialer for PeerDialer {
    fn dial_for_entries(&self, address: &str) -> Channel {
        self.channel(address, Role::Entries)
    }

    fn dial_dedicated(&self, address: &str) -> Channel {
        self.channel(address, Role::Dedicated)
    }

    fn dial_for_snapshot(&self, address: &str) -> Channel {
        self.channel(address, Role::Snapshot)
    }

    fn dial(&self, address: &str) -> Channel {
        let connect = || self.channel(address, Role::Control);
        self.channels.lock().entry(address.to_owned()).or_insert_with(connect).clone()
    }

    fn evict(&self, address: &str) {
        self.channels.lock().remove(address);
    }
}

//! Connection metrics of all listeners.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters of open, accepted and rejected connections, by listener.
#[derive(Debug, Clone, Default)]
pub struct ConnectionMetrics {
    open: Family<[(&'static str, String); 1], Gauge>,
    accepted: Family<[(&'static str, String); 1], Counter>,
    refused: Family<[(&'static str, String); 1], Counter>,
}

impl ConnectionMetrics {
    /// Registers the counters.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Open connections of a listener";
        registry.register("connections", help, self.open.clone());
        let help = "Connections accepted by a listener";
        registry.register("connections_accepted", help, self.accepted.clone());
        let help =
            "Connections rejected at connections_max, or for lack of file descriptors or memory";
        registry.register("connections_refused", help, self.refused.clone());
    }

    /// Creates a listener's series, so that a rate includes its first connections.
    pub(crate) fn add_listener(&self, listener: &str) {
        let labels = [("listener", listener.to_owned())];
        drop(self.open.get_or_create(&labels));
        drop(self.accepted.get_or_create(&labels));
        drop(self.refused.get_or_create(&labels));
    }

    /// Records an accepted connection, which counts as open until the returned guard is dropped.
    #[must_use]
    pub fn opened(&self, listener: &Arc<str>) -> OpenConnectionGuard {
        self.open.get_or_create(&[("listener", listener.to_string())]).inc();
        self.accepted.get_or_create(&[("listener", listener.to_string())]).inc();
        OpenConnectionGuard { name: Arc::clone(listener), connections: self.clone() }
    }

    fn closed(&self, listener: &str) {
        self.open.get_or_create(&[("listener", listener.to_owned())]).dec();
    }

    /// Records a connection that was rejected at a limit.
    pub fn record_rejected(&self, listener: &str) {
        self.refused.get_or_create(&[("listener", listener.to_owned())]).inc();
    }
}

/// A guard that counts a connection as open until it is dropped.
#[derive(Debug)]
pub struct OpenConnectionGuard {
    name: Arc<str>,
    connections: ConnectionMetrics,
}

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.connections.closed(&self.name);
    }
}

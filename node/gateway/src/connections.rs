//! Connection metrics of all listeners.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters of open, accepted and rejected connections, by listener.
#[derive(Debug, Clone, Default)]
pub struct Connections {
    open: Family<[(&'static str, String); 1], Gauge>,
    accepted: Family<[(&'static str, String); 1], Counter>,
    refused: Family<[(&'static str, String); 1], Counter>,
}

impl Connections {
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

    /// Records an accepted connection, which counts as open until the returned guard is dropped.
    #[must_use]
    pub fn opened(&self, listener: &Arc<str>) -> Counted {
        self.open.get_or_create(&[("listener", listener.to_string())]).inc();
        self.accepted.get_or_create(&[("listener", listener.to_string())]).inc();
        Counted { name: Arc::clone(listener), connections: self.clone() }
    }

    fn closed(&self, listener: &str) {
        self.open.get_or_create(&[("listener", listener.to_owned())]).dec();
    }

    /// Records a connection that was rejected at a limit.
    pub fn refused(&self, listener: &str) {
        self.refused.get_or_create(&[("listener", listener.to_owned())]).inc();
    }
}

/// A guard that counts a connection as open until it is dropped.
#[derive(Debug)]
pub struct Counted {
    name: Arc<str>,
    connections: Connections,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.connections.closed(&self.name);
    }
}

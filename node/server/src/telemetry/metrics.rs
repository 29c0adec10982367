//! The registry behind `/metrics`. A test checks that `docs/reference/metrics.md` lists exactly
//! these metrics.

use std::sync::Arc;

use kontiki_storage::Engine;
use kontiki_storage::payload::Payloads;
use parking_lot::Mutex;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use super::process::ProcessCollector;
use super::shards::{ShardCollector, Statuses};
use super::storage::StorageCollector;

/// The metrics of this process. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Metrics(Arc<Mutex<Registry>>);

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("kontiki");
        let build = Info::new([
            ("version", env!("CARGO_PKG_VERSION")),
            ("profile", crate::profile::NAME),
            ("commit", crate::profile::commit()),
        ]);
        registry.register("build", "Version, build profile and commit of the binary", build);
        registry.register_collector(Box::new(ProcessCollector { started: Instant::now() }));
        Self(Arc::new(Mutex::new(registry)))
    }
}

impl Metrics {
    /// Calls `register` with the registry, to add metrics.
    pub fn register(&self, register: impl FnOnce(&mut Registry)) {
        register(&mut self.0.lock());
    }

    /// Registers the storage metrics.
    pub fn storage(&self, engine: Arc<dyn Engine>, payloads: Arc<dyn Payloads>) {
        let collector = StorageCollector { engine, payloads };
        self.register(|registry| registry.register_collector(Box::new(collector)));
    }

    /// Registers per-shard metrics for up to `shards_max` replicas on this node.
    pub fn shards(&self, statuses: Statuses, shards_max: usize) {
        let collector = ShardCollector { statuses, shards_max };
        self.register(|registry| registry.register_collector(Box::new(collector)));
    }

    /// Encodes all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let mut page = String::new();
        let registry = self.0.lock();
        prometheus_text::encode(&mut page, &registry).expect("writing to a String cannot fail");
        page
    }
}

#[cfg(test)]
mod tests;

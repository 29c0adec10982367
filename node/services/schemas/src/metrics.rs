//! The size of the registry, as metrics. All nodes report the same values.

use std::fmt;
use std::sync::Arc;

use kontiki_shards::CatalogCopy;
use kontiki_state::catalog::schemas::BYTES_MAX;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::Schemas;

impl Schemas {
    /// Returns the collector of the registry's metrics.
    pub fn gauges(&self) -> Box<dyn Collector> {
        Box::new(SizeCollector(Arc::clone(&self.node.catalog)))
    }
}

struct SizeCollector(Arc<CatalogCopy>);

impl fmt::Debug for SizeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SizeCollector")
    }
}

impl Collector for SizeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (subjects, schemas, bytes) = self.0.read(|catalog| {
            let registry = catalog.schemas();
            (registry.subjects_count(), registry.schemas_count(), registry.bytes())
        });
        for (name, help, value) in [
            ("broker_registry_subjects", "Subjects that have versions or settings", subjects),
            ("broker_registry_schemas", "Schemas, including soft-deleted ones", schemas),
            ("broker_registry_bytes", "Size of the schema registry", bytes),
            ("broker_registry_limit_bytes", "Limit on the size of the schema registry", BYTES_MAX),
        ] {
            let gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value as u64).encode(gauge)?;
        }
        Ok(())
    }
}

//! Metrics with one series for each topic, queue, group or subscription. A node exports them only
//! for its highest-ranked objects, to limit the number of series.

use std::cmp::Reverse;
use std::fmt;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeMetric,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// Returns the `max` objects with the highest ranks, sorted by their keys. Of objects with the same
/// rank, the earlier ones are kept.
pub fn top<K: Ord, T, R: Ord>(
    objects: impl IntoIterator<Item = (K, T)>,
    max: usize,
    rank: impl Fn(&K, &T) -> R,
) -> Vec<(K, T)> {
    let mut objects = Vec::from_iter(objects);
    objects.sort_by_cached_key(|(key, object)| Reverse(rank(key, object)));
    objects.truncate(max);
    objects.sort_by(|one, other| one.0.cmp(&other.0));
    objects
}

/// The objects that one scrape exports.
pub struct Exported<T> {
    /// The label whose value is an object's name.
    pub label: &'static str,
    /// The name and the figures of each object.
    pub objects: Vec<(String, T)>,
}

impl<T> Exported<T> {
    /// Encodes a gauge for each object.
    pub fn gauge<N: EncodeGaugeValue>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: impl Fn(&T) -> N,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (object, figures) in &self.objects {
            let labels = [(self.label, object.as_str())];
            ConstGauge::new(value(figures)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// Encodes a counter for each object.
    pub fn counter<N: EncodeCounterValue>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: impl Fn(&T) -> N,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (object, figures) in &self.objects {
            let labels = [(self.label, object.as_str())];
            ConstCounter::new(value(figures)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// Encodes the gauge of the objects that are not exported.
pub fn encode_omitted(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    count: usize,
) -> fmt::Result {
    let family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    ConstGauge::new(count as u64).encode(family)
}

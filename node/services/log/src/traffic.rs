//! Per-topic counters of the records produced and fetched through this node. `/metrics` exports the
//! busiest topics, and zeros for idle ones up to the limit.
//!
//! Memory: about 200 bytes per topic with traffic. Counters of deleted topics are removed within a
//! minute.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_base::object_metrics::{Exported, encode_omitted, top};
use kontiki_records::BatchHeader;
use kontiki_shards::Node;
use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

/// The traffic counters of one topic.
#[derive(Debug, Default)]
struct TopicCounters {
    produced_records: AtomicU64,
    produced_bytes: AtomicU64,
    fetched_records: AtomicU64,
    fetched_bytes: AtomicU64,
    /// Total bytes, produced and fetched, at the last scrape.
    scraped_bytes: AtomicU64,
    /// Activity score: bytes per scrape interval, with exponential decay.
    activity: AtomicU64,
}

/// A topic's traffic through this node since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicTraffic {
    /// Records produced.
    pub records_in: u64,
    /// Bytes of the produced record batches.
    pub bytes_in: u64,
    /// Records fetched.
    pub records_out: u64,
    /// Bytes fetched.
    pub bytes_out: u64,
}

/// The traffic counters of all topics, by topic name.
#[derive(Debug, Default)]
pub(crate) struct Traffic(RwLock<HashMap<Arc<str>, Arc<TopicCounters>>>);

impl Traffic {
    pub(crate) fn produced(&self, topic: &str, records: u64, bytes: u64) {
        let counts = self.counters(topic);
        counts.produced_records.fetch_add(records, Ordering::Relaxed);
        counts.produced_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn fetched(&self, topic: &str, records: u64, bytes: u64) {
        let counts = self.counters(topic);
        counts.fetched_records.fetch_add(records, Ordering::Relaxed);
        counts.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts fetched record batches, taking the record counts from their headers.
    pub(crate) fn fetched_batches(&self, topic: &str, batches: &[bytes::Bytes]) {
        if batches.is_empty() {
            return;
        }
        let records = batches.iter().filter_map(|batch| BatchHeader::peek(batch).ok());
        let records = records.map(|header| u64::from(header.record_count)).sum();
        self.fetched(topic, records, batches.iter().map(|batch| batch.len() as u64).sum());
    }

    fn counters(&self, topic: &str) -> Arc<TopicCounters> {
        let known = self.0.read().get(topic).cloned();
        known.unwrap_or_else(|| {
            let mut all = self.0.write();
            Arc::clone(all.entry(topic.into()).or_default())
        })
    }

    /// Returns the totals of every topic with traffic.
    pub(crate) fn all(&self) -> Vec<(Arc<str>, TopicTraffic)> {
        let all = self.0.read();
        all.iter().map(|(topic, counts)| (Arc::clone(topic), counts.totals())).collect()
    }

    /// Periodically removes the counters of deleted topics, even if metrics are never scraped.
    /// Never returns.
    pub(crate) async fn run(&self, node: &Node) {
        loop {
            tokio::time::sleep(Duration::from_millis(node.options.timers.expiry_check_ms)).await;
            node.catalog.read(|catalog| {
                let mut all = self.0.write();
                all.retain(|topic, _| catalog.topic_named(topic).is_some());
            });
        }
    }

    /// Returns the `most` busiest topics, sorted by name. Removes the counters of deleted topics.
    fn busiest(
        &self,
        most: usize,
        exists: impl Fn(&str) -> bool,
    ) -> Vec<(Arc<str>, Arc<TopicCounters>)> {
        let all = {
            let mut all = self.0.write();
            all.retain(|topic, _| exists(topic));
            all.values().for_each(|counts| counts.update_activity());
            all.clone()
        };
        top(all, most, |topic, counts| {
            (counts.activity.load(Ordering::Relaxed), Reverse(Arc::clone(topic)))
        })
    }
}

impl TopicCounters {
    fn totals(&self) -> TopicTraffic {
        TopicTraffic {
            records_in: self.produced_records.load(Ordering::Relaxed),
            bytes_in: self.produced_bytes.load(Ordering::Relaxed),
            records_out: self.fetched_records.load(Ordering::Relaxed),
            bytes_out: self.fetched_bytes.load(Ordering::Relaxed),
        }
    }

    /// Updates the topic's activity score: its recent traffic in bytes, with exponential decay.
    fn update_activity(&self) {
        let bytes = [&self.produced_bytes, &self.fetched_bytes];
        let total: u64 = bytes.iter().map(|count| count.load(Ordering::Relaxed)).sum();
        let new = total.saturating_sub(self.scraped_bytes.swap(total, Ordering::Relaxed));
        // Reduce the old score by only an eighth, so that a briefly idle topic is still listed
        // among the busiest in `/metrics`.
        let before = self.activity.load(Ordering::Relaxed);
        let activity = new.saturating_add(before - before / 8);
        self.activity.store(activity, Ordering::Relaxed);
    }
}

/// Collector that exports per-topic traffic on `/metrics`.
pub(crate) struct TrafficCollector {
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) node: Arc<Node>,
}

impl fmt::Debug for TrafficCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShowTraffic").finish_non_exhaustive()
    }
}

type CounterFamily = (&'static str, &'static str, fn(&TopicCounters) -> &AtomicU64);

const FAMILIES: [CounterFamily; 4] = [
    ("topic_produced_records", "Records produced to a topic through this node", |counts| {
        &counts.produced_records
    }),
    (
        "topic_produced_bytes",
        "Bytes of record batches produced to a topic through this node",
        |counts| &counts.produced_bytes,
    ),
    ("topic_fetched_records", "Records fetched from a topic through this node", |counts| {
        &counts.fetched_records
    }),
    ("topic_fetched_bytes", "Bytes of records fetched from a topic through this node", |counts| {
        &counts.fetched_bytes
    }),
];

impl Collector for TrafficCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let most = self.node.options.topics.gauges_max;
        let (exported, omitted) = self.node.catalog.read(|catalog| {
            let mut exported =
                self.traffic.busiest(most, |topic| catalog.topic_named(topic).is_some());
            let used = self.traffic.0.read().len();
            let omitted = used.saturating_sub(exported.len());
            // Prometheus sees no increase in a series that begins with its first records.
            let busy: HashSet<Arc<str>> =
                exported.iter().map(|(name, _)| Arc::clone(name)).collect();
            let idle = catalog
                .active_topics()
                .filter(|it| it.queue.is_none() && !busy.contains(it.name.as_str()));
            let zeros = idle
                .map(|it| (Arc::<str>::from(it.name.as_str()), Arc::<TopicCounters>::default()));
            exported.extend(zeros.take(most - busy.len()));
            (exported, omitted)
        });
        let objects = exported.into_iter().map(|(topic, counts)| (topic.to_string(), counts));
        let topics = Exported { label: "topic", objects: objects.collect() };
        for (name, help, value) in FAMILIES {
            topics.counter(&mut encoder, name, help, |it| value(it).load(Ordering::Relaxed))?;
        }
        let help = "Topics with traffic through this node whose per-topic metrics are not exported";
        encode_omitted(&mut encoder, "topics_omitted", help, omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exported(traffic: &Traffic, most: usize) -> Vec<String> {
        let busiest = traffic.busiest(most, |topic| topic != "deleted");
        busiest.into_iter().map(|(topic, _)| topic.to_string()).collect()
    }

    #[test]
    fn busiest_topics_are_exported_and_past_activity_decays() {
        let traffic = Traffic::default();
        traffic.produced("once", 1, 1_000_000);
        traffic.produced("deleted", 1, 9_000_000);
        traffic.fetched("now", 1, 1_000);
        traffic.produced("quiet", 1, 1);
        assert_eq!(exported(&traffic, 2), ["now", "once"]);
        assert_eq!(exported(&traffic, 9), ["now", "once", "quiet"]);
        for _ in 0..60 {
            traffic.fetched("now", 1, 1_000);
            traffic.produced("quiet", 1, 1_500);
            let _ = exported(&traffic, 0);
        }
        assert_eq!(exported(&traffic, 1), ["quiet"]);
        let counts = traffic.counters("now");
        assert_eq!(
            counts.fetched_bytes.load(Ordering::Relaxed),
            61_000,
            "totals include unexported periods"
        );
    }
}

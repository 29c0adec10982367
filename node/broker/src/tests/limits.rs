//! The usage of limits that can stop producers, as exported in `/metrics`.

use std::time::Duration;

use kontiki_state::settings::Overrides;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use super::log_lines::LogLines;
use super::node::{TestNode, node_with};
use super::transactions::pipeline::{keyed, offset};
use crate::Options;
use crate::groups::coordinator::Committer;
use crate::limits::{Limit, ListenerUsage, Survey};

struct OneListener;

impl ListenerUsage for OneListener {
    fn observe(&self, survey: &mut Survey) {
        survey.observe(Limit::ListenerConnections, "listener a", 9, 10);
    }

    fn host_connections(&self, _: &str) -> usize {
        0
    }
}

fn usage(node: &TestNode, limit: &str) -> f64 {
    let (mut registry, mut page) = (Registry::default(), String::new());
    node.broker.register_metrics(&mut registry);
    text::encode(&mut page, &registry).unwrap();
    let series = format!("broker_limit_usage_ratio{{limit=\"{limit}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_usage_of_a_limit_is_that_of_its_fullest_object() {
    let (log, mut options) = (LogLines::capture(), Options::default());
    (options.transactions.keys_max, options.transactions.ids_max) = (4, 2);
    options.groups.permanent_max = 5;
    let node = node_with(options).await;
    let watch = tokio::spawn(node.broker.watch_limits(Box::new(OneListener)));
    node.create("orders", 2, Overrides::default()).await;
    let dropping = [("length_max", "1"), ("overflow", "drop-head")];
    node.create_queue("dropping", &dropping).await;
    node.create_queue("long", &[("length_max", "10")]).await;
    node.create_queue("short", &[("length_max", "2")]).await;
    node.create_queue("kurrent.g", &[("length_max", "1")]).await;
    for queue in ["dropping", "kurrent.g", "long", "short"] {
        node.send_one(queue, b"m".to_vec()).await;
    }
    node.session.commit_unit(keyed("k")).await.unwrap();
    let producer = node.session.init_transactions("tx", None, 60_000).await.unwrap();
    let partitions = vec![("orders".to_owned(), 0)];
    node.session.add_partitions_to_transaction("tx", producer, partitions).await.unwrap();
    node.session.add_group_to_transaction("tx", producer, "g").await.unwrap();
    let offsets = vec![offset()];
    let by = Committer::default();
    let staged = node.session.commit_transactional_offsets("tx", producer, false, "g", by, offsets);
    assert!(staged.await.unwrap()[0].is_ok());
    assert!(node.session.reset_offsets("native", vec![offset()]).await.unwrap()[0].is_ok());

    tokio::time::sleep(Duration::from_secs(2)).await;
    for (limit, expected) in [
        ("topics", 5.0 / 100_000.0),
        ("partitions", 6.0 / 200_000.0),
        ("queue_length", 0.5),
        ("queue_bytes", 0.0),
        ("idempotency_keys", 0.25),
        ("transactional_ids", 0.5),
        ("open_transactions", 1.0 / 10_000.0),
        ("partition_transactions", 1.0 / 1_024.0),
        ("pending_offsets", 1.0 / 64.0),
        ("permanent_groups", 0.2),
        ("listener_connections", 0.9),
    ] {
        assert!((usage(&node, limit) - expected).abs() < 1e-12, "{limit}");
    }
    assert_eq!(log.count(&["limit almost reached", "listener_connections", "listener a"]), 1);
    assert_eq!(log.count(&["queue_length"]), 0);

    node.session.delete_queue("short").await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!((usage(&node, "queue_length") - 0.1).abs() < 1e-12);
    watch.abort();
}

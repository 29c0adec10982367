//! Cluster-wide activity statistics.

use kontiki_state::settings::Overrides;

use super::cluster::three_nodes;
use super::exchanges::{bind, bound, exchange};
use super::groups::offset;
use super::node::{TestNode, node, record};
use crate::Options;
use crate::activity::{QueueActivity, VisibleActivity};
use crate::exchanges::{BindingSpec, BindingTarget, CreateExchange, ExchangeKind};
use crate::groups::offsets::Offset;

impl TestNode {
    /// Polls the activity statistics until they satisfy a condition.
    async fn wait_activity(
        &self,
        description: &str,
        condition: impl Fn(&VisibleActivity) -> bool,
    ) -> VisibleActivity {
        let polling = async {
            loop {
                let activity = self.session.activity().await.expect("the session is permitted");
                if condition(&activity) {
                    return activity;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), polling).await.expect(description)
    }
}

#[tokio::test]
async fn every_node_reports_the_queues_of_the_whole_cluster() {
    let cluster = three_nodes(Options::default()).await;
    let first = &cluster.nodes[&1];
    for index in 0..6 {
        let dead_letter = if index == 0 { "" } else { "jobs.0" };
        first.create_queue(&format!("jobs.{index}"), &[("dead_letter", dead_letter)]).await;
        first.send_one(&format!("jobs.{index}"), vec![7; 1_000]).await;
    }
    for node in cluster.nodes.values() {
        let all_known = |activity: &VisibleActivity| {
            let known = |queue: &QueueActivity| queue.stats.is_some();
            activity.queues().count() == 6 && activity.queues().all(known)
        };
        let activity = node.wait_activity("all queues are reported", all_known).await;
        for queue in activity.queues() {
            let stats = queue.stats.expect("checked by `all_known`");
            assert_eq!((stats.counts.available, stats.counts.leased), (1, 0), "{queue:?}");
            assert!(stats.bytes > 1_000 && stats.oldest_ms.is_some(), "{queue:?}");
            assert_eq!(queue.is_dead_letter, queue.queue == "jobs.0");
        }
        assert_eq!(activity.unresponsive(), [0; 0]);
    }
    cluster.cut(3);
    first.wait_activity("node 3 is unresponsive", |activity| activity.unresponsive() == [3]).await;
}

#[tokio::test]
async fn throughput_is_reported_only_while_there_is_traffic() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.create_queue("jobs", &[]).await;
    node.wait_activity("both", |activity| {
        activity.topics().count() == 1 && activity.queues().count() == 1
    })
    .await;
    for _ in 0..5 {
        node.produce("orders", 0, vec![record(b"x"), record(b"y")]).await.expect("write succeeds");
        node.send_one("jobs", b"resize".to_vec()).await;
        node.receive_one("jobs").await;
    }
    let has_traffic = |activity: &VisibleActivity| {
        let topic = activity.topics().next().and_then(|topic| topic.flow);
        let queue = activity.queues().next().and_then(|queue| queue.flow);
        topic.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_in > flow.records_in)
            && queue.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_out > 0.0)
    };
    let activity = node.wait_activity("throughput is reported", has_traffic).await;
    assert_eq!(activity.topics().next().and_then(|topic| topic.stored).map(|it| it.0), Some(10));
    let is_idle = |activity: &VisibleActivity| {
        let flow = activity.topics().next().and_then(|topic| topic.flow);
        flow.is_some_and(|flow| flow.records_in == 0.0)
    };
    node.wait_activity("throughput drops to zero", is_idle).await;
}

#[tokio::test]
async fn group_lag_is_summed_across_nodes_over_the_visible_topics() {
    let cluster = three_nodes(Options::default()).await;
    let first = &cluster.nodes[&1];
    first.create("orders", 4, Overrides::default()).await;
    first.create("secrets", 1, Overrides::default()).await;
    let mut offsets = vec![Offset { topic: "secrets".to_owned(), ..offset(0, 0) }];
    first.produce("secrets", 0, vec![record(b"x")]).await.expect("write succeeds");
    for partition in 0..4 {
        first.produce("orders", partition, vec![record(b"x"); 3]).await.expect("write succeeds");
        offsets.push(offset(partition, 1));
    }
    for group in ["audit", "billing"] {
        first.session.reset_offsets(group, offsets.clone()).await.expect("the group is empty");
    }
    let is_reported = |activity: &VisibleActivity| {
        activity.has_all_groups() && activity.groups().map(|one| one.lag).eq([Some(9); 2])
    };
    for node in cluster.nodes.values() {
        node.wait_activity("both groups are reported", is_reported).await;
    }

    first.wait_activity("both groups are reported", is_reported).await;
    let all = first.broker.services.monitoring.activity().await;
    let visible = |_| kontiki_base::NameFilter::matching(|it| it == "billing" || it == "orders");
    let activity = VisibleActivity::new(all, visible, |_| {});
    let seen = activity.groups().map(|one| (one.group.as_str(), one.lag, one.topics.len()));
    assert_eq!(seen.collect::<Vec<_>>(), [("billing", Some(8), 1)]);
}

/// Returns the names of the dead-letter queues, and those of the retry queues.
async fn purposes(node: &TestNode) -> [Vec<String>; 2] {
    let activity = node.session.activity().await.expect("the session is permitted");
    let names = |is_wanted: fn(&QueueActivity) -> bool| -> Vec<String> {
        activity.queues().filter(|one| is_wanted(one)).map(|one| one.queue.clone()).collect()
    };
    [names(|one| one.is_dead_letter), names(|one| one.is_retry)]
}

#[tokio::test]
async fn dead_letter_queues_are_found_behind_exchanges() {
    let node = node().await;
    for queue in ["by-alternate", "by-chain", "by-default", "by-name", "by-pattern", "unrelated"] {
        node.create_queue(queue, &[]).await;
    }
    exchange(&node, "all", ExchangeKind::Fanout).await;
    exchange(&node, "rest", ExchangeKind::Fanout).await;
    exchange(&node, "direct", ExchangeKind::Direct).await;
    let alternate = Some("rest".to_owned());
    let topic = CreateExchange { alternate, ..CreateExchange::new("topic", ExchangeKind::Topic) };
    node.session.create_exchange(topic).await.expect("create succeeds");
    for (source, queue, key) in [
        ("all", "by-chain", ""),
        ("rest", "by-alternate", ""),
        ("direct", "by-name", "d"),
        ("direct", "unrelated", "other"),
        ("topic", "by-pattern", "dead.*"),
        ("topic", "unrelated", "dead.*.eu"),
    ] {
        bind(&node, source, queue, key).await;
    }
    let to = BindingTarget::Exchange("all".to_owned());
    node.session.bind(BindingSpec { to, ..bound("topic", "", "#.jobs") }).await.expect("binds");
    for (queue, exchange, key) in [
        ("a", "topic", "dead.jobs"),
        ("b", "topic", "unmatched"),
        ("c", "vhost:/:", "by-default"),
        ("d", "direct", ""),
    ] {
        let settings = [("dead_letter_exchange", exchange), ("dead_letter_routing_key", key)];
        node.create_queue(queue, &settings).await;
    }
    let [dead_letter, _] = purposes(&node).await;
    assert_eq!(dead_letter, ["by-alternate", "by-chain", "by-default", "by-name", "by-pattern"]);
}

#[tokio::test]
async fn a_retry_loop_has_no_dead_letter_queue() {
    let node = node().await;
    exchange(&node, "later", ExchangeKind::Fanout).await;
    exchange(&node, "now", ExchangeKind::Fanout).await;
    let ttl = ("time_to_live_ms", "5000");
    node.create_queue("work", &[("dead_letter_exchange", "later")]).await;
    node.create_queue("retry", &[("dead_letter_exchange", "now"), ttl]).await;
    bind(&node, "later", "retry", "").await;
    bind(&node, "now", "work", "").await;
    // A time to live alone does not make a retry queue.
    node.create_queue("expired", &[]).await;
    node.create_queue("offers", &[("dead_letter", "expired"), ttl]).await;
    assert_eq!(purposes(&node).await, [["expired"], ["retry"]]);
}

#[tokio::test]
async fn a_queue_has_no_rate_until_it_is_in_two_samples() {
    let node = node().await;
    node.create_queue("first", &[]).await;
    let has_rate = |activity: &VisibleActivity| activity.queues().any(|one| one.flow.is_some());
    node.wait_activity("two samples are taken", has_rate).await;
    node.create_queue("second", &[]).await;
    let second = |activity: &VisibleActivity| activity.queues().nth(1).cloned();
    let is_reported =
        |activity: &VisibleActivity| second(activity).is_some_and(|one| one.stats.is_some());
    let activity = node.wait_activity("the second queue is reported", is_reported).await;
    assert_eq!(second(&activity).unwrap().flow, None);
}

#[tokio::test(start_paused = true)]
async fn sent_and_delivered_bytes_are_counted_alike() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.send_one("jobs", vec![0; 50]).await;
    node.receive_one("jobs").await;
    assert_eq!(node.broker.services.queues.traffic()[0].1, [50, 50]);
}

#[tokio::test(start_paused = true)]
async fn the_usage_of_limits_is_counted_as_the_limits_count_it() {
    let node = node().await;
    node.create_queue("jobs", &[("limit_scope", "ready"), ("bytes_max", "1000")]).await;
    for _ in 0..3 {
        node.send_one("jobs", vec![0; 50]).await;
    }
    node.receive_one("jobs").await;
    let queue = node.describe("jobs").await;
    assert_eq!((queue.counted_messages, queue.counted_bytes), (Some(2), Some(100)));
}

//! Per-topic, per-subscription and per-queue metrics.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_state::settings::Overrides;

use super::node::{TestNode, eventually, node, node_with, record};
use crate::Options;
use crate::subscriptions::SubscribeParams;

impl TestNode {
    /// Returns a subscription's lag in records and in seconds.
    fn lag_metrics(&self, name: &str) -> Option<(u64, u64)> {
        let metric = |suffix| {
            self.try_metric(&format!(
                "broker_subscription_behind_{suffix}{{subscription=\"{name}\"}}"
            ))
        };
        metric("records").zip(metric("seconds"))
    }

    fn topic_metric(&self, suffix: &str, topic: &str) -> Option<u64> {
        self.try_metric(&format!("topic_{suffix}_total{{topic=\"{topic}\"}}"))
    }
}

#[tokio::test(start_paused = true)]
async fn subscription_lag_and_topic_traffic_are_exported() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    assert_eq!(node.topic_metric("produced_records", "t"), Some(0));
    node.create_subscription("billing", "t").await;
    eventually("the lag is exported", || node.lag_metrics("billing") == Some((0, 0))).await;
    for partition in [0, 1, 1] {
        node.produce("t", partition, vec![record(b"x")]).await.expect("write succeeds");
    }
    node.time_ms.fetch_add(90_000, Ordering::SeqCst);
    eventually("the lag grows", || node.lag_metrics("billing").is_some_and(|it| it.0 == 3)).await;
    assert_eq!(node.topic_metric("produced_records", "t"), Some(3));
    assert_eq!(node.topic_metric("fetched_records", "t"), Some(0));

    let subscribe = SubscribeParams { name: "billing".to_owned(), ..SubscribeParams::default() };
    let mut subscribed = node.session.subscribe(subscribe).await.expect("subscribe succeeds");
    subscribed.credit(10).expect("the credit is within the limit");
    let mut records = 0;
    while records < 3 {
        let output = subscribed.next().await.expect("no error").expect("the node runs");
        if let crate::subscriptions::SubscriptionOutput::Records { position, records: new } = output
        {
            records += new.len();
            subscribed.acknowledge(&position);
        }
    }
    subscribed.close().await.expect("close commits the position");
    eventually("the lag is zero again", || node.lag_metrics("billing") == Some((0, 0))).await;
    assert_eq!(node.topic_metric("fetched_records", "t"), Some(3));
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_counted_per_queue() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    let name = "broker_queue_dead_letters_total{queue=\"jobs\"}";
    eventually("the count starts at zero", || node.try_metric(name) == Some(0)).await;
    assert_eq!(node.metric("broker_queue_discards_total{queue=\"jobs\",reason=\"expired\"}"), 0);
    assert_eq!(node.topic_metric("produced_records", "jobs"), None);
    for _ in 0..2 {
        node.send_one("jobs", b"poison".to_vec()).await;
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, "no").await;
    }
    eventually("both are counted", || node.try_metric(name) == Some(2)).await;
    assert_eq!(node.try_metric(&name.replace("jobs", "dead")), Some(0));
    assert_eq!(node.metric("broker_queue_send_seconds_count"), 2);
}

#[tokio::test(start_paused = true)]
async fn zeros_stay_within_the_limit_and_displace_no_recent_counts() {
    let mut options = Options::default();
    (options.queues.gauges_max, options.topics.gauges_max) = (1, 2);
    let node = node_with(options).await;
    let topics = ["a", "b", "c"];
    for topic in topics {
        node.create(topic, 1, Overrides::default()).await;
    }
    node.produce("c", 0, vec![record(b"x")]).await.expect("write succeeds");
    assert_eq!(
        topics.map(|it| node.topic_metric("produced_records", it)),
        [Some(0), None, Some(1)]
    );
    assert_eq!(node.metric("topics_omitted"), 0, "only topics with traffic count");

    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    node.send_one("jobs", b"poison".to_vec()).await;
    let message = node.receive_one("jobs").await;
    node.reject("jobs", message.receipt, "no").await;
    let count = |queue: &str| {
        node.try_metric(&format!("broker_queue_dead_letters_total{{queue={queue:?}}}"))
    };
    eventually("the dead letter is counted", || count("jobs") == Some(1)).await;
    assert_eq!(count("dead"), None);
}

#[tokio::test(start_paused = true)]
async fn the_interval_of_lag_grows_with_the_partitions_up_to_a_minute() {
    let node = node().await;
    let seconds = |positions| kontiki_log::lag_interval(node.broker.node(), positions).as_secs();
    assert_eq!([4_000, 12_000, usize::MAX].map(seconds), [20, 60, 60]);
}

#[tokio::test(start_paused = true)]
async fn lag_does_not_expire_between_two_slow_measurements() {
    let node = node().await;
    let core = node.broker.node();
    let interval = kontiki_log::lag_interval(core, 12_000);
    for elapsed in [0, 35, 54].map(Duration::from_secs) {
        let age = elapsed + kontiki_log::lag_pause(core, interval, elapsed) + elapsed;
        assert!((interval..kontiki_log::LAG_AGE_MAX).contains(&age), "{age:?}");
    }
}

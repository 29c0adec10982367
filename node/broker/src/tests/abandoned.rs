//! Tests that the size-limited metrics list active groups, subscriptions and queues before
//! abandoned ones.

use kontiki_state::settings::Overrides;

use super::node::{eventually, node_with, record};
use crate::groups::coordinator::{Committer, CoordinatorRequest, Heartbeat, Subscription};
use crate::groups::offsets::Offset;
use crate::subscriptions::SubscribeParams;
use crate::{Options, Routing};

fn one_gauge_each() -> Options {
    let mut options = Options::default();
    options.groups.gauges_max = 1;
    options.subscribe.gauges_max = 1;
    options.queues.gauges_max = 1;
    options
}

#[tokio::test(start_paused = true)]
async fn a_group_with_members_is_exported_before_abandoned_ones() {
    let node = node_with(one_gauge_each()).await;
    node.create("t", 1, Overrides::default()).await;
    node.produce("t", 0, vec![record(b"a"), record(b"b")]).await.expect("produce succeeds");
    for (name, offset) in [("active", 1), ("a", 0), ("b", 0)] {
        let (topic, metadata) = ("t".to_owned(), String::new());
        let offsets = vec![Offset { topic, partition: 0, offset, leader_epoch: None, metadata }];
        let committer = Committer::default();
        node.session
            .commit_offsets(name, committer, offsets, Routing::Forward)
            .await
            .expect("committed");
    }
    let subscription = Some(Subscription { topics: vec!["t".to_owned()], pattern: None });
    let join = CoordinatorRequest::Heartbeat(Heartbeat { subscription, ..Heartbeat::default() });
    node.session.group_request("active", join, Routing::Forward).await.expect("join succeeds");
    let lag = "broker_group_behind_records{group=\"active\"}";
    eventually("the active group's lag is exported", || node.try_metric(lag) == Some(1)).await;
    eventually("two groups are omitted", || node.metric("broker_groups_omitted") == 2).await;
}

#[tokio::test(start_paused = true)]
async fn an_attached_subscription_is_exported_before_abandoned_ones() {
    let node = node_with(one_gauge_each()).await;
    node.create("t", 1, Overrides::default()).await;
    for name in ["a", "active", "b"] {
        node.create_subscription(name, "t").await;
    }
    let subscribe = SubscribeParams { name: "active".to_owned(), ..SubscribeParams::default() };
    let _subscribed = node.session.subscribe(subscribe).await.expect("subscribe succeeds");
    let lag = "broker_subscription_behind_records{subscription=\"active\"}";
    let omitted = || node.metric("broker_subscriptions_omitted");
    eventually("two are omitted", || node.try_metric(lag).is_some() && omitted() == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_with_a_consumer_is_exported_before_a_longer_one_without() {
    let node = node_with(one_gauge_each()).await;
    node.create_queue("abandoned", &[]).await;
    node.create_queue("active", &[]).await;
    for queue in ["abandoned", "abandoned", "active"] {
        node.send_one(queue, b"x".to_vec()).await;
    }
    node.receive_one("active").await;
    assert_eq!(node.try_metric("broker_queue_leased{queue=\"active\"}"), Some(1));
    assert_eq!(node.metric("broker_queues_omitted"), 1);
}

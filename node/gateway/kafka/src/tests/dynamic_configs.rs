//! Tests of the configs of groups and brokers that clients can change.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use kontiki_broker::configs::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT, THROTTLED_RATE};

use super::configs::describe;
use super::logins::{log_in_as, start_with_auth};
use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

type Resource = (i8, &'static str);

const GROUP: Resource = (32, "billing");
const BROKER: Resource = (4, "1");
const ALL_BROKERS: Resource = (4, "");

/// Sets or deletes a config, and returns the error code.
async fn alter(client: &mut Client, resource: Resource, name: &str, value: Option<&str>) -> i16 {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(i8::from(value.is_none()))
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource.0)
        .with_resource_name(text(resource.1))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call(1, &request).await.responses[0].error_code
}

/// Returns the value and source of a config.
async fn value(client: &mut Client, resource: Resource, name: &str) -> String {
    let configs = describe(client, 4, resource.0, resource.1).await;
    let one = configs.iter().find(|one| *one.name == *name).unwrap();
    assert!(!one.read_only);
    format!("{} from {}", one.value.as_deref().unwrap(), one.config_source)
}

async fn configured_groups(client: &mut Client) -> usize {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP.0]);
    client.call(1, &request).await.config_resources.len()
}

async fn heartbeat_interval(client: &mut Client) -> i32 {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP.1).into())
        .with_member_id(text("me"))
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(vec![text("orders").into()]))
        .with_topic_partitions(Some(Vec::new()));
    client.call(1, &request).await.heartbeat_interval_ms
}

#[tokio::test]
async fn group_configs_are_validated_and_apply_to_running_members() {
    let node = TestNode::start(Options::default()).await;
    let client = &mut node.connect().await;
    assert_eq!(value(client, GROUP, SESSION_TIMEOUT).await, "45000 from 5");
    assert_eq!(heartbeat_interval(client).await, 500);
    assert_eq!(alter(client, GROUP, HEARTBEAT_INTERVAL, Some("15000")).await, 0);
    assert_eq!(heartbeat_interval(client).await, 15_000);
    assert_eq!(alter(client, GROUP, SESSION_TIMEOUT, Some("30000")).await, 0);
    assert_eq!(heartbeat_interval(client).await, 10_000, "a third of the session timeout");
    for (name, refused) in [
        (SESSION_TIMEOUT, "1800001"),
        (SESSION_TIMEOUT, "15000"),
        (SESSION_TIMEOUT, "long"),
        (HEARTBEAT_INTERVAL, "0"),
        ("share.auto.offset.reset", "by_duration:1h"),
        ("share.delivery.count.limit", "32768"),
        ("streams.session.timeout.ms", "50000"),
    ] {
        assert_eq!(alter(client, GROUP, name, Some(refused)).await, 40, "{name}={refused}");
    }
    assert_eq!(alter(client, (GROUP.0, ""), SESSION_TIMEOUT, Some("50000")).await, 42);
    assert_eq!(value(client, GROUP, SESSION_TIMEOUT).await, "30000 from 8");
    for name in [HEARTBEAT_INTERVAL, SESSION_TIMEOUT] {
        assert_eq!(configured_groups(client).await, 1);
        assert_eq!(alter(client, GROUP, name, None).await, 0);
    }
    assert_eq!((configured_groups(client).await, heartbeat_interval(client).await), (0, 500));
}

#[tokio::test]
async fn group_configs_need_their_own_acls() {
    let (node, _directory) = start_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    let mut root = log_in_as(&node, "root").await;
    assert_eq!(alter(&mut root, GROUP, SESSION_TIMEOUT, Some("50000")).await, 0);
    for (operation, code, listed) in
        [("read", 30, 0), ("describe-configs", 30, 1), ("alter-configs", 0, 1)]
    {
        let acl = format!("allow User:ann {operation} group literal billing");
        assert_eq!(super::acls::add(&mut root, &[&acl]).await, [0]);
        let ann = &mut log_in_as(&node, "ann").await;
        assert_eq!(alter(ann, GROUP, SESSION_TIMEOUT, Some("60000")).await, code, "{operation}");
        assert_eq!(configured_groups(ann).await, listed, "{operation}");
        assert_eq!(alter(ann, BROKER, THROTTLED_RATE, Some("1")).await, 31);
    }
}

#[tokio::test]
async fn a_brokers_own_config_overrides_the_default_of_all_brokers() {
    let node = TestNode::start(Options::default()).await;
    let client = &mut node.connect().await;
    for (resource, rate, expected) in [
        (ALL_BROKERS, Some("7"), "7 from 3"),
        (BROKER, Some("5"), "5 from 2"),
        (ALL_BROKERS, None, "5 from 2"),
        (BROKER, None, "9223372036854775807 from 5"),
    ] {
        assert_eq!(alter(client, resource, THROTTLED_RATE, rate).await, 0);
        assert_eq!(value(client, BROKER, THROTTLED_RATE).await, expected);
    }
    assert_eq!(alter(client, BROKER, THROTTLED_RATE, Some("-1")).await, 40);
    assert_eq!(alter(client, (BROKER.0, "2"), THROTTLED_RATE, Some("1")).await, 42);
}

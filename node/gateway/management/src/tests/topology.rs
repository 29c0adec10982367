//! Tests that queues and exchanges declared over HTTP get the right native settings, and that
//! policies and cleanup are applied in the background.

use std::sync::Arc;

use kontiki_amqp::topology::{DeclareQueue, Hosts};
use kontiki_broker::exchanges::{Publication, Publish};
use kontiki_broker::{Component, Parameter, ParameterKey, queues};

use super::*;

#[tokio::test]
async fn every_argument_maps_to_its_setting() {
    let node = node().await;
    let all = [
        ("x-consumer-disconnected-timeout", json!(5_000), "lease_ms", "5000"),
        ("x-dead-letter-exchange", json!(""), "dead_letter_exchange", "vhost:/:"),
        ("x-dead-letter-routing-key", json!("k"), "dead_letter_routing_key", "k"),
        ("x-delayed-retry-max", json!(900), "backoff_max_ms", "900"),
        ("x-delayed-retry-min", json!(100), "backoff_base_ms", "100"),
        ("x-delayed-retry-type", json!("failed"), "backoff_factor", "2"),
        ("x-expires", json!(3_600_000), "expires_ms", "3600000"),
        ("x-max-length", json!(0), "length_max", "0"),
        ("x-max-length-bytes", json!(4_096), "bytes_max", "4096"),
        ("x-max-priority", json!(255), "priority_max", "255"),
        ("x-message-ttl", json!(0), "time_to_live_ms", "0"),
        ("x-overflow", json!("reject-publish-dlx"), "overflow", "reject-dead-letter"),
        ("x-priority-mode", json!("weighted"), "priority_order", "weighted"),
        ("x-queue-type", json!("quorum"), "attempts_max", "21"),
        ("x-single-active-consumer", json!(true), "single_active_consumer", "true"),
    ];
    let arguments: Value = all.iter().map(|(name, value, ..)| (*name, value.clone())).collect();
    let response = node.call(ROOT, "PUT queues/%2F/q", json!({ "arguments": arguments })).await;
    assert_eq!(response, (201, Value::Null));
    for (_, _, setting, value) in all {
        assert_eq!(node.setting("q", setting).await, value, "{setting}");
    }
}

#[tokio::test]
async fn a_declared_native_queue_follows_policies_and_keeps_its_overflow() {
    let node = node().await;
    let (queue, settings) = ("q".to_owned(), [("length_max".to_owned(), "2".to_owned())].into());
    let create = queues::Create { queue, settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.unwrap();
    for (arguments, status) in
        [(json!({}), 204), (json!({ "x-max-length": 2 }), 204), (json!({ "x-max-length": 3 }), 400)]
    {
        let body = json!({ "durable": false, "arguments": arguments });
        assert_eq!(node.call(ROOT, "PUT queues/%2F/q", body).await.0, status);
    }
    let policy = json!({ "pattern": "", "definition": { "max-length": 1 } });
    assert_eq!(node.call(ROOT, "PUT policies/%2F/all", policy).await.0, 201);
    let messages = vec![Publication { routing_key: "q".to_owned(), ..Publication::default() }; 3];
    let publish =
        Publish { exchange: String::new(), messages, timeout: std::time::Duration::from_secs(60) };
    let published = node.session().publish(publish).await.unwrap();
    assert_eq!(published.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, false]);
}

#[tokio::test]
async fn maintenance_deletes_orphans_and_applies_stored_policies() {
    let (node, hosts) = (node().await, Hosts::default());
    let mut owners = Vec::new();
    for name in ["kept", "orphan"] {
        let host = hosts.connect(&node.broker, node.session(), "/").unwrap();
        let declare =
            DeclareQueue { name: name.to_owned(), exclusive: true, ..DeclareQueue::default() };
        host.declare_queue(declare).await.unwrap();
        owners.push(host);
    }
    owners.pop();
    let key = ParameterKey::new(Component::Policy, "/", "all");
    let value = json!({ "pattern": "", "definition": { "max-length": 7 } }).to_string();
    node.session().set_parameter(Parameter { key, value }).await.unwrap();
    let broker = node.broker.clone();
    tokio::spawn(async move { hosts.run(&broker).await });
    eventually("the orphan is deleted", async || node.session().queue_info("orphan").is_err())
        .await;
    eventually("the policy is applied", async || node.setting("kept", "length_max").await == "7")
        .await;
}

#[tokio::test]
async fn concurrent_policy_applications_both_succeed() {
    let node = node().await;
    node.call(ROOT, "PUT queues/%2F/q", "").await;
    let key = ParameterKey::new(Component::Policy, "/", "all");
    let value = json!({ "pattern": "", "definition": { "max-length": 7 } }).to_string();
    node.session().set_parameter(Parameter { key, value }).await.unwrap();
    let host = Hosts::default().connect(&node.broker, node.session(), "/").unwrap();
    assert_eq!(tokio::join!(host.apply_policies(), host.apply_policies()), (Ok(()), Ok(())));
    assert_eq!(node.setting("q", "length_max").await, "7");
}

#[tokio::test]
async fn policies_are_compiled_once_for_each_change() {
    let (node, hosts) = (node().await, Hosts::default());
    let policies = || hosts.open(&node.broker, node.session(), "/").unwrap().policies();
    for pattern in ["^a", "^b"] {
        let policy = json!({ "pattern": pattern, "definition": { "max-length": 5 } });
        node.call(ROOT, "PUT policies/%2F/p", policy).await;
        let compiled = policies();
        assert_eq!(compiled.of_exchange("b").policy.is_some(), pattern == "^b");
        node.call(ROOT, &format!("PUT queues/%2F/{}", &pattern[1..]), "").await;
        assert!(Arc::ptr_eq(&compiled, &policies()));
    }
}

#[tokio::test]
async fn policies_and_permissions_may_look_ahead() {
    let (node, pattern) = (node().await, r"^orders\.(?!dlq).*");
    let policy = json!({ "pattern": pattern, "definition": { "max-length": 5 } });
    assert_eq!(node.call(ROOT, "PUT policies/%2F/p", policy).await.0, 201);
    node.create_user("ann", "long enough", &[]).await;
    node.call(ROOT, "PUT users/ann", json!({ "tags": "management" })).await;
    let permission = json!({ "configure": pattern, "write": "", "read": "" });
    assert_eq!(node.call(ROOT, "PUT permissions/%2F/ann", permission).await.0, 201);
    for (request, status) in
        [("PUT queues/%2F/orders.new", 201), ("PUT queues/%2F/orders.dlq", 401)]
    {
        assert_eq!(node.call("ann:long enough", request, "").await.0, status);
    }
    node.call(ROOT, "PUT queues/%2F/orders.dlq", "").await;
    let (_, applied) = node.call(ROOT, "GET queues?columns=policy", "").await;
    assert_eq!(applied, json!([{ "policy": null }, { "policy": "p" }]));
}

#[tokio::test]
async fn a_hash_exchange_routes_by_a_property() {
    let node = node().await;
    for (property, status) in [("priority", 400), ("message_id", 201)] {
        let body =
            json!({ "type": "x-consistent-hash", "arguments": { "hash-property": property } });
        assert_eq!(node.call(ROOT, "PUT exchanges/%2F/x", body).await.0, status);
    }
    for queue in ["a", "b"] {
        node.call(ROOT, &format!("PUT queues/%2F/{queue}"), "").await;
        let weight = json!({ "routing_key": "10" });
        node.call(ROOT, &format!("POST bindings/%2F/e/x/q/{queue}"), weight).await;
    }
    for id in 0..64 {
        let mut message = message("same");
        message["properties"] = json!({ "message_id": id.to_string() });
        node.call(ROOT, "POST exchanges/%2F/x/publish", message).await;
    }
    let (_, queues) = node.call(ROOT, "GET queues", "").await;
    assert!((0..2).all(|at: usize| queues[at]["messages"].as_u64() > Some(0)), "{queues}");
}

#[tokio::test]
async fn dead_letters_that_wait_for_their_exchange_are_counted_and_purged() {
    let node = node().await;
    let arguments = json!({ "x-max-length": 1, "x-dead-letter-exchange": "missing" });
    node.call(ROOT, "PUT queues/%2F/q", json!({ "arguments": arguments })).await;
    let messages = vec![Publication { routing_key: "q".to_owned(), ..Publication::default() }; 3];
    let timeout = std::time::Duration::from_secs(60);
    node.session().publish(Publish { exchange: String::new(), messages, timeout }).await.unwrap();
    for waiting in [2, 0] {
        assert_eq!(node.call(ROOT, "GET queues/%2F/q", "").await.1["messages_dlx"], waiting);
        assert_eq!(node.call(ROOT, "GET queues", "").await.1[0]["messages_dlx"], waiting);
        assert_eq!(node.call(ROOT, "DELETE queues/%2F/q/contents", "").await.0, 204);
    }
}

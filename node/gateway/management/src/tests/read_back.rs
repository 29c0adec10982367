//! Tools read back what they wrote. `tests/differential` compares the same with RabbitMQ.

use kontiki_broker::topics::NewTopic;

use super::*;

async fn write(node: &TestNode, request: &str, body: Value) {
    let (status, response) = node.call(ROOT, request, body).await;
    assert!(status < 300, "{request}: {status} {response}");
}

async fn read(node: &TestNode, path: &str) -> Value {
    node.call(ROOT, &format!("GET {path}"), "").await.1
}

#[tokio::test]
async fn empty_values_mean_defaults_and_lists_keep_their_order() {
    let node = node().await;
    write(&node, "PUT queues/%2F/q", json!({ "type": "", "durable": true })).await;
    assert_eq!(read(&node, "queues/%2F/q").await["type"], "classic");
    write(&node, "POST bindings/%2F/e/amq.direct/q/q", json!({ "routing_key": "a b" })).await;
    for key in ["a%2Bb", "a%2520b"] {
        let binding = read(&node, &format!("bindings/%2F/e/amq.direct/q/q/{key}")).await;
        assert_eq!(binding["properties_key"], "a+b");
    }
    for tags in [json!(["b", "a", "b"]), json!(["a", "b"]), json!([])] {
        write(&node, "PUT users/ann", json!({ "tags": tags })).await;
        assert_eq!(read(&node, "users/ann").await["tags"], tags);
    }
    let all = json!({ "description": "Shop", "default_queue_type": "quorum", "tracing": true });
    let blank = json!({ "description": "", "default_queue_type": "classic", "tracing": true });
    let path = "vhosts/shop?columns=description,default_queue_type,tracing";
    write(&node, "PUT vhosts/shop", all.clone()).await;
    write(&node, "POST vhosts/shop/deletion/protection", json!({})).await;
    assert_eq!(read(&node, path).await, all);
    write(&node, "PUT vhosts/shop", json!({})).await;
    assert_eq!(read(&node, path).await, all);
    write(&node, "PUT vhosts/shop", blank.clone()).await;
    assert_eq!(read(&node, path).await, blank);
    assert_eq!(node.call(ROOT, "DELETE vhosts/shop", "").await.0, 412);
}

#[tokio::test]
async fn topic_permissions_are_stored_exported_and_deleted_with_their_user() {
    let node = node().await;
    let permission = |exchange: &str| {
        let mut all = json!({ "vhost": "/", "user": "ann", "write": ".*", "read": "^.*" });
        all["exchange"] = exchange.into();
        all
    };
    write(&node, "PUT users/ann", json!({ "tags": "" })).await;
    for exchange in ["b", "a:b"] {
        write(&node, "PUT topic-permissions/%2F/ann", permission(exchange)).await;
    }
    let both = json!([permission("a:b"), permission("b")]);
    assert_eq!(read(&node, "topic-permissions/%2F/ann").await, both);
    assert_eq!(read(&node, "definitions").await["topic_permissions"], both);
    write(&node, "DELETE topic-permissions/%2F/ann/b", json!({})).await;
    assert_eq!(read(&node, "users/ann/topic-permissions").await, json!([permission("a:b")]));
    write(&node, "DELETE users/ann", json!({})).await;
    assert_eq!(read(&node, "topic-permissions").await, json!([]));
}

#[tokio::test]
async fn a_redeclaration_compares_the_arguments_that_rabbitmq_compares() {
    let node = node().await;
    for (kind, name, value, status) in [
        ("classic", "x-consumer-timeout", json!(60_000), 204),
        ("classic", "x-delivery-limit", json!(5), 204),
        ("classic", "x-max-priority", json!(5), 400),
        ("classic", "x-deduplicate-by", json!("id"), 400),
        ("quorum", "x-delivery-limit", json!(5), 400),
        ("quorum", "x-max-priority", json!(5), 204),
        ("stream", "x-max-age", json!("1D"), 400),
        ("stream", "x-message-ttl", json!(5), 204),
    ] {
        let request = format!("PUT queues/%2F/{kind}");
        write(&node, &request, json!({ "type": kind })).await;
        let body = json!({ "type": kind, "arguments": { name: value } });
        assert_eq!(node.call(ROOT, &request, body).await.0, status, "{kind} {name}");
    }
}

#[tokio::test]
async fn a_stream_may_have_a_name_that_no_topic_can_have() {
    let node = node().await;
    for (name, topic) in [("s.t", "s.t"), ("s_t", "vhost:/:s_t"), ("a@b:c", "vhost:/:a@b:c")] {
        let path = format!("queues/%2F/{name}");
        for status in [201, 204] {
            let body = json!({ "type": "stream" });
            assert_eq!(node.call(ROOT, &format!("PUT {path}"), body).await.0, status, "{name}");
        }
        assert!(node.session().stream_id(topic).is_some(), "{topic}");
        let binding = json!({ "routing_key": name });
        write(&node, &format!("POST bindings/%2F/e/amq.direct/q/{name}"), binding).await;
        for exchange in ["amq.default", "amq.direct"] {
            write(&node, &format!("POST exchanges/%2F/{exchange}/publish"), message(name)).await;
        }
        eventually("both messages are counted", async || read(&node, &path).await["messages"] == 2)
            .await;
        assert_eq!(read(&node, &format!("{path}/bindings")).await[1]["destination"], name);
    }
    // Nothing may take the name of a stream, even if it has become a valid topic name.
    write(&node, "DELETE queues/%2F/s.t", json!({})).await;
    let topic = NewTopic {
        topic: "s_t".to_owned(),
        partitions: 1,
        settings: Default::default(),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    assert!(node.session().create_topic(topic).await.unwrap_err().detail.contains("AMQP"));
    write(&node, "DELETE queues/%2F/s_t", json!({})).await;
    assert_eq!(read(&node, "queues?columns=name").await, json!([{ "name": "a@b:c" }]));
}

//! The requests of KEDA, NServiceBus and rabbitmqadmin v2, and the fields that they read.

use kontiki_broker::queues::Receive;

use super::*;

#[tokio::test]
async fn queues_hosts_and_the_overview_report_totals_and_rates() {
    let node = node().await;
    node.call(ROOT, "PUT queues/%2F/jobs", "").await;
    for _ in 0..3 {
        node.call(ROOT, "POST exchanges/%2F/amq.default/publish", message("jobs")).await;
    }
    let one = json!({ "count": 1, "ackmode": "ack_requeue_false", "encoding": "auto" });
    node.call(ROOT, "POST queues/%2F/jobs/get", one).await;
    for (request, pointer) in [
        ("GET queues/%2F/jobs", ""),
        ("GET queues/%2F?page=1&use_regex=true&pagination=false&name=%5EJ&page_size=9", "/items/0"),
        ("GET vhosts/%2F", ""),
        ("GET overview", ""),
    ] {
        let (_, response) = node.call(ROOT, request, "").await;
        let stats = &response.pointer(pointer).unwrap()["message_stats"];
        for (name, total) in [("publish", 3), ("deliver_get", 1), ("ack", 1)] {
            assert_eq!(stats[name], total, "{request}: {stats}");
            assert!(stats[format!("{name}_details")]["rate"].is_f64(), "{request}: {stats}");
        }
    }
    let (_, queue) =
        node.call(ROOT, "GET queues/%2F/jobs?msg_rates_age=30&msg_rates_incr=10", "").await;
    let details = &queue["message_stats"]["publish_details"];
    assert_eq!(details["samples"].as_array().unwrap().len(), 4, "{details}");
    assert!(details["avg_rate"].is_f64() && queue["messages_details"]["samples"].is_null());
}

#[tokio::test]
async fn nservicebus_can_check_the_broker_and_raise_a_delivery_limit() {
    let node = node().await;
    assert_eq!(node.call(ROOT, "GET overview", "").await.1["disable_stats"], false);
    let (_, flags) = node.call(ROOT, "GET feature-flags?name=stream_queue", "").await;
    assert_eq!(flags[0]["state"], "enabled");
    let quorum = json!({ "arguments": { "x-queue-type": "quorum" } });
    node.call(ROOT, "PUT queues/%2F/Sales.Orders", quorum).await;
    let read = async || node.call(ROOT, "GET queues/%2F/Sales.Orders", "").await.1;
    assert_eq!(read().await["effective_policy_definition"], json!({}));
    assert_eq!(read().await["delivery_limit"], 20);
    for (limit, reported) in [(100_000, json!(100_000)), (-1, json!("unlimited"))] {
        let policy = json!({
            "pattern": r"^Sales\.Orders$", "apply-to": "quorum_queues", "priority": 0,
            "definition": { "delivery-limit": limit },
        });
        node.call(ROOT, "PUT policies/%2F/nsb.Sales.Orders.delivery-limit", policy).await;
        assert_eq!(read().await["delivery_limit"], reported);
    }
}

#[tokio::test]
async fn nodes_and_health_checks_have_the_fields_that_rabbitmqadmin_requires() {
    let node = node().await;
    let row = node.call(ROOT, "GET nodes", "").await.1[0].take();
    for name in ["uptime", "run_queue", "fd_total", "proc_total", "disk_free_limit"] {
        assert!(row[name].is_u64(), "{name}: {row}");
    }
    assert!(row["mem_limit"].as_u64() > Some(0) && row["enabled_plugins"].is_array(), "{row}");
    assert_eq!(row["os_pid"], std::process::id().to_string());
    let request = format!("GET nodes/{}/memory", row["name"].as_str().unwrap());
    assert!(node.call(ROOT, &request, "").await.1["memory"]["total"]["rss"].is_u64());
    let (status, failure) = node.call(ROOT, "GET health/checks/protocol-listener/mqtt", "").await;
    assert_eq!((status, &failure["missing"]), (503, &json!(["mqtt"])));
    for path in ["deprecated-features/used", "user-limits", "stream/connections/%2F"] {
        assert_eq!(node.call(ROOT, &format!("GET {path}"), "").await, (200, json!([])), "{path}");
    }
}

#[tokio::test]
async fn users_without_permissions_are_listed_and_deleted_in_bulk() {
    let node = imported().await;
    let others = async || node.call(ROOT, "GET users/without-permissions?columns=name", "").await.1;
    assert_eq!(others().await, json!([{ "name": "max" }, { "name": "root" }]));
    let users = json!({ "users": ["nobody", "max"] });
    assert_eq!(node.call("ann:pear", "POST users/bulk-delete", &users).await.0, 401);
    assert_eq!(node.call(ROOT, "POST users/bulk-delete", &users).await.0, 204);
    assert_eq!(others().await, json!([{ "name": "root" }]));
}

#[tokio::test]
async fn a_quorum_queue_reports_its_nodes_and_the_size_of_its_messages() {
    let node = node().await;
    node.call(ROOT, "PUT queues/%2F/jobs", json!({ "type": "quorum" })).await;
    for _ in 0..3 {
        node.call(ROOT, "POST exchanges/%2F/amq.default/publish", message("jobs")).await;
    }
    let receive = Receive { queue: "jobs".to_owned(), max: 1, ..Receive::default() };
    assert_eq!(node.session().receive(receive).await.unwrap().len(), 1);
    let name = node.call(ROOT, "GET overview", "").await.1["node"].take();
    for (request, pointer) in [("GET queues/%2F/jobs", ""), ("GET queues", "/0")] {
        let (_, response) = node.call(ROOT, request, "").await;
        let queue = response.pointer(pointer).unwrap();
        let nodes = json!([queue["node"], queue["leader"], queue["members"], queue["online"]]);
        assert_eq!(nodes, json!([name, name, [name], [name]]), "{request}");
        let bytes = ["message_bytes", "message_bytes_ready", "message_bytes_unacknowledged"];
        assert_eq!(bytes.map(|field| queue[field].as_u64()), [12, 8, 4].map(Some), "{request}");
    }
    let running = json!({ (name.as_str().unwrap()): "running" });
    eventually("the node is listed", async || {
        node.call(ROOT, "GET vhosts/%2F", "").await.1["cluster_state"] == running
    })
    .await;
}

#[tokio::test]
async fn user_limits_and_topic_permissions_are_accepted_only_if_they_hold() {
    let node = node().await;
    node.create_user("ann", "long enough", &[]).await;
    node.call(ROOT, "PUT users/ann", json!({ "tags": "management" })).await;
    let topic = |write: &str| json!({ "exchange": "amq.topic", "write": write, "read": ".*" });
    for (request, body, status) in [
        ("PUT topic-permissions/%2F/ann", topic(".*"), 201),
        ("PUT topic-permissions/%2F/ann", topic("^orders"), 400),
        ("PUT topic-permissions/%2F/nobody", topic(".*"), 404),
        ("DELETE topic-permissions/%2F/ann", json!({}), 204),
        ("PUT user-limits/ann/max-channels", json!({ "value": -1 }), 204),
        ("PUT user-limits/ann/max-channels", json!({ "value": 5 }), 400),
        ("PUT user-limits/ann/max-connections", json!({ "value": 0 }), 400),
        ("PUT user-limits/ann/max-connections", json!({ "value": 5 }), 204),
    ] {
        assert_eq!(node.call("ann:long enough", request, &body).await.0, 401, "{request}");
        assert_eq!(node.call(ROOT, request, &body).await.0, status, "{request} {body}");
    }
    let limited = json!([{ "user": "ann", "value": { "max-connections": 5, "max-channels": -1 } }]);
    assert_eq!(node.call(ROOT, "GET user-limits/ann", "").await.1, limited);
    assert_eq!(node.call(ROOT, "DELETE user-limits/ann/max-connections", "").await.0, 204);
    assert_eq!(node.call(ROOT, "DELETE user-limits/ann/max-channels", "").await.0, 204);
    assert_eq!(node.call(ROOT, "GET user-limits", "").await.1, json!([]));
}

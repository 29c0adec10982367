use super::*;

const ANN: &str = "ann:pear";

#[tokio::test]
async fn imported_users_log_in_with_their_password_and_a_tag() {
    let node = imported().await;
    let export: Value = serde_json::from_str(EXPORT).unwrap();
    let hash = format!("max:{}", export["users"][0]["password_hash"].as_str().unwrap());
    assert_eq!(node.call("max:plum", "GET whoami", "").await.1["tags"], json!(["monitoring"]));
    for login in ["ann:plum", &hash, "guest:guest", "app:fig"] {
        assert_eq!(node.call(login, "GET whoami", "").await.0, 401, "{login}");
    }
    assert_eq!(node.send("Accept: */*", "GET overview", "").await.0, 401);
    let (_, hashed) = node.call(ROOT, "GET auth/hash_password/new", "").await;
    node.call(ROOT, "PUT users/pat", json!({ "password_hash": hashed["ok"] })).await;
    assert_eq!(node.call("pat:new", "GET whoami", "").await.0, 200);
}

#[tokio::test]
async fn tags_and_permissions_control_access() {
    let node = imported().await;
    let policy = json!({ "pattern": "^ann", "definition": { "dead-letter-exchange": "rest" } });
    let get = json!({ "count": 1, "ackmode": "ack_requeue_true", "encoding": "auto" });
    let all = json!({ "configure": ".*", "write": ".*", "read": ".*" });
    let dead = json!({ "arguments": { "x-dead-letter-exchange": "" } });
    let (none, message) = (json!({}), message("jobs"));
    // Each line has the expected HTTP status for three users: ann, max and pat, whose tags are
    // management, monitoring and policymaker.
    for (request, body, expected) in [
        ("GET queues/shop", &none, [200, 200, 200]),
        ("GET queues/%2F", &none, [401, 200, 401]),
        ("GET queues/missing", &none, [401, 404, 401]),
        ("GET nodes", &none, [401, 200, 401]),
        ("PUT policies/shop/a", &policy, [401, 401, 201]),
        ("PUT queues/shop/ann.q", &none, [201, 401, 401]),
        ("POST bindings/shop/e/orders/q/ann.q", &none, [201, 401, 401]),
        ("POST exchanges/shop/orders/publish", &message, [200, 401, 401]),
        ("POST exchanges/shop/amq.default/publish", &message, [401, 401, 200]),
        ("POST queues/shop/jobs/get", &get, [200, 401, 401]),
        ("DELETE queues/shop/jobs/contents", &none, [204, 401, 401]),
        ("POST bindings/shop/e/orders/q/jobs", &none, [401; 3]),
        ("PUT queues/shop/other", &none, [401; 3]),
        ("PUT queues/shop/ann.dead", &dead, [401; 3]),
        ("DELETE queues/shop/jobs", &none, [401; 3]),
        ("DELETE queues/shop/audit", &none, [401; 3]),
        ("DELETE exchanges/shop/orders", &none, [401; 3]),
        ("PUT policies/%2F/p", &policy, [401; 3]),
        ("DELETE operator-policies/shop/cap", &none, [401; 3]),
        ("DELETE vhost-limits/shop/max-queues", &none, [401; 3]),
        ("PUT permissions/shop/ann", &all, [401; 3]),
        ("PUT users/ann", &none, [401; 3]),
        ("DELETE vhosts/shop", &none, [401; 3]),
        ("GET definitions", &none, [401; 3]),
        ("GET permissions", &none, [401; 3]),
    ] {
        for (login, expected) in [ANN, "max:plum", "pat:lime"].into_iter().zip(expected) {
            let (status, response) = node.call(login, request, body).await;
            assert_eq!(status, expected, "{login} {request}: {response}");
        }
    }
    let (_, visible) = node.call(ANN, "GET queues?columns=name", "").await;
    assert_eq!(visible, json!([{ "name": "ann.q" }, { "name": "jobs" }]));
    node.call(ROOT, "DELETE permissions/shop/ann", "").await;
    eventually("ann is denied", async || node.call(ANN, "GET queues/shop", "").await.0 == 401)
        .await;
    node.call(ROOT, "DELETE users/pat", "").await;
    assert_eq!(node.call(ROOT, "GET permissions/shop/pat", "").await.0, 404);
}

#[tokio::test]
async fn changes_and_denials_are_audited() {
    const WRONG_PASSWORD: &str = "anonymous amqp login user ann denied: authentication failed for \
                                  \"ann\": wrong password or unknown user";
    let mut file = kontiki_broker::testing::AuditFile::default();
    let node = node::node_with(file.options()).await;
    assert_eq!(node.call(ROOT, "POST definitions", EXPORT).await.0, 200);
    let entries = file.take(&node.broker);
    for start in
        ["root amqp create_user user ann ok", "root amqp bind exchange vhost:shop:orders ok"]
    {
        assert!(entries.iter().any(|entry| entry.starts_with(start)), "{start}: {entries:#?}");
    }
    for (login, request, expected) in [
        (ANN, "GET queues", None),
        (ANN, "GET exchanges", None),
        (ANN, "GET connections", None),
        ("ann:wrong", "GET whoami", Some(WRONG_PASSWORD)),
        (ANN, "DELETE users/max", Some("ann amqp DELETE path /api/users/max denied: ")),
        (ANN, "GET queues/%2F", Some("ann amqp open_vhost vhost / denied: ")),
        (
            "app:fig",
            "GET auth/hash%5Fpassword/secret",
            Some("app amqp GET path /api/auth/hash_password denied: "),
        ),
    ] {
        node.call(login, request, "").await;
        assert_eq!(file.take(&node.broker), Vec::from_iter(expected), "{request}");
    }
    node.call("pat:lime", "POST exchanges/shop/orders/publish", message("jobs")).await;
    assert_eq!(file.take(&node.broker), ["pat amqp publish exchange vhost:shop:orders denied: "]);
}

#[tokio::test]
async fn only_an_impersonator_publishes_with_another_user_id() {
    let node = imported().await;
    let mut message = message("jobs");
    message["properties"] = json!({ "user_id": "bob" });
    for (tags, expected) in [("management", 400), ("management,impersonator", 200)] {
        node.call(ROOT, "PUT users/ann", json!({ "password": "a long pear", "tags": tags })).await;
        let request = "POST exchanges/shop/orders/publish";
        assert_eq!(node.call("ann:a long pear", request, &message).await.0, expected, "{tags}");
    }
}

#[tokio::test]
async fn arguments_and_effective_policies_name_no_hidden_destination() {
    let node = imported().await;
    let own = json!({ "configure": "^ann", "write": "^ann", "read": "^ann" });
    node.call(ROOT, "PUT permissions/shop/pat", own).await;
    let by_key = json!({ "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "secret" });
    let definition = json!({ "dead-letter-exchange": "secret" });
    let alternate = json!({ "alternate-exchange": "secret" });
    let mut policy = json!({ "pattern": "^ann", "priority": 99, "definition": definition });
    assert_eq!(node.call("pat:lime", "PUT policies/shop/a", &policy).await.0, 201);
    // A policymaker may name any exchange, and so reads it back.
    assert_eq!(node.call("pat:lime", "GET policies/shop/a", "").await.1["definition"], definition);
    policy["definition"]["dead-letter-exchange"] = json!("(hidden)");
    assert_eq!(node.call("pat:lime", "PUT policies/shop/a", &policy).await.0, 400);
    for (path, body) in [
        ("queues/shop/ann.q", json!({ "arguments": { "x-dead-letter-exchange": "secret" } })),
        ("queues/shop/ann.key", json!({ "arguments": by_key })),
        ("exchanges/shop/ann.e", json!({ "type": "direct", "arguments": alternate })),
    ] {
        let (get, put) = (format!("GET {path}"), format!("PUT {path}"));
        assert_eq!(node.call(ROOT, &put, body).await.0, 201, "{path}");
        let shown = node.call("pat:lime", &get, "").await.1.to_string();
        assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
        assert_eq!(node.call("pat:lime", &put, shown).await.0, 400, "{path}");
        assert!(node.call(ROOT, &get, "").await.1.to_string().contains("secret"), "{path}");
    }
    for (request, body) in [
        ("PUT queues/shop/ann.q", json!({})),
        ("PUT exchanges/shop/ann.e", json!({ "type": "direct" })),
    ] {
        let error = node.call("pat:lime", request, body).await.1.to_string();
        assert!(error.contains("inequivalent") && error.contains("(hidden)"), "{error}");
    }
}

#[tokio::test]
async fn a_user_of_the_default_exchange_reads_its_routing_key_back() {
    let node = imported().await;
    let own = json!({ "configure": "^ann", "write": "^amq.default$", "read": "^ann" });
    node.call(ROOT, "PUT permissions/shop/pat", own).await;
    let arguments = json!({ "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs" });
    let body = json!({ "arguments": arguments });
    assert_eq!(node.call("pat:lime", "PUT queues/shop/ann.q", body).await.0, 201);
    let (_, shown) = node.call("pat:lime", "GET queues/shop/ann.q", "").await;
    assert_eq!(shown["arguments"]["x-dead-letter-routing-key"], "jobs");
}

#[tokio::test]
async fn a_binding_with_a_hidden_dead_letter_queue_can_be_removed() {
    let node = imported().await;
    let own = json!({ "configure": "", "write": "^ann", "read": "^orders$" });
    node.call(ROOT, "PUT permissions/shop/pat", own).await;
    node.call(ROOT, "PUT queues/shop/ann.q", json!({})).await;
    let path = "bindings/shop/e/orders/q/ann.q";
    let body = json!({ "routing_key": "k", "arguments": { "sns.dead-letter": "secret" } });
    assert_eq!(node.call(ROOT, &format!("POST {path}"), body).await.0, 201);
    let (_, shown) = node.call("pat:lime", &format!("GET {path}"), "").await;
    assert_eq!(shown[0]["arguments"]["sns.dead-letter"], "(hidden)");
    let delete = format!("DELETE {path}/{}", shown[0]["properties_key"].as_str().unwrap());
    assert_eq!(node.call("pat:lime", &delete, "").await.0, 204);
    assert_eq!(node.call(ROOT, &format!("GET {path}"), "").await.1, json!([]));
}

#[tokio::test]
async fn a_user_who_may_only_browse_gets_messages_without_consuming_them() {
    use kontiki_broker::access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};

    let node = node().await;
    node.call(ROOT, "PUT users/ann", json!({ "password": "ripe pears", "tags": "management" }))
        .await;
    node.call(ROOT, "PUT queues/%2F/jobs", json!({ "durable": true })).await;
    node.call(ROOT, "POST exchanges/%2F/amq.default/publish", message("jobs")).await;
    let rule = Rule {
        subject: RuleSubject::AllUsers,
        allow: true,
        rights: Rights::of(&[Right::Browse]),
        kind: Some(Kind::Queue),
        names: ResourceNames::Exact("jobs".to_owned()),
    };
    node.session().add_rule(rule).await.unwrap();
    let get = async |mode: &str| {
        let body = json!({ "count": 5, "ackmode": mode, "encoding": "auto" });
        node.call("ann:ripe pears", "POST queues/%2F/jobs/get", body).await
    };
    eventually("the rule applies", async || get("ack_requeue_true").await.0 == 200).await;
    for mode in ["ack_requeue_false", "reject_requeue_false"] {
        assert_eq!(get(mode).await.0, 401, "{mode}");
    }
    assert_eq!(node.call("ann:ripe pears", "DELETE queues/%2F/jobs/contents", "").await.0, 401);
    let (_, found) = get("ack_requeue_true").await;
    assert_eq!((&found[0]["redelivered"], &found[0]["message_count"]), (&json!(false), &json!(0)));
}

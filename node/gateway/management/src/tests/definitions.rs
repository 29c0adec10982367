use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;

fn permission(user: &str) -> Value {
    json!({ "user": user, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*" })
}

#[tokio::test]
async fn rabbitmq_export_is_applied_and_round_trips() {
    let node = imported().await;
    let mut original: Value = serde_json::from_str(EXPORT).unwrap();
    original["permissions"].as_array_mut().unwrap().retain(|it| it["user"] != "guest");
    let (_, exported) = node.call(ROOT, "GET definitions", "").await;
    for list in
        ["vhosts", "permissions", "parameters", "policies", "queues", "exchanges", "bindings"]
    {
        let (original, exported) =
            (original[list].as_array().unwrap(), exported[list].as_array().unwrap());
        assert_eq!(original.len(), exported.len(), "{list}");
        for item in original.iter().map(|item| item.as_object().unwrap()) {
            let is_match = |one: &Value| item.iter().all(|(name, value)| one[name] == *value);
            assert!(exported.iter().any(is_match), "{item:?} is not among {exported:?}");
        }
    }
    assert_eq!(node.setting("vhost:shop:jobs", "length_max").await, "500");
    assert_eq!(node.setting("urgent mail", "time_to_live_ms").await, "60000");
    for key in ["eu.a", "us.b", "elsewhere"] {
        node.call(ROOT, "POST exchanges/shop/orders/publish", message(key)).await;
    }
    let (_, counts) = node.call(ROOT, "GET queues/shop?columns=messages", "").await;
    assert_eq!(counts, json!([{ "messages": 1 }, { "messages": 2 }]));

    assert_eq!(node.call(ROOT, "POST definitions", &exported).await.0, 204);
    assert_eq!(node.call(ROOT, "GET definitions", "").await.1, exported);
    assert_eq!(node.call("ann:pear", "GET cluster-name", "").await.1["name"], "shop-eu");
}

#[tokio::test]
async fn definitions_with_unsupported_items_change_nothing() {
    let node = node().await;
    for (list, item) in [
        ("parameters", json!({ "component": "shovel", "name": "x" })),
        ("topic_permissions", json!({ "user": "x" })),
        ("topic_permissions", permission("x")),
        ("permissions", permission("x")),
        ("policies", json!({ "name": "x", "pattern": "", "definition": { "shards": 1 } })),
    ] {
        let body = json!({ "vhosts": [{ "name": "new" }], list: [item] });
        let (status, response) = node.call(ROOT, "POST definitions", body).await;
        assert!(
            status == 400 && response.to_string().contains(&format!("{list}, 'x'")),
            "{response}"
        );
        assert_eq!(node.call(ROOT, "GET vhosts/new", "").await.0, 404);
    }
}

#[tokio::test]
async fn shovels_and_federation_can_be_skipped_and_are_listed() {
    let node = node().await;
    let policy = |name, it| json!({ "vhost": "/", "name": name, "pattern": "", "definition": it });
    let body = json!({
        "parameters": [{ "vhost": "/", "component": "shovel", "name": "s", "value": "password" }],
        "policies": [
            policy("both", json!({ "federation-upstream": "u", "max-length": 5 })),
            policy("only", json!({ "federation-upstream-set": "all" })),
            policy("like", json!({ "federation-upstream-pattern": "^west-" })),
        ],
        "queues": [{ "vhost": "/", "name": "jobs", "durable": true }],
    });
    let (status, response) = node.call(ROOT, "POST definitions?skip_links=true", body).await;
    let names = response["skipped"].as_array().unwrap().iter().map(|it| it["name"].clone());
    assert_eq!((status, Value::from_iter(names)), (200, json!(["s", "both", "only", "like"])));
    assert!(!response.to_string().contains("password"), "{response}");
    assert_eq!(node.setting("jobs", "length_max").await, "5");
}

#[tokio::test]
async fn an_export_of_rabbitmqctl_is_imported_from_a_form() {
    let node = node().await;
    let headers = format!(
        "Authorization: Basic {}\r\nContent-Type: multipart/form-data; boundary=b",
        STANDARD.encode(ROOT)
    );
    let form = |name: &str| {
        let file = include_str!("rabbitmqctl.json");
        format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{file}\r\n--b--\r\n")
    };
    assert_eq!(node.send(&headers, "POST definitions", &form("other")).await.0, 400);
    assert_eq!(node.send(&headers, "POST definitions/none", &form("file")).await.0, 404);
    assert_eq!(node.send(&headers, "POST definitions", &form("file")).await.0, 200);
    assert_eq!(node.setting("vhost:shop:c", "length_max").await, "5");
    let (_, exported) = node.call(ROOT, "GET definitions/shop", "").await;
    assert_eq!(exported["limits"], json!({ "max-queues": 100 }));
    assert_eq!(exported["metadata"]["default_queue_type"], "quorum");
    for (request, status) in [
        ("DELETE vhosts/shop", 412),
        ("DELETE vhosts/shop/deletion/protection", 204),
        ("POST vhosts/shop/deletion/protection", 204),
        ("DELETE vhosts/shop", 412),
        ("DELETE vhosts/shop/deletion/protection", 204),
        ("DELETE vhosts/shop", 204),
    ] {
        assert_eq!(node.call(ROOT, request, "").await.0, status, "{request}");
    }
}

#[tokio::test]
async fn users_are_imported_in_every_form() {
    let node = node().await;
    let md5 = "c2FsdCsfOiRgZu1fB8tWwpSxzns=";
    let sha512 = "c2FsdI3ClfOpxN1QHHm85h4ygtedwrm51tBEKcrRPppPlk\
                  X3upZGBVuOYNY5OBQiDjsaC1J5wZzjvQVlD+/DPvqR2Q4=";
    let all = json!({ "configure": ".*", "write": ".*", "read": ".*" });
    let definitions = json!({
        "vhosts": [{ "name": "shop", "default_queue_type": "rabbit_quorum_queue" }],
        "users": [
            { "name": "md5", "password_hash": md5, "administrator": true },
            { "name": "sha512", "password_hash": sha512, "tags": "monitoring, management" },
            {
                "name": "short", "password": "pear", "tags": ["management"],
                "permissions": { "shop": all },
            },
        ],
        "topic_permissions": [{ "user": "short", "write": ".*", "read": ".*" }],
        "queues": [{ "vhost": "shop", "name": "q", "type": "classic" }],
    });
    assert_eq!(node.call(ROOT, "POST definitions", definitions).await, (204, Value::Null));
    for user in ["md5", "sha512", "short"] {
        assert_eq!(node.call(&format!("{user}:pear"), "GET whoami", "").await.0, 200, "{user}");
        assert_eq!(node.call(&format!("{user}:plum"), "GET whoami", "").await.0, 401, "{user}");
    }
    assert_eq!(node.call("short:pear", "GET queues/shop/q", "").await.1["type"], "quorum");
    assert_eq!(node.call(ROOT, "PUT users/new", json!({ "password": "pear" })).await.0, 400);
}

#[tokio::test]
async fn an_exported_user_stays_local_without_its_password() {
    let (old, new) = (node().await, node().await);
    for (name, password) in [("ann", ""), ("ops", "long enough")] {
        let user = json!({ "password": password, "tags": "administrator" });
        assert_eq!(old.call(ROOT, &format!("PUT users/{name}"), user).await.0, 201);
    }
    let exported = old.call(ROOT, "GET definitions", "").await.1;
    assert_eq!(new.call(ROOT, "POST definitions", &exported).await.0, 204);
    let users = &new.call(ROOT, "GET definitions", "").await.1["users"];
    assert_eq!([&users[0]["origin"], &users[1]["origin"]], ["external", "local"]);
    assert_eq!(users[1]["tags"], json!(["administrator"]));
    // A certificate would reach a user without a password.
    assert_eq!([&users[0]["has_password"], &users[1]["has_password"]], [false, true]);
    for (product, name) in [("Kontiki", "own"), ("RabbitMQ", "rabbit")] {
        let users = ["ann", name].map(|name| json!({ "name": name, "password_hash": "" }));
        let older = json!({ "product_name": product, "users": users });
        assert_eq!(new.call(ROOT, "POST definitions", older).await.0, 204);
    }
    let users = &new.call(ROOT, "GET definitions", "").await.1["users"];
    assert_eq!([0, 2, 3].map(|at| &users[at]["origin"]), ["external", "unknown", "external"]);
}

#[tokio::test]
async fn no_permission_is_stored_without_its_user() {
    let node = node::node_with(kontiki_broker::access::Options {
        enabled: true,
        password_iterations: 4_096,
        administrator_file: Some("src/tests/administrators.txt".into()),
        ..Default::default()
    })
    .await;
    let names = ["guest", "admin", "app"];
    let users = names.map(|name| json!({ "name": name, "password": name }));
    let all = names.map(permission);
    let mut body = json!({ "users": users, "permissions": all, "topic_permissions": all });
    let (status, response) = node.call(ROOT, "POST definitions", &body).await;
    let skipped = response["skipped"].as_array().unwrap().iter();
    let skipped = Vec::from_iter(skipped.map(|it| json!([it["list"], it["name"]])));
    let lists = ["users", "permissions", "topic_permissions"];
    let expected = lists.map(|list| [json!([list, "guest"]), json!([list, "admin"])]).concat();
    assert_eq!((status, skipped), (200, expected));
    body["users"] = json!([]);
    let (_, response) = node.call(ROOT, "POST definitions", &body).await;
    assert_eq!(response["skipped"].as_array().unwrap().len(), 4, "{response}");
    for (user, status) in [("typo", 400), ("guest", 400), ("admin", 204)] {
        let request = format!("PUT permissions/%2F/{user}");
        assert_eq!(node.call(ROOT, &request, permission(user)).await.0, status, "{user}");
    }
    for list in ["permissions", "topic-permissions"] {
        let (_, stored) = node.call(ROOT, &format!("GET {list}?columns=user"), "").await;
        assert_eq!(stored, json!([{ "user": "app" }]), "{list}");
    }
}

#[tokio::test]
async fn a_stored_permission_without_a_user_is_reported_but_not_exported() {
    use kontiki_broker::{Component, Parameter, ParameterKey};

    let node = node().await;
    for (component, name, value) in [
        (Component::Permission, "guest", permission("")),
        (Component::Permission, "root", permission("")),
        (Component::Permission, "planned", permission("")),
        (Component::Owner, r#"parameter permission "planned" in "/""#, json!({ "owner": "a" })),
    ] {
        let (key, value) = (ParameterKey::new(component, "/", name), value.to_string());
        node.session().set_parameter(Parameter { key, value }).await.unwrap();
    }
    let described = node.session().describe_cluster().await.unwrap();
    let found = described.problems.iter().find(|it| it.kind.name() == "permissions_without_user");
    assert!(found.unwrap().text.ends_with(r#": "guest" in "/""#), "{found:?}");
    assert!(described.is_healthy(), "{:?}", described.problems);
    let (_, exported) = node.call(ROOT, "GET definitions?columns=permissions", "").await;
    assert_eq!(exported["permissions"].as_array().unwrap().len(), 1, "{exported}");
}

#[tokio::test]
async fn an_import_leaves_a_disabled_user_disabled() {
    use kontiki_broker::access::UserChange;

    let (old, new) = (node().await, node().await);
    old.call(ROOT, "PUT users/ann", json!({ "tags": "administrator" })).await;
    let enabled = old.call(ROOT, "GET definitions", "").await.1;
    let change = UserChange { name: "ann".into(), disabled: Some(true), ..Default::default() };
    old.session().alter_user(change).await.unwrap();
    for exported in [old.call(ROOT, "GET definitions", "").await.1, enabled] {
        assert_eq!(new.call(ROOT, "POST definitions", exported).await.0, 204);
        assert!(new.session().list_users("", 1).unwrap().0[0].disabled);
    }
}

#[tokio::test]
async fn every_omission_is_listed() {
    let node = node().await;
    let named = |name: &str| json!({ "vhost": "/", "name": name, "durable": true });
    let binding = |from: &str, to: &str| {
        json!({
            "vhost": "/", "source": from, "destination": to, "destination_type": "queue",
            "routing_key": to,
        })
    };
    let body = json!({
        "users": [{ "name": "app", "password": "pear", "limits": { "max-connections": 5 } }],
        "queues": [named("audit"), named("amq.gen-1")],
        "exchanges": [named("amq.topic"), named("amq.rabbitmq.log")],
        "bindings": [
            binding("", "audit"),
            binding("amq.topic", "audit"),
            binding("amq.rabbitmq.event", "audit"),
            binding("amq.rabbitmq.trace", "audit"),
            binding("amq.fanout", "amq.gen-1"),
        ],
    });
    let (status, response) = node.call(ROOT, "POST definitions", body).await;
    assert_eq!(status, 200, "{response}");
    let skipped = response["skipped"].as_array().unwrap().iter();
    let expected = json!([
        ["users", "app"],
        ["queues", "amq.gen-1"],
        ["exchanges", "amq.rabbitmq.log"],
        ["bindings", "amq.rabbitmq.event"],
        ["bindings", "amq.rabbitmq.trace"],
        ["bindings", "amq.fanout"],
    ]);
    assert_eq!(Value::from_iter(skipped.map(|it| json!([it["list"], it["name"]]))), expected);
    let (_, exported) = node.call(ROOT, "GET definitions/%2F", "").await;
    assert_eq!(exported["bindings"].as_array().unwrap().len(), 1, "{exported}");
    assert_eq!(node.call(ROOT, "GET users/app", "").await.0, 200);
}

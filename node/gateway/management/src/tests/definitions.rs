use super::*;

#[tokio::test]
async fn what_rabbitmq_exported_is_in_force_and_comes_out_again() {
    let node = imported().await;
    let theirs: Value = serde_json::from_str(EXPORT).unwrap();
    let (_, ours) = node.ask(ROOT, "GET definitions", "").await;
    for list in
        ["vhosts", "permissions", "parameters", "policies", "queues", "exchanges", "bindings"]
    {
        let (theirs, ours) = (theirs[list].as_array().unwrap(), ours[list].as_array().unwrap());
        assert_eq!(theirs.len(), ours.len(), "{list}");
        for item in theirs.iter().map(|item| item.as_object().unwrap()) {
            let is_it = |one: &Value| item.iter().all(|(name, value)| one[name] == *value);
            assert!(ours.iter().any(is_it), "{item:?} is not among {ours:?}");
        }
    }
    assert_eq!(node.setting("vhost:shop:jobs", "length_max").await, "500");
    assert_eq!(node.setting("urgent mail", "time_to_live_ms").await, "60000");
    for key in ["eu.a", "us.b", "elsewhere"] {
        node.ask(ROOT, "POST exchanges/shop/orders/publish", message(key)).await;
    }
    let (_, counts) = node.ask(ROOT, "GET queues/shop?columns=messages", "").await;
    assert_eq!(counts, json!([{ "messages": 1 }, { "messages": 2 }]));

    assert_eq!(node.ask(ROOT, "POST definitions", &ours).await.0, 204);
    assert_eq!(node.ask(ROOT, "GET definitions", "").await.1, ours);
    assert_eq!(node.ask("ann:pear", "GET cluster-name", "").await.1["name"], "shop-eu");
}

#[tokio::test]
async fn definitions_with_something_that_is_not_offered_change_nothing() {
    let node = node().await;
    for (list, item) in [
        ("parameters", json!({ "component": "shovel", "name": "x" })),
        ("topic_permissions", json!({ "user": "x" })),
        ("policies", json!({ "name": "x", "pattern": "", "definition": { "shards": 1 } })),
    ] {
        let body = json!({ "vhosts": [{ "name": "new" }], list: [item] });
        let (status, answer) = node.ask(ROOT, "POST definitions", body).await;
        assert!(status == 400 && answer.to_string().contains(&format!("{list}, 'x'")), "{answer}");
        assert_eq!(node.ask(ROOT, "GET vhosts/new", "").await.0, 404);
    }
}

use super::*;

#[tokio::test]
async fn rabbitmq_export_is_applied_and_round_trips() {
    let node = imported().await;
    let original: Value = serde_json::from_str(EXPORT).unwrap();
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

//! Equivalent forms of a schema, and the inheritance of metadata and rules.

use serde_json::{Value, json};

use super::node::{node, record};

const LATEST: &str = "/subjects/a/versions/latest";

fn with(mut body: Value, member: &str, value: Value) -> Value {
    body[member] = value;
    body
}

fn rules(names: &[(&str, &str)]) -> Value {
    let rule = |(name, expr): &(&str, &str)| json!({ "name": name, "expr": expr });
    json!({ "domainRules": names.iter().map(rule).collect::<Vec<_>>() })
}

#[tokio::test]
async fn a_schema_with_references_is_found_by_its_inlined_form() {
    let node = node().await;
    let money = |size: u32| json!({ "type": "fixed", "name": "n.Money", "size": size });
    let order = |of: Value| {
        let fields = json!([{ "name": "a", "type": of }, { "name": "b", "type": "n.Money" }]);
        json!({ "schema": json!({ "type": "record", "name": "O", "fields": fields }).to_string() })
    };
    node.register("money", &json!({ "schema": money(8).to_string() })).await;
    let references = json!([{ "name": "n.Money", "subject": "money", "version": 1 }]);
    let id = node.register("a", &with(order("n.Money".into()), "references", references)).await;
    assert_eq!(node.ok("POST /subjects/a", &order(money(8))).await["id"], id);
    assert_eq!(node.register("a", &with(order(money(8)), "label", "1.0".into())).await, id);
    assert_eq!(node.get("/subjects/a/versions/1").await["label"], "1.0");
    node.refuses("POST /subjects/a", &order(money(9)), 40403, "").await;
}

#[tokio::test]
async fn the_order_of_avro_properties_does_not_make_a_version() {
    let node = node().await;
    let id = node.register("a", &json!({ "schema": r#"{"type":"int","x":1,"y":2}"# })).await;
    assert_eq!(node.register("a", &json!({ "schema": r#"{"type":"int","y":2,"x":1}"# })).await, id);
    assert_ne!(node.register("a", &json!({ "schema": r#"{"type":"int","y":1,"x":2}"# })).await, id);
}

#[tokio::test]
async fn metadata_and_rules_are_inherited_unless_a_request_has_its_own() {
    let node = node().await;
    let (plain, rule_set) = (record(&["a"]), rules(&[("r", "1")]));
    let owner = |version: &str| json!({ "properties": { "confluent:version": version, "o": "x" } });
    let first = with(with(plain.clone(), "metadata", owner("1")), "ruleSet", rule_set.clone());
    let id = node.register("a", &first).await;
    assert_eq!(node.ok("POST /subjects/a", &plain).await["id"], id);
    let again = node.ok("POST /subjects/a/versions", &plain).await;
    assert_eq!((&again["id"], &again["ruleSet"]), (&json!(id), &rule_set));
    assert_eq!(again["schema"], plain["schema"]);

    node.register("a", &record(&[])).await;
    let second = node.get(LATEST).await;
    assert_eq!((&second["metadata"], &second["ruleSet"]), (&owner("2"), &rule_set));
    node.register("a", &json!({ "ruleSet": {} })).await;
    let third = node.get(LATEST).await;
    assert_eq!((&third["metadata"], &third["ruleSet"]), (&owner("3"), &Value::Null));
    assert_eq!(third["schema"], second["schema"]);

    node.ok("PUT /mode?force=true", &json!({ "mode": "IMPORT" })).await;
    node.register("a", &with(plain, "id", 70.into())).await;
    assert_eq!(node.get(LATEST).await["metadata"], Value::Null);
}

#[tokio::test]
async fn defaults_and_overrides_are_merged_by_name() {
    let node = node().await;
    let config = json!({
        "defaultMetadata": { "properties": { "a": "default", "b": "default" } },
        "overrideMetadata": { "properties": { "c": "override" } },
        "defaultRuleSet": rules(&[("x", "default"), ("y", "default")]),
        "overrideRuleSet": rules(&[("z", "override")]),
    });
    assert_eq!(node.ok("PUT /config", &config).await, config);
    let shown = with(config, "compatibilityLevel", "BACKWARD".into());
    assert_eq!(node.get("/config/a?defaultToGlobal=true").await, shown);
    let own = with(record(&[]), "metadata", json!({ "properties": { "b": "own", "c": "own" } }));
    let id = node.register("a", &with(own, "ruleSet", rules(&[("z", "own"), ("x", "own")]))).await;
    let latest = node.get(LATEST).await;
    let properties = json!({ "a": "default", "b": "own", "c": "override" });
    assert_eq!(latest["metadata"]["properties"], properties);
    assert_eq!(latest["ruleSet"], rules(&[("y", "default"), ("x", "own"), ("z", "override")]));
    assert_eq!(node.register("a", &record(&[])).await, id);
    assert_eq!(node.delete("/config").await, shown);
    assert_eq!(node.get("/config").await, json!({ "compatibilityLevel": "BACKWARD" }));
}

#[tokio::test]
async fn only_the_versions_of_one_compatibility_group_are_compared() {
    let node = node().await;
    let major = |fields: &[&str], major: &str| {
        with(record(fields), "metadata", json!({ "properties": { "major": major } }))
    };
    node.ok("PUT /config/a", &json!({ "compatibilityGroup": "major" })).await;
    node.register("a", &major(&[], "1")).await;
    node.register("a", &major(&["a"], "2")).await;
    node.refuses("POST /subjects/a/versions", &major(&["a"], "1"), 409, "version 1").await;
    node.refuses("POST /subjects/a/versions", &record(&["b"]), 409, "version 2").await;
}

//! Compatibility levels and modes.

use serde_json::{Value, json};

use super::node::{node, record};

#[tokio::test]
async fn a_subject_overrides_the_level_of_the_registry() {
    let node = node().await;
    let level = |name: &str| json!({ "compatibilityLevel": name });
    assert_eq!(node.get("/config").await, level("BACKWARD"));
    let changed = node.ok("PUT /config", &json!({ "compatibility": "full", "alias": null })).await;
    assert_eq!(changed, json!({ "compatibility": "FULL" }));
    node.refuses("GET /config/a", &Value::Null, 40408, "subject-level compatibility").await;
    assert_eq!(node.get("/config/a?defaultToGlobal=true").await, level("FULL"));
    node.ok("PUT /config/a", &level("NONE")).await;
    node.ok("PUT /config/a", &json!({ "normalize": true })).await;
    let own = json!({ "compatibilityLevel": "NONE", "normalize": true });
    assert_eq!(node.get("/config/a").await, own);
    assert_eq!(node.delete("/config/a").await, own);
    node.refuses("DELETE /config/a", &Value::Null, 40401, "Subject 'a'").await;
    assert_eq!(node.delete("/config").await, level("FULL"));
    assert_eq!(node.get("/config").await, level("BACKWARD"));
}

#[tokio::test]
async fn an_unsupported_setting_is_refused_by_name_and_nothing_changes() {
    let node = node().await;
    for (name, value) in [
        ("alias", json!("b")),
        ("compatibilityGroup", json!(1)),
        ("defaultRuleSet", json!([])),
        ("validateFields", json!(true)),
    ] {
        let mut body = json!({ "compatibility": "NONE" });
        body[name] = value;
        node.refuses("PUT /config", &body, 42205, name).await;
    }
    let unknown = json!({ "compatibility": "SOME" });
    node.refuses("PUT /config", &unknown, 42203, "Invalid compatibility level").await;
    node.refuses("PUT /mode", &json!({ "mode": "FORWARD" }), 42204, "Invalid mode").await;
    assert_eq!(node.get("/config").await, json!({ "compatibilityLevel": "BACKWARD" }));
}

#[tokio::test]
async fn only_the_import_mode_keeps_an_id_and_a_version() {
    let node = node().await;
    let mode = |name: &str| json!({ "mode": name });
    let exported = json!({ "subject": "a", "schema": "\"int\"", "id": 70, "version": 3 });
    node.refuses("POST /subjects/a/versions", &exported, 42205, "").await;
    node.register("b", &json!({ "schema": "\"long\"", "id": -1, "version": 0 })).await;
    node.refuses("PUT /mode", &mode("IMPORT"), 42205, "").await;
    assert_eq!(node.ok("PUT /mode?force=true", &mode("IMPORT")).await, mode("IMPORT"));
    assert_eq!(node.register("a", &exported).await, 70);
    assert_eq!(node.get("/subjects/a/versions").await, json!([3]));
    node.ok("PUT /mode", &mode("READWRITE")).await;

    node.refuses("GET /mode/c", &Value::Null, 40409, "subject-level mode").await;
    assert_eq!(node.get("/mode/c?defaultToGlobal=true").await, mode("READWRITE"));
    node.ok("PUT /mode/c", &mode("READONLY")).await;
    node.refuses("POST /subjects/c/versions", &record(&[]), 42205, "").await;
    assert_eq!(node.delete("/mode/c").await, mode("READONLY"));
    node.register("c", &record(&[])).await;
}

#[tokio::test]
async fn an_invalid_avro_default_can_only_be_imported() {
    let node = node().await;
    let field = json!({ "name": "f", "type": ["null", "int"], "default": "null" });
    let schema = json!({ "type": "record", "name": "R", "fields": [field] }).to_string();
    let body = json!({ "schema": schema });
    for request in ["POST /subjects/a/versions", "POST /compatibility/subjects/a/versions"] {
        node.refuses(request, &body, 42201, "the default of field \"f\"").await;
    }
    node.ok("PUT /mode", &json!({ "mode": "IMPORT" })).await;
    node.register("a", &json!({ "schema": schema, "id": 7, "version": 1 })).await;
    node.ok("PUT /mode", &json!({ "mode": "READWRITE" })).await;
    assert_eq!(node.ok("POST /subjects/a", &body).await["id"], 7);
    assert_eq!(node.register("a", &body).await, 7);
}

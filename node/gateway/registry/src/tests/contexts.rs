//! Contexts in subjects and in paths.

use serde_json::{Value, json};

use super::node::{node, record};

#[tokio::test]
async fn the_same_id_names_a_schema_in_each_context() {
    let node = node().await;
    for (base, subject, text) in
        [("", "a", "\"int\""), ("/contexts/.x", "a", "\"long\""), ("/contexts/y", "b", "\"float\"")]
    {
        node.ok(&format!("PUT {base}/mode"), &json!({ "mode": "IMPORT" })).await;
        let request = format!("POST {base}/subjects/{subject}/versions");
        node.ok(&request, &json!({ "schema": text, "id": 7 })).await;
        let other = json!({ "schema": "\"bytes\"", "id": 7 });
        node.refuses(&request, &other, 42205, "belongs to another schema").await;
        node.delete(&format!("{base}/mode")).await;
    }
    for (path, expected) in [
        ("/schemas/ids/7", "\"int\""),
        ("/schemas/ids/7?subject=a", "\"int\""),
        ("/schemas/ids/7?subject=other", "\"int\""),
        ("/schemas/ids/7?subject=:.x:", "\"long\""),
        ("/schemas/ids/7?subject=b", "\"float\""),
        ("/contexts/.x/schemas/ids/7?subject=b", "\"long\""),
        ("/contexts/.x/schemas/ids/7?subject=:.:a", "\"int\""),
        ("/contexts/.x/subjects/a/versions/1", "\"long\""),
        ("/subjects/b/versions/latest", "\"float\""),
    ] {
        assert_eq!(node.get(path).await["schema"], expected, "{path}");
    }
    for (path, expected) in [
        ("/contexts", json!([".", ".x", ".y"])),
        ("/subjects", json!([":.x:a", ":.y:b", "a"])),
        ("/subjects?subjectPrefix=:*:a", json!([":.x:a", "a"])),
        ("/subjects?subjectPrefix=:.:", json!(["a"])),
        ("/contexts/.y/subjects", json!([":.y:b"])),
        ("/contexts/.x/schemas/ids/7/subjects", json!([":.x:a"])),
    ] {
        assert_eq!(node.get(path).await, expected, "{path}");
    }
    assert_eq!(node.get("/schemas").await.as_array().unwrap().len(), 1);
    let found = node.ok("POST /subjects/b", &json!({ "schema": "\"float\"" })).await;
    assert_eq!(found["subject"], ":.y:b");
    // Readers of `a` would take the id 7 for "int".
    node.refuses("POST /subjects/a", &json!({ "schema": "\"long\"" }), 40403, "not found").await;
    node.refuses("GET /contexts/.z/schemas/ids/7", &Value::Null, 40403, "not found").await;
    node.refuses("POST /subjects/:.x:/versions", &record(&[]), 42208, "after the context").await;
}

#[tokio::test]
async fn references_and_settings_stay_in_their_context() {
    let node = node().await;
    node.register("part", &record(&["a"])).await;
    let user = |subject: &str| {
        let references = json!([{ "name": "Order", "subject": subject, "version": 1 }]);
        json!({ "schema": "[\"null\",\"Order\"]", "references": references })
    };
    node.refuses("POST /subjects/:.x:a/versions", &user("part"), 42201, "bad reference").await;
    node.register(":.x:part", &record(&["b"])).await;
    let id = node.register(":.x:a", &user("part")).await;
    assert_eq!(node.register(":.x:a", &user(":.x:part")).await, id);
    assert_eq!(node.get("/subjects/:.x:part/versions/1/referencedby").await, json!([id]));
    node.register(":.x:b", &user(":.:part")).await;
    for (subject, expected) in [("a", ":.x:part"), ("b", ":.:part")] {
        let version = node.get(&format!("/contexts/.x/subjects/{subject}/versions/1")).await;
        assert_eq!(version["references"][0]["subject"], expected);
    }
    node.refuses("DELETE /subjects/part", &Value::Null, 42206, "of a context").await;

    let (none, changed) = (json!({ "compatibility": "NONE" }), record(&["c"]));
    node.ok("PUT /config", &none).await;
    node.refuses("POST /subjects/:.x:part/versions", &changed, 409, "incompatible").await;
    node.ok("PUT /config/:.x:", &none).await;
    node.register(":.x:part", &changed).await;
    let config = node.get("/contexts/.x/config/part?defaultToGlobal=true").await;
    assert_eq!(config["compatibilityLevel"], "NONE");
}

//! Registering, reading, checking and deleting versions.

use serde_json::{Value, json};

use super::node::{node, record};

#[tokio::test]
async fn a_schema_is_found_by_id_guid_version_and_content() {
    let node = node().await;
    let mut body = record(&["a"]);
    body["label"] = "1.0".into();
    let id = node.register("shop%2Forders", &body).await;
    let version = node.get("/subjects/shop%2Forders/versions/1").await;
    let (text, guid) = (&version["schema"], version["guid"].as_str().unwrap());
    let found =
        json!({ "subject": "shop/orders", "version": 1, "id": id, "label": "1.0", "schema": text });
    assert_eq!(node.ok("POST /subjects/shop%2Forders", &record(&["a"])).await, found);
    for name in ["shop%2Forders/versions/latest", ":.:shop%2Forders/versions/-1"] {
        assert_eq!(node.get(&format!("/subjects/{name}")).await, version);
    }
    for path in [format!("/schemas/ids/{id}"), format!("/schemas/guids/{guid}")] {
        assert_eq!(node.get(&path).await, json!({ "schema": text, "guid": guid }));
    }
    let raw = format!("/schemas/ids/{id}/schema");
    for path in [raw.as_str(), "/subjects/shop%2Forders/versions/1/schema"] {
        assert_eq!(node.get(path).await["fields"][0]["name"], "a");
    }
    node.refuses("POST /subjects/shop%2Forders", &record(&[]), 40403, "Schema not found").await;
    node.refuses("GET /subjects/shop%2Forders/versions/2", &Value::Null, 40402, "Version 2").await;
}

#[tokio::test]
async fn only_clients_that_ignore_unknown_members_get_the_guid_of_a_post() {
    let node = node().await;
    let body = record(&[]);
    assert_eq!(node.ok("POST /subjects/a/versions", &body).await, json!({ "id": 1 }));
    let guid = node.get("/schemas/ids/1").await["guid"].take();
    for request in ["POST /subjects/a/versions", "POST /subjects/a"] {
        let headers = ["Confluent-Accept-Unknown-Properties: true"];
        let response = node.send(&headers, request, body.to_string().as_bytes()).await.json();
        assert_eq!((&response["guid"], &response["version"]), (&guid, &json!(1)));
    }
}

#[tokio::test]
async fn an_incompatible_schema_is_refused_with_its_field() {
    let node = node().await;
    let (old, new) = (record(&["a"]), record(&["a", "total"]));
    let check = "POST /compatibility/subjects/a/versions";
    assert_eq!(node.ok(&format!("{check}/latest"), &new).await, json!({ "is_compatible": true }));
    node.refuses(&format!("{check}/1"), &new, 40402, "Version 1 not found.").await;
    node.register("a", &old).await;
    for against in ["", "/1", "/latest"] {
        let request = format!("{check}{against}");
        assert_eq!(node.ok(&request, &record(&[])).await, json!({ "is_compatible": true }));
        assert_eq!(node.ok(&request, &new).await, json!({ "is_compatible": false }));
        let verbose = node.ok(&format!("{request}?verbose=True"), &new).await;
        assert!(verbose["messages"][0].as_str().unwrap().contains("total"), "{verbose}");
    }
    let invalid = json!({ "schema": "{" });
    node.refuses(check, &invalid, 42201, "Invalid schema").await;
    assert_eq!(node.ok(&format!("{check}?verbose=true"), &invalid).await["is_compatible"], false);
    for words in ["Schema being registered is incompatible with an earlier schema", "total"] {
        node.refuses("POST /subjects/a/versions", &new, 409, words).await;
    }
}

#[tokio::test]
async fn a_deletion_is_soft_before_it_is_permanent() {
    let node = node().await;
    let id = node.register("a", &record(&["a"])).await;
    node.register("a", &record(&[])).await;
    let none = &Value::Null;
    node.refuses("DELETE /subjects/a/versions/1?permanent=true", none, 40407, "Version 1").await;
    node.refuses("DELETE /subjects/a?permanent=true", none, 40405, "not deleted first").await;
    assert_eq!(node.delete("/subjects/a/versions/1").await, json!(1));
    node.refuses("DELETE /subjects/a/versions/1", none, 40406, "was soft deleted").await;
    for (query, expected) in
        [("", json!([2])), ("?deleted=true", json!([1, 2])), ("?deletedOnly=true", json!([1]))]
    {
        assert_eq!(node.get(&format!("/subjects/a/versions{query}")).await, expected);
    }
    assert_eq!(node.get("/subjects/a/versions/1?deleted=true").await["deleted"], true);
    assert_eq!(node.get(&format!("/schemas/ids/{id}/subjects")).await, json!([]));
    let versions = node.get(&format!("/schemas/ids/{id}/versions?deleted=true")).await;
    assert_eq!(versions, json!([{ "subject": "a", "version": 1 }]));
    assert_eq!(node.delete("/subjects/a").await, json!([2]));
    node.refuses("DELETE /subjects/a", none, 40404, "was soft deleted").await;
    assert_eq!(node.delete("/subjects/a?permanent=true").await, json!([1, 2]));
    node.refuses("DELETE /subjects/a", none, 40401, "Subject 'a' not found.").await;
}

#[tokio::test]
async fn lists_are_filtered_and_paged() {
    let node = node().await;
    for subject in ["b2", "a", "b1", "b3"] {
        node.register(subject, &record(&["a"])).await;
    }
    node.register("b1", &record(&[])).await;
    node.delete("/subjects/b3").await;
    for (query, expected) in [
        ("offset=0&limit=-1&subjectPrefix=:*:", json!(["a", "b1", "b2"])),
        ("offset=1&limit=1", json!(["b1"])),
        ("limit=0", json!([])),
        ("subjectPrefix=b&deleted=true", json!(["b1", "b2", "b3"])),
        ("deletedOnly=true", json!(["b3"])),
    ] {
        assert_eq!(node.get(&format!("/subjects?{query}")).await, expected, "{query}");
    }
    for (query, expected) in [
        ("", json!([["a", 1], ["b1", 1], ["b1", 2], ["b2", 1]])),
        ("offset=2&limit=1", json!([["b1", 2]])),
        ("subjectPrefix=b&latestOnly=true", json!([["b1", 2], ["b2", 1]])),
    ] {
        let list = node.get(&format!("/schemas?{query}")).await;
        let versions = list.as_array().unwrap().iter();
        let found: Value = versions.map(|it| json!([it["subject"], it["version"]])).collect();
        assert_eq!(found, expected, "{query}");
    }
    assert_eq!(node.get("/schemas/ids/1/subjects?offset=1").await, json!(["b1", "b2"]));
}

#[tokio::test]
async fn a_list_that_repeats_a_large_schema_must_be_paged() {
    let node = node().await;
    let schema = json!({ "type": "fixed", "name": "F", "size": 1, "doc": "a".repeat(1_000_000) });
    let body = json!({ "schema": schema.to_string() });
    for subject in 0..34 {
        node.register(&subject.to_string(), &body).await;
    }
    node.refuses("GET /schemas", &Value::Null, 422, "offset and limit").await;
    assert_eq!(node.get("/schemas?offset=33").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_protobuf_schema_keeps_its_references_and_has_a_serialized_form() {
    let node = node().await;
    let money = "syntax = \"proto3\"; message Money { int64 cents = 1; }";
    node.register("money", &json!({ "schemaType": "PROTOBUF", "schema": money })).await;
    let order = "syntax = \"proto3\"; import \"money.proto\"; message Order { Money total = 1; }";
    let references =
        |at: i32| json!([{ "name": "money.proto", "subject": "money", "version": at }]);
    let body = json!({ "schemaType": "PROTOBUF", "schema": order, "references": references(-1) });
    let id = node.register("order", &body).await;
    let serialized = node.get(&format!("/schemas/ids/{id}?format=serialized")).await;
    assert_eq!(serialized["references"], references(1));
    assert!(!serialized["schema"].as_str().unwrap().contains(' '), "{serialized}");
    let found = node.ok("POST /subjects/order", &serialized).await;
    assert_eq!(found["id"], id);
    assert!(found["schema"].as_str().unwrap().contains("message Order"), "{found}");
    assert_eq!(node.get("/subjects/money/versions/1/referencedby").await, json!([id]));
    node.refuses("DELETE /subjects/money", &Value::Null, 42206, "references exist").await;
}

#[tokio::test]
async fn metadata_is_part_of_a_schema_and_selects_versions() {
    let node = node().await;
    let with = |metadata: Value| json!({ "schema": "\"int\"", "metadata": metadata });
    let first = json!({ "properties": { "major": "1", "team": "shop" } });
    let id = node.register("a", &with(first.clone())).await;
    let same = json!({ "sensitive": [], "properties": { "team": "shop", "major": "1" } });
    assert_eq!(node.register("a", &with(same)).await, id);
    node.register("a", &with(json!({ "properties": { "major": "2", "team": "shop" } }))).await;
    assert_eq!(node.get("/subjects/a/metadata?key=team&value=shop").await["version"], 2);
    let found = node.get("/subjects/a/metadata?key=team&key=major&value=shop&value=1").await;
    assert_eq!(found["metadata"], first);
    node.refuses("GET /subjects/a/metadata?key=major&value=3", &Value::Null, 40403, "").await;
}

#[tokio::test]
async fn converters_are_set_listed_and_deleted() {
    let node = node().await;
    node.register("a", &json!({ "schemaType": "JSON", "schema": "{}" })).await;
    let (path, request) = ("/subjects/a/converters", "POST /subjects/a/converters");
    let converter = |patch: Value| json!({ "from": "1.0", "to": "2.0", "patch": patch });
    node.ok(request, &converter("[]".into())).await;
    let patch = json!([{ "op": "add", "path": "/id", "value": u64::MAX }]);
    node.ok(request, &converter(patch.clone())).await;
    node.refuses(request, &converter(json!([{ "op": "run" }])), 42201, "").await;
    let list = node.get(path).await;
    assert_eq!(list.as_array().unwrap().len(), 1);
    assert_eq!(serde_json::from_str::<Value>(list[0]["patch"].as_str().unwrap()).unwrap(), patch);
    node.refuses(&format!("DELETE {path}"), &Value::Null, 400, "from and to").await;
    node.delete(&format!("{path}?from=1.0&to=2.0")).await;
    node.refuses(&format!("DELETE {path}?from=1.0&to=2.0"), &Value::Null, 40490, "2.0").await;
    assert_eq!(node.get(path).await, json!([]));
}

#[tokio::test]
async fn a_lookup_without_a_schema_finds_nothing() {
    let node = node().await;
    node.refuses("POST /subjects/a", &json!({}), 40401, "Subject 'a'").await;
    node.register("a", &record(&[])).await;
    node.refuses("POST /subjects/a", &json!({ "schema": " " }), 40403, "Schema not found").await;
}

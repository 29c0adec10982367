//! Imports of schemas that cannot be parsed.

use serde_json::json;

use super::node::node;

const EDITION: &str = "edition = \"2023\";\nmessage M {  int32 a = 1; }\n";
const REGISTER: &str = "POST /subjects/a/versions";

#[tokio::test]
async fn an_unparsed_schema_is_imported_served_and_found_but_not_compared() {
    let node = node().await;
    let proto = |text: &str| json!({ "schemaType": "PROTOBUF", "schema": text });
    let import = |text: &str, id: u32| {
        let mut body = proto(text);
        body["id"] = id.into();
        body
    };
    node.refuses(REGISTER, &proto(EDITION), 42201, "invalid Protobuf schema").await;
    node.ok("PUT /mode", &json!({ "mode": "IMPORT" })).await;
    node.refuses(REGISTER, &import("{}", 7), 42201, "invalid Protobuf schema").await;
    assert_eq!(node.register("a", &import(EDITION, 7)).await, 7);
    let mut user = import("import 'm.proto'; message N { optional M m = 1; }", 8);
    user["references"] = json!([{ "name": "m.proto", "subject": "a", "version": 1 }]);
    assert_eq!(node.register("b", &user).await, 8);
    node.ok("PUT /mode", &json!({ "mode": "READWRITE" })).await;

    assert_eq!(node.get("/schemas/ids/7").await["schema"], EDITION);
    assert_eq!(node.get("/subjects/a/versions/1/referencedby").await, json!([8]));
    assert_eq!(node.ok("POST /subjects/a?normalize=true", &proto(EDITION)).await["id"], 7);
    assert_eq!(node.register("a", &proto(EDITION)).await, 7);
    let other = proto(&EDITION.replace("a = 1", "b = 1"));
    for request in [REGISTER, "POST /subjects/a"] {
        node.refuses(request, &other, 42201, "invalid Protobuf schema").await;
    }

    let next = proto("syntax = 'proto3'; message M { int32 a = 1; }");
    node.refuses(REGISTER, &next, 409, "version 1 was imported as text").await;
    let check = node.ok("POST /compatibility/subjects/a/versions/1", &next).await;
    assert_eq!(check["is_compatible"], false);
    node.ok("PUT /config/a", &json!({ "compatibility": "NONE" })).await;
    assert_eq!(node.register("a", &next).await, 9);
}

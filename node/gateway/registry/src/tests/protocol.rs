//! Paths, content types, limits and authentication.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_broker::BrokerConfig;
use kontiki_broker::access::{self, Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_broker::testing::{self, Disk, tokens};
use serde_json::{Value, json};

use super::node::{node, record, serve};
use crate::connection::REQUEST_BYTES_MAX;

fn basic(login: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(login))
}

#[tokio::test]
async fn tools_can_identify_the_registry() {
    let node = node().await;
    assert_eq!(node.get("/").await, json!({}));
    assert_eq!(node.get("/contexts").await, json!(["."]));
    assert_eq!(node.get("/schemas/types/").await, json!(["JSON", "PROTOBUF", "AVRO"]));
    let id = node.get("/v1/metadata/id").await;
    assert_eq!(id["scope"]["clusters"]["kafka-cluster"].as_str().unwrap().len(), 22);
}

#[tokio::test]
async fn invalid_paths_and_parameters_have_confluents_codes() {
    let node = node().await;
    for (request, code, words) in [
        ("GET /associations/resources/-/orders?resourceType=topic", 404, "HTTP 404 Not Found"),
        ("GET /subjects//versions", 404, "HTTP 404"),
        ("GET /schemas/ids/first", 404, "HTTP 404"),
        ("GET /schemas/ids/7", 40403, "Schema 7 not found"),
        ("GET /schemas/ids/-1", 40403, "Schema not found"),
        ("GET /schemas/guids/none", 40403, "Schema not found"),
        ("PUT /subjects", 405, "HTTP 405"),
        ("GET /subjects/a/versions", 40401, "Subject 'a' not found."),
        ("GET /subjects/a/versions/0", 42202, "The specified version '0' is not a valid"),
        ("GET /subjects/a/versions/2147483648", 42202, "'2147483648'"),
        ("GET /subjects/%FF/versions", 400, "UTF-8"),
        ("GET /config/:.staging:", 40408, "does not have subject-level compatibility"),
        ("GET /config/:.__GLOBAL:", 42205, "configure each context"),
        ("GET /schemas/ids/7?subject=:.staging:a", 40403, "Schema 7 not found"),
        ("GET /schemas/ids/7?subject=:.:a", 40403, "Schema 7 not found"),
        ("GET /contexts/.a:b/schemas/ids/7", 400, "colon"),
        ("GET /subjects?limit=all", 400, "limit is \"all\""),
    ] {
        node.refuses(request, &Value::Null, code, words).await;
    }
}

#[tokio::test]
async fn invalid_bodies_register_nothing() {
    let node = node().await;
    let request = "POST /subjects/a/versions";
    let reference = |version: i32| json!([{ "name": "B", "subject": "b", "version": version }]);
    for (body, code, words) in [
        (json!(["\"int\""]), 422, "expected a JSON object"),
        (json!({ "schema": 1 }), 422, "expected a string"),
        (json!({}), 42201, "Empty schema"),
        (json!({ "schema": "\"integer\"" }), 42201, "Invalid schema: invalid Avro schema"),
        (json!({ "schema": "{}", "schemaType": "XML" }), 42201, "Invalid schema type \"XML\""),
        (json!({ "schema": "\"B\"", "references": reference(1) }), 42201, "Invalid schema"),
        (json!({ "schema": "\"B\"", "references": reference(0) }), 42202, "'0'"),
        (json!({ "schema": "\"int\"", "schemaTagsToAdd": [{}] }), 42205, "schemaTagsToAdd"),
    ] {
        node.refuses(request, &body, code, words).await;
    }
    let long = format!("POST /subjects/{}/versions", "a".repeat(256));
    node.refuses(&long, &record(&[]), 42208, "255").await;
    let deep = format!("{{\"metadata\":{{\"a\":{}", "[".repeat(9_000));
    let large = vec![b' '; REQUEST_BYTES_MAX + 1];
    for (body, status) in
        [(&b"{"[..], 400), (&b"{\xff}"[..], 400), (deep.as_bytes(), 400), (&large[..], 413)]
    {
        assert_eq!(node.send(&[], request, body).await.status, status);
    }
    assert_eq!(node.get("/subjects?deleted=true").await, json!([]));
}

#[tokio::test]
async fn content_types_are_negotiated() {
    let node = node().await;
    let body = "\u{feff}{\"compatibility\":\"FULL\"}";
    let own = "application/vnd.schemaregistry.v1+json";
    for (header, status, media_type) in [
        ("Accept: */*", 200, own),
        ("Accept: application/json", 200, "application/json"),
        ("Accept: text/html", 406, own),
        ("Content-Type: application/vnd.schemaregistry+json; charset=utf-8", 200, own),
        ("Content-Type: text/plain", 415, own),
    ] {
        let response = node.send(&[header], "PUT /config", body.as_bytes()).await;
        assert_eq!(response.status, status, "{header}");
        assert!(response.head.contains(&format!("content-type: {media_type}")), "{header}");
    }
    let wide: Vec<u8> = body.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(node.send(&[], "PUT /config", &wide).await.status, 200);
}

#[tokio::test]
async fn a_request_from_a_web_page_changes_nothing() {
    let node = node().await;
    let body = record(&[]).to_string();
    let response = node.send(&["Origin: null"], "POST /subjects/a/versions", body.as_bytes()).await;
    assert_eq!(response.status, 403);
    assert_eq!(node.get("/subjects").await, json!([]));
}

#[tokio::test]
async fn a_node_without_a_cluster_fails_with_a_status_that_clients_retry() {
    let node = serve(testing::TestNode::prepare(testing::start(&Disk::new(), 0)).await).await;
    for request in ["GET /schemas/ids/1", "GET /v1/metadata/id"] {
        let response = node.send(&[], request, b"").await;
        assert_eq!(response.status, 503, "{request}: {}", response.text);
    }
}

#[tokio::test]
async fn passwords_and_tokens_have_the_rights_of_their_user() {
    let directory = tempfile::tempdir().unwrap();
    let access =
        access::Options { password_iterations: 4_096, ..tokens::options(directory.path()) };
    let start = testing::start(&Disk::new(), tokens::FIRST_EXPIRES_MS - 3_600_000);
    let node = serve(testing::TestNode::start(BrokerConfig { access, ..start }).await).await;
    node.create_user("bob", "correct horse", &[]).await;
    for user in ["ann", "bob"] {
        let rule = Rule {
            subject: RuleSubject::User(user.to_owned()),
            allow: true,
            rights: Rights::of(&[Right::Write]),
            kind: Some(Kind::Subject),
            names: ResourceNames::Exact("own".to_owned()),
        };
        node.session().add_rule(rule).await.unwrap();
    }
    let body = record(&[]).to_string();
    for header in [basic("bob:correct horse"), format!("Authorization: Bearer {}", tokens::FIRST)] {
        let headers = [header.as_str()];
        let own = node.send(&headers, "POST /subjects/own/versions", body.as_bytes()).await;
        assert_eq!(own.status, 200, "{}", own.text);
        let other = node.send(&headers, "POST /subjects/other/versions", body.as_bytes()).await;
        assert_eq!((other.status, other.json()["error_code"].as_u64()), (403, Some(40301)));
        assert_eq!(node.send(&headers, "GET /associations", b"").await.status, 404);
    }
    for header in [basic("bob:wrong").as_str(), "Authorization: Bearer wrong", "Accept: */*"] {
        let response = node.send(&[header], "GET /subjects", b"").await;
        assert_eq!(response.status, 401, "{header}");
        assert!(response.head.contains("www-authenticate: basic"));
    }
}

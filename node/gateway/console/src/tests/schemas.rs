//! Tests of the routes for the schema registry.

use kontiki_broker::access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_broker::schemas::{Definition, Format, Registration, Selector};
use serde_json::json;

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node_with_auth};

async fn register(node: &TestNode, subject: &str, text: &str) {
    let registration = Registration::new(subject, Definition::new(Format::Avro, text));
    node.session().register_schema(registration).await.expect("the schema is compatible");
}

#[tokio::test]
async fn deleted_versions_are_listed_but_not_counted() {
    let (node, _dir) = node_with_auth().await;
    register(&node, "orders", r#""int""#).await;
    register(&node, "orders", r#""long""#).await;
    let (session, second) = (node.session(), Some(Selector::Number(2)));
    session.delete_schemas("orders", second, false).await.expect("the version is deleted");

    let list = node.view("/api/schemas?sort=-versions", ROOT).await;
    let row = &list["rows"][0];
    let shown = json!([row["format"], row["versions"], row["latest"], row["compatibility"]]);
    assert_eq!(shown, json!(["Avro", 1, 1, "BACKWARD"]));
    let subject = node.view("/api/schema?name=orders", ROOT).await;
    let newest = &subject["versions"][0];
    assert_eq!(json!([newest["version"], newest["is_deleted"]]), json!([2, true]));
    let version = node.view("/api/schema/version?name=orders&version=2", ROOT).await;
    assert_eq!(version["text"], r#""long""#);
    for (path, expected) in [
        ("/api/schema?name=other", "404"),
        ("/api/schema/version?name=orders&version=3", "404"),
        ("/api/schema/version?name=orders&version=x", "400"),
    ] {
        assert_eq!(&get(node.address, path, ROOT).await.0[9..12], expected, "{path}");
    }
}

#[tokio::test]
async fn describing_a_subject_does_not_show_its_schemas() {
    let (node, _dir) = node_with_auth().await;
    register(&node, "orders", r#""int""#).await;
    register(&node, "payments", r#""int""#).await;
    node.create_user("ann", "correct horse", &[]).await;
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[Right::Describe]),
        kind: Some(Kind::Subject),
        names: ResourceNames::Prefix("orders".to_owned()),
    };
    node.session().add_rule(rule).await.expect("rule is added");
    let is_visible = async || get(node.address, "/api/schemas", ANN).await.1.contains("orders");
    eventually("the rule takes effect", is_visible).await;

    assert_eq!(node.names("/api/schemas", ANN).await, ["orders"]);
    let subject = node.view("/api/schema?name=orders", ANN).await;
    let shown = json!([subject["can"]["read"], subject["versions"][0]["references"]]);
    assert_eq!(shown, json!([false, null]));
    for path in ["/api/schema?name=payments", "/api/schema/version?name=orders&version=1"] {
        assert_eq!(&get(node.address, path, ANN).await.0[9..12], "403", "{path}");
    }
}

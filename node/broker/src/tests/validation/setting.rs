//! Setting `schema_subject`: its subject and rights, and a stale catalog.

use std::collections::BTreeMap;

use kontiki_storage::id::ShardId;

use super::*;
use crate::Options;
use crate::schemas::{ConfigChange, Definition, Format, Mode, Registration};
use crate::testing::orders::{INVALID, VALID};
use crate::tests::cluster::three_nodes;
use crate::tests::node::{eventually, record};
use crate::tests::routes::{ann, create};

fn setting(subject: &str) -> BTreeMap<String, String> {
    [("schema_subject".to_owned(), subject.to_owned())].into()
}

#[tokio::test(start_paused = true)]
async fn the_subject_must_exist_and_can_be_removed() {
    let node = validating_node().await;
    let session = &node.session;
    for result in [
        session.alter_topic("t", setting("none"), Vec::new(), true).await.map(drop),
        session.alter_queue("q", setting("none"), Vec::new(), false).await.map(drop),
        session.create_queue(create("new", &[("schema_subject", "none")])).await.map(drop),
    ] {
        let error = result.unwrap_err();
        assert!(error.detail.contains("schema_subject is \"none\""), "{error}");
    }
    assert_eq!(session.describe_queue("q").await.unwrap().settings["schema_subject"], SUBJECT);

    session.alter_topic("t", setting(""), Vec::new(), false).await.unwrap();
    node.produce("t", 0, vec![record(b"text")]).await.unwrap();
    let in_use = session.delete_schemas(SUBJECT, None, false).await.unwrap_err();
    assert_eq!(in_use.code, Code::SCHEMA_IN_USE, "the queue still requires the subject");
    let reset = vec!["schema_subject".to_owned()];
    session.alter_queue("q", BTreeMap::new(), reset, false).await.unwrap();
    node.send("q", vec![message("text")]).await;
    session.delete_schemas(SUBJECT, None, false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_setting_needs_the_right_to_read_the_subject() {
    let node = validating_node().await;
    let rules: [&[&str]; 2] =
        [&["allow all topic *", "allow all queue *"], &["allow read subject orders-value"]];
    for (rules, expected) in rules.into_iter().zip([Err(Code::NOT_PERMITTED), Ok(())]) {
        let ann = ann(&node, rules).await;
        for result in [
            ann.alter_topic("t", setting(SUBJECT), Vec::new(), false).await.map(drop),
            ann.alter_queue("free", setting(SUBJECT), Vec::new(), false).await.map(drop),
            ann.create_queue(create("new", &[REQUIRED])).await.map(drop),
        ] {
            assert_eq!(result.map_err(|error| error.code), expected);
        }
        // Other settings need no right on the subject.
        let set = [("lease_ms".to_owned(), "5s".to_owned())].into();
        ann.alter_queue("q", set, Vec::new(), false).await.unwrap();
    }
}

#[tokio::test]
async fn a_node_with_a_stale_catalog_gives_no_verdict() {
    let cluster = three_nodes(Options::default()).await;
    let number = cluster.nodes[&1].broker.node().router.leader(ShardId::CATALOG).unwrap().0;
    let other = number % 3 + 1;
    let (leader, isolated) = (&cluster.nodes[&number], &cluster.nodes[&other]);
    orders::register(&leader.session).await;
    leader.create("t", 1, Overrides::default()).await;
    leader.session.alter_topic("t", setting(SUBJECT), Vec::new(), false).await.unwrap();
    let produce = async |value: &[u8]| isolated.produce("t", 0, vec![record(value)]).await;
    let is_current = || isolated.broker.node().catalog.is_current();
    eventually("the node has a lease", is_current).await;

    cluster.stall(other);
    let wider = r#"{"type":"object"}"#;
    orders::register_as(&leader.session, SUBJECT, Format::Json, wider, "").await;
    for value in [VALID, INVALID] {
        let error = produce(value.as_bytes()).await.unwrap_err();
        assert_eq!(error.kind, Kind::Unavailable, "{error}");
    }

    cluster.heal(other);
    // The lease must be renewed, and the topic's shard may still be changing its leader.
    crate::testing::eventually("the new version applies", async || {
        let result = produce(INVALID.as_bytes()).await;
        assert!(result.as_ref().err().is_none_or(Error::is_retryable), "{result:?}");
        result.is_ok()
    })
    .await;
}

const BACKREFERENCE: &str = r#"{"type":"object","patternProperties":{"(a)\\1":{}}}"#;

fn registration(text: &str) -> Registration {
    let definition = Definition {
        format: Format::Json,
        text: text.to_owned(),
        references: Vec::new(),
        metadata: String::new(),
        rule_set: String::new(),
    };
    let (subject, label) = (SUBJECT.to_owned(), String::new());
    Registration { subject, definition, label, normalize: false, id: None, version: None }
}

#[tokio::test(start_paused = true)]
async fn a_schema_that_cannot_be_enforced_is_stored_but_cannot_be_required() {
    let node = validating_node().await;
    let session = &node.session;
    orders::register_as(session, "other", Format::Json, BACKREFERENCE, "").await;
    for result in [
        session.alter_topic("t", setting("other"), Vec::new(), true).await.map(drop),
        session.alter_queue("q", setting("other"), Vec::new(), false).await.map(drop),
        session.create_queue(create("new", &[("schema_subject", "other")])).await.map(drop),
    ] {
        let error = result.unwrap_err();
        assert!(error.detail.contains("version 1 cannot be enforced"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_version_does_not_stop_the_producers_of_a_validated_subject() {
    let node = validating_node().await;
    let stricter = orders::SCHEMA.replace(r#"["price"]"#, r#"["price","tax"]"#);
    for (text, expected) in [(BACKREFERENCE, "cannot be enforced"), (&*stricter, "would refuse")] {
        let refused = node.session.register_schema(registration(text)).await;
        assert!(refused.as_ref().is_err_and(|it| it.detail.contains(expected)), "{refused:?}");
    }
    let mode = Some(Some(Mode::Import));
    let change = ConfigChange { mode, force: true, ..ConfigChange::default() };
    node.session.alter_schema_config(SUBJECT, change).await.unwrap();
    let import = Registration { id: Some(77), version: Some(2), ..registration(BACKREFERENCE) };
    node.session.register_schema(import).await.unwrap();
    node.produce("t", 0, vec![record(VALID.as_bytes())]).await.unwrap();
    assert_refused(node.produce("t", 0, vec![record(INVALID.as_bytes())]).await, 0, "version 1");
    let framed = record(b"\0\0\0\0\x4d{}");
    assert_refused(node.produce("t", 0, vec![framed]).await, 0, "cannot be enforced");
}

#[tokio::test(start_paused = true)]
async fn an_imported_schema_that_was_not_parsed_is_never_enforced() {
    let node = validating_node().await;
    let session = &node.session;
    let mode = Some(Some(Mode::Import));
    let change = ConfigChange { mode, force: true, ..ConfigChange::default() };
    session.alter_schema_config("", change).await.unwrap();
    let import = |subject: &str| {
        let definition = Definition::new(Format::Avro, r#"["int","int"]"#);
        let import = Registration { id: Some(77), ..Registration::new(subject, definition) };
        session.register_schema(import)
    };
    import(SUBJECT).await.unwrap();
    node.produce("t", 0, vec![record(VALID.as_bytes())]).await.unwrap();
    let framed = record(b"\0\0\0\0\x4d{}");
    assert_refused(node.produce("t", 0, vec![framed]).await, 0, "cannot be enforced");
    import("other").await.unwrap();
    let error = session.alter_topic("t", setting("other"), Vec::new(), true).await.map(drop);
    assert!(error.is_err_and(|it| it.detail.contains("version 1 cannot be enforced")));
}

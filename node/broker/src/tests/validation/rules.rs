//! The choice of the schema that a value is validated against.

use kontiki_records::Header;

use super::*;
use crate::produce::{ProduceAck, Record};
use crate::schemas::{Compatibility, ConfigChange, Format, Selector, Version};
use crate::testing::orders::{INVALID, SCHEMA, VALID, register_as};
use crate::tests::node::record;

const NAMED: &str = r#"{"type":"object","required":["name"]}"#;

async fn produce(node: &TestNode, value: &[u8], headers: &[Header]) -> Result<ProduceAck, Error> {
    let record = Record { headers: headers.to_vec(), ..record(value) };
    Box::pin(node.produce("t", 0, vec![record])).await
}

fn framed(id: u32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

fn id_header(value: Vec<u8>) -> [Header; 1] {
    [Header::new("__value_schema_id", value)]
}

/// Starts a node whose topic `t` requires a subject with these schemas and labels.
async fn node_of(format: Format, schemas: &[(&str, &str)]) -> (TestNode, Vec<Version>) {
    let node = Box::pin(node()).await;
    let compatibility = Some(Some(Compatibility::None));
    let change = ConfigChange { compatibility, ..ConfigChange::default() };
    node.session.alter_schema_config("", change).await.unwrap();
    let mut versions = Vec::new();
    for (text, label) in schemas {
        versions.push(register_as(&node.session, SUBJECT, format, text, label).await);
    }
    Box::pin(node.create("t", 1, requiring(SUBJECT))).await;
    (node, versions)
}

#[tokio::test(start_paused = true)]
async fn json_is_checked_against_its_declared_label() {
    let (node, _) = node_of(Format::Json, &[(SCHEMA, "1.0"), (NAMED, "2.0")]).await;
    let first = [Header::new("version", "1.0")];
    produce(&node, br#"{"version":"1.0","price":7}"#, &[]).await.unwrap();
    produce(&node, br#"{"version":"2.0","price":7}"#, &first).await.unwrap();
    produce(&node, br#"{"version":"2.0","name":"n"}"#, &[]).await.unwrap();
    assert_refused(produce(&node, INVALID.as_bytes(), &first).await, 0, "version 1)");
    assert_refused(produce(&node, br#"{"version":"2.0"}"#, &[]).await, 0, "missing (topic");
    assert_refused(produce(&node, br#"{"version":"3.0","name":"n"}"#, &[]).await, 0, "\"3.0\"");
    for value in ["", "not JSON"] {
        assert_refused(produce(&node, value.as_bytes(), &[]).await, 0, SUBJECT);
    }
}

#[tokio::test(start_paused = true)]
async fn undeclared_json_is_checked_against_the_default_label_or_else_the_latest_version() {
    let (node, _) = node_of(Format::Json, &[(SCHEMA, "1.0"), (NAMED, "2.0")]).await;
    let named = br#"{"name":"n"}"#;
    produce(&node, VALID.as_bytes(), &[]).await.unwrap();
    let refused = produce(&node, named, &[]).await;
    assert_refused(refused.clone(), 0, "version 1)");
    assert_refused(refused, 0, "declares no version");

    node.session.delete_schemas(SUBJECT, Some(Selector::Number(1)), false).await.unwrap();
    assert_refused(produce(&node, named, &[]).await, 0, "deleted; the message declares no version");
    produce(&node, named, &[Header::new("version", "2.0")]).await.unwrap();

    node.session.delete_schemas(SUBJECT, Some(Selector::Number(1)), true).await.unwrap();
    produce(&node, named, &[]).await.unwrap();
    assert_refused(produce(&node, VALID.as_bytes(), &[]).await, 0, "version 2)");
}

#[tokio::test(start_paused = true)]
async fn undeclared_json_may_also_match_a_latest_version_that_has_no_label() {
    let (node, _) = node_of(Format::Json, &[(SCHEMA, "1.0"), (NAMED, "")]).await;
    produce(&node, VALID.as_bytes(), &[]).await.unwrap();
    produce(&node, br#"{"name":"n"}"#, &[]).await.unwrap();
    assert_refused(produce(&node, b"{}", &[]).await, 0, "version 2)");
    assert_refused(produce(&node, br#"{"version":"1.0","name":"n"}"#, &[]).await, 0, "version 1)");
}

#[tokio::test(start_paused = true)]
async fn an_integer_declares_a_version_only_if_labels_are_integers() {
    let value = br#"{"version":7,"price":7}"#;
    let (node, _) = node_of(Format::Json, &[(SCHEMA, "1.0")]).await;
    produce(&node, value, &[]).await.unwrap();
    register_as(&node.session, SUBJECT, Format::Json, NAMED, "2").await;
    assert_refused(produce(&node, value, &[]).await, 0, "\"7\"");
}

#[tokio::test(start_paused = true)]
async fn a_subject_without_labels_ignores_a_declared_version() {
    let (node, _) = node_of(Format::Json, &[(SCHEMA, "")]).await;
    let header = [Header::new("version", "9")];
    produce(&node, br#"{"version":3,"price":7}"#, &header).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_id_must_name_a_live_version_of_the_subject() {
    let (node, versions) = node_of(Format::Json, &[(SCHEMA, ""), (NAMED, "")]).await;
    let foreign = register_as(&node.session, "other", Format::Json, "{}", "").await.id;
    let (first, valid) = (&versions[0], VALID.as_bytes());
    produce(&node, &framed(first.id, valid), &[]).await.unwrap();
    assert_refused(produce(&node, &framed(first.id, INVALID.as_bytes()), &[]).await, 0, "/price");
    for header in [framed(first.id, b""), [&[1][..], &first.guid].concat()].map(id_header) {
        produce(&node, valid, &header).await.unwrap();
        assert_refused(produce(&node, INVALID.as_bytes(), &header).await, 0, "/price");
    }
    assert_refused(produce(&node, &framed(foreign, valid), &[]).await, 0, "no schema with id");
    for header in [framed(foreign, b""), vec![1; 17], vec![9]].map(id_header) {
        assert_refused(produce(&node, br#"{"name":"n"}"#, &header).await, 0, "has no schema");
    }

    node.session.delete_schemas(SUBJECT, Some(Selector::Number(1)), false).await.unwrap();
    assert_refused(produce(&node, &framed(first.id, valid), &[]).await, 0, "no schema with id");
}

#[tokio::test(start_paused = true)]
async fn avro_is_checked_with_and_without_a_frame() {
    let schema = r#"{"type":"record","name":"Order","fields":[
        {"name":"count","type":"int"},{"name":"item","type":"string"}]}"#;
    let (node, versions) = node_of(Format::Avro, &[(schema, "")]).await;
    // The second value starts like a frame.
    for value in [b"\x02\x08pear", b"\x00\x08pear"] {
        produce(&node, value, &[]).await.unwrap();
        produce(&node, &framed(versions[0].id, value), &[]).await.unwrap();
    }
    assert_refused(produce(&node, b"\x02\x08pe", &[]).await, 0, "item");
    assert_refused(produce(&node, &framed(99, b"\x02\x08pear"), &[]).await, 0, "id 99");
}

#[tokio::test(start_paused = true)]
async fn protobuf_is_checked_against_the_message_that_its_indexes_name() {
    let schema = r#"syntax = "proto3"; message Text { string text = 1; }
        message Blob { bytes data = 1; }"#;
    let (node, versions) = node_of(Format::Protobuf, &[(schema, "")]).await;
    // Only the second message accepts bytes that are not UTF-8.
    let (id, binary) = (versions[0].id, b"\x0a\x01\xff");
    produce(&node, b"\x0a\x01a", &[]).await.unwrap();
    produce(&node, &framed(id, b"\x02\x02\x0a\x01\xff"), &[]).await.unwrap();
    produce(&node, binary, &id_header(framed(id, b"\x02\x02"))).await.unwrap();
    assert_refused(produce(&node, binary, &[]).await, 0, "text");
    assert_refused(produce(&node, binary, &id_header(framed(id, b"\x00"))).await, 0, "text");
}

//! Identity, compatibility, references, deletions and lists on one node.

use super::{code, converter, level, mode, order, purge, record, register, using};
use crate::schemas::{
    Compatibility, ConfigChange, Definition, Format, Mode, Registration, SchemaKey, Selector,
    Subjects,
};
use crate::tests::node::node;
use crate::{Code, Kind};

#[tokio::test(start_paused = true)]
async fn whitespace_does_not_change_an_id_but_a_default_does() {
    let node = node().await;
    let session = &node.session;
    let first = register(session, "s", order(&["a:int=1"])).await.unwrap();
    let text = format!("\u{feff} {}\r\n", order(&["a:int=1"]).text.replace(',', " ,\r\n\t"));
    let spaced = Definition::new(Format::Avro, text);
    assert_eq!(register(session, "s", spaced.clone()).await.unwrap(), first);
    assert_eq!(session.lookup_schema("s", spaced, false, false).await.unwrap(), first);
    let other = register(session, "s", order(&["a:int=2"])).await.unwrap();
    assert_eq!([first.id, first.version, other.id, other.version], [1, 1, 2, 2]);
    let annotated = Definition { metadata: r#"{"a":1}"#.to_owned(), ..order(&["a:int=2"]) };
    assert_eq!(register(session, "s", annotated).await.unwrap().id, 3);
    let found = session.get_schema(SchemaKey::Guid(other.guid)).await.unwrap();
    assert_eq!((found.id, found.versions), (2, vec![other]));
}

#[tokio::test(start_paused = true)]
async fn each_level_checks_its_directions_and_versions() {
    let node = node().await;
    let session = &node.session;
    for (compatibility, expected) in [
        (Compatibility::None, [true, true, true, true]),
        (Compatibility::Backward, [false, true, true, true]),
        (Compatibility::BackwardTransitive, [false, true, false, false]),
        (Compatibility::Forward, [true, false, true, true]),
        (Compatibility::ForwardTransitive, [true, false, true, false]),
        (Compatibility::Full, [false, false, true, true]),
        (Compatibility::FullTransitive, [false, false, false, false]),
    ] {
        let subject = compatibility.name();
        register(session, subject, order(&["a:int", "c:int"])).await.unwrap();
        register(session, subject, order(&["a:int", "b:int=0"])).await.unwrap();
        session.alter_schema_config(subject, level(compatibility)).await.unwrap();
        let candidates = [
            order(&["a:int", "c:int", "d:int"]),
            order(&["b:int=0"]),
            order(&["a:int", "b:int", "c:int=0"]),
            order(&["a:int", "b:int"]),
        ];
        for (schema, is_compatible) in candidates.into_iter().zip(expected) {
            let found = session.check_schema(subject, schema.clone(), None, false).await.unwrap();
            assert_eq!(found.is_empty(), is_compatible, "{subject} {}: {found:?}", schema.text);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_incompatible_schema_is_refused_with_its_field_unless_it_is_imported() {
    let node = node().await;
    let session = &node.session;
    register(session, "s", order(&["a:int"])).await.unwrap();
    let required = order(&["a:int", "source:string"]);
    let error = register(session, "s", required.clone()).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code::INCOMPATIBLE_SCHEMA));
    assert!(error.detail.contains("source") && error.detail.contains("BACKWARD"), "{error}");
    let invalid = register(session, "s", order(&["a:Missing"])).await;
    assert_eq!(code(invalid), Some(Code::INVALID_SCHEMA));

    let refused = session.alter_schema_config("s", mode(Mode::Import)).await;
    assert_eq!(code(refused), Some(Code::SCHEMA_NOT_PERMITTED));
    let forced = ConfigChange { force: true, ..mode(Mode::Import) };
    assert_eq!(session.alter_schema_config("s", forced).await.unwrap().mode, Mode::Import);
    let import =
        Registration { id: Some(70), version: Some(5), ..Registration::new("s", required) };
    let imported = session.register_schema(import).await.unwrap();
    assert_eq!((imported.id, imported.version), (70, 5));
    assert_eq!(session.get_schema_version("s", Selector::Latest, false).await, Ok(imported));
}

#[tokio::test(start_paused = true)]
async fn references_are_resolved_transitively_and_block_deletion() {
    let node = node().await;
    let session = &node.session;
    let missing = register(session, "Line", using("Line", "Item", 1)).await;
    assert_eq!(code(missing), Some(Code::INVALID_SCHEMA));
    register(session, "Item", record("Item", &["a:int"])).await.unwrap();
    let line = register(session, "Line", using("Line", "Item", 0)).await.unwrap();
    assert_eq!(line.definition.references[0].version, 1);
    register(session, "Order", using("Order", "Line", 1)).await.unwrap();
    assert_eq!(session.schema_referenced_by("Item", Selector::Latest).await, Ok(vec![line.id]));
    assert_eq!(code(session.delete_schemas("Item", None, false).await), Some(Code::SCHEMA_IN_USE));

    // The same text and reference now mean another schema, which the old id must not name.
    for subject in ["Order", "Line", "Item"] {
        purge(session, subject).await;
    }
    register(session, "Item", record("Item", &["a:string"])).await.unwrap();
    session.alter_schema_config("Line", mode(Mode::Import)).await.unwrap();
    let again = Registration::new("Line", using("Line", "Item", 1));
    let refused = session.register_schema(Registration { id: Some(line.id), ..again }).await;
    assert_eq!(code(refused), Some(Code::SCHEMA_NOT_PERMITTED));
}

#[tokio::test(start_paused = true)]
async fn a_soft_deleted_version_is_hidden_but_readable_by_id() {
    let node = node().await;
    let session = &node.session;
    register(session, "s", order(&["a:int"])).await.unwrap();
    let second = register(session, "s", order(&["a:long"])).await.unwrap();
    assert_eq!(session.delete_schemas("s", Some(Selector::Latest), false).await, Ok(vec![2]));
    let hidden = session.get_schema_version("s", Selector::Number(2), false).await;
    assert_eq!(code(hidden), Some(Code::SCHEMA_VERSION_NOT_FOUND));
    let hidden = session.lookup_schema("s", order(&["a:long"]), false, false).await;
    assert_eq!(code(hidden), Some(Code::SCHEMA_NOT_FOUND));
    assert!(session.lookup_schema("s", order(&["a:long"]), false, true).await.unwrap().is_deleted);
    assert_eq!(session.get_schema(SchemaKey::Id(2)).await.unwrap().definition, second.definition);
    // A long cannot be read as an int, but deleted versions are not compared.
    assert_eq!(register(session, "s", order(&["a:int", "b:int=0"])).await.unwrap().version, 3);
    assert_eq!(session.delete_schemas("s", None, false).await, Ok(vec![1, 3]));
    assert_eq!(code(session.list_schema_versions("s", false).await), Some(Code::SUBJECT_NOT_FOUND));
    assert_eq!(session.delete_schemas("s", None, true).await, Ok(vec![1, 2, 3]));
    assert_eq!(code(session.get_schema(SchemaKey::Id(2)).await), Some(Code::SCHEMA_NOT_FOUND));
}

#[tokio::test(start_paused = true)]
async fn a_required_subject_keeps_its_last_version() {
    let node = node().await;
    let session = &node.session;
    register(session, "s", order(&["a:int"])).await.unwrap();
    register(session, "s", order(&["a:long"])).await.unwrap();
    node.create_queue("jobs", &[("schema_subject", "s")]).await;
    let error = session.delete_schemas("s", None, false).await.unwrap_err();
    assert!(error.code == Code::SCHEMA_IN_USE && error.detail.contains("\"jobs\""), "{error}");
    let latest = Some(Selector::Latest);
    assert_eq!(session.delete_schemas("s", latest, false).await, Ok(vec![2]));
    assert_eq!(code(session.delete_schemas("s", latest, false).await), Some(Code::SCHEMA_IN_USE));
    session.delete_queue("jobs").await.unwrap();
    assert_eq!(session.delete_schemas("s", latest, false).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn normal_forms_are_compared_on_request_or_by_setting() {
    let node = node().await;
    let session = &node.session;
    let one = Definition::new(Format::Json, r#"{"type":"string","minLength":1}"#);
    let other = Definition::new(Format::Json, r#"{"minLength":1,"type":"string"}"#);
    let stored = register(session, "plain", one.clone()).await.unwrap();
    let exact = session.lookup_schema("plain", other.clone(), false, false).await;
    assert_eq!(code(exact), Some(Code::SCHEMA_NOT_FOUND));
    assert_eq!(session.lookup_schema("plain", other.clone(), true, false).await, Ok(stored));
    let change = ConfigChange { normalize: Some(Some(true)), ..ConfigChange::default() };
    session.alter_schema_config("", change).await.unwrap();
    let first = register(session, "normal", one).await.unwrap();
    assert_eq!(register(session, "normal", other).await, Ok(first));
}

#[tokio::test(start_paused = true)]
async fn an_imported_schema_keeps_its_form_and_needs_valid_metadata() {
    let node = node().await;
    let session = &node.session;
    let change = ConfigChange { normalize: Some(Some(true)), ..mode(Mode::Import) };
    session.alter_schema_config("", change).await.unwrap();
    let schema = Definition::new(Format::Json, r#"{"type":"string","minLength":1}"#);
    let import = |schema| Registration { id: Some(7), ..Registration::new("s", schema) };
    for bad in ["{", "[]"] {
        let metadata = Definition { metadata: bad.to_owned(), ..schema.clone() };
        let rule_set = Definition { rule_set: bad.to_owned(), ..schema.clone() };
        for invalid in [metadata, rule_set] {
            let refused = session.register_schema(import(invalid)).await;
            assert_eq!(code(refused), Some(Code::INVALID_SCHEMA), "{bad}");
        }
    }
    assert_eq!(*session.register_schema(import(schema.clone())).await.unwrap().definition, schema);
}

#[tokio::test(start_paused = true)]
async fn lists_are_paged_and_sizes_are_exported() {
    let node = node().await;
    let session = &node.session;
    for (subject, field) in [("a", "a:int"), ("b", "a:int"), ("b", "a:long"), ("b2", "a:int")] {
        register(session, subject, order(&[field])).await.unwrap();
    }
    session.delete_schemas("a", None, false).await.unwrap();
    session.alter_schema_config("only-settings", level(Compatibility::Full)).await.unwrap();
    let all = Subjects::default;
    for (page, expected) in [
        (all(), "b b2"),
        (Subjects { with_deleted: true, limit: 2, ..all() }, "a b"),
        (Subjects { with_deleted: true, prefix: "b".to_owned(), ..all() }, "b b2"),
        (Subjects { prefix: "b".to_owned(), after: "b".to_owned(), ..all() }, "b2"),
    ] {
        assert_eq!(session.list_subjects(page).await.unwrap().join(" "), expected);
    }
    for (latest_only, expected) in [(false, [("b", 1), ("b", 2)]), (true, [("b", 2), ("b2", 1)])] {
        let page = session.list_schemas(Subjects { limit: 2, ..all() }, latest_only).await.unwrap();
        let listed: Vec<_> = page.iter().map(|one| (one.subject.as_str(), one.version)).collect();
        assert_eq!(listed, expected);
    }
    let metric = |name: &str| node.metric(&format!("broker_registry_{name}"));
    assert_eq!([metric("subjects"), metric("schemas"), metric("limit_bytes")], [4, 2, 64 << 20]);
    assert!((1..10_000).contains(&metric("bytes")));
}

#[tokio::test(start_paused = true)]
async fn a_converter_is_parsed_before_it_is_stored() {
    let node = node().await;
    let session = &node.session;
    register(session, "s", Definition::new(Format::Json, "{}")).await.unwrap();
    let invalid = session.set_converter("s", converter(r#"[{"op":"fly"}]"#)).await;
    assert_eq!(code(invalid), Some(Code::INVALID_SCHEMA));
    let valid = converter(r#"[{"op":"add","path":"/a","value":1}]"#);
    session.set_converter("s", valid.clone()).await.unwrap();
    assert_eq!(session.list_converters("s").await, Ok(vec![valid]));
    session.delete_converter("s", "1.0", "2.0").await.unwrap();
    let again = session.delete_converter("s", "1.0", "2.0").await;
    assert_eq!(code(again), Some(Code::CONVERTER_NOT_FOUND));
}

//! Permissions and audit entries.

use super::{code, converter, level, mode, order, record, register, using};
use crate::schemas::{Compatibility, Mode, Registration, SchemaKey, Selector, Subjects};
use crate::testing::{self, AuditFile, Disk, TestNode};
use crate::tests::node::node;
use crate::tests::routes::ann;
use crate::{BrokerConfig, Code, Error};

#[track_caller]
fn is_permitted<T>(result: Result<T, Error>) -> bool {
    let Err(error) = result else { return true };
    assert_eq!(error.code, Code::NOT_PERMITTED, "{error}");
    false
}

#[tokio::test(start_paused = true)]
async fn each_call_needs_only_its_own_right() {
    for right in ["read", "write", "alter", "delete", "describe"] {
        let node = node().await;
        let schema = || order(&["a:int"]);
        register(&node.session, "s", schema()).await.unwrap();
        let ann = ann(&node, &[&format!("allow {right} subject s")]).await;
        let reads = [
            is_permitted(ann.get_schema(SchemaKey::Id(1)).await),
            is_permitted(ann.serialized_schema(SchemaKey::Id(1)).await),
            is_permitted(ann.get_schema_version("s", Selector::Latest, false).await),
            is_permitted(ann.lookup_schema("s", schema(), false, false).await),
            is_permitted(ann.check_schema("s", schema(), None, false).await),
            !ann.list_schemas(Subjects::default(), false).await.unwrap().is_empty(),
            !ann.list_schema_versions("s", false).await.unwrap()[0].definition.text.is_empty(),
        ];
        assert_eq!(reads, [right == "read"; 7], "{right}");
        assert_eq!(is_permitted(register(&ann, "s", schema()).await), right == "write");
        let alters = [
            is_permitted(ann.alter_schema_config("s", level(Compatibility::Full)).await),
            is_permitted(ann.set_converter("s", converter("[]")).await),
            is_permitted(ann.delete_converter("s", "1.0", "2.0").await),
        ];
        assert_eq!(alters, [right == "alter"; 3], "{right}");
        assert_eq!(is_permitted(ann.delete_schemas("s", None, false).await), right == "delete");
    }
}

#[tokio::test(start_paused = true)]
async fn other_subjects_stay_hidden() {
    let node = node().await;
    for subject in ["Secret", "mine"] {
        register(&node.session, subject, order(&[])).await.unwrap();
    }
    let secret = register(&node.session, "Secret", order(&["a:int=0"])).await.unwrap();
    register(&node.session, "Part", record("Part", &[])).await.unwrap();
    node.session.delete_schemas("mine", None, false).await.unwrap();
    let ann = ann(&node, &["allow all subject mine"]).await;

    let shared = ann.get_schema(SchemaKey::Id(1)).await.unwrap();
    assert_eq!(shared.versions.iter().map(|one| one.subject.as_str()).collect::<String>(), "mine");
    let error = ann.get_schema(SchemaKey::Id(secret.id)).await.unwrap_err();
    assert!(error.code == Code::NOT_PERMITTED && !error.detail.contains("Secret"), "{error}");
    let page = Subjects { with_deleted: true, limit: 1, ..Subjects::default() };
    assert_eq!(ann.list_subjects(page).await.unwrap(), ["mine"]);
    let referring = || using("Order", "Part", 1);
    assert!(!is_permitted(register(&ann, "mine", referring()).await));
    assert!(!is_permitted(ann.check_schema("mine", referring(), None, false).await));
    assert!(!is_permitted(ann.lookup_schema("mine", referring(), false, true).await));
}

#[tokio::test(start_paused = true)]
async fn a_right_on_a_subject_does_not_reach_another_context() {
    let node = node().await;
    for (subject, field) in [("mine", "a:int"), (":.x:mine", "b:int"), (":.x:other", "b:int")] {
        node.session.alter_schema_config(subject, mode(Mode::Import)).await.unwrap();
        let new = Registration { id: Some(7), ..Registration::new(subject, order(&[field])) };
        node.session.register_schema(new).await.unwrap();
    }
    let (ann, key) = (ann(&node, &["allow all subject mine"]).await, SchemaKey::Id(7));

    let own = ann.get_schema_for(key, "mine").await.unwrap();
    assert_eq!(own.versions.len(), 1);
    assert_eq!(ann.get_schema_for(key, "other").await.unwrap(), own);
    assert!(!is_permitted(ann.get_schema_for(key, ":.x:mine").await));
    assert!(!is_permitted(ann.alter_schema_config(":.x:", mode(Mode::ReadOnly)).await));
}

#[tokio::test(start_paused = true)]
async fn only_alter_on_the_cluster_changes_the_settings_of_the_registry() {
    for (text, expected) in [("allow all subject *", false), ("allow alter cluster *", true)] {
        let node = node().await;
        let ann = ann(&node, &[text]).await;
        assert_eq!(ann.schema_config("").await.unwrap().compatibility, Compatibility::Backward);
        let changed = ann.alter_schema_config("", level(Compatibility::None)).await;
        assert_eq!(is_permitted(changed), expected, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn audit_entries_describe_each_change() {
    let mut file = AuditFile::default();
    let start =
        BrokerConfig { access: file.options(), ..testing::start(&Disk::new(), 1_700_000_000_000) };
    let node = TestNode::start(start).await;
    let session = node.session();
    let labelled = Registration { label: "1.0".to_owned(), ..Registration::new("s", order(&[])) };
    session.register_schema(labelled).await.unwrap();
    let refused = register(&session, "s", order(&["a:int"])).await;
    assert_eq!(code(refused), Some(Code::INCOMPATIBLE_SCHEMA));
    session.alter_schema_config("", level(Compatibility::Full)).await.unwrap();
    session.set_converter("s", converter("[]")).await.unwrap();
    session.delete_schemas("s", Some(Selector::Latest), false).await.unwrap();
    let expected = [
        r#"register_schema subject s ok: version=1 id=1 label="1.0""#,
        r#"register_schema subject s conflict: label="""#,
        "alter_registry_config cluster cluster ok: compatibility=FULL",
        r#"set_converter subject s ok: from="1.0" to="2.0""#,
        "delete_schemas subject s ok: versions=[1] permanent=false",
    ];
    assert_eq!(file.take(&node.broker), expected.map(|entry| format!("anonymous grpc {entry}")));
}

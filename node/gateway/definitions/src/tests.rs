//! Plans and applies definitions on nodes in memory. `tests/protocols/definitions.py` covers the
//! command line, and the objects that third-party clients create.

mod access;
mod backoffs;
mod declarations;
mod feeds;
mod owners;
mod policies;
mod retention;
mod sequences;

use kontiki_broker::access::LoginKind;
use kontiki_broker::schemas::{ConfigChange, Mode};
use kontiki_broker::testing::{self, AuditFile, Disk, TestNode};
use kontiki_broker::{BrokerConfig, Listener, Protocol};
use serde_json::{Value, json};

use super::*;

const ALL: &str = include_str!("tests/all.toml");

async fn start() -> Session {
    TestNode::start(testing::start(&Disk::new(), 1_000_000)).await.session()
}

/// Creates a user with a password, and returns its session.
async fn log_in(node: &TestNode, name: &str, roles: &[&str]) -> Session {
    node.create_user(name, "long-enough", roles).await;
    let client = node.broker.authenticator().client_of(name, LoginKind::Password).unwrap();
    node.broker.session(Listener::unnamed(Protocol::Grpc), client)
}

fn texts(file: &str) -> Vec<String> {
    let kinds: std::collections::BTreeMap<String, Vec<Value>> = toml::from_str(file).unwrap();
    let all = kinds.iter().flat_map(|(kind, all)| all.iter().map(move |it| json!({ kind: it })));
    all.map(|definition| definition.to_string()).collect()
}

/// Returns the texts of a file with an owner.
fn owned(name: &str, file: &str) -> Vec<String> {
    with_owner(name, texts(file))
}

fn with_owner(name: &str, mut texts: Vec<String>) -> Vec<String> {
    texts.push(Owner { name: name.to_owned(), previous: None }.to_json());
    texts
}

/// Creates objects that no file owns, as a client or the file of an earlier release does.
async fn create(session: &Session, file: &str) {
    for text in texts(file) {
        apply(session, &text, false, false).await.unwrap();
    }
}

/// Returns only the changes of a plan.
async fn plan(
    session: &Session,
    texts: &[String],
    prune: Option<&Scope>,
) -> Result<Result<Vec<Change>, Vec<Problem>>, Error> {
    Ok(crate::plan(session, texts, prune).await?.map(|plan| plan.changes))
}

/// Returns the message of the first problem.
async fn refusal(session: &Session, texts: &[String], prune: Option<&Scope>) -> String {
    plan(session, texts, prune).await.unwrap().unwrap_err().remove(0).message
}

async fn exported(session: &Session) -> Vec<String> {
    export(session, &Scope::default()).await.unwrap().iter().map(Definition::to_json).collect()
}

/// Applies definitions, and checks that a retry of each call and a second plan change nothing.
async fn converge(session: &Session, texts: &[String], prune: Option<&Scope>) -> Vec<Change> {
    let changes = plan(session, texts, prune).await.unwrap().unwrap();
    for change @ Change { index, report, .. } in &changes {
        for is_lossy in [!report.data_loss.is_empty(), false] {
            apply(session, &change.to_json(), index.is_none(), is_lossy).await.unwrap();
        }
    }
    let again = plan(session, texts, prune).await.unwrap().unwrap();
    assert!(again.is_empty(), "{again:#?}");
    changes
}

async fn filled() -> Session {
    let session = start().await;
    assert_eq!(converge(&session, &owned("shop", ALL), None).await.len(), texts(ALL).len());
    session
}

/// Returns the sample with one replacement.
fn edited(old: &str, new: &str) -> Vec<String> {
    assert_eq!(ALL.matches(old).count(), 1, "{old}");
    owned("shop", &ALL.replace(old, new))
}

#[tokio::test(start_paused = true)]
async fn an_export_has_every_field_and_recreates_the_cluster() {
    let (first, second) = (filled().await, start().await);
    let file = exported(&first).await;
    let without_id = |text: &String| {
        let mut value: Value = serde_json::from_str(text).unwrap();
        value.get_mut("schema").map(|schema| schema.as_object_mut().unwrap().remove("id"));
        value
    };
    let found: Vec<Value> = file.iter().map(without_id).collect();
    for wanted in texts(ALL).iter().map(without_id) {
        assert!(found.contains(&wanted), "{wanted} is not in {file:#?}");
    }
    let reversed = with_owner("shop", file.iter().rev().cloned().collect());
    assert!(converge(&first, &reversed, Some(&Scope::default())).await.is_empty());
    converge(&second, &reversed, None).await;
    assert_eq!(exported(&second).await, file);
    assert_eq!(second.schema_config("order").await.unwrap().own.mode, None);
}

#[tokio::test(start_paused = true)]
async fn a_mistake_is_found_before_any_change() {
    let (empty, full) = (start().await, filled().await);
    for (session, old, new, key, message) in [
        (&empty, "'30d'", "'soon'", "retention_ms", "topic orders: "),
        (&empty, "lease_ms = '2min'", "lease_ms = 0", "lease_ms", "queue jobs: "),
        (&empty, "lease_ms", "lease", "lease", "setting name"),
        (&empty, "'segment.ms'", "'retention.ms'", "retention.ms", "retention_ms"),
        (&empty, "dead_letter = 'failed'", "dead_letter = 'orders'", "dead_letter", "topic"),
        (&empty, "{ name = 'spare' }", "{ name = 'failed' }", "", "defined twice"),
        (&empty, "{ name = 'spare' }", "{ name = 'orders' }", "name", "belongs to a topic"),
        (&empty, "to_exchange = 'hash'", "to_exchange = 'x'", "to_exchange", "does not exist"),
        (&empty, "body.total > 1", "body.total >", "filter", "feed large"),
        (&empty, "user = 'ann'", "user = ''", "owner", "1 to 255 bytes"),
        (&empty, "label = 'one'", "owner.user = 'ann'", "owner", "with a pattern"),
        (&empty, "body.late", "body.", "filter", "binding"),
        (&empty, "'^a'", "'('", "", "feed large"),
        (&empty, "schema_subject = 'order'", "schema_subject = 'x'", "", "topic orders"),
        (&empty, r#""type":"long""#, r#""type":"string""#, "text", "read data of version 1"),
        (&empty, "version = 2\n", "version = 3\n", "version", "must be 2"),
        (&empty, "patch = '[]'", "patch = '{'", "patch", "converter"),
        (&empty, "max-length", "max-size", "value", "policy"),
        (&empty, "'role:crew'", "'role:x'", "", "does not exist"),
        (&empty, "'secret*'", "'a*b*'", "name", "wildcards"),
        (&full, "partitions = 3", "partitions = 2", "", "topic orders"),
        (&full, "attempts_max = 5", "fifo = true", "fifo", "cannot be changed"),
        (&full, "kind = 'topic', alt", "kind = 'direct', alt", "kind", "new exchange"),
        (&full, r#""type":"long""#, r#""type":"double""#, "version", "as version 3"),
    ] {
        let version = session.catalog_version();
        let problems = plan(session, &edited(old, new), None).await.unwrap().expect_err(new);
        let fits = |it: &Problem| (key.is_empty() || it.key == key) && it.message.contains(message);
        assert!(problems.iter().any(fits), "{new}: {problems:#?}");
        assert_eq!(session.catalog_version(), version);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_change_that_can_drop_data_needs_consent() {
    let session = filled().await;
    let original = exported(&session).await;
    for (old, new, is_lossy) in [
        ("'30d'", "'60d'", false),
        ("'30d'", "'1d'", true),
        ("retention_ms = '30d',", "", false),
        ("'30d'", "'30d', cleanup_policy = 'compact'", true),
        ("'30d'", "'30d', durability = 'leader'", true),
        ("'segment.ms' = 60000", "", false),
        ("attempts_max = 5", "attempts_max = 2, time_to_live_ms = 9, length_max = 1", false),
        ("attempts_max = 5", "length_max = 1, overflow = 'drop-head'", true),
        ("dead_letter = 'failed'", "delay_ms = 1", true),
        ("backoff_base_ms = '1s', backoff_factor = 3", "backoff_base_ms = 100", false),
        ("backoff_base_ms = '1s', backoff_factor = 3,", "", false),
        (
            "'label.team' = 'shop', message_bytes_max = '2MiB'",
            "'backoff.class.a' = 'base=5'",
            false,
        ),
        ("{ name = 'spare' }", "{ name = 'spare', settings.time_to_live_ms = 9 }", true),
        ("{ name = 'spare' }", "{ name = 'spare', settings.attempts_max = 9 }", true),
        ("alternate = 'hash',", "", true),
        ("alternate = 'hash'", "alternate = 'amq.topic'", true),
        ("body.late", "body.early", true),
        ("body.total > 1", "body.total > 2", false),
        ("'^a'", "'^b'", false),
        ("pattern = '*'", "pattern = '*.*'", true),
        ("label = 'one'", "label = 'two'", false),
        (r#"contract = '{"compatibilityGroup":"major"}'"#, "normalize = false", false),
    ] {
        let file = edited(old, new);
        let changes = plan(&session, &file, None).await.unwrap().unwrap();
        let [Change { definition, report, .. }] = &changes[..] else { panic!("{changes:#?}") };
        assert_eq!(!report.data_loss.is_empty(), is_lossy, "{new}: {report:?}");
        assert!(!report.is_new && !report.differences.is_empty(), "{new}");
        let result = apply(&session, &definition.to_json(), false, false).await;
        assert_eq!(result.err().map(|error| error.kind), is_lossy.then_some(Kind::Conflict));
        assert_eq!(exported(&session).await == original, is_lossy);
        converge(&session, &file, None).await;
        converge(&session, &with_owner("shop", original.clone()), None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_can_drop_data_through_the_others() {
    let session = start().await;
    let spares = "settings = { cleanup_policy = 'compact', compaction_spares_recent = true }";
    let exchange = "settings.dead_letter_exchange = 'x'";
    let compacts = "settings.cleanup_policy = 'compact'";
    let cases = [
        ("topic", compacts, "", "settings.dirty_ratio_min = 0.1"),
        ("topic", compacts, "", "settings.compaction_lag_ms_max = '1h'"),
        ("topic", spares, "", "kafka_configs.'segment.ms' = 1"),
        ("queue", exchange, "settings.'label.kontiki.dead-letter-at-least-once' = true", ""),
        ("queue", "settings.attempts_max = 3", "settings.attempts_counted = 'failures'", ""),
        ("queue", "settings.fifo = true", "settings.deduplication_scope = 'group'", ""),
        ("queue", "", "", "settings.deduplication_header = 'customer'"),
        ("queue", "", "", "settings.deduplication_window_ms = '1d'"),
        ("queue", "", "", "settings.backoff.class.a = 'no-retry'"),
    ];
    for (name, (kind, both, old, new)) in cases.into_iter().enumerate() {
        let file = |own| texts(&format!("[[{kind}]]\nname = '{name}'\n{both}\n{own}"));
        converge(&session, &file(old), None).await;
        let changes = converge(&session, &file(new), None).await;
        assert_eq!(changes[0].report.data_loss.len(), 1, "{old} -> {new}");
    }
}

#[tokio::test(start_paused = true)]
async fn pruning_deletes_only_what_is_asked_for_and_not_needed() {
    let (session, all) = (filled().await, Scope::default());
    let temporary = texts("queue = [{ name = 'reply', settings.exclusive = true }]");
    assert_eq!(converge(&session, &temporary, None).await.len(), 1);
    for needed in ["{ name = 'failed' },", "{ kind = 'vhost', vhost = 'a', value = '{}' },"] {
        let problems = plan(&session, &edited(needed, ""), Some(&all)).await.unwrap().unwrap_err();
        assert!(problems[0].message.contains("pruning would delete"), "{problems:?}");
    }
    let some = Scope { kinds: vec!["queue".to_owned()], prefix: "s".to_owned() };
    let changes = converge(&session, &edited("{ name = 'spare' },", ""), Some(&some)).await;
    assert_eq!(changes.iter().map(|it| it.definition.title()).collect::<Vec<_>>(), ["queue spare"]);
    assert_eq!(changes[0].report.data_loss, ["its messages are deleted"]);
    assert_eq!(changes[0].report.differences, ["messages: 0"]);
    let changes = converge(&session, &owned("shop", ""), Some(&all)).await;
    let routes =
        changes.iter().filter(|it| ["binding", "exchange"].contains(&it.definition.kind()));
    let harmless = routes.filter(|it| it.report.data_loss.is_empty());
    // It is deleted with its last binding, so only its ownership remains.
    assert_eq!(Vec::from_iter(harmless.map(|it| it.definition.title())), ["exchange sns.news"]);
    let last_rule = changes.iter().rfind(|it| it.definition.kind() == "rule").unwrap();
    assert!(last_rule.definition.title().starts_with("rule deny"));
    assert_eq!(exported(&session).await, [""; 0]);
    session.describe_queue("reply").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_import_that_fails_or_is_interrupted_leaves_the_subject_writable() {
    let session = filled().await;
    let taken = texts("schema = [{ subject='x', version=1, id=1, format='json', text='{}' }]");
    assert!(plan(&session, &taken, None).await.unwrap().is_err());
    assert!(apply(&session, &taken[0], false, false).await.is_err());
    assert_eq!(session.schema_config("x").await.unwrap().mode, Mode::ReadWrite);
    let import = ConfigChange { mode: Some(Some(Mode::Import)), force: true, ..Default::default() };
    session.alter_schema_config("order", import).await.unwrap();
    converge(&session, &with_owner("shop", exported(&session).await), None).await;
    assert_eq!(session.schema_config("order").await.unwrap().mode, Mode::ReadWrite);
}

#[tokio::test(start_paused = true)]
async fn a_plan_refuses_a_request_for_a_missing_encryption() {
    let audit = AuditFile::default();
    let access = kontiki_broker::access::Options { enabled: true, ..audit.options() };
    let node = TestNode::start(BrokerConfig { access, ..testing::start(&Disk::new(), 0) }).await;
    let file = "queue = [{ name = 'q', settings.'label.sqs.SqsManagedSseEnabled' = 'true' }]";
    let problems = plan(&node.session(), &texts(file), None).await.unwrap().unwrap_err();
    assert!(problems[0].message.contains("requests encryption"), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_applies_and_each_change_is_audited() {
    let mut audit = AuditFile::default();
    let config = BrokerConfig { access: audit.options(), ..testing::start(&Disk::new(), 0) };
    let node = TestNode::start(config).await;
    let rules = "rule = [{ who = 'eve', allow = ['all'], kind = 'any', name = '*' },
        { who = 'eve', deny = ['all'], kind = 'queue', name = 'secret' }]";
    converge(&node.session(), &owned("shop", rules), None).await;
    assert_eq!(audit.take(&node.broker).iter().filter(|it| it.contains("add_rule")).count(), 2);
    let eve = Box::pin(log_in(&node, "eve", &[])).await;
    assert_eq!(export(&eve, &Scope::default()).await.unwrap_err().kind, Kind::Denied);
    assert_eq!(plan(&eve, &[], None).await.unwrap_err().kind, Kind::Denied);
    assert_eq!(apply(&eve, "", false, false).await.unwrap_err().kind, Kind::Denied);
    assert_eq!(audit.take(&node.broker).iter().filter(|it| it.contains("denied")).count(), 3);
}

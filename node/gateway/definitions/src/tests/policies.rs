//! The values that RabbitMQ policies set on streams and exchanges.

use kontiki_amqp::topology::VirtualHost;

use super::*;

const OBJECTS: &str = r#"
topic = [{ name = 'log', settings.retention_ms = -1 }]
exchange = [{ name = 'in', kind = 'fanout', labels.'amqp.declared' = '{"type":"fanout"}' }]
parameter = [{ kind = 'stream', vhost = '/', name = 'log', value = '{"kind":"stream"}' }]
"#;

pub(super) async fn set_policy(node: &TestNode, definition: Value) {
    let value = json!({ "pattern": ".*", "definition": definition }).to_string();
    let policy = json!({ "kind": "policy", "vhost": "/", "name": "p", "value": value });
    converge(&node.session(), &[json!({ "parameter": policy }).to_string()], None).await;
    let host = VirtualHost::open(&node.broker, node.session(), "/").unwrap();
    Box::pin(host.apply_policies()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_earlier_export_does_not_revert_a_policy() {
    let node = TestNode::start(testing::start(&Disk::new(), 1_000_000)).await;
    let session = node.session();
    converge(&session, &texts(OBJECTS), None).await;
    set_policy(&node, json!({ "max-age": "1h", "alternate-exchange": "a" })).await;
    let mut file = exported(&session).await;
    file.retain(|text| !text.contains(r#""kind":"policy""#));
    for definition in [
        json!({ "max-length-bytes": 9_000_000 }),
        json!({ "max-age": "2h", "alternate-exchange": "b" }),
    ] {
        set_policy(&node, definition).await;
        let changes = converge(&session, &file, None).await;
        assert!(changes.is_empty(), "{changes:#?}");
    }

    // Other changes of the same objects keep the policy's values.
    let others =
        "topic = [{ name = 'log', settings = { retention_ms = -1, retention_bytes = -1 } }]
        exchange = [{ name = 'in', kind = 'fanout', labels.team = 'shop' }]";
    assert_eq!(converge(&session, &texts(others), None).await.len(), 2);
    let catalog = copy(&session).await.unwrap();
    assert_eq!(catalog.topic_named("log").unwrap().settings().retention_ms, 7_200_000);
    assert_eq!(catalog.exchange("in").unwrap().alternate.as_deref(), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn declaring_an_existing_topic_as_a_stream_under_a_policy_needs_consent() {
    let node = TestNode::start(testing::start(&Disk::new(), 1_000_000)).await;
    let (session, file) = (node.session(), texts(OBJECTS));
    set_policy(&node, json!({ "max-age": "1h" })).await;
    let (stream, others): (Vec<_>, Vec<_>) = file.into_iter().partition(|it| it.contains("stream"));
    converge(&session, &others, None).await;
    apply(&session, &stream[0], false, false).await.unwrap_err();
    assert_eq!(converge(&session, &stream, None).await[0].report.data_loss.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_stream_keeps_the_retention_that_overrides_its_policy() {
    let node = TestNode::start(testing::start(&Disk::new(), 1_000_000)).await;
    let session = node.session();
    let policy = json!({ "max-age": "1h", "max-length-bytes": 9_000_000 });
    set_policy(&node, policy.clone()).await;
    let changes = converge(&session, &texts(&OBJECTS.replace("-1", "'30d'")), None).await;
    assert!(changes.iter().all(|it| it.report.data_loss.is_empty()), "{changes:#?}");
    let file = exported(&session).await;
    set_policy(&node, policy).await;
    assert_eq!(exported(&session).await, file);
    let settings = copy(&session).await.unwrap().topic_named("log").unwrap().settings();
    assert_eq!((settings.retention_ms, settings.retention_bytes), (2_592_000_000, 9_000_000));
}

#[tokio::test(start_paused = true)]
async fn an_export_keeps_overrides_that_equal_the_declared_or_the_default_value() {
    let policy = json!({ "max-age": "1h", "max-length-bytes": 9_000_000 });
    let retention = async |node: &TestNode| {
        let settings = copy(&node.session()).await.unwrap().topic_named("log").unwrap().settings();
        (settings.retention_ms, settings.retention_bytes)
    };
    for (name, value) in
        [("retention_ms", Some("-1")), ("retention_ms", None), ("retention_bytes", None)]
    {
        let old = TestNode::start(testing::start(&Disk::new(), 1_000_000)).await;
        converge(&old.session(), &texts(OBJECTS), None).await;
        set_policy(&old, policy.clone()).await;
        let set = value.iter().map(|it| (name.to_owned(), (*it).to_owned())).collect();
        let reset = value.is_none().then(|| name.to_owned()).into_iter().collect();
        old.session().alter_topic("log", set, reset, false).await.unwrap();
        let file = exported(&old.session()).await;

        let new = TestNode::start(testing::start(&Disk::new(), 1_000_000)).await;
        converge(&new.session(), &file, None).await;
        assert_eq!(exported(&new.session()).await, file);
        set_policy(&new, policy.clone()).await;
        assert_eq!(retention(&new).await, retention(&old).await, "{name} = {value:?}");
        assert_eq!(exported(&new.session()).await, file);
        for node in [&old, &new] {
            assert!(converge(&node.session(), &file, None).await.is_empty());
            set_policy(node, json!({ "max-age": "2h", "max-length-bytes": 8_000_000 })).await;
            assert_eq!(retention(node).await, (7_200_000, 8_000_000));
            let errors = plan(&node.session(), &file, None).await.unwrap().unwrap_err();
            assert!(format!("{errors:?}").contains("a policy has already set it"), "{errors:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_another_kind_or_an_unknown_override_is_refused() {
    let session = start().await;
    for (fields, expected) in [
        (r#""kind":"quorum""#, "value: expected"),
        (r#""kind":"stream","overridden":["max-age"]"#, "expected retention_ms"),
    ] {
        let file = texts(&OBJECTS.replace(r#""kind":"stream""#, fields));
        let errors = plan(&session, &file, None).await.unwrap().unwrap_err();
        assert!(format!("{errors:?}").contains(expected), "{errors:?}");
    }
}

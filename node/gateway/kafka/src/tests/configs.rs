//! Tests of the config APIs.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, alter_configs_request, incremental_alter_configs_request,
};
use kontiki_broker::testing::orders;
use kontiki_broker::topics::NewTopic;

use super::admin::{config, create, new_topic};
use super::basics::metadata_request;
use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

const TOPIC: i8 = 2;
const NODE: i8 = 4;

pub(super) async fn describe(
    client: &mut Client,
    version: i16,
    kind: i8,
    name: &str,
) -> Vec<DescribeConfigsResourceResult> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let request = if version >= 3 { request.with_include_documentation(true) } else { request };
    let result = client.call(version, &request).await.results.remove(0);
    assert_eq!((result.error_code, &result.error_message), (0, &None));
    result.configs
}

/// Returns the value, source and synonyms of a config.
fn value<'a>(
    configs: &'a [DescribeConfigsResourceResult],
    name: &str,
) -> (&'a str, i8, Vec<(&'a str, i8)>) {
    let one = configs.iter().find(|one| *one.name == *name);
    let one = one.unwrap_or_else(|| panic!("config {name} is missing"));
    let synonyms = one.synonyms.iter().map(|one| (one.name.as_str(), one.source)).collect();
    (one.value.as_deref().expect("the config has a value"), one.config_source, synonyms)
}

async fn set(client: &mut Client, version: i16, name: &str, operation: i8, value: &str) -> i16 {
    let config = incremental_alter_configs_request::AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation)
        .with_value(Some(text(value)));
    let resource = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("orders"))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let result = client.call(version, &request).await.responses.remove(0);
    assert_eq!(result.error_message.is_some(), result.error_code != 0);
    result.error_code
}

#[tokio::test]
async fn topic_configs_are_described_and_altered_in_every_version() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    for version in 1..=4 {
        let configs = describe(&mut client, version, TOPIC, "orders").await;
        for (name, expected) in [
            ("cleanup.policy", "delete"),
            ("delete.retention.ms", "86400000"),
            ("min.compaction.lag.ms", "0"),
            ("max.compaction.lag.ms", "9223372036854775807"),
            ("min.cleanable.dirty.ratio", "0.5"),
            ("retention.ms", "604800000"),
            ("min.insync.replicas", "1"),
            ("max.message.bytes", "1048588"),
            ("segment.bytes", "1073741824"),
            ("compression.type", "producer"),
            ("message.timestamp.type", "CreateTime"),
        ] {
            assert_eq!(value(&configs, name).0, expected, "{name}");
        }
        assert_eq!(value(&configs, "retention.bytes").2, [("log.retention.bytes", 5)]);
        for name in ["retention.ms", "flush.ms", "segment.jitter.ms", "remote.storage.enable"] {
            assert!(value(&configs, name).2.is_empty(), "{name}");
        }
        assert!(configs.iter().all(|one| !one.read_only && !one.is_sensitive));
        let typed = configs.iter().all(|one| one.config_type != 0 && one.documentation.is_some());
        assert_eq!(typed, version >= 3);

        let alter_version = version.min(2) - 1;
        assert_eq!(set(&mut client, alter_version, "retention.ms", 0, "9000").await, 0);
        assert_eq!(set(&mut client, alter_version, "retention.ms", 0, "soon").await, 40);
        assert_eq!(set(&mut client, alter_version, "cleanup.policy", 2, "archive").await, 40);
        assert_eq!(set(&mut client, alter_version, "segment.bytes", 0, "1000000").await, 0);
        let configs = describe(&mut client, version, TOPIC, "orders").await;
        let sources = vec![("retention.ms", 1)];
        assert_eq!(value(&configs, "retention.ms"), ("9000", 1, sources));

        // `AlterConfigs` resets the configs that it does not list.
        let config = alter_configs_request::AlterableConfig::default()
            .with_name(text("compression.type"))
            .with_value(Some(text("zstd")));
        let resource = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("orders"));
        let request = AlterConfigsRequest::default();
        let all = request.with_resources(vec![resource.clone().with_configs(vec![config])]);
        let validate_only = all.clone().with_validate_only(true);
        assert_eq!(client.call(version.min(2), &validate_only).await.responses[0].error_code, 0);
        let configs = describe(&mut client, version, TOPIC, "orders").await;
        assert_eq!(value(&configs, "compression.type").1, 5, "validate_only changes nothing");
        assert_eq!(client.call(version.min(2), &all).await.responses[0].error_code, 0);
        let configs = describe(&mut client, version, TOPIC, "orders").await;
        assert_eq!(value(&configs, "compression.type").0, "zstd");
        assert_eq!(value(&configs, "retention.ms").1, 5);
        assert_eq!(set(&mut client, alter_version, "compression.type", 1, "").await, 0);
        let nothing = all.with_resources(vec![resource.with_resource_name(text("nothing"))]);
        assert_eq!(client.call(0, &nothing).await.responses[0].error_code, 3);
    }
}

#[tokio::test]
async fn compacted_topics_are_created_altered_and_copied() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let configs = [
        ("cleanup.policy", "delete,compact"),
        ("delete.retention.ms", "100"),
        ("min.compaction.lag.ms", "1000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("message.timestamp.type", "CreateTime"),
        ("min.insync.replicas", "1"),
        ("segment.bytes", "52428800"),
        ("segment.ms", "100"),
    ];
    let configs = configs.map(|(name, value)| config(name, value)).to_vec();
    let created = create(&mut client, 7, vec![new_topic("orders").with_configs(configs)]).await;
    assert_eq!(created[0].error_code, 0, "{created:?}");
    assert_eq!(set(&mut client, 1, "max.compaction.lag.ms", 0, "999").await, 40);
    assert_eq!(set(&mut client, 1, "max.compaction.lag.ms", 0, "1000").await, 0);
    for (operation, item, code, policy) in [
        (2, "compact", 0, "delete,compact"),
        (3, "delete", 0, "compact"),
        (3, "compact", 0, ""),
        (1, "", 0, "delete"),
        (2, "compact", 0, "delete,compact"),
    ] {
        assert_eq!(set(&mut client, 1, "cleanup.policy", operation, item).await, code);
        let configs = describe(&mut client, 4, TOPIC, "orders").await;
        assert_eq!(value(&configs, "cleanup.policy").0, policy);
    }

    // Stream processors create a changelog topic with the described configs of its source.
    let source = describe(&mut client, 4, TOPIC, "orders").await;
    let all = source.iter().map(|one| config(&one.name, value(&source, &one.name).0)).collect();
    let created = create(&mut client, 7, vec![new_topic("copy").with_configs(all)]).await;
    assert_eq!(created[0].error_code, 0, "{created:?}");
    let copy = describe(&mut client, 4, TOPIC, "copy").await;
    for (name, expected) in [
        ("delete.retention.ms", "100"),
        ("min.compaction.lag.ms", "1000"),
        ("max.compaction.lag.ms", "1000"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ] {
        assert_eq!(value(&copy, name).0, expected, "{name}");
    }
}

#[tokio::test]
async fn accepted_configs_are_described_as_set_on_the_topic() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let given = [
        ("cleanup.policy", "delete,compact"),
        ("message.timestamp.after.max.ms", "-1"),
        ("min.cleanable.dirty.ratio", "0.10"),
        ("min.insync.replicas", "1"),
        ("retention.ms", "604800000"),
        ("segment.ms", "3600000"),
        ("unclean.leader.election.enable", "false"),
        ("kontiki.lookups", "false"),
    ];
    let configs = given.map(|(name, value)| config(name, value)).to_vec();
    let created = create(&mut client, 7, vec![new_topic("orders").with_configs(configs)]).await;
    let listed = created[0].configs.iter().flatten().filter(|one| one.config_source == 1);
    let listed = listed.map(|one| (one.name.as_str(), one.value.as_deref().unwrap()));
    assert_eq!(listed.collect::<Vec<_>>(), given);
    let configs = describe(&mut client, 4, TOPIC, "orders").await;
    for (name, expected) in given {
        let expected = if expected == "0.10" { "0.1" } else { expected };
        let (value, source, _) = value(&configs, name);
        assert_eq!((value, source), (expected, 1), "{name}");
    }

    assert_eq!(set(&mut client, 1, "segment.ms", 1, "").await, 0);
    assert_eq!(set(&mut client, 1, "flush.ms", 0, "7").await, 0);
    assert_eq!(set(&mut client, 1, "flush.ms", 0, &"0".repeat(200)).await, 40);
    let native = [("dirty_ratio_min".to_owned(), "0.2".to_owned())].into();
    node.session().alter_topic("orders", native, Vec::new(), false).await.unwrap();
    let configs = describe(&mut client, 4, TOPIC, "orders").await;
    assert_eq!(value(&configs, "segment.ms"), ("604800000", 5, Vec::new()));
    assert_eq!(value(&configs, "flush.ms").0, "7");
    assert_eq!(value(&configs, "min.cleanable.dirty.ratio").0, "0.2");

    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("orders"));
    let reset_all = AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(2, &reset_all).await.responses[0].error_code, 0);
    let configs = describe(&mut client, 4, TOPIC, "orders").await;
    assert!(configs.iter().all(|one| one.config_source == 5 || one.read_only), "{configs:?}");
}

#[tokio::test]
async fn topics_of_kafka_clients_spare_recent_records_also_after_a_reset() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    assert_eq!(client.call(12, &metadata_request("automatic")).await.topics[0].error_code, 0);
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("orders"));
    let reset_all = AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(2, &reset_all).await.responses[0].error_code, 0);
    for topic in ["orders", "automatic"] {
        let (settings, _) = node.session().topic_settings(topic).await.unwrap();
        let setting = settings.iter().find(|it| it.name == "compaction_spares_recent").unwrap();
        assert_eq!(setting.value, "true", "{topic}");
        let configs = describe(&mut client, 4, TOPIC, topic).await;
        assert!(configs.iter().all(|one| one.config_source == 5), "{configs:?}");
    }
}

#[tokio::test]
async fn broker_configs_from_the_configuration_file_are_read_only() {
    let node = TestNode::start(Options { partitions: 6, ..Options::default() }).await;
    let mut client = node.connect().await;
    let configs = describe(&mut client, 4, NODE, "1").await;
    for (name, expected, source) in [
        ("broker.id", "1", 4),
        ("broker.rack", "a", 4),
        ("num.partitions", "6", 4),
        ("auto.create.topics.enable", "true", 5),
        ("default.replication.factor", "1", 4),
        ("log.retention.ms", "604800000", 5),
        ("message.max.bytes", "1048588", 5),
        ("min.insync.replicas", "1", 5),
        ("offsets.retention.minutes", "10080", 5),
        ("delete.topic.enable", "true", 5),
        ("transaction.max.timeout.ms", "900000", 5),
        ("transaction.state.log.min.isr", "1", 4),
    ] {
        let (value, from, _) = value(&configs, name);
        assert_eq!((value, from), (expected, source), "{name}");
    }
    assert!(configs.iter().all(|one| one.read_only || one.config_source == 5));
    assert!(configs.iter().any(|one| one.read_only && *one.name == *"log.retention.ms"));
    assert!(describe(&mut client, 4, NODE, "").await.is_empty());
    for (value, code) in [("6", 0), ("7", 40)] {
        let config = incremental_alter_configs_request::AlterableConfig::default()
            .with_name(text("num.partitions"))
            .with_value(Some(text(value)));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(NODE)
            .with_resource_name(text("1"))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(client.call(1, &request).await.responses[0].error_code, code);
    }
    create(&mut client, 7, vec![new_topic("orders")]).await;
    let all = client.call(1, &ListConfigResourcesRequest::default()).await.config_resources;
    let all: Vec<_> = all.iter().map(|one| (one.resource_type, &*one.resource_name)).collect();
    assert_eq!(all, [(TOPIC, "orders"), (NODE, "1")]);
    assert!(
        client.call(0, &ListConfigResourcesRequest::default()).await.config_resources.is_empty()
    );
}

#[tokio::test]
async fn a_native_topic_is_reset_to_no_retention_and_a_copy_gets_that() {
    let node = TestNode::start(Options::default()).await;
    let (topic, settings) = ("orders".to_owned(), [].into());
    let (validate_only, if_not_exists, queue) = (false, false, None);
    let native = NewTopic { topic, partitions: 1, settings, validate_only, if_not_exists, queue };
    node.session().create_topic(native).await.unwrap();
    let mut client = node.connect().await;
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("orders"));
    let reset_all = AlterConfigsRequest::default().with_resources(vec![resource]);
    for is_incremental in [false, true] {
        assert_eq!(set(&mut client, 1, "log.retention.ms", 1, "").await, 0);
        assert_eq!(set(&mut client, 1, "retention.ms", 0, "9000").await, 0);
        let code = if is_incremental {
            set(&mut client, 1, "retention.ms", 1, "").await
        } else {
            client.call(2, &reset_all).await.responses[0].error_code
        };
        assert_eq!(code, 0);
        let configs = describe(&mut client, 4, TOPIC, "orders").await;
        let copied = configs.iter().filter(|one| one.config_source == 1);
        let copied: Vec<_> = copied.map(|one| (one.name.as_str(), one.value.as_deref())).collect();
        assert_eq!(copied, [("retention.ms", Some("-1"))]);
    }
}

#[tokio::test]
async fn the_role_of_an_event_store_is_not_reset_or_copied() {
    let node = TestNode::start(Options { partitions: 3, ..Options::default() }).await;
    node.session().create_event_store("").await.unwrap();
    let mut client = node.connect().await;
    let found = client.call(12, &metadata_request("_events")).await.topics.remove(0);
    assert_eq!((found.error_code, found.partitions.len()), (0, 1));
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("_events"));
    let reset_all = AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(2, &reset_all).await.responses[0].error_code, 0);

    let configs = describe(&mut client, 4, TOPIC, "_events").await;
    assert_eq!(value(&configs, "kontiki.event_store").0, "true");
    assert!(configs.iter().all(|one| *one.name != *"kontiki.lookups"));
    let copied = configs.iter().filter(|one| one.config_source == 1 && !one.read_only);
    let copied: Vec<_> = copied.map(|one| (one.name.as_str(), one.value.as_deref())).collect();
    assert_eq!(copied, [("retention.ms", Some("-1"))]);
}

#[tokio::test]
async fn a_schema_subject_changes_only_if_a_request_names_it() {
    const NAME: &str = "kontiki.schema_subject";
    let node = TestNode::start(Options::default()).await;
    orders::register(&node.session()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    assert_eq!(set(&mut client, 1, NAME, 0, "missing").await, 40);
    assert_eq!(set(&mut client, 1, NAME, 0, orders::SUBJECT).await, 0);
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("orders"));
    let reset_all = AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(2, &reset_all).await.responses[0].error_code, 0);
    assert_eq!(value(&describe(&mut client, 4, TOPIC, "orders").await, NAME).0, orders::SUBJECT);

    assert_eq!(set(&mut client, 1, NAME, 1, "").await, 0);
    assert!(describe(&mut client, 4, TOPIC, "orders").await.iter().all(|one| *one.name != *NAME));
}

#[tokio::test]
async fn configs_of_kafka_4_4_are_accepted_by_all_three_calls() {
    const THROTTLED: &str = "leader.replication.throttled.replicas";
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let replicas = |count| (0..count).map(|it| format!("{it}:1")).collect::<Vec<_>>().join(",");
    let long_list = replicas(300);
    let given = [
        ("cleanup.policy", ""),
        ("errors.deadletterqueue.group.enable", "true"),
        ("follower.replication.throttled.replicas", "*"),
        ("internal.segment.bytes", "100"),
        (THROTTLED, &long_list),
        ("max.decompressed.message.bytes", "2147483639"),
        ("max.message.bytes", "2147483647"),
        ("min.cleanable.dirty.ratio", "0.25"),
        ("remote.copy.lag.bytes", "1"),
        ("remote.copy.lag.ms", "-1"),
        ("retention.bytes", "-2"),
        ("retention.ms", "9223372036854775807"),
        ("unclean.leader.election.enable", "true"),
    ];
    let configs = given.map(|(name, value)| config(name, value)).to_vec();
    let created = new_topic("created").with_configs(configs);
    create(&mut client, 7, vec![created, new_topic("orders"), new_topic("altered")]).await;
    let mut resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("altered"));
    for (name, value) in given {
        assert_eq!(set(&mut client, 1, name, 0, value).await, 0, "{name}");
        let config = alter_configs_request::AlterableConfig::default().with_name(text(name));
        resource.configs.push(config.with_value(Some(text(value))));
    }
    client.call(2, &AlterConfigsRequest::default().with_resources(vec![resource])).await;
    for topic in ["created", "orders", "altered"] {
        let configs = describe(&mut client, 4, TOPIC, topic).await;
        assert_eq!(given.map(|(name, _)| (name, value(&configs, name).0)), given, "{topic}");
    }
    let too_long = replicas(2_000);
    for (operation, items, list) in
        [(0, &*too_long, ""), (2, "0:1", "0:1"), (2, "0:1,0:2", "0:1,0:2"), (3, "0:1", "0:2")]
    {
        assert_eq!(set(&mut client, 1, THROTTLED, operation, items).await, 0);
        assert_eq!(value(&describe(&mut client, 4, TOPIC, "orders").await, THROTTLED).0, list);
    }
}

#[tokio::test]
async fn an_empty_list_of_names_selects_all_configs() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(NODE)
        .with_resource_name(text("1"))
        .with_configuration_keys(Some(Vec::new()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let count = client.call(4, &request).await.results[0].configs.len();
    assert_eq!(count, describe(&mut client, 4, NODE, "1").await.len());
}

#[tokio::test]
async fn values_are_described_as_kafka_prints_their_types() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    create(&mut client, 7, vec![new_topic("orders")]).await;
    for (name, given, expected) in [
        ("min.cleanable.dirty.ratio", "0", "0.0"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "0.250d", "0.25"),
        ("min.cleanable.dirty.ratio", "0.0001", "1.0E-4"),
        ("retention.ms", "+9223372036854775807", "9223372036854775807"),
        ("flush.ms", "007", "7"),
        ("preallocate", "TRUE", "true"),
        ("cleanup.policy", "delete , compact,delete", "delete,compact"),
    ] {
        assert_eq!(set(&mut client, 1, name, 0, given).await, 0, "{name}={given}");
        let configs = describe(&mut client, 4, TOPIC, "orders").await;
        let one = configs.iter().find(|one| *one.name == *name).expect("the config is described");
        assert_eq!(one.value.as_deref(), Some(expected));
        assert_eq!(one.synonyms[0].value, one.value);
    }
}

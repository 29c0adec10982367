//! The default retention of topics, and the report of topics without one.

use std::collections::BTreeMap;

use kontiki_state::catalog::FeatureRange;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::Device;

use super::cluster::three_nodes;
use super::node::{node_of_release, record};
use super::routes::ann;
use crate::cluster::ProblemKind;
use crate::testing::{Disk, eventually};
use crate::topics::NewTopic;
use crate::topics::settings::KafkaConfigs;
use crate::{FeatureLevel, Options, Session};

fn retention(value: &str) -> BTreeMap<String, String> {
    [("retention_ms".to_owned(), value.to_owned())].into()
}

fn topic(name: &str, settings: BTreeMap<String, String>) -> NewTopic {
    let (topic, validate_only, if_not_exists) = (name.to_owned(), false, false);
    NewTopic { topic, partitions: 1, settings, validate_only, if_not_exists, queue: None }
}

#[tokio::test(start_paused = true)]
async fn a_reset_returns_to_the_default_that_the_topic_was_created_with() {
    for newest in [FeatureLevel::FLOOR, FeatureLevel::NEWEST] {
        let features = FeatureRange { oldest: FeatureLevel::OLDEST, newest };
        let node = node_of_release(features, Disk::new(), Options::default()).await;
        eventually("the node is ready", async || node.broker.is_ready().is_ok()).await;
        let (session, configs) = (&node.session, KafkaConfigs::new());
        session.create_topic(topic("native", [].into())).await.unwrap();
        session.create_topic(topic("limited", retention("1d"))).await.unwrap();
        session.create_topic_with_configs(topic("kafka", [].into()), configs).await.unwrap();
        session.auto_create_topic(topic("automatic", [].into())).await.unwrap();
        node.create("earlier", 1, Overrides::default()).await;
        let (day, week) = (86_400_000, 604_800_000);
        for (name, first, default) in [
            ("native", -1, -1),
            ("limited", day, -1),
            ("kafka", week, week),
            ("automatic", week, week),
            ("earlier", week, week),
        ] {
            let stored = || node.state(name, 0).unwrap().settings.retention_ms;
            let reset = || vec!["retention_ms".to_owned()];
            assert_eq!(stored(), first, "{name}");
            session.alter_topic(name, retention("1s"), reset(), false).await.unwrap();
            assert_eq!(stored(), 1_000, "{name}");
            session.alter_topic(name, [].into(), reset(), false).await.unwrap();
            assert_eq!(stored(), default, "{name}");
            let (settings, _) = session.topic_settings(name).await.unwrap();
            assert_eq!(settings[0].default, default.to_string(), "{name}");
        }
    }
}

#[tokio::test]
async fn low_disk_space_names_the_largest_visible_topics_without_retention() {
    let cluster = three_nodes(Options::default()).await;
    let node = &cluster.nodes[&1];
    for (name, settings, bytes) in [
        ("a-small", [].into(), 10),
        ("large", [].into(), 1_000),
        ("limited", retention("1d"), 2_000),
    ] {
        node.session.create_topic(topic(name, settings)).await.unwrap();
        node.produce(name, 0, vec![record(&vec![7; bytes])]).await.unwrap();
    }
    let ann = ann(node, &["allow describe cluster *", "allow describe topic a-small"]).await;
    cluster.nodes[&2].disk.faults().set_full(Device::Payloads, true);
    let names = async |session: &Session, expected: &str| {
        let problems = session.describe_cluster().await.unwrap().problems;
        let expected = format!("without retention are {expected}:");
        problems.iter().any(|it| it.kind == ProblemKind::LowDisk && it.advice.contains(&expected))
    };
    let both = "large (1 MiB), a-small (1 MiB)";
    eventually("both topics are named", async || names(&node.session, both).await).await;
    eventually("ann sees only hers", async || names(&ann, "a-small (1 MiB)").await).await;
    assert!(!format!("{:?}", node.broker.overview().problems).contains("a-small"));
}

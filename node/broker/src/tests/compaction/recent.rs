//! The recent records of topics that Kafka clients have created.

use super::*;

/// Starts a node whose topic `t` was created through Kafka's protocol, and then set to compact.
async fn kafka_node(settings: &[(&str, &str)], configs: &[(&str, &str)]) -> TestNode {
    let node = node(&[]).await;
    node.session.delete_topic("t").await.unwrap();
    let create = NewTopic {
        topic: "t".to_owned(),
        partitions: 1,
        settings: setting_map(settings),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    let configs = setting_map(configs).into_iter().map(|(name, value)| (name, Some(value)));
    node.session.create_topic_with_configs(create, configs.collect()).await.unwrap();
    node.wait_live("t", 0).await;
    set_policy(&node, "compact").await;
    node
}

#[tokio::test(start_paused = true)]
async fn recent_records_stay_by_default_until_the_setting_is_switched_off() {
    let node = kafka_node(&[], &[]).await;
    write(&node, &["a=1 a=2", "a=3"]).await;
    pass_seconds(30).await;
    assert_eq!(log(&node).await, "0:a=1 1:a=2 2:a=3");
    assert_eq!(node.metric("broker_compaction_sweeps_total"), 0);
    let set = setting_map(&[("compaction_spares_recent", "false")]);
    node.session.alter_topic("t", set, Vec::new(), false).await.unwrap();
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "2:a=3");
}

#[tokio::test(start_paused = true)]
async fn a_record_within_segment_ms_supersedes_nothing() {
    let node = kafka_node(&[("dirty_ratio_min", "0.1")], &[("segment.ms", "30000")]).await;
    write(&node, &["a=1 a=2"]).await;
    pass_seconds(20).await;
    write(&node, &["a=3 a=4"]).await;
    assert_eq!(log(&node).await, "0:a=1 1:a=2 2:a=3 3:a=4");
    pass_seconds(20).await;
    assert_eq!(log(&node).await, "1:a=2 2:a=3 3:a=4");
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "3:a=4");
}

#[tokio::test(start_paused = true)]
async fn only_the_newest_segment_bytes_are_spared() {
    let node = kafka_node(&[("dirty_ratio_min", "0.1")], &[("segment.bytes", "2500")]).await;
    let batch = format!("a={}", "x".repeat(1_000));
    write(&node, &[batch.as_str(); 8]).await;
    pass_seconds(10).await;
    let offsets = records(&fetch_from(&node, 0).await).into_iter().map(|(offset, ..)| offset);
    assert_eq!(offsets.collect::<Vec<_>>(), [4, 5, 6, 7]);
}

#[tokio::test(start_paused = true)]
async fn the_maximum_lag_holds_without_a_sweep_for_each_batch() {
    let node = kafka_node(&[("compaction_lag_ms_max", "20000")], &[]).await;
    for second in 0..45 {
        write(&node, &[format!("a={second}").as_str()]).await;
        pass_seconds(1).await;
        let stored = log(&node).await.split(' ').count();
        let expected = if second < 18 { second + 1..=second + 1 } else { 9..=24 };
        assert!(expected.contains(&stored), "{stored} records after {second} s");
    }
    assert!(node.metric("broker_compaction_sweeps_total") <= 3);
}

#[tokio::test(start_paused = true)]
async fn segment_configs_do_not_affect_other_topics() {
    let node = node(&[]).await;
    let configs = [("segment.ms".to_owned(), Some("3600000".to_owned()))].into();
    let (set, reset) = (BTreeMap::new(), Vec::new());
    node.session.alter_topic_with_configs("t", set, reset, configs, false).await.unwrap();
    write(&node, &["a=1", "a=2"]).await;
    wait_clean(&node).await;
    assert_eq!(log(&node).await, "1:a=2");
}

#[tokio::test(start_paused = true)]
async fn only_a_tombstone_makes_a_sweep_due_within_the_erasure_deadline() {
    for delay in [("dirty_ratio_min", "0.9"), ("compaction_spares_recent", "true")] {
        let node = node_from(|config| config.raft.erasure_deadline_ms = 60_000, &[]).await;
        write(&node, &["a=1 b=1 c=1 d=1 e=1"]).await;
        wait_clean(&node).await;
        node.session.alter_topic("t", setting_map(&[delay]), Vec::new(), false).await.unwrap();
        pass_seconds(1).await;
        write(&node, &["b=2"]).await;
        pass_seconds(20).await;
        write(&node, &["a"]).await;
        pass_seconds(10).await;
        assert_eq!(log(&node).await, "0:a=1 1:b=1 2:c=1 3:d=1 4:e=1 5:b=2 6:a");
        pass_seconds(10).await;
        assert_eq!(log(&node).await, "2:c=1 3:d=1 4:e=1 5:b=2 6:a");
        assert_eq!(node.metric("broker_compaction_sweeps_total"), 2);
    }
}

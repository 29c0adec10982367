//! Tests of the delay of automatic topic creation.

use kontiki_storage::id::NodeId;

use super::*;
use crate::catalog::{FeatureLevel, InitCluster, Limits};

#[test]
fn delays_are_stored_renewed_and_bounded_in_time_and_number() {
    let mut shard = Shard::new();
    let init = InitCluster {
        cluster_id: "c".to_owned(),
        shard_count: 1,
        replication_factor: 1,
        feature_level: FeatureLevel::NEWEST,
        limits: Limits { topics_max: 2, ..Limits::default() },
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![NodeId(1)],
    };
    shard.apply(&Command::InitCluster(init)).unwrap();
    // Returns the minute in which each stored delay ends.
    let mut refuse = |minute: i64, name: &str| {
        shard.stamp.time_ms = minute * 60_000;
        shard.apply(&Command::DelayAutoCreation(name.to_owned())).unwrap();
        shard.reload();
        ["a", "b", "c"].map(|it| shard.catalog.auto_creation_delay_ms(it, 0).map(|ms| ms / 60_000))
    };
    assert_eq!(refuse(1, "a"), [Some(16), None, None]);
    assert_eq!(refuse(2, "b"), [Some(16), Some(17), None]);
    assert_eq!(refuse(3, "a"), [Some(18), Some(17), None]);
    assert_eq!(refuse(4, "c"), [Some(18), None, Some(19)]);
    assert_eq!(refuse(20, "b"), [None, Some(35), None]);
    assert_eq!(shard.catalog.auto_creation_delay_ms("b", 35 * 60_000), None);
}

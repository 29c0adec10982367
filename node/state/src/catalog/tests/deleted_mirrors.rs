//! Tests of the record of promoted mirrors that were deleted.

use kontiki_storage::id::NodeId;

use super::*;
use crate::catalog::{CreateTopic, FeatureLevel, InitCluster, Limits};
use crate::settings::{Cutover, MirrorOf, Overrides};

fn cluster(feature_level: FeatureLevel) -> Shard {
    let mut shard = Shard::new();
    let init = InitCluster {
        cluster_id: "c".to_owned(),
        shard_count: 1,
        replication_factor: 1,
        feature_level,
        limits: Limits::default(),
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![NodeId(1)],
    };
    shard.apply(&Command::InitCluster(init)).unwrap();
    shard
}

/// Creates and deletes a topic, and returns the concatenated names of the deleted mirrors.
fn delete(shard: &mut Shard, name: &str, mirror: Option<MirrorOf>) -> String {
    let create = CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        overrides: Overrides { mirror, ..Overrides::default() },
        request: None,
        validate_only: false,
        queue: None,
    };
    let topic = shard.catalog.next_topic();
    shard.stamp.time_ms += 1;
    shard.apply(&Command::CreateTopic(create)).unwrap();
    shard.apply(&Command::DeleteTopic { topic }).unwrap();
    shard.reload();
    shard.catalog.deleted_mirrors().map(|(name, _)| name.as_str()).collect()
}

#[test]
fn a_deletion_is_stored_until_a_new_mirror_or_the_limit() {
    let promoted = || {
        let cutover = Some(Box::new(Cutover { ends: vec![7; 40_000], link: 1 }));
        Some(MirrorOf { source: "kafka/1".to_owned(), is_promoted: true, cutover })
    };
    assert_eq!(delete(&mut cluster(FeatureLevel(9)), "a", promoted()), "");
    let shard = &mut cluster(FeatureLevel::CUTOVERS);
    assert_eq!(delete(shard, "b", promoted()), "b");
    assert_eq!(delete(shard, "a", promoted()), "ab");
    assert_eq!(delete(shard, "c", promoted()), "ac");
    assert_eq!(delete(shard, "a", None), "ac");
    assert_eq!(delete(shard, "a", Some(MirrorOf::default())), "c");
}

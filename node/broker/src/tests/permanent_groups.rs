//! The groups of native clients never expire, and their number is limited.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_state::catalog::FeatureRange;
use kontiki_state::group::Expected;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::Disk;

use super::groups::offset;
use super::node::{TestNode, eventually, node_of_release, node_with};
use crate::groups::coordinator::Committer;
use crate::groups::offsets::{CommitOrder, Offset};
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Error, FeatureLevel, Kind, Options, Routing};

/// The order of a commit that is alone on its connection.
struct OnlyCommit;

impl CommitOrder for OnlyCommit {
    fn start_next(&mut self) {}

    fn must_repeat(&mut self, has_failed: bool) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(has_failed))
    }
}

/// Commits offsets as the Kafka gateway does, so that they expire.
pub(super) async fn commit_as_kafka(node: &TestNode, group: &str, offsets: Vec<Offset>) {
    let (by, order) = (Committer::default(), Box::new(OnlyCommit));
    let results = Box::pin(node.session.commit_offsets_in_order(group, by, offsets, order)).await;
    assert!(results.unwrap().iter().all(Result::is_ok));
}

async fn commit(node: &TestNode, group: &str) -> Result<(), Error> {
    let (by, offsets) = (Committer::default(), vec![offset(0, 0)]);
    Box::pin(node.session.commit_offsets(group, by, offsets, Routing::Forward)).await?.remove(0)
}

async fn commit_in_unit(node: &TestNode, group: &str, expected: Expected) -> Result<(), Error> {
    let (group, by) = (group.to_owned(), Committer::default());
    let offsets = vec![(offset(0, 0), expected)];
    let unit = Unit { writes: vec![UnitWrite::Offsets { group, by, offsets }], ..Unit::default() };
    Box::pin(node.session.commit_unit(unit)).await.map(drop)
}

async fn reset(node: &TestNode, group: &str) -> Result<(), Error> {
    node.session.reset_offsets(group, vec![offset(0, 0)]).await?.remove(0)
}

fn short_retention() -> Options {
    let mut options = Options::default();
    options.groups.retention_ms = 1_000;
    options
}

/// Lets the short retention pass, and `expired` groups expire. Returns the remaining ones.
async fn outlive_retention(node: &TestNode, expired: u64) -> Vec<String> {
    node.time_ms.fetch_add(5_000, Ordering::SeqCst);
    eventually("groups expire", || node.metric("broker_groups_forgotten_total") >= expired).await;
    // Further scans must delete nothing more.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let groups = node.session.list_groups("", 1_000).await.unwrap().groups;
    groups.into_iter().map(|(name, _)| name).collect()
}

/// Returns `count` group names of one shard, in ascending order.
fn names_of_one_shard(node: &TestNode, count: usize) -> Vec<String> {
    let shard = |name: &str| node.broker.services.groups.shard_of(name).unwrap();
    let names = (0..100_000).map(|number| format!("g{number:05}"));
    names.filter(|name| shard(name) == shard("g")).take(count).collect()
}

#[tokio::test(start_paused = true)]
async fn only_the_groups_of_kafka_clients_expire() {
    let node = node_with(short_retention()).await;
    node.create("orders", 1, Overrides::default()).await;
    commit(&node, "member").await.unwrap();
    commit_in_unit(&node, "unit", Expected::Any).await.unwrap();
    for group in ["kafka", "reset"] {
        commit_as_kafka(&node, group, vec![offset(0, 0)]).await;
    }
    reset(&node, "reset").await.unwrap();
    reset(&node, "resumed").await.unwrap();
    commit_as_kafka(&node, "resumed", vec![offset(0, 0)]).await;
    assert_eq!(outlive_retention(&node, 2).await, ["member", "reset", "unit"]);
}

#[tokio::test(start_paused = true)]
async fn before_the_raise_only_a_checkpoint_is_permanent() {
    let features = FeatureRange { newest: FeatureLevel::FLOOR, ..FeatureRange::THIS_RELEASE };
    let node = Box::pin(node_of_release(features, Disk::new(), short_retention())).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    node.create("orders", 1, Overrides::default()).await;
    commit(&node, "member").await.unwrap();
    commit_in_unit(&node, "unit", Expected::Any).await.unwrap();
    commit_in_unit(&node, "projector", Expected::None).await.unwrap();
    assert_eq!(outlive_retention(&node, 2).await, ["projector"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_shard_refuses_new_permanent_groups_until_one_is_deleted() {
    let mut options = Options::default();
    options.groups.permanent_max = 1;
    let node = node_with(options).await;
    node.create("orders", 1, Overrides::default()).await;
    let names = names_of_one_shard(&node, 2);
    let (old, new) = (names[0].as_str(), names[1].as_str());
    commit(&node, old).await.unwrap();
    for result in [
        commit(&node, new).await,
        commit_in_unit(&node, new, Expected::Any).await,
        reset(&node, new).await,
    ] {
        let error = result.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::Conflict, Code::PERMANENT_GROUPS_LIMIT));
        assert!(error.detail.contains("permanent_max): delete unused groups"), "{error}");
    }
    commit(&node, old).await.unwrap();
    commit_as_kafka(&node, new, vec![offset(0, 0)]).await;
    node.session.delete_group(old, Routing::Forward).await.unwrap();
    commit(&node, new).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_sweep_reaches_a_group_behind_several_pages_of_permanent_ones() {
    let node = node_with(short_retention()).await;
    node.create("orders", 1, Overrides::default()).await;
    let mut names = names_of_one_shard(&node, 202);
    commit_as_kafka(&node, &names.pop().unwrap(), vec![offset(0, 0)]).await;
    for name in &names {
        commit(&node, name).await.unwrap();
    }
    assert_eq!(outlive_retention(&node, 1).await, names);
}

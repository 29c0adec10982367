//! Raising the feature level, and requests that need a level.

use kontiki_state::catalog::FeatureRange;
use kontiki_storage::memory::{CrashRetention, Disk};

use super::consumer_failover::retry_until;
use super::node::{eventually, node_of_release, node_on, unjoined_node};
use crate::{Code, Error, FeatureLevel, Kind, Options};

#[tokio::test(start_paused = true)]
async fn the_level_is_raised_only_after_an_upgrade_and_never_lowered() {
    let (floor, newest) = (FeatureLevel::FLOOR, FeatureLevel::NEWEST);
    let features = FeatureRange { newest: floor, ..FeatureRange::THIS_RELEASE };
    let old = Box::pin(node_of_release(features, Disk::new(), Options::default())).await;
    eventually("the node is ready", || old.broker.is_ready().is_ok()).await;
    let error = old.session.raise_feature_level(None).await.expect_err("an old node");
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code(207)));
    let supported = format!("node 1 supports feature levels 1 to {floor}");
    assert!(error.detail.starts_with(&supported), "{error}");

    old.disk.faults().crash(CrashRetention::SYNCED);
    let node = Box::pin(node_on(old.disk.clone(), Options::default())).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    assert_eq!(node.session.feature_level(), floor);
    let raise = async || node.session.raise_feature_level(None).await;
    assert_eq!(retry_until(raise, Result::is_ok).await, Ok(newest.0));
    let lowered = node.session.raise_feature_level(Some(floor.0)).await;
    assert_eq!(lowered.expect_err("the level cannot be lowered").code, Code(208));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_catalog_does_not_report_a_low_feature_level() {
    let node = unjoined_node().await;
    let required = node.broker.node().require_level(FeatureLevel::NEWEST, "a feature");
    assert_eq!(required, Err(Error::not_ready()));
}

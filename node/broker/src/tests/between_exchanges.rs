//! Filters on exchange-to-exchange bindings.

use kontiki_state::catalog::{FeatureLevel, FeatureRange};
use kontiki_storage::memory::{CrashRetention, Disk};

use super::exchanges::{bind, bodies, bound, copies, exchange, publication, publish, queue};
use super::node::{TestNode, eventually, node, node_of_release, node_on};
use crate::exchanges::{
    BindingSpec, BindingTarget, ExchangeKind, FilterText, Language, Publication,
};
use crate::{Code, Error, Kind, Options};

fn filtered(source: &str, destination: &str, key: &str, text: &str) -> BindingSpec {
    let filter = Some(FilterText { language: Language::Cel, text: text.to_owned() });
    BindingSpec {
        to: BindingTarget::Exchange(destination.to_owned()),
        filter,
        ..bound(source, "", key)
    }
}

async fn bind_exchanges(node: &TestNode, source: &str, destination: &str, key: &str, text: &str) {
    let bound = filtered(source, destination, key, text);
    assert!(node.session.bind(bound).await.expect("bind succeeds"));
}

#[tokio::test(start_paused = true)]
async fn a_filter_between_exchanges_drops_messages_that_do_not_match() {
    let node = node().await;
    for name in ["all", "big", "huge"] {
        queue(&node, name, &[]).await;
        exchange(&node, name, ExchangeKind::Topic).await;
        bind(&node, name, name, "#").await;
    }
    bind_exchanges(&node, "all", "big", "n.#", "body.n > 10").await;
    bind_exchanges(&node, "big", "huge", "#.deep", "body.n > 100").await;
    let sent = [("n.1", 5), ("n.2", 50), ("n.3", 500), ("n.deep", 501), ("m.deep", 502)];
    let sent = sent.map(|(key, n)| publication(key, &format!("{{\"n\":{n}}}")));
    assert_eq!(copies(&publish(&node, "all", sent.to_vec()).await), [1, 2, 2, 3, 1]);
    // A binding matches if any routing key does, here the `cc` key. All keys are then passed on to
    // the next exchange.
    let sent = Publication { cc: vec!["n.x".to_owned()], ..publication("x.deep", "{\"n\":503}") };
    assert_eq!(copies(&publish(&node, "all", vec![sent]).await), [3]);
    let deep = ["{\"n\":501}", "{\"n\":503}"];
    assert_eq!(bodies(&node, "huge").await, deep);

    // A filter whose evaluation fails counts as not matching, and does not affect other bindings.
    let before = node.metric("broker_binding_filter_errors_total");
    let sent = vec![publication("n.1", "text"), publication("n.1", "{\"n\": 11}")];
    assert_eq!(copies(&publish(&node, "all", sent).await), [1, 2]);
    assert_eq!(node.metric("broker_binding_filter_errors_total") - before, 1);

    let other = node.session.bind(filtered("all", "big", "n.#", "body.n > 11")).await;
    assert_eq!(other.expect_err("the filter differs").code, Code(266));
    let invalid = node.session.bind(filtered("all", "huge", "#", "body.n >")).await;
    assert!(invalid.expect_err("invalid filter").detail.contains("line 1, column"));
    // Deleting the middle exchange also deletes its incoming and outgoing bindings.
    assert_eq!(node.session.delete_exchange("big", false).await, Ok(3));
    let sent = vec![publication("n.deep", "{\"n\": 501}")];
    assert_eq!(copies(&publish(&node, "all", sent).await), [1]);
}

/// Tries to create an exchange-to-exchange binding with a filter.
async fn try_bind(node: &TestNode) -> Result<bool, Error> {
    node.session.bind(filtered("a", "b", "", "true")).await
}

#[tokio::test(start_paused = true)]
async fn filters_between_exchanges_require_feature_level_2() {
    let (oldest, newest) = (FeatureLevel(1), FeatureLevel(1));
    let old = FeatureRange { oldest, newest };
    let old = node_of_release(old, Disk::new(), Options::default()).await;
    eventually("the node is ready", || old.broker.is_ready().is_ok()).await;
    for name in ["a", "b"] {
        exchange(&old, name, ExchangeKind::Fanout).await;
    }
    let error = try_bind(&old).await.expect_err("at level 1");
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code(3)));
    assert!(error.detail.contains("feature level is 1, expected at least 2 "), "{error}");
    let error = old.session.raise_feature_level(None).await.expect_err("an old node");
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code(207)));
    assert!(error.detail.starts_with("node 1 supports feature levels 1 to 1"), "{error}");

    // Restart the node with the new release. The binding is still rejected until the cluster's
    // feature level is raised.
    old.disk.faults().crash(CrashRetention::SYNCED);
    let node = node_on(old.disk.clone(), Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    assert_eq!(try_bind(&node).await.expect_err("still at level 1").code, Code(3));
    let mut tries = 0;
    while node.session.raise_feature_level(None).await != Ok(FeatureLevel::NEWEST.0) {
        tries += 1;
        assert!(tries < 1_000, "the level is not raised");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert_eq!(try_bind(&node).await, Ok(true));
    let lowered = node.session.raise_feature_level(Some(1)).await;
    assert_eq!(lowered.expect_err("the level cannot be lowered").code, Code(208));
}

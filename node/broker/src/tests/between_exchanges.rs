//! Filters on exchange-to-exchange bindings.

use super::exchanges::{bind, bodies, bound, copies, exchange, publication, publish, queue};
use super::node::{TestNode, node};
use crate::Code;
use crate::exchanges::{
    BindingSpec, BindingTarget, ExchangeKind, FilterText, Language, Publication,
};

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

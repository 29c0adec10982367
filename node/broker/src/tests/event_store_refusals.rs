//! An event store refuses every write that is not an append of events.

use std::collections::BTreeMap;

use kontiki_records::Compression;
use kontiki_state::settings::Overrides;

use super::exchanges::{bound, exchange, publication, publish};
use super::node::{TestNode, node, record};
use super::routes::create;
use crate::exchanges::{BindingSpec, BindingTarget, ExchangeKind};
use crate::produce::{Data, RecordSet};
use crate::records::DeleteTarget;
use crate::topics::NewTopic;
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Error, Kind, Parameter, ParameterKey};

const DEFAULT_EXCHANGE: &str = "vhost:/:";

async fn node_with_store() -> TestNode {
    let node = node().await;
    node.create("store", 1, Overrides { event_store: Some(true), ..Overrides::default() }).await;
    node
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, remedy: &str) {
    let error = result.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code(112)), "{error}");
    assert!(error.detail.contains(remedy), "{error}");
}

#[tokio::test(start_paused = true)]
async fn records_cannot_be_produced_or_deleted_and_partitions_cannot_be_added() {
    let node = node_with_store().await;
    let (session, store) = (&node.session, || "store".to_owned());
    assert_refused(node.produce("store", 0, vec![record(b"x")]).await, "append them");

    let records = vec![record(b"x")];
    let data = Data::Records(RecordSet { records, compression: Compression::None, producer: None });
    let writes = vec![UnitWrite::Produce { topic: store(), partition: 0, data }];
    assert_refused(session.commit_unit(Unit { writes, ..Unit::default() }).await, "append them");

    let producer = session.init_transactions("tx", None, 10_000).await.unwrap();
    let added = session.add_partitions_to_transaction("tx", producer, vec![(store(), 0)]).await;
    assert_refused(added.unwrap().remove(0).map_or(Ok(()), Err), "append them");

    let target = DeleteTarget { topic: store(), partition: 0, before: None };
    assert_refused(session.delete_records(vec![target]).await.unwrap().remove(0), "delete streams");
    assert_refused(session.add_partitions("store", 2, false).await, "several event stores");
}

#[tokio::test(start_paused = true)]
async fn messages_cannot_be_routed_to_a_store() {
    let node = node_with_store().await;
    exchange(&node, "all", ExchangeKind::Fanout).await;
    let to = BindingTarget::Topic("store".to_owned());
    let binding = BindingSpec { to, ..bound("all", "store", "") };
    assert_refused(node.session.bind(binding).await, "route them");

    let by_key = [("dead_letter_exchange", DEFAULT_EXCHANGE), ("dead_letter_routing_key", "store")];
    for settings in [&[("dead_letter", "store")][..], &by_key[..]] {
        assert_refused(node.session.create_queue(create("q", settings)).await, "route them");
    }

    // An AMQP client can declare a store as a stream, in order to read it.
    let stream = Parameter { key: ParameterKey::of_stream("store"), value: "{}".to_owned() };
    node.session.set_parameter(stream).await.unwrap();
    let mut results = publish(&node, DEFAULT_EXCHANGE, vec![publication("store", "x")]).await;
    assert_refused(results.remove(0), "append them");
    assert_eq!(node.state("store", 0).unwrap().log_end_offset.0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_store_with_the_prefix_of_the_default_virtual_host_is_no_dead_letter_target() {
    let node = node().await;
    let overrides = Overrides { event_store: Some(true), ..Overrides::default() };
    node.create("vhost:/:a store", 1, overrides).await;
    let settings =
        [("dead_letter_exchange", DEFAULT_EXCHANGE), ("dead_letter_routing_key", "a store")];
    assert_refused(node.session.create_queue(create("q", &settings)).await, "route them");
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_topic_may_have_the_name_of_the_default_store() {
    let node = node().await;
    let plain = NewTopic {
        topic: "_events".to_owned(),
        partitions: 1,
        settings: BTreeMap::new(),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    node.session.create_topic(plain).await.unwrap();
    let error = node.session.describe_stream("", "s").await.unwrap_err();
    assert_eq!(error.code, Code::NOT_AN_EVENT_STORE);
    assert!(error.detail.contains("delete it and run `kontiki event create-store`"), "{error}");
}

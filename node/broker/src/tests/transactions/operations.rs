//! Transactions as operators see them: the audit log and metrics.

use std::sync::Arc;

use kontiki_state::group::Expected;
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::Disk;

use super::pipeline::{Layout, Pipeline, keyed, keyless, pass_seconds, send};
use super::producer::Producer;
use crate::testing::{self, AuditFile};
use crate::tests::node::{BEGIN_MS, TestNode};
use crate::tests::routes::{ann, rule};
use crate::transactions::Decision::{Abort, Commit};
use crate::transactions::TransactionId;
use crate::{BrokerConfig, Kind};

/// Starts a pipeline on a node that requires authentication and writes an audit file.
pub(super) async fn audited() -> (Pipeline, AuditFile) {
    let (disk, mut file) = (Disk::new(), AuditFile::default());
    let config = BrokerConfig { access: file.options(), ..testing::start(&disk, BEGIN_MS) };
    let node =
        TestNode::new(Box::pin(testing::TestNode::start(config)).await, disk, Arc::default());
    let pipeline = Box::pin(Pipeline::on(node, Layout::TwoShards)).await;
    file.take(&pipeline.node.broker);
    (pipeline, file)
}

#[tokio::test(start_paused = true)]
async fn decisions_by_id_are_audited_and_ordinary_commits_are_not() {
    let (pipeline, mut file) = audited().await;
    let session = &pipeline.node.session;
    session.commit_unit(pipeline.unit(&pipeline.lease().await)).await.unwrap();
    let mut producer = Producer::start(&pipeline, "app", 60_000).await;
    producer.process("kept").await;
    producer.end(Commit).await.unwrap();
    let id = session.prepare_unit(keyed("order-1")).await.unwrap().id;
    session.decide_transaction(id, Commit).await.unwrap();
    session.decide_transaction(id, Abort).await.unwrap_err();
    let unknown = TransactionId::new(ShardId(1), [9; 12]);
    session.decide_transaction(unknown, Abort).await.unwrap_err();
    let expected = [
        format!("{id} ok: decision=Commit name=\"order-1\""),
        format!("{id} conflict: decision=Abort name=\"order-1\""),
        format!("{unknown} not_found: decision=Abort"),
    ];
    let expected = expected.map(|it| format!("anonymous grpc decide_transaction transaction {it}"));
    assert_eq!(file.take(&pipeline.node.broker), expected);
}

#[tokio::test(start_paused = true)]
async fn a_denial_is_audited_with_the_resource_that_was_denied() {
    let (pipeline, mut file) = audited().await;
    let node = &pipeline.node;
    let id = node.session.prepare_unit(keyed("secret")).await.unwrap().id;
    let ann = ann(node, &[]).await;
    ann.commit_unit(keyed("key")).await.unwrap_err();
    ann.commit_unit(keyless(vec![send("ledger", b"x")])).await.unwrap_err();
    ann.authorize_transactional_id("app").unwrap_err();
    ann.describe_transaction(id).await.unwrap_err();
    let error = ann.decide_transaction(id, Abort).await.unwrap_err();
    let decision = format!("{id} denied: {error}; decision=Abort name=\"secret\"");
    let expected = [
        "commit_unit transaction key denied: ".to_owned(),
        "send queue ledger denied: ".to_owned(),
        "produce transaction app denied: ".to_owned(),
        "describe_transaction transaction secret denied: ".to_owned(),
        format!("decide_transaction transaction {decision}"),
    ];
    assert_eq!(file.take(&node.broker), expected.map(|entry| format!("ann grpc {entry}")));
}

#[tokio::test(start_paused = true)]
async fn requests_and_outcomes_are_counted() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
    for _ in 0..2 {
        node.session.commit_unit(unit.clone()).await.unwrap();
    }
    node.session.commit_unit(keyless(vec![pipeline.offsets(Expected::None)])).await.unwrap_err();
    let mut producer = Producer::start(&pipeline, "app", 2_000).await;
    for decision in [Some(Commit), Some(Abort), None] {
        producer.write("x").await;
        if let Some(decision) = decision {
            producer.end(decision).await.unwrap();
        }
    }
    pipeline.wait_until_complete().await;
    for (kind, expected) in [("unit", [1, 1, 0, 1]), ("kafka", [1, 1, 1, 0])] {
        let counts = ["committed", "aborted", "timed_out", "duplicate"].map(|outcome| {
            node.metric(&format!("broker_transactions_total{{kind={kind:?},outcome={outcome:?}}}"))
        });
        assert_eq!(counts, expected, "{kind}");
    }
    for (verb, outcome, expected) in [
        ("commit_unit", "ok", Some(2)),
        ("commit_unit", "conflict", Some(1)),
        ("settle", "ok", Some(0)),
        ("init_transactions", "ok", Some(1)),
        ("add_to_transaction", "ok", Some(3)),
        ("end_transaction", "ok", Some(2)),
    ] {
        let labels = format!("protocol=\"grpc\",verb={verb:?},outcome={outcome:?}");
        let count = node.try_metric(&format!("broker_requests_total{{{labels}}}"));
        assert_eq!(count, expected, "{labels}");
    }
}

#[tokio::test(start_paused = true)]
async fn gauges_show_unfinished_transactions_and_the_age_of_the_oldest() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
    let gauge = |name: &str| node.metric(&format!("broker_{name}"));
    let counts = ["transactions_open", "transactions_prepared", "transaction_keys"];
    let id = node.session.prepare_unit(unit).await.unwrap().id;
    let mut producer = Producer::start(&pipeline, "app", 60_000).await;
    producer.write("open").await;
    pass_seconds(10).await;
    assert_eq!((counts.map(gauge), gauge("transactional_ids")), ([1, 1, 1], 1));
    assert!(gauge("transaction_oldest_seconds") >= 7 && gauge("transaction_staged_bytes") > 0);

    node.session.decide_transaction(id, Abort).await.unwrap();
    producer.end(Commit).await.unwrap();
    pass_seconds(3).await;
    assert_eq!(counts.map(gauge), [0, 0, 0]);
    assert_eq!(["transaction_oldest_seconds", "transaction_staged_bytes"].map(gauge), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_rule_for_transactions_is_restored_from_a_backup() {
    let mut pipeline = Pipeline::start(Layout::OneShard).await;
    pipeline.node.session.add_rule(rule("allow write transaction app-*")).await.unwrap();
    pipeline.restore().await;
    let ann = ann(&pipeline.node, &[]).await;
    assert_eq!(ann.authorize_transactional_id("app-1"), Ok(()));
    assert_eq!(ann.authorize_transactional_id("other").unwrap_err().kind, Kind::Denied);
}

//! Idempotency keys: duplicates, fingerprints, expiry and the limit on their number.

use std::time::Duration;

use kontiki_storage::id::ShardId;

use super::pipeline::{
    ALL, LAYOUTS, Layout, NONE, Pipeline, RESULT, keyed, name_in, pass_seconds, send,
};
use crate::testing::eventually;
use crate::tests::exchanges::{bodies, publication};
use crate::tests::node::node;
use crate::transactions::Decision;
use crate::transactions::unit::{IdempotencyKey, Unit, UnitOutcome, UnitWrite};
use crate::{Code, Kind, Options};

fn with_key(mut unit: Unit, change: impl FnOnce(&mut IdempotencyKey)) -> Unit {
    change(unit.key.as_mut().unwrap());
    unit
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_the_stored_result_before_any_other_refusal() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
        let id = session.commit_unit(unit.clone()).await.unwrap().id;
        let duplicate = Ok(UnitOutcome { id, duplicate: Some(RESULT), writes: Vec::new() });
        // The lease has ended and the offset has changed.
        let mut retries = vec![unit.writes; 3];
        // Neither payloads nor inputs make a unit other work.
        retries[1].push(send(&pipeline.output, b"later"));
        retries[2].retain(|it| matches!(it, UnitWrite::Send { .. } | UnitWrite::Produce { .. }));
        for writes in retries {
            let repeat = Unit { writes, ..keyed(&pipeline.key) };
            let repeat = with_key(repeat, |key| key.result = "another result".into());
            assert_eq!(session.commit_unit(repeat.clone()).await, duplicate, "{layout:?}");
            assert_eq!(session.prepare_unit(repeat).await, duplicate, "{layout:?}");
        }
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, ALL);
        let key = session.describe_key(&pipeline.key).await.unwrap().unwrap();
        assert_eq!((key.id, key.result), (id, RESULT));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_with_another_fingerprint_is_an_error() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
        let with = |fingerprint: &'static str| {
            with_key(unit.clone(), |key| key.fingerprint = fingerprint.into())
        };
        session.commit_unit(with("first")).await.unwrap();
        for other in ["second", ""] {
            let error = session.commit_unit(with(other)).await.unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::Conflict, Code::FINGERPRINT_MISMATCH));
        }
        assert_eq!(session.commit_unit(with("first")).await.unwrap().duplicate, Some(RESULT));
        assert_eq!(pipeline.effects().await, ALL);
    }
}

#[tokio::test(start_paused = true)]
async fn a_unit_with_other_destinations_is_refused_instead_of_dropped() {
    let node = node().await;
    for queue in ["billing", "shipping"] {
        node.create_queue(queue, &[]).await;
    }
    let publish = |queue: &str, body: &[u8]| {
        let messages = vec![publication(queue, std::str::from_utf8(body).unwrap())];
        UnitWrite::Publish { exchange: String::new(), messages }
    };
    let writers: [fn(&str, &[u8]) -> UnitWrite; 2] = [send, publish];
    for (write, (name, fingerprint)) in writers.into_iter().zip([("a", ""), ("b", "order")]) {
        let commit = async |writes| {
            let unit = Unit { writes, ..keyed(name) };
            let unit = with_key(unit, |key| key.fingerprint = fingerprint.into());
            node.session.commit_unit(unit).await.map(|outcome| outcome.duplicate)
        };
        assert_eq!(commit(vec![write("billing", b"first")]).await, Ok(None));
        assert_eq!(commit(vec![write("billing", b"retry")]).await, Ok(Some(RESULT)));
        let shipping = write("shipping", b"other");
        for writes in [vec![shipping.clone()], vec![write("billing", b"first"), shipping]] {
            let error = commit(writes).await.unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::Conflict, Code::FINGERPRINT_MISMATCH));
            assert!(error.detail.contains("other destinations"), "{error}");
        }
    }
    assert_eq!(bodies(&node, "billing").await, ["first", "first"]);
    assert!(bodies(&node, "shipping").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_claimed_key_refuses_other_units_until_an_abort_frees_it() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
        let id = session.prepare_unit(keyed(&pipeline.key)).await.unwrap().id;
        let error = session.commit_unit(unit.clone()).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::TRANSACTION_CONTENDED));
        let key = session.describe_key(&pipeline.key).await.unwrap().unwrap();
        assert_eq!((key.id, key.expires_ms, key.result.len()), (id, None, 0));

        session.decide_transaction(id, Decision::Abort).await.unwrap();
        assert_eq!(session.describe_key(&pipeline.key).await, Ok(None));
        assert_eq!(session.commit_unit(unit).await.unwrap().duplicate, None);
        assert_eq!(pipeline.effects().await, ALL);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_expires_after_its_retention_and_can_be_used_again() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let session = &pipeline.node.session;
    let unit = Unit { writes: vec![send(&pipeline.output, b"x")], ..keyed(&pipeline.key) };
    let unit = with_key(unit, |key| key.retention = Some(Duration::from_secs(5)));
    session.commit_unit(unit.clone()).await.unwrap();
    pass_seconds(3).await;
    assert_eq!(session.commit_unit(unit.clone()).await.unwrap().duplicate, Some(RESULT));
    pass_seconds(3).await;
    assert_eq!(session.describe_key(&pipeline.key).await, Ok(None), "a repeat does not renew it");
    eventually("the key's row is removed", async || pipeline.totals()[0].keys == 0).await;
    assert_eq!(session.commit_unit(unit).await.unwrap().duplicate, None);
    assert_eq!(pipeline.effects().await.sent, 2);
}

#[tokio::test(start_paused = true)]
async fn a_full_table_refuses_new_keys_and_evicts_none() {
    let mut options = Options::default();
    options.transactions.keys_max = 1;
    let pipeline = Pipeline::start_with(Layout::TwoShards, options).await;
    let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
    let first = keyed(&name_in(&pipeline.node, ShardId(2), "first"));
    let first = with_key(first, |key| key.retention = Some(Duration::from_secs(10)));
    session.commit_unit(first.clone()).await.unwrap();

    let error = session.commit_unit(unit.clone()).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Throttled, Code::TRANSACTION_LIMIT));
    assert!(error.detail.contains("broker.transactions.keys_max"), "{error}");
    assert_eq!(pipeline.effects().await, NONE);
    assert_eq!(session.commit_unit(first).await.unwrap().duplicate, Some(RESULT));

    eventually("the first key expires", async || pipeline.totals()[1].keys == 0).await;
    session.commit_unit(unit).await.unwrap();
    assert_eq!(pipeline.effects().await, ALL);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_key_is_refused() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let unit = pipeline.unit(&pipeline.lease().await);
    let changes: [fn(&mut IdempotencyKey); 6] = [
        |key| key.name.clear(),
        |key| key.name = "k".repeat(256),
        |key| key.fingerprint = vec![0; 65].into(),
        |key| key.result = vec![0; 4_097].into(),
        |key| key.retention = Some(Duration::ZERO),
        |key| key.retention = Some(Duration::MAX),
    ];
    for change in changes {
        let refused = pipeline.node.session.commit_unit(with_key(unit.clone(), change)).await;
        assert_eq!(refused.unwrap_err().code, Code::INVALID_FIELD);
    }
    assert_eq!(pipeline.effects().await, NONE);
}

//! Two-phase commit: preparing, listing and deciding units of work.

use std::time::Duration;

use kontiki_state::group::Expected;
use kontiki_storage::id::ShardId;

use super::pipeline::{
    ALL, Effects, LAYOUTS, Layout, NONE, Pipeline, TOPIC, keyed, keyless, pass_seconds, send,
};
use super::producer::Producer;
use crate::transactions::Decision::{Abort, Commit};
use crate::transactions::admin::ListTransactions;
use crate::transactions::{State, TransactionId};
use crate::{Code, Kind, Options, Routing};

#[tokio::test(start_paused = true)]
async fn the_first_decision_stands_and_can_be_repeated() {
    for layout in LAYOUTS {
        for (decision, opposite, expected) in [(Commit, Abort, ALL), (Abort, Commit, NONE)] {
            let pipeline = Pipeline::start(layout).await;
            let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
            let id = session.prepare_unit(unit).await.unwrap().id;
            let found = session.describe_transaction(id).await.unwrap();
            assert_eq!((found.state, found.deadline_ms), (State::Prepared, None));
            assert_eq!((&found.name, pipeline.effects().await), (&pipeline.key, NONE));

            // The second round comes after the unit's deadline, when its stubs have expired.
            for _ in 0..2 {
                let decided = session.decide_transaction(id, decision).await.unwrap();
                assert_eq!(decided.state, State::Complete(decision));
                assert_eq!(pipeline.effects().await, expected, "{layout:?}");
                let error = session.decide_transaction(id, opposite).await.unwrap_err();
                assert_eq!((error.kind, error.code), (Kind::Conflict, Code::TRANSACTION_DECIDED));
                pass_seconds(15).await;
            }
            pipeline.wait_until_complete().await;
            assert_eq!(pipeline.effects().await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_prepared_unit_commits_after_its_lease_time_has_passed_and_its_queue_has_filled_up() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease_for(1_000).await));
        let id = node.session.prepare_unit(unit).await.unwrap().id;
        node.send_one(&pipeline.output, b"other".to_vec()).await;
        let third = node.session.commit_unit(keyless(vec![send(&pipeline.output, b"third")])).await;
        assert_eq!(third.unwrap_err().kind, Kind::Throttled, "the staged message counts");
        assert!(node.receive(&pipeline.input, 1, 15_000).await.is_empty(), "the lease is pinned");

        node.session.decide_transaction(id, Commit).await.unwrap();
        assert_eq!(pipeline.effects().await, Effects { sent: 2, ..ALL });
    }
}

#[tokio::test(start_paused = true)]
async fn a_prepared_unit_holds_its_lease_and_its_offset_until_it_is_aborted() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease_for(1_000).await));
    let id = node.session.prepare_unit(unit.clone()).await.unwrap().id;
    pass_seconds(2).await;
    for write in [unit.writes[2].clone(), pipeline.offsets(Expected::Any)] {
        let error = node.session.commit_unit(keyless(vec![write])).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::TRANSACTION_CONTENDED));
    }
    assert_eq!(pipeline.stable_offset().await, (None, true));

    node.session.decide_transaction(id, Abort).await.unwrap();
    let redelivered = node.receive_one(&pipeline.input).await;
    node.session.commit_unit(pipeline.unit(&redelivered.receipt)).await.unwrap();
    assert_eq!(pipeline.effects().await, ALL);
}

#[tokio::test(start_paused = true)]
async fn a_refused_prepare_is_never_visible_and_holds_nothing() {
    let mut options = Options::default();
    options.transactions.prepared_max = 0;
    let pipeline = Pipeline::start_with(Layout::TwoShards, options).await;
    let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
    let error = session.prepare_unit(keyless(unit.writes.clone())).await.unwrap_err();
    assert!(error.kind == Kind::Invalid && error.detail.contains("idempotency key"), "{error}");
    let error = session.prepare_unit(unit.clone()).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Throttled, Code::TRANSACTION_LIMIT));
    assert!(error.detail.contains("broker.transactions.prepared_max"), "{error}");
    pass_seconds(15).await;
    pipeline.wait_until_complete().await;
    assert_eq!(pipeline.effects().await, NONE);
    session.commit_unit(unit).await.unwrap();
    assert_eq!(pipeline.effects().await, ALL);
}

#[tokio::test(start_paused = true)]
async fn transactions_are_listed_by_prefix_and_state_in_pages() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let session = &pipeline.node.session;
    let mut prepared = Vec::new();
    for number in 0..8 {
        prepared.push(session.prepare_unit(keyed(&format!("app-{number}"))).await.unwrap().id);
    }
    session.decide_transaction(prepared.remove(0), Commit).await.unwrap();
    prepared.sort();
    assert_ne!(prepared[0].coordinator(), prepared[6].coordinator());
    session.prepare_unit(keyed("other")).await.unwrap();
    Producer::start(&pipeline, "app-kafka", 60_000).await.write("open").await;
    assert_eq!(pipeline.unfinished().await.len(), 9);

    let (mut after, mut pages) = (None, Vec::new());
    loop {
        let list =
            ListTransactions { prefix: "app-".to_owned(), only_prepared: true, after, limit: 3 };
        let (page, more) = session.list_transactions(list).await.unwrap();
        after = page.last().map(|last| last.id);
        pages.push(page.iter().map(|one| one.id).collect::<Vec<_>>());
        if !more {
            break;
        }
    }
    assert_eq!(pages, prepared.chunks(3).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn an_unknown_or_expired_id_is_not_found() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let session = &pipeline.node.session;
    let mut unit = keyed(&pipeline.key);
    unit.key.as_mut().unwrap().retention = Some(Duration::from_secs(1));
    let expired = session.prepare_unit(unit).await.unwrap().id;
    session.decide_transaction(expired, Commit).await.unwrap();
    pass_seconds(15).await;
    let unknown = [0, 1, 99].map(|shard| TransactionId::new(ShardId(shard), [9; 12]));
    for id in unknown.into_iter().chain([expired]) {
        let described = session.describe_transaction(id).await;
        for result in [described, session.decide_transaction(id, Abort).await] {
            let error = result.unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::NotFound, Code::UNKNOWN_TRANSACTION));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_targets_leave_no_prepared_unit_stuck() {
    for layout in LAYOUTS {
        for decision in [Commit, Abort] {
            let pipeline = Pipeline::start(layout).await;
            let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
            let id = node.session.prepare_unit(unit).await.unwrap().id;
            node.session.delete_group(&pipeline.group, Routing::Forward).await.unwrap();
            node.session.delete_topic(TOPIC).await.unwrap();
            for queue in [&pipeline.input, &pipeline.output] {
                node.session.delete_queue(queue).await.unwrap();
            }
            node.create_queue(&pipeline.output, &[]).await;
            pass_seconds(2).await;

            let decided = node.session.decide_transaction(id, decision).await.unwrap();
            assert_eq!(decided.state, State::Complete(decision));
            pipeline.wait_until_complete().await;
            let namesake = node.session.describe_queue(&pipeline.output).await.unwrap();
            assert_eq!(namesake.counts.available, 0, "a new queue of the same name gets nothing");
            let key = node.session.describe_key(&pipeline.key).await.unwrap();
            assert_eq!(key.is_some(), decision == Commit);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_prepared_unit_can_be_decided_after_a_restart_and_a_restore() {
    for (decision, expected) in [(Commit, ALL), (Abort, NONE)] {
        let mut pipeline = Pipeline::start(Layout::TwoShards).await;
        let unit = pipeline.unit(&pipeline.lease_for(1_000).await);
        let id = pipeline.node.session.prepare_unit(unit).await.unwrap().id;
        pipeline.restart().await;
        pipeline.restore().await;
        pass_seconds(15).await;
        let listed = pipeline.unfinished().await;
        let listed: Vec<_> = listed.iter().map(|one| (one.id, one.state)).collect();
        assert_eq!((listed, pipeline.effects().await), (vec![(id, State::Prepared)], NONE));

        pipeline.node.session.decide_transaction(id, decision).await.unwrap();
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, expected);
        if decision == Commit {
            assert_eq!(pipeline.node.receive_one(&pipeline.output).await.body, "result");
        }
    }
}

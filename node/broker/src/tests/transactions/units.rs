//! Committing units of work in one shard and across shards, and their refusals.

use std::time::Duration;

use kontiki_state::group::Expected;
use kontiki_state::settings::{CleanupPolicy, Overrides};

use super::pipeline::{
    ALL, Effects, LAYOUTS, Layout, NONE, Pipeline, TOPIC, keyless, pass_seconds, produce, send,
};
use crate::tests::node::{record, records};
use crate::transactions::unit::{UNIT_BYTES_MAX, Unit, WriteOutcome};
use crate::{Code, Kind};

#[tokio::test(start_paused = true)]
async fn all_writes_are_visible_when_the_commit_returns() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
        let outcome = node.session.commit_unit(unit).await.unwrap();
        assert_eq!((pipeline.effects().await, outcome.duplicate), (ALL, None), "{layout:?}");
        let [WriteOutcome::Sent(sent), rest @ ..] = &outcome.writes[..] else {
            panic!("{:?}", outcome.writes)
        };
        assert_eq!(rest, [WriteOutcome::Produced(0), WriteOutcome::Done, WriteOutcome::Done]);
        let message = node.receive_one(&pipeline.output).await;
        assert_eq!((&message.message_id, &message.body[..]), (&sent[0].message_id, &b"result"[..]));

        pipeline.wait_until_complete().await;
        let has_row = node.session.describe_transaction(outcome.id).await.is_ok();
        assert_eq!(has_row, layout == Layout::TwoShards, "a unit in one shard is one command");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_leaves_nothing_and_frees_the_lease_the_offset_and_the_key() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (node, receipt) = (&pipeline.node, pipeline.lease().await);
        let cleanup_policy = Some(CleanupPolicy::Compact);
        node.create("table", 1, Overrides { cleanup_policy, ..Overrides::default() }).await;
        let oversized = send(&pipeline.output, &vec![0; UNIT_BYTES_MAX]);
        for (refused, code) in [
            (pipeline.offsets(Expected::Offset(3)), Code::OFFSET_CHANGED),
            (produce("table", 0, record(b"no key")), Code::INVALID_BATCH),
            (produce(TOPIC, 9, record(b"x")), Code::UNKNOWN_PARTITION),
            (send("missing", b"x"), Code::UNKNOWN_QUEUE),
            (oversized, Code::UNIT_TOO_LARGE),
        ] {
            let mut unit = pipeline.unit(&receipt);
            unit.writes[3] = refused;
            let error = node.session.commit_unit(unit).await.unwrap_err();
            assert_eq!(error.code, code, "{layout:?}: {error}");
            assert!(error.detail.starts_with("write 3 ("), "{error}");
            assert_eq!(pipeline.effects().await, NONE, "{error}");
        }
        node.session.commit_unit(pipeline.unit(&receipt)).await.unwrap();
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, ALL);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_the_whole_unit() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (node, receipt) = (&pipeline.node, pipeline.lease().await);
        for _ in 0..2 {
            node.send_one(&pipeline.output, b"earlier".to_vec()).await;
        }
        let error = node.session.commit_unit(pipeline.unit(&receipt)).await.unwrap_err();
        assert_eq!(error.kind, Kind::Throttled, "{error}");
        assert!(error.detail.starts_with("write 0 (queue \"output-"), "{error}");
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, Effects { sent: 2, ..NONE });

        node.session.purge_queue(&pipeline.output).await.unwrap();
        node.session.commit_unit(pipeline.unit(&receipt)).await.unwrap();
        assert_eq!(pipeline.effects().await, ALL);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_current_receipt_of_a_message_commits() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (node, stale) = (&pipeline.node, pipeline.lease_for(1_000).await);
        let current = node.receive_one(&pipeline.input).await.receipt;
        let error = node.session.commit_unit(pipeline.unit(&stale)).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::Conflict, Code::TRANSACTION_LEASE_ENDED));
        assert!(error.detail.starts_with("write 2 (queue \"input-"), "{error}");
        assert_eq!(pipeline.effects().await, NONE);

        // Across shards, the refused unit had staged its message and its offset.
        node.session.commit_unit(pipeline.unit(&current)).await.unwrap();
        pass_seconds(15).await;
        assert_eq!(pipeline.effects().await, ALL, "the refused unit stays invisible");
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_concurrent_units_with_one_receipt_only_one_commits() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let mut writes = pipeline.unit(&pipeline.lease().await).writes;
        writes.truncate(3);
        let commit = || pipeline.node.session.commit_unit(keyless(writes.clone()));
        let (first, second) = tokio::join!(commit(), commit());
        assert_ne!(first.is_ok(), second.is_ok(), "{first:?} {second:?}");
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, Effects { offset: None, has_key: false, ..ALL });
    }
}

#[tokio::test(start_paused = true)]
async fn a_unit_that_needs_several_commands_keeps_its_order_and_is_atomic() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let (node, partition) = (&pipeline.node, pipeline.partition);
    let batch = |number: u8| produce(TOPIC, partition, record(&vec![number; 900_000]));
    let writes: Vec<_> = (0..6).map(batch).collect();
    let refused = [writes.clone(), vec![pipeline.offsets(Expected::Offset(3))]].concat();
    let error = node.session.commit_unit(keyless(refused)).await.unwrap_err();
    assert!(error.detail.starts_with("write 6 (group"), "{error}");
    pipeline.wait_until_complete().await;

    let outcome = node.session.commit_unit(keyless(writes)).await.unwrap();
    assert_eq!(outcome.writes, (0..6).map(WriteOutcome::Produced).collect::<Vec<_>>());
    for number in 0..6_u8 {
        let mut fetched = node.fetch(TOPIC, &[(partition, number.into())], Duration::ZERO).await;
        assert_eq!(records(&fetched.remove(0).unwrap().batches)[0].2[0], number);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_out_of_range_is_refused() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let unit = pipeline.unit(&pipeline.lease().await);
    for timeout in [Duration::ZERO, Duration::MAX] {
        let unit = Unit { timeout: Some(timeout), ..unit.clone() };
        let error = pipeline.node.session.commit_unit(unit).await.unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::TRANSACTION_TIMEOUT));
    }
    assert_eq!(pipeline.effects().await, NONE);
}

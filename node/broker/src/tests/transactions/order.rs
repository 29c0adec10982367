//! A unit of work does not overtake a committed one whose proposer has disappeared.

use std::time::Duration;

use bytes::Bytes;
use kontiki_state::partition::Append;
use kontiki_state::transaction::{Decider, Participant, Step, Write};
use kontiki_storage::id::ShardId;

use super::pipeline::{Layout, Pipeline, TOPIC, data, keyed, keyless, produce, send};
use crate::events::request::Expected;
use crate::tests::events_append::{events, expecting};
use crate::tests::node::{record, records};
use crate::transactions::unit::{Unit, UnitWrite};
use crate::transactions::{Decision, TransactionId};

/// The shard of the pipeline's output queue. Its partition is on another one.
const COORDINATOR: ShardId = ShardId(1);

/// Stages a unit that produces `value` to the pipeline's partition, and leaves it open.
async fn stage(pipeline: &Pipeline, coordinator: ShardId, value: &[u8; 1]) -> TransactionId {
    let (id, node) = (TransactionId::new(coordinator, [value[0]; 12]), &pipeline.node);
    let built =
        node.broker.services.log.build_batch(TOPIC, pipeline.partition, data(record(value)));
    let (location, header, payload) = built.unwrap();
    assert_ne!(location.shard, coordinator);
    let participants = vec![
        Participant { shard: coordinator, has_outputs: false, has_inputs: true },
        Participant { shard: location.shard, has_outputs: true, has_inputs: false },
    ];
    let deadline_ms = node.session.time_ms() + 5_000;
    let begin = Step::Begin { id, deadline_ms, participants, key: None, open_max: 10 };
    pipeline.apply(coordinator, vec![begin], Vec::new()).await;
    let append = Append { partition: location.partition, payload: 0, header, leader_term: None };
    let writes = vec![Write::Produce { append, wall_ms: None, deduplication: None }];
    let stage = Step::Stage { id, deadline_ms, piece: Some(0), writes, staged_bytes_max: None };
    pipeline.apply(location.shard, vec![stage], vec![payload]).await;
    id
}

/// Commits a staged unit without finishing it.
async fn decide(pipeline: &Pipeline, id: TransactionId) {
    let decide = Step::Decide { id, decision: Decision::Commit, by: Decider::Proposer };
    pipeline.apply(id.coordinator(), vec![decide], Vec::new()).await;
}

/// Returns the values in the pipeline's partition, concatenated.
async fn stored(pipeline: &Pipeline) -> Bytes {
    let wanted = [(pipeline.partition, 0)];
    let fetched = Box::pin(pipeline.node.fetch(TOPIC, &wanted, Duration::ZERO)).await.remove(0);
    records(&fetched.unwrap().batches).into_iter().flat_map(|it| it.2).collect()
}

#[tokio::test(start_paused = true)]
async fn a_unit_follows_the_committed_units_and_skips_the_open_ones() {
    // The first write selects the coordinator.
    for case in ["one shard", "same coordinator", "other coordinator"] {
        for is_prepared in [false, true] {
            let pipeline = Pipeline::start(Layout::TwoShards).await;
            let session = &pipeline.node.session;
            let mut writes = vec![produce(TOPIC, pipeline.partition, record(b"c"))];
            if case != "one shard" {
                let index = usize::from(case == "other coordinator");
                writes.insert(index, send(&pipeline.output, b"c"));
            }
            let mut prepared = None;
            if is_prepared {
                let unit = Unit { writes: writes.clone(), ..keyed(&pipeline.key) };
                prepared = Some(session.prepare_unit(unit).await.unwrap().id);
            }
            stage(&pipeline, COORDINATOR, b"x").await;
            let second = stage(&pipeline, COORDINATOR, b"b").await;
            decide(&pipeline, stage(&pipeline, COORDINATOR, b"a").await).await;
            decide(&pipeline, second).await;
            if let Some(id) = prepared {
                session.decide_transaction(id, Decision::Commit).await.unwrap();
            } else {
                session.commit_unit(keyless(writes)).await.unwrap();
            }
            assert_eq!(stored(&pipeline).await, "abc", "{case}, prepared: {is_prepared}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_finishes_units_in_the_order_of_their_decisions() {
    for is_restored in [false, true] {
        let mut pipeline = Pipeline::start(Layout::TwoShards).await;
        // Recovery reads the units in the order of their ids, which is the opposite one.
        for value in [b"c", b"b", b"a"] {
            decide(&pipeline, stage(&pipeline, COORDINATOR, value).await).await;
        }
        if is_restored {
            pipeline.restore().await;
        } else {
            pipeline.restart().await;
        }
        pipeline.wait_until_complete().await;
        assert_eq!(stored(&pipeline).await, "cba");
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_of_units_follow_the_order_of_their_events() {
    let mut pipeline = Pipeline::start(Layout::TwoShards).await;
    let create = UnitWrite::Append { store: String::new(), append: events(&["other/1"]) };
    pipeline.node.session.commit_unit(keyless(vec![create])).await.unwrap();
    let services = &pipeline.node.broker.services;
    let first = Box::pin(services.events.plan_append("", events(&["order/1"]))).await.unwrap();
    let store = first.location.shard;
    let is_elsewhere =
        |number: &u32| services.node.catalog.locate(TOPIC, *number).unwrap().shard != store;
    let partition = (0..3).find(is_elsewhere).unwrap();
    pipeline.partition = partition;

    let id = stage(&pipeline, store, b"a").await;
    Box::pin(pipeline.node.broker.services.events.commit_append(first, id)).await.unwrap();
    let append = expecting(events(&["order/2"]), "order", Expected::Revision(0));
    let writes = vec![
        UnitWrite::Append { store: String::new(), append },
        produce(TOPIC, partition, record(b"b")),
    ];
    pipeline.node.session.commit_unit(keyless(writes)).await.unwrap();
    assert_eq!(stored(&pipeline).await, "ab");
}

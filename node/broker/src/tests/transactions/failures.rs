//! A unit of work whose proposer disappears or is isolated has all its effects or none.

use std::time::Duration;

use bytes::Bytes;
use kontiki_state::group::{Expected, StageOffsets};
use kontiki_state::partition::Append;
use kontiki_state::queue::StageSettle;
use kontiki_state::transaction::{Decider, KeyClaim, Participant, Phase, Step, Write};
use kontiki_storage::id::ShardId;

use super::pipeline::{
    ALL, Effects, Layout, NONE, Pipeline, TOPIC, acknowledge, data, keyless, message, offset,
};
use crate::groups::coordinator::Committer;
use crate::tests::cluster::three_nodes;
use crate::tests::node::{eventually, record};
use crate::transactions::unit::Unit;
use crate::transactions::{Decision, TransactionId};
use crate::{Code, Kind, Options};

const COORDINATOR: ShardId = ShardId(1);
const OTHER: ShardId = ShardId(2);
/// The number of commands before `Complete`.
const COMMANDS: usize = 6;
/// The number of commands up to and including the decision.
const DECIDED: usize = 3;

fn id() -> TransactionId {
    TransactionId::new(COORDINATOR, [0xee; 12])
}

/// Returns the writes of [`Pipeline::unit`] to the coordinator's shard, and their payload.
async fn own_part(pipeline: &Pipeline) -> (Vec<Write>, Bytes) {
    let services = &pipeline.node.broker.services;
    let location = services.node.catalog.locate(&pipeline.output, 0).unwrap();
    let settings = services.queues.queue_info(&pipeline.output).unwrap().settings;
    let built = services.queues.build_enqueue(location, &settings, vec![message(b"result")]);
    let (enqueue, payload) = built.unwrap();
    let (group, by) = (pipeline.group.clone(), Committer::default());
    let validated = services.groups.validate_transactional(&group, by, vec![offset()]).await;
    let validated = validated.unwrap();
    let offsets = validated.offsets.into_iter().map(|one| (one.unwrap(), Expected::None)).collect();
    let stage = StageOffsets {
        group,
        version: validated.version,
        offsets,
        exclusive: true,
        permanent_max: None,
    };
    (vec![Write::Send(enqueue), Write::Offsets(stage)], payload)
}

/// Returns the writes of [`Pipeline::unit`] to the other shard, and their payload.
fn other_part(pipeline: &Pipeline, receipt: &str) -> (Vec<Write>, Bytes) {
    let services = &pipeline.node.broker.services;
    let claim = KeyClaim {
        name: pipeline.key.clone(),
        fingerprint: Vec::new(),
        result: Vec::new(),
        retention_ms: 3_600_000,
        keys_max: 10,
        scope: None,
    };
    let built = services.log.build_batch(TOPIC, pipeline.partition, data(record(b"result")));
    let (location, header, payload) = built.unwrap();
    let append = Append { partition: location.partition, payload: 0, header, leader_term: None };
    let parsed = services.queues.parse_settlements(&pipeline.input, &acknowledge(receipt));
    let (queue, settlements, reasons) = parsed.unwrap();
    let settle = StageSettle { queue: queue.partition, settlements, reasons };
    let produce = Write::Produce { append, wall_ms: None, deduplication: None };
    (vec![Write::Key(claim), produce, Write::Settle(settle)], payload)
}

/// Proposes the first `count` commands that commit [`Pipeline::unit`].
async fn propose_first(pipeline: &Pipeline, receipt: &str, count: usize) {
    let (id, decision, deadline_ms) =
        (id(), Decision::Commit, pipeline.node.session.time_ms() + 5_000);
    let participant = |shard| Participant { shard, has_outputs: true, has_inputs: true };
    let (participants, key) =
        ([COORDINATOR, OTHER].map(participant).to_vec(), pipeline.key.clone());
    let begin = Step::Begin { id, deadline_ms, participants, key: Some(key), open_max: 10 };
    let stage =
        |writes| Step::Stage { id, deadline_ms, piece: Some(0), writes, staged_bytes_max: None };
    let decide = Step::Decide { id, decision, by: Decider::Proposer };
    let finish = |phase| Step::Finish { id, deadline_ms, decision, phase };
    let (own, other) = (Box::pin(own_part(pipeline)).await, other_part(pipeline, receipt));
    let commands: [_; COMMANDS] = [
        (COORDINATOR, vec![begin, stage(own.0)], vec![own.1]),
        (OTHER, vec![stage(other.0)], vec![other.1]),
        (COORDINATOR, vec![decide, finish(Phase::Outputs)], Vec::new()),
        (OTHER, vec![finish(Phase::Outputs)], Vec::new()),
        (OTHER, vec![finish(Phase::All)], Vec::new()),
        (COORDINATOR, vec![finish(Phase::All)], Vec::new()),
    ];
    for (shard, steps, payloads) in commands.into_iter().take(count) {
        pipeline.apply(shard, steps, payloads).await;
    }
}

/// Stops the proposer after each command in turn, calls `interrupt`, and checks the recovery.
async fn stop_after_each_command(interrupt: impl AsyncFn(&mut Pipeline)) {
    for count in 1..=COMMANDS {
        let mut pipeline = Pipeline::start(Layout::TwoShards).await;
        let receipt = pipeline.lease().await;
        propose_first(&pipeline, &receipt, count).await;
        assert_eq!(pipeline.unfinished().await.len(), 1);
        interrupt(&mut pipeline).await;
        pipeline.wait_until_complete().await;
        let is_committed = count >= DECIDED;
        let expected = if is_committed { ALL } else { NONE };
        assert_eq!(pipeline.effects().await, expected, "after {count} commands");

        // The client does not know the outcome, so it repeats its request.
        let repeat = pipeline.node.session.commit_unit(pipeline.unit(&receipt)).await.unwrap();
        assert_eq!(repeat.duplicate.is_some(), is_committed, "after {count} commands");
        assert_eq!(pipeline.effects().await, ALL, "after {count} commands");
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_aborts_or_finishes_a_unit_after_any_step() {
    Box::pin(stop_after_each_command(async |_| {})).await;
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_after_any_step_gives_all_writes_or_none() {
    Box::pin(stop_after_each_command(async |pipeline| pipeline.restart().await)).await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_after_any_step_gives_all_writes_or_none() {
    Box::pin(stop_after_each_command(async |pipeline| pipeline.restore().await)).await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_abort_an_open_unit_but_not_commit_it() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (session, receipt) = (&pipeline.node.session, pipeline.lease().await);
    propose_first(&pipeline, &receipt, DECIDED - 1).await;
    let error = session.decide_transaction(id(), Decision::Commit).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code::NOT_PREPARED));
    session.decide_transaction(id(), Decision::Abort).await.unwrap();
    assert_eq!(session.commit_unit(pipeline.unit(&receipt)).await.unwrap().duplicate, None);
    assert_eq!(pipeline.effects().await, ALL);
}

#[tokio::test]
async fn a_unit_that_an_isolated_node_refuses_is_never_visible() {
    let mut cluster = Box::pin(three_nodes(Options::default())).await;
    let pipeline = Pipeline::on(cluster.nodes.remove(&1).unwrap(), Layout::TwoShards).await;
    let mut writes = pipeline.unit(&pipeline.lease().await).writes;
    writes.truncate(3);
    cluster.cut(2);
    let unit = Unit { timeout: Some(Duration::from_secs(1)), ..keyless(writes.clone()) };
    let error = cluster.nodes[&2].session.commit_unit(unit).await.unwrap_err();
    assert_ne!(error.kind, Kind::Unknown, "no decision was proposed: {error}");
    cluster.heal(2);
    pipeline.wait_until_complete().await;
    assert_eq!(pipeline.effects().await, NONE);

    pipeline.node.session.commit_unit(keyless(writes)).await.unwrap();
    // This node may be a follower, whose rows lag behind the leader's.
    let is_applied = || pipeline.node.state(TOPIC, pipeline.partition).unwrap().records() > 0;
    eventually("the record is applied", is_applied).await;
    assert_eq!(pipeline.effects().await, Effects { offset: None, has_key: false, ..ALL });
}

#[tokio::test]
async fn a_unit_is_not_begun_if_one_of_its_shards_has_no_quorum() {
    let mut cluster = Box::pin(three_nodes(Options::default())).await;
    let pipeline = Pipeline::on(cluster.nodes.remove(&1).unwrap(), Layout::TwoShards).await;
    let mut writes = pipeline.unit("").writes;
    writes.truncate(2);
    cluster.cut(1);
    let (node, router) = (&pipeline.node, &pipeline.node.broker.node().router);
    let is_detected = || [COORDINATOR, OTHER].iter().all(|it| router.shortfall(*it).is_some());
    eventually("the loss of quorum is detected", is_detected).await;
    let error = node.session.commit_unit(keyless(writes)).await.unwrap_err();
    assert_eq!(error.code, Code::NO_QUORUM, "{error}");
    // Only a unit that was proposed counts as aborted.
    let aborted = r#"broker_transactions_total{kind="unit",outcome="aborted"}"#;
    assert_eq!(node.metric(aborted), 0);
}

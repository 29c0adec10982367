//! Offsets in transactions: validation of the committer, stable reads, and members that wait.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_state::group::{Expected, StageOffsets};
use kontiki_state::rejection::{Rejection, TransactionRejection};
use kontiki_state::settings::Overrides;
use kontiki_state::transaction::{Command, Decision, Phase, Step, TransactionId, Write};
use kontiki_storage::id::ShardId;

use super::groups::{assigned, join_as, offset, partitions};
use super::node::{BEGIN_MS, TestNode, eventually, node, node_with};
use crate::groups::coordinator::{Committer, CoordinatorRequest, LeavingMember};
use crate::groups::membership::{Assignment, Join, Membership};
use crate::groups::offsets::{Position, ValidatedOffsets};
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Error, Options, Routing};

const DEADLINE_MS: i64 = BEGIN_MS + 3_600_000;

fn id() -> TransactionId {
    TransactionId::new(ShardId(1), [1; 12])
}

/// Returns the identity with which a client names itself in a unit of work.
fn committer(assignment: &Assignment) -> Committer {
    let (member, epoch) = (assignment.member.clone(), u32::try_from(assignment.epoch).ok());
    Committer { member, epoch, ..Committer::default() }
}

/// Validates a commit of offset 7 in each of the partitions.
async fn validate(node: &TestNode, by: Committer, at: &[u32]) -> Result<ValidatedOffsets, Error> {
    let offsets = at.iter().map(|partition| offset(*partition, 7)).collect();
    node.broker.services.groups.validate_transactional("billing", by, offsets).await
}

/// Applies a step on the group's shard. Returns the rejection, if it is refused.
async fn apply(node: &TestNode, step: Step) -> Option<Rejection> {
    let shard = node.broker.services.groups.shard_of("billing").expect("the name is valid");
    let (core, command) = (node.broker.node(), Command { steps: vec![step] });
    let reply = core.call_transaction(shard, command, Vec::new(), core.default_deadline()).await;
    reply.expect("the shard is available").refusal.map(|refusal| refusal.rejection)
}

async fn stage(node: &TestNode, validated: ValidatedOffsets) -> Option<Rejection> {
    let ValidatedOffsets { version, offsets, .. } = validated;
    let offsets = offsets.into_iter().flatten().map(|one| (one, Expected::Any)).collect();
    let stage = StageOffsets {
        group: "billing".to_owned(),
        version,
        offsets,
        exclusive: true,
        permanent_max: None,
    };
    let writes = vec![Write::Offsets(stage)];
    apply(
        node,
        Step::Stage {
            id: id(),
            deadline_ms: DEADLINE_MS,
            piece: Some(0),
            writes,
            staged_bytes_max: None,
        },
    )
    .await
}

async fn stage_as(node: &TestNode, by: Committer, at: &[u32]) {
    let validated = validate(node, by, at).await.expect("the committer is valid");
    assert_eq!(stage(node, validated).await, None);
}

async fn finish(node: &TestNode, decision: Decision) {
    let step = Step::Finish { id: id(), deadline_ms: DEADLINE_MS, decision, phase: Phase::All };
    assert_eq!(apply(node, step).await, None);
}

/// Returns the partition, the committed offset and the pending flag of each stable position.
async fn stable(node: &TestNode, at: Option<&[u32]>) -> Vec<(u32, Option<u64>, bool)> {
    let wanted = at.map(|at| at.iter().map(|number| ("orders".to_owned(), *number)).collect());
    let found = node.session.fetch_stable_offsets("billing", wanted, Routing::Forward).await;
    let brief = |(one, is_pending): (Position, bool)| {
        (one.partition, one.committed.map(|committed| committed.offset), is_pending)
    };
    found.expect("the coordinator is available").into_iter().map(brief).collect()
}

/// Keeps a member alive for ten seconds, and returns the assignments that it gets.
async fn poll(member: &mut Membership) -> Vec<Assignment> {
    let mut assignments = Vec::new();
    for _ in 0..100 {
        member.renew_session();
        assignments
            .extend(tokio::time::timeout(Duration::from_millis(100), assigned(member)).await);
    }
    assignments
}

#[tokio::test(start_paused = true)]
async fn a_stable_fetch_reports_pending_offsets() {
    let node = node().await;
    node.create("orders", 3, Overrides::default()).await;
    let validated = validate(&node, Committer::default(), &[1, 9]).await.expect("a new group");
    let unknown = validated.offsets[1].as_ref().map_err(|error| error.code);
    assert_eq!(unknown, Err(Code::UNKNOWN_PARTITION));
    assert_eq!(stage(&node, validated).await, None);
    node.session.reset_offsets("billing", vec![offset(2, 3)]).await.expect("the group is empty");
    assert_eq!(stable(&node, None).await, [(1, None, true), (2, Some(3), false)]);
    let expected = [(2, Some(3), false), (1, None, true), (9, None, false)];
    assert_eq!(stable(&node, Some(&[2, 1, 9])).await, expected);

    let ann = super::routes::ann(&node, &["allow describe group billing"]).await;
    let hidden = ann.fetch_stable_offsets("billing", None, Routing::Forward).await;
    let hidden = hidden.expect("ann may describe the group");
    assert!(hidden.iter().all(|(one, is_pending)| one.committed.is_none() && !is_pending));

    finish(&node, Decision::Commit).await;
    assert_eq!(stable(&node, Some(&[1])).await, [(1, Some(7), false)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_kafka_transaction_may_name_no_member_of_a_group_with_members() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    let commit = |by, at| {
        let (group, offsets) = ("billing".to_owned(), vec![(offset(0, at), Expected::Any)]);
        let writes = vec![UnitWrite::Offsets { group, by, offsets }];
        Box::pin(node.session.commit_unit(Unit { writes, ..Unit::default() }))
    };
    commit(Committer::default(), 1).await.expect("the group is empty");
    let mut ann = node.session.join_group(join_as("ann")).expect("ann joins");
    commit(committer(&assigned(&mut ann).await), 2).await.expect("ann is a member");
    let error = commit(Committer::default(), 3).await.expect_err("the group has a member");
    assert_eq!(error.code, Code::GROUP_NOT_EMPTY);
    assert_eq!(stable(&node, None).await, [(0, Some(2), false)]);
    validate(&node, Committer::default(), &[0]).await.expect("Kafka allows it");
}

#[tokio::test(start_paused = true)]
async fn a_reset_is_refused_while_one_of_its_partitions_has_a_pending_offset() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    stage_as(&node, Committer::default(), &[1]).await;
    let reset = || node.session.reset_offsets("billing", vec![offset(0, 3), offset(1, 3)]);
    let error = reset().await.expect_err("an offset is pending");
    assert_eq!(error.code, Code::TRANSACTION_CONTENDED);
    assert!(error.detail.contains("orders/1"), "{error}");
    assert_eq!(stable(&node, None).await, [(1, None, true)]);
    finish(&node, Decision::Commit).await;
    reset().await.expect("no offset is pending");
    assert_eq!(stable(&node, None).await, [(0, Some(3), false), (1, Some(3), false)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_starts_only_after_pending_offsets_are_resolved() {
    for (decision, start) in [(Decision::Commit, Some(7)), (Decision::Abort, None)] {
        let node = node().await;
        node.create("orders", 2, Overrides::default()).await;
        let mut ann = node.session.join_group(join_as("ann")).expect("ann joins");
        let by = committer(&assigned(&mut ann).await);
        stage_as(&node, by.clone(), &[1]).await;
        ann.leave().await.expect("ann leaves");

        let short_session = Join { session_ms: Some(1_000), ..join_as("bob") };
        let mut bob = node.session.join_group(short_session).expect("bob joins");
        let first = assigned(&mut bob).await;
        assert_eq!(partitions(&first), [(0, None)]);
        assert_eq!(poll(&mut bob).await, []);
        let late = validate(&node, by, &[1]).await;
        assert_eq!(late.map_err(|error| error.code), Err(Code::GROUP_UNKNOWN_MEMBER));

        finish(&node, decision).await;
        let [second] = &poll(&mut bob).await[..] else { panic!("expected one assignment") };
        assert_eq!(partitions(second), [(0, None), (1, start)]);
        assert_eq!((&second.member, second.epoch), (&first.member, first.epoch));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_a_member_waits_for_can_move_to_another_member() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    stage_as(&node, Committer::default(), &[0, 1]).await;
    let short_rebalance = Join { rebalance_ms: Some(1_000), ..join_as("ann") };
    let mut ann = node.session.join_group(short_rebalance).expect("ann joins");
    assert_eq!(partitions(&assigned(&mut ann).await), []);
    let mut bob = node.session.join_group(join_as("bob")).expect("bob joins");
    let (to_ann, to_bob) = tokio::join!(poll(&mut ann), poll(&mut bob));
    assert!(to_ann.iter().chain(&to_bob).all(|one| one.partitions.is_empty()));

    finish(&node, Decision::Commit).await;
    let (to_ann, to_bob) = tokio::join!(poll(&mut ann), poll(&mut bob));
    let mut all: Vec<_> = to_ann.iter().chain(&to_bob).map(partitions).collect();
    all.sort();
    assert_eq!(all, [[(0, Some(7))], [(1, Some(7))]]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_removed_during_its_validation_cannot_stage() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    let mut ann = node.session.join_group(join_as("ann")).expect("ann joins");
    let by = committer(&assigned(&mut ann).await);
    let leaving = LeavingMember { member: by.member.clone(), instance: None };
    let leave = CoordinatorRequest::Leave(vec![leaving]);
    // Both requests are queued before the group's task runs, so it handles them in one batch.
    let (validated, left) = tokio::join!(
        Box::pin(validate(&node, by, &[0])),
        Box::pin(node.session.group_request("billing", leave, Routing::Forward))
    );
    left.expect("ann is a member");
    match validated {
        Err(error) => assert_eq!(error.code, Code::GROUP_UNKNOWN_MEMBER),
        Ok(validated) => {
            let changed = TransactionRejection::GroupChanged("billing".to_owned());
            assert_eq!(stage(&node, validated).await, Some(changed.into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_expires_only_after_its_transaction_and_can_be_used_again() {
    let mut options = Options::default();
    options.groups.retention_ms = 1_000;
    let node = node_with(options).await;
    node.create("orders", 1, Overrides::default()).await;
    let expired = || node.metric("broker_groups_forgotten_total");
    stage_as(&node, Committer::default(), &[0]).await;
    node.time_ms.fetch_add(1_100, Ordering::SeqCst);
    tokio::time::sleep(Duration::from_millis(200)).await;
    finish(&node, Decision::Commit).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!((expired(), stable(&node, None).await), (0, vec![(0, Some(7), false)]));

    node.time_ms.fetch_add(1_100, Ordering::SeqCst);
    eventually("the group expires", || expired() == 1).await;
    // The group's task is still running, with the version of the expired group.
    validate(&node, Committer::default(), &[0]).await.expect("the group is new");
    assert_eq!(node.session.list_groups("", 0).await.expect("list succeeds").groups.len(), 1);
}

//! Consumer groups: membership, committed offsets, and expiry of empty groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_base::options::bounds;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::{CrashRetention, Disk};

use super::node::{BEGIN_MS, TestNode, eventually, node, node_on, node_with, record};
use super::permanent_groups::commit_as_kafka;
use crate::groups::coordinator::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupState, Heartbeat, HeartbeatResponse,
    MemberInfo, Pattern, PatternSyntax, PatternUser, Subscription,
};
use crate::groups::membership::{Assignment, Join, Membership, MembershipEvent};
use crate::groups::offsets::{Offset, Position};
use crate::{Code, Error, Options, Routing, testing};

const LOCAL: Routing = Routing::LeaderOnly;

async fn heartbeat(node: &TestNode, heartbeat: Heartbeat) -> Result<HeartbeatResponse, Error> {
    let response = node
        .session
        .group_request("billing", CoordinatorRequest::Heartbeat(heartbeat), LOCAL)
        .await?;
    let CoordinatorResponse::Heartbeat(member) = response else { panic!("{response:?}") };
    Ok(member)
}

fn join_request() -> Heartbeat {
    let topics = vec!["orders".to_owned()];
    let subscription = Some(Subscription { topics, pattern: None });
    Heartbeat { subscription, owned: Some(Default::default()), ..Heartbeat::default() }
}

/// Lets a member join the group `billing`, and leave it.
pub(super) async fn join_and_leave(node: &TestNode) {
    let member = heartbeat(node, join_request()).await.expect("the group accepts members").member;
    let leave = Heartbeat { member, epoch: Heartbeat::LEAVE_EPOCH, ..join_request() };
    heartbeat(node, leave).await.expect("a member may leave");
}

pub(super) fn offset(partition: u32, offset: u64) -> Offset {
    let (topic, metadata) = ("orders".to_owned(), "noted".to_owned());
    Offset { topic, partition, offset, leader_epoch: None, metadata }
}

fn committer(member: &HeartbeatResponse) -> Committer {
    let epoch = u32::try_from(member.epoch).ok();
    Committer { member: member.member.clone(), epoch, ..Committer::default() }
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_coordinator_stops_the_node() {
    let (disk, is_broken) = (Disk::new(), Arc::new(AtomicBool::new(false)));
    let mut config = testing::start(&disk, BEGIN_MS);
    let (random, fails) = (Arc::clone(&config.random), Arc::clone(&is_broken));
    config.random = Arc::new(move || {
        assert!(!fails.swap(false, Ordering::SeqCst), "injected");
        random()
    });
    let base = testing::TestNode::prepare(config).await;
    let broker = base.broker.clone();
    let running = tokio::spawn(async move { broker.run().await });
    base.wait_until_ready().await;
    let node = TestNode::new(base, disk, Arc::default());
    node.create("orders", 1, Overrides::default()).await;
    heartbeat(&node, join_request()).await.expect("the first member joins");

    // The coordinator draws the id of a new member. Only the effect on the node matters here.
    is_broken.store(true, Ordering::SeqCst);
    let _ = heartbeat(&node, join_request()).await;
    eventually("the node stops", || running.is_finished()).await;
    let error = running.await.expect_err("the panic reaches the broker").to_string();
    assert!(error.contains("group coordinator: injected"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_group_assigns_partitions_and_tracks_committed_offsets() {
    let node = node().await;
    node.create("orders", 4, Overrides::default()).await;
    let records = vec![record(b"a"), record(b"b"), record(b"c")];
    node.produce("orders", 1, records).await.expect("the topic exists");
    let ann = heartbeat(&node, join_request()).await.expect("ann joins");
    assert_eq!(ann.assignment.0.len(), 4);
    let committed = node.session.commit_offsets(
        "billing",
        committer(&ann),
        vec![offset(1, 1), offset(9, 1)],
        LOCAL,
    );
    let committed = committed.await.expect("ann is a member");
    assert_eq!(committed[0], Ok(()));
    assert_eq!(committed[1].as_ref().map_err(|error| error.code), Err(Code::UNKNOWN_PARTITION));

    let (lag, more) = node.session.group_lag("billing", None).await.expect("the group exists");
    assert!(!more);
    let records: Vec<_> = lag.iter().map(|lag| (lag.position.partition, lag.records())).collect();
    assert_eq!(records, [(0, Some(0)), (1, Some(2)), (2, Some(0)), (3, Some(0))]);
    assert!(lag[1].oldest_ms.is_some());

    let wanted = vec![("orders".to_owned(), 0), ("orders".to_owned(), 1)];
    let positions = node.session.committed_offsets("billing", Some(wanted), LOCAL).await;
    let offsets: Vec<Option<u64>> = positions
        .expect("the group exists")
        .into_iter()
        .map(|one| one.committed.map(|committed| committed.offset))
        .collect();
    assert_eq!(offsets, [None, Some(1)]);

    let listed = node.session.list_groups("", 0).await.expect("list succeeds");
    assert_eq!((listed.groups.len(), listed.groups[0].1.members), (1, 1));
    let described = node.session.describe_group("billing", LOCAL).await.expect("a group");
    assert_eq!((described.state, described.members.len()), (GroupState::Stable, 1));

    // While the group has members, its offsets cannot be reset and it cannot be deleted.
    let reset = node.session.reset_offsets("billing", vec![offset(1, 0)]).await;
    assert_eq!(reset.map_err(|error| error.code), Err(Code::GROUP_NOT_EMPTY));
    let deleted = node.session.delete_group("billing", LOCAL).await;
    assert_eq!(deleted.map_err(|error| error.code), Err(Code::GROUP_NOT_EMPTY));
    let leave = Heartbeat { member: ann.member, epoch: Heartbeat::LEAVE_EPOCH, ..join_request() };
    heartbeat(&node, leave).await.expect("ann leaves");
    node.session.reset_offsets("billing", vec![offset(1, 0)]).await.expect("the group is empty");
    node.session.delete_group("billing", LOCAL).await.expect("the group is empty");
    let gone = node.session.describe_group("billing", LOCAL).await;
    assert_eq!(gone.map_err(|error| error.code), Err(Code::UNKNOWN_GROUP));
    assert!(node.session.list_groups("", 0).await.expect("list succeeds").groups.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_group_that_never_committed_lags_by_all_records() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.produce("orders", 1, vec![record(b"a"), record(b"b")]).await.expect("the topic exists");
    let ann = heartbeat(&node, join_request()).await.expect("the group accepts members");
    let (lag, _) = node.session.group_lag("billing", None).await.expect("the group exists");
    assert!(lag.iter().all(|lag| lag.position.committed.is_none()));
    assert_eq!(lag.iter().map(|lag| lag.records()).collect::<Vec<_>>(), [Some(0), Some(2)]);
    let gauge = "broker_group_behind_records{group=\"billing\"}";
    eventually("the gauge has the lag", || node.try_metric(gauge) == Some(2)).await;

    let leave = Heartbeat { member: ann.member, epoch: Heartbeat::LEAVE_EPOCH, ..join_request() };
    heartbeat(&node, leave).await.expect("a member may leave");
    eventually("unknown lag has no gauge", || node.try_metric(gauge).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_share_group_has_no_lag_metric() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    node.produce("orders", 0, vec![record(b"a"), record(b"b")]).await.expect("the topic exists");
    let join = Heartbeat { member: "m".to_owned(), is_share: true, owned: None, ..join_request() };
    let join = CoordinatorRequest::Heartbeat(join);
    node.session.group_request("workers", join, LOCAL).await.expect("the group accepts members");
    // This group joins later, so a measurement that includes it has also seen the share group.
    heartbeat(&node, join_request()).await.expect("the group accepts members");
    let lag =
        |group: &str| node.try_metric(&format!("broker_group_behind_records{{group={group:?}}}"));
    eventually("the consumer group has a lag", || lag("billing") == Some(2)).await;
    assert_eq!(lag("workers"), None);
}

#[tokio::test(start_paused = true)]
async fn lag_metrics_omit_uncommitted_partitions_only_while_a_group_commits() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.produce("orders", 0, vec![record(b"a"), record(b"b")]).await.expect("the topic exists");
    node.produce("orders", 1, vec![record(b"c"), record(b"d")]).await.expect("the topic exists");
    let ann = heartbeat(&node, join_request()).await.expect("the group accepts members");
    let commit = node.session.commit_offsets("billing", committer(&ann), vec![offset(1, 1)], LOCAL);
    commit.await.expect("ann is a member");
    let gauge = "broker_group_behind_records{group=\"billing\"}";
    eventually("only partition 1 counts", || node.try_metric(gauge) == Some(1)).await;

    let leave = Heartbeat { member: ann.member, epoch: Heartbeat::LEAVE_EPOCH, ..join_request() };
    heartbeat(&node, leave).await.expect("a member may leave");
    let (lag, _) = node.session.group_lag("billing", None).await.expect("the group exists");
    assert_eq!(lag.iter().map(|lag| lag.records()).collect::<Vec<_>>(), [Some(2), Some(1)]);
    eventually("a stopped group lags in both", || node.try_metric(gauge) == Some(3)).await;
}

#[tokio::test(start_paused = true)]
async fn hidden_groups_do_not_fill_a_page() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    for group in ["a", "b", "c", "visible"] {
        node.session.reset_offsets(group, vec![offset(0, 0)]).await.expect("the group is empty");
    }
    let ann = super::routes::ann(&node, &["allow describe group visible"]).await;
    let page = ann.list_groups("", 2).await.expect("anyone may list");
    let names: Vec<&str> = page.groups.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!((names, page.more), (vec!["visible"], false));
}

#[tokio::test(start_paused = true)]
async fn hidden_topics_do_not_fill_a_page_of_lag() {
    let node = node().await;
    let page = u32::try_from(bounds::PARTITIONS_MAX).expect("a page is small");
    node.create("hidden", page, Overrides::default()).await;
    node.create("orders", 1, Overrides::default()).await;
    let topics = vec!["hidden".to_owned(), "orders".to_owned()];
    let subscription = Some(Subscription { topics, pattern: None });
    heartbeat(&node, Heartbeat { subscription, ..join_request() }).await.expect("a member joins");

    let rules = ["allow describe group billing", "allow describe topic orders"];
    let ann = super::routes::ann(&node, &rules).await;
    let (lag, more) = ann.group_lag("billing", None).await.expect("ann may describe the group");
    let topics: Vec<&str> = lag.iter().map(|lag| lag.position.topic.as_str()).collect();
    assert_eq!((topics, more), (vec!["orders"], false));
}

#[tokio::test(start_paused = true)]
async fn a_new_member_waits_until_others_release_partitions() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    let ann = heartbeat(&node, join_request()).await.expect("ann joins");
    let bob = heartbeat(&node, join_request()).await.expect("bob joins");
    assert!(bob.assignment.0.is_empty());
    let long_poll = Heartbeat {
        member: bob.member.clone(),
        epoch: bob.epoch,
        owned: Some(bob.assignment.clone()),
        wait_ms: 10_000,
        ..Heartbeat::default()
    };
    let revoke = async {
        let poll = Heartbeat {
            member: ann.member.clone(),
            epoch: ann.epoch,
            owned: Some(ann.assignment.clone()),
            ..Heartbeat::default()
        };
        let update = heartbeat(&node, poll.clone()).await.expect("ann is a member");
        assert_eq!(update.assignment.0.len(), 1);
        let confirm = Heartbeat { epoch: update.epoch, owned: Some(update.assignment), ..poll };
        heartbeat(&node, confirm).await.expect("ann is a member");
    };
    let (update, ()) = tokio::join!(heartbeat(&node, long_poll), revoke);
    assert_eq!(update.expect("bob is a member").assignment.0.len(), 1);
}

pub(super) fn join_as(member: &str) -> Join {
    let (group, topics) = ("billing".to_owned(), vec!["orders".to_owned()]);
    let about = MemberInfo { client: member.to_owned(), ..MemberInfo::default() };
    let subscription = Subscription { topics, pattern: None };
    Join { group, info: about, subscription, ..Join::default() }
}

pub(super) async fn assigned(member: &mut Membership) -> Assignment {
    loop {
        if let MembershipEvent::Assigned(assignment) = member.next().await.expect("still a member")
        {
            return assignment;
        }
    }
}

/// Returns the assigned partition numbers, with the committed offsets of newly assigned ones.
pub(super) fn partitions(assignment: &Assignment) -> Vec<(u32, Option<u64>)> {
    let number = |one: &Position| (one.partition, one.committed.as_ref().map(|its| its.offset));
    assignment.partitions.iter().map(number).collect()
}

#[tokio::test(start_paused = true)]
async fn connected_members_are_notified_of_changes_and_can_reconnect() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    let mut ann = node.session.join_group(join_as("ann")).expect("ann joins");
    assert_eq!(partitions(&assigned(&mut ann).await), [(0, None), (1, None)]);
    let commit = |by, at| node.session.commit_offsets("billing", by, vec![offset(at, 7)], LOCAL);
    for at in [0, 1] {
        assert_eq!(commit(ann.committer(), at).await.expect("ann is a member"), [Ok(())]);
    }
    let mut bob = node.session.join_group(join_as("bob")).expect("bob joins");
    assert!(assigned(&mut bob).await.partitions.is_empty(), "ann still has all partitions");
    let left = assigned(&mut ann).await;
    let [(kept, None)] = partitions(&left)[..] else { panic!("{left:?}") };
    ann.check_owned("orders", 1 - kept).expect("ann has not released the partition yet");
    ann.release([("orders".to_owned(), 0), ("orders".to_owned(), 1)]);
    ann.check_owned("orders", kept).expect("the partition was not revoked");
    assert_eq!(
        ann.check_owned("orders", 1 - kept).map_err(|e| e.code),
        Err(Code::GROUP_NOT_ASSIGNED)
    );
    let (update, _) = tokio::join!(assigned(&mut bob), ann.next());
    assert_eq!(partitions(&update), [(1 - kept, Some(7))], "bob resumes at ann's offset");

    // Bob's connection breaks and he reconnects. Other members are not notified.
    let Assignment { member, epoch, .. } = update;
    let late = bob.committer();
    bob.linger();
    let owned = vec![("orders".to_owned(), 1 - kept)];
    let back = Join { member, epoch, owned, ..join_as("bob") };
    // Bob reconnects twice, dropping the first connection before the coordinator sees it. Cleaning
    // up that connection must not end the second one.
    node.session.join_group(back.clone()).expect("bob rejoins").linger();
    let mut bob = node.session.join_group(back).expect("bob rejoins");
    assert_eq!(partitions(&assigned(&mut bob).await), [(1 - kept, None)]);
    let late = commit(late, 1 - kept).await;
    assert_eq!(late.map_err(|error| error.code), Err(Code::GROUP_INSTANCE_FENCED));
    let lingers = Duration::from_millis(3_500);
    let quiet = tokio::time::timeout(lingers, async { tokio::join!(ann.next(), bob.next()) });
    assert!(quiet.await.is_err(), "the assignments did not change");
    commit(bob.committer(), 1 - kept).await.expect("bob is a member");

    // Bob's connection breaks, and this time he does not reconnect.
    bob.linger();
    let all = [0, 1].map(|at| (at, Some(7).filter(|_| at != kept)));
    assert_eq!(partitions(&assigned(&mut ann).await), all);
    ann.leave().await.expect("ann leaves");
    let described = node.session.describe_group("billing", LOCAL).await.expect("offsets remain");
    assert_eq!(described.state, GroupState::Empty);
}

#[tokio::test(start_paused = true)]
async fn a_kafka_group_without_members_expires_after_its_retention() {
    let mut options = Options::default();
    options.groups.retention_ms = 1_000;
    let node = node_with(options).await;
    node.create("orders", 1, Overrides::default()).await;
    commit_as_kafka(&node, "simple", vec![offset(0, 0)]).await;
    let count = || node.metric("broker_groups_forgotten_total");
    assert_eq!(count(), 0);
    node.time_ms.fetch_add(1_100, std::sync::atomic::Ordering::SeqCst);
    eventually("the group expires", || count() == 1).await;
    assert!(node.session.list_groups("", 0).await.expect("list succeeds").groups.is_empty());
}

#[tokio::test(start_paused = true)]
async fn members_that_died_with_their_coordinator_are_removed() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    heartbeat(&node, Heartbeat { session_ms: Some(2_000), ..join_request() })
        .await
        .expect("ann joins");
    node.disk.faults().crash(CrashRetention::ALL);
    let node = node_on(node.disk.clone(), Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    for _ in 0..600 {
        let listed = node.session.list_groups("", 0).await.expect("list succeeds");
        if listed.groups.first().is_some_and(|(_, head)| head.members == 0) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("the member was never removed");
}

#[tokio::test(start_paused = true)]
async fn a_member_is_still_notified_immediately_after_releasing_partitions() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    let long_session = Join { session_ms: Some(1_800_000), ..join_as("ann") };
    let mut ann = node.session.join_group(long_session).expect("ann joins");
    assigned(&mut ann).await;
    let mut bob = node.session.join_group(join_as("bob")).expect("bob joins");
    assigned(&mut bob).await;
    assert_eq!(assigned(&mut ann).await.partitions.len(), 1);
    assert!(tokio::time::timeout(Duration::ZERO, ann.next()).await.is_err());
    ann.release([("orders".to_owned(), 0), ("orders".to_owned(), 1)]);
    assigned(&mut ann).await;
    bob.leave().await.expect("bob leaves");
    let update = tokio::time::timeout(Duration::from_secs(60), assigned(&mut ann)).await;
    assert_eq!(update.expect("notified before the next heartbeat").partitions.len(), 2);
}

async fn await_partitions(member: &mut Membership, count: usize) {
    let update = async { while assigned(member).await.partitions.len() != count {} };
    tokio::time::timeout(Duration::from_secs(60), update).await.expect("the assignment changes");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_follows_new_topics_and_changed_rules() {
    let node = node().await;
    node.create("orders.eu", 1, Overrides::default()).await;
    let reader = PatternUser { user: "ann".to_owned(), roles: vec!["reader".to_owned()] };
    let (text, reader) = ("orders.*".to_owned(), Some(Box::new(reader)));
    let pattern = Some(Pattern { text, syntax: PatternSyntax::Regex, reader });
    let subscription = Subscription { topics: Vec::new(), pattern };
    let mut ann = node.session.join_group(Join { subscription, ..join_as("ann") }).expect("joins");
    await_partitions(&mut ann, 1).await;

    node.create_queue("orders.jobs", &[]).await;
    node.create("orders.us", 2, Overrides::default()).await;
    await_partitions(&mut ann, 3).await;

    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: false,
        rights: Rights::of(&[Right::Read]),
        kind: Some(Kind::Topic),
        names: ResourceNames::Prefix("orders.eu".to_owned()),
    };
    node.broker.authenticator().add_rule(rule).await.expect("the rule is valid");
    await_partitions(&mut ann, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_coordinator_does_not_reject_a_member_of_its_successor() {
    let cluster = super::cluster::three_nodes(Options::default()).await;
    cluster.nodes[&1].create("orders", 1, Overrides::default()).await;
    let join_at_coordinator = async |except: u32| loop {
        for (id, node) in cluster.nodes.iter().filter(|(id, _)| **id != except) {
            match heartbeat(node, join_request()).await {
                Ok(member) => return (*id, member),
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let (deposed, _) = join_at_coordinator(0).await;
    cluster.cut(deposed);
    let (_, bob) = join_at_coordinator(deposed).await;

    let request = Heartbeat { member: bob.member, epoch: bob.epoch, ..join_request() };
    let heal = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.heal(deposed);
    };
    let (response, ()) = tokio::join!(heartbeat(&cluster.nodes[&deposed], request), heal);
    let error = response.expect_err("the node is no longer the coordinator");
    assert!(error.is_retryable(), "{error}");
}

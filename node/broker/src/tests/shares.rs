//! Share groups with retention, resets, rights, backups and findings.

mod copying;
mod deletion;
mod redelivery;
mod responses;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use kontiki_state::settings::Overrides;
use tokio::time::sleep;

use super::backups::back_up;
use super::groups::offset;
use super::node::{TestNode, node, record};
use super::routes::ann;
use crate::configs::{ConfigResource, share as configs};
use crate::feeds::share::{Acquired, Consumer, Fetch, Outcome, QueueNames};
use crate::groups::coordinator::TopicPartition;
use crate::queues::{Receive, Redrive};
use crate::records::DeleteTarget;
use crate::testing::eventually;
use crate::{Code, Error, Kind, Routing, Session};

const GROUP: &str = "workers";

/// A member of [`GROUP`] in the topic `orders`.
pub(super) struct Member {
    session: Session,
    consumer: Arc<Consumer>,
    at: TopicPartition,
}

impl Member {
    pub(super) fn new(node: &TestNode, session: &Session) -> Self {
        let topic = node.broker.node().catalog.locate("orders", 0).unwrap().topic;
        let consumer = session.share_consumer(GROUP, "m");
        Self { session: session.clone(), consumer, at: TopicPartition { topic, partition: 0 } }
    }

    /// Returns the offset and the delivery count of each record.
    pub(super) async fn fetch(&self, records_max: usize) -> Result<Vec<(u64, u32)>, Error> {
        let (partitions, wait) = (Arc::new([self.at].into()), Duration::from_secs(1));
        let fetch = Fetch { partitions, records_max, bytes_max: 1 << 20, wait };
        let Some((_, found)) = self.session.share_fetch(&self.consumer, fetch).await?.pop() else {
            return Ok(Vec::new());
        };
        let ranges = found?.ranges.into_iter();
        Ok(ranges.flat_map(|it| (it.first..=it.last).map(move |at| (at, it.deliveries))).collect())
    }

    pub(super) async fn settle(&self, offset: u64, outcome: Outcome) -> Result<(), Error> {
        self.session.share_acknowledge(&self.consumer, self.at, &[(offset..=offset, outcome)]).await
    }
}

/// Creates `orders` with `count` records, and a group that starts at the first.
pub(super) async fn prepare(node: &TestNode, count: usize) -> Member {
    node.create("orders", 1, Overrides::default()).await;
    node.produce("orders", 0, vec![record(b"x"); count]).await.unwrap();
    configure(node, configs::OFFSET_RESET, "earliest").await;
    configure(node, configs::DELIVERY_LIMIT, "2").await;
    Member::new(node, &node.session)
}

async fn configure(node: &TestNode, name: &str, value: &str) {
    let changes = [(name.to_owned(), Some(value.to_owned()))].into();
    node.session.alter_kafka_configs(ConfigResource::Group, GROUP, changes, false).await.unwrap();
}

fn queues(node: &TestNode) -> QueueNames {
    node.session.share_queues(GROUP, "orders", 0).unwrap()
}

/// Returns the start offset and the number of waiting records.
async fn progress(node: &TestNode) -> Vec<(u64, u64)> {
    let all = node.session.share_progress(GROUP, &|_, _| true).await.unwrap();
    all.iter().map(|it| (it.start, it.waiting)).collect()
}

fn has_queue(node: &TestNode, name: &str) -> bool {
    node.broker.node().catalog.read(|it| it.topic_named(name).is_some_and(|it| it.is_active()))
}

#[tokio::test(start_paused = true)]
async fn failed_records_leave_the_lag_and_can_be_redriven() {
    let node = node().await;
    let member = prepare(&node, 3).await;
    assert_eq!(member.fetch(9).await.unwrap(), [(0, 1), (1, 1), (2, 1)]);
    for (offset, outcome) in [(0, Outcome::Accept), (1, Outcome::Release), (2, Outcome::Reject)] {
        member.settle(offset, outcome).await.unwrap();
    }
    assert_eq!(member.settle(0, Outcome::Accept).await.unwrap_err().kind, Kind::Conflict);
    assert_eq!(member.fetch(9).await.unwrap(), [(1, 2)]);
    member.settle(1, Outcome::Release).await.unwrap();
    assert_eq!(member.fetch(9).await.unwrap(), []);
    assert_eq!(progress(&node).await, [(3, 0)]);
    let redrive = Redrive { queue: queues(&node).failed, ..Redrive::default() };
    node.session.start_redrive(redrive).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(member.fetch(9).await.unwrap(), [(1, 1), (2, 1)]);
}

#[tokio::test(start_paused = true)]
async fn copies_leave_with_their_records_and_with_their_topic() {
    let node = node().await;
    let member = prepare(&node, 5).await;
    member.fetch(1).await.unwrap();
    member.consumer.close().await;
    let target = DeleteTarget { topic: "orders".to_owned(), partition: 0, before: Some(3) };
    node.session.delete_records(vec![target]).await.unwrap();
    sleep(Duration::from_secs(15)).await;
    assert_eq!(progress(&node).await, [(3, 2)]);
    let QueueNames { waiting, failed } = queues(&node);
    assert!(has_queue(&node, &waiting) && has_queue(&node, &failed));
    node.session.delete_topic("orders").await.unwrap();
    sleep(Duration::from_secs(15)).await;
    assert!(!has_queue(&node, &waiting) && !has_queue(&node, &failed));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_queue_needs_a_reset_and_a_deleted_group_leaves_nothing() {
    let node = node().await;
    let member = prepare(&node, 3).await;
    member.fetch(9).await.unwrap();
    let refusal = node.session.delete_subscription(&queues(&node).waiting).await.unwrap_err();
    assert!(refusal.detail.contains("reset or delete the group"), "{refusal}");
    node.session.delete_queue(&queues(&node).waiting).await.unwrap();
    assert_eq!(progress(&node).await, []);
    let refusal = member.fetch(9).await.unwrap_err();
    assert!(refusal.detail.contains("reset the group's offsets"), "{refusal}");
    node.session.reset_offsets(GROUP, vec![offset(0, 1)]).await.unwrap().remove(0).unwrap();
    assert_eq!(member.fetch(9).await.unwrap(), [(1, 1), (2, 1)]);
    node.session.delete_group(GROUP, Routing::Forward).await.unwrap();
    assert_eq!(progress(&node).await, []);
    assert!(!has_queue(&node, &queues(&node).failed));
}

/// Drops a future after `polls` polls, as the death of its node would. Returns whether it ended.
async fn interrupt(future: impl Future, mut polls: usize) -> bool {
    let mut future = pin!(future);
    poll_fn(|context| {
        if future.as_mut().poll(context).is_ready() {
            return Poll::Ready(true);
        }
        polls -= 1;
        if polls == 0 { Poll::Ready(false) } else { Poll::Pending }
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_reset_leaves_the_earlier_position_or_the_new_one() {
    let mut starts = Vec::new();
    for polls in 1.. {
        let node = node().await;
        let member = prepare(&node, 3).await;
        member.fetch(1).await.unwrap();
        member.settle(0, Outcome::Accept).await.unwrap();
        member.consumer.close().await;
        let reset = Box::pin(node.session.reset_offsets(GROUP, vec![offset(0, 2)]));
        let has_ended = interrupt(reset, polls).await;
        sleep(Duration::from_secs(1)).await;
        let found = (progress(&node).await, member.fetch(9).await.unwrap());
        let (earlier, new) = ((vec![(1, 2)], vec![(1, 1), (2, 1)]), (vec![(2, 1)], vec![(2, 1)]));
        assert!(found == new || found == earlier && !has_ended, "{polls} polls: {found:?}");
        starts.push(found.0[0].0);
        if has_ended {
            break;
        }
    }
    assert!(starts.len() > 3 && starts[0] == 1, "{starts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_was_added_before_a_reset_is_read_from_its_start() {
    let node = node().await;
    let (member, _) = prepare_partitions(&node, 1, 1).await;
    node.session.add_partitions("orders", 2, false).await.unwrap();
    node.produce("orders", 1, vec![record(b"x")]).await.unwrap();
    node.session.reset_offsets(GROUP, vec![offset(0, 0)]).await.unwrap().remove(0).unwrap();
    let member = Member { at: TopicPartition { partition: 1, ..member.at }, ..member };
    assert_eq!(member.fetch(9).await.unwrap(), [(0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_reset_in_an_unknown_topic_creates_no_group() {
    let node = node().await;
    let results = node.session.reset_share_offsets(GROUP, vec![offset(0, 0)]).await.unwrap();
    assert_eq!(results[0].as_ref().unwrap_err().kind, Kind::NotFound);
    let deleted = node.session.delete_share_offsets(GROUP, &[]).await;
    assert_eq!(deleted.unwrap_err().code, Code::UNKNOWN_GROUP);
}

/// Creates `orders` with `records` records in each partition. Returns a member, and its fetch.
async fn prepare_partitions(node: &TestNode, partitions: u32, records: usize) -> (Member, Fetch) {
    node.create("orders", partitions, Overrides::default()).await;
    let mut offsets = Vec::new();
    for partition in 0..partitions {
        node.produce("orders", partition, vec![record(b"x"); records]).await.unwrap();
        offsets.push(offset(partition, 0));
    }
    node.session.reset_share_offsets(GROUP, offsets).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let member = Member::new(node, &node.session);
    let all = (0..partitions).map(|partition| TopicPartition { partition, ..member.at });
    let (partitions, wait) = (Arc::new(all.collect()), Duration::from_secs(1));
    (member, Fetch { partitions, records_max: 500, bytes_max: 1 << 20, wait })
}

/// Returns the partition and the number of records of each part of the response.
async fn counts(member: &Member, fetch: &Fetch) -> Vec<(u32, u64)> {
    let parts = member.session.share_fetch(&member.consumer, fetch.clone()).await.unwrap();
    let count = |it: Acquired| it.ranges.iter().map(|it| it.last + 1 - it.first).sum();
    parts.into_iter().map(|(at, it)| (at.partition, count(it.unwrap()))).collect()
}

#[tokio::test(start_paused = true)]
async fn a_member_of_many_partitions_learns_the_size_of_their_records_from_one() {
    let node = node().await;
    let (member, fetch) = prepare_partitions(&node, 20, 5).await;
    let mut all = vec![Vec::new(); 20];
    while all.iter().flatten().sum::<u64>() < 100 {
        for (partition, count) in counts(&member, &fetch).await {
            all[partition as usize].push(count);
        }
    }
    assert_eq!(all, vec![[1, 4]; 20]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_gets_records_of_all_its_partitions() {
    let node = node().await;
    let (member, fetch) = prepare_partitions(&node, 4, 50).await;
    let (fetch, mut served) = (Fetch { records_max: 1, ..fetch }, [false; 4]);
    for _ in 0..4 {
        counts(&member, &fetch).await.iter().for_each(|(at, _)| served[*at as usize] = true);
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(served, [true; 4]);
    let before = node.metric("broker_queue_delivered_total");
    for _ in 0..8 {
        assert_eq!(counts(&member, &fetch).await.len(), 1);
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(node.metric("broker_queue_delivered_total") - before, 8, "none is returned");
}

#[tokio::test(start_paused = true)]
async fn a_member_needs_its_group_and_topic_and_only_a_named_rule_opens_the_copies() {
    let node = node().await;
    prepare(&node, 2).await;
    let mut rules = ["allow read group workers", "allow read topic orders"].into_iter();
    let mut session = ann(&node, &["allow all queue *"]).await;
    let mut outcomes = Vec::new();
    for _ in 0..3 {
        outcomes.push(Member::new(&node, &session).fetch(1).await.map_err(|error| error.kind));
        session = ann(&node, &Vec::from_iter(rules.next())).await;
    }
    assert_eq!(outcomes, [Err(Kind::Denied), Err(Kind::Denied), Ok(vec![(0, 1)])]);
    let receive = || Receive { queue: queues(&node).failed, max: 1, ..Receive::default() };
    assert_eq!(Box::pin(session.receive(receive())).await.unwrap_err().kind, Kind::Denied);
    let session = ann(&node, &["allow read queue kontiki.share.workers.*"]).await;
    Box::pin(session.receive(receive())).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restore_keeps_acknowledgements_and_the_type_of_the_group() {
    let (old, new) = (node().await, node().await);
    let member = prepare(&old, 3).await;
    member.fetch(2).await.unwrap();
    member.settle(1, Outcome::Accept).await.unwrap();
    member.consumer.close().await;
    back_up(&old.session).await.restore(&new.session).await;
    eventually("the queue is served", async || progress(&new).await == [(0, 2)]).await;
    let member = Member::new(&new, &new.session);
    assert_eq!(member.fetch(9).await.unwrap(), [(0, 2)]);
    assert_eq!(member.fetch(9).await.unwrap(), [(2, 1)]);
    let described = new.session.describe_group(GROUP, Routing::Forward).await.unwrap();
    crate::require_share(GROUP, described.kind).unwrap();
}

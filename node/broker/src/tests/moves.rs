//! Moves of topics' partitions and of queues between shards, with concurrent clients, backups,
//! deletions and elections.

mod resumption;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_records::{Compression, Producer};
use kontiki_state::catalog::{Catalog, Command, MoveCommand, MoveOutcome, PartitionMove};
use kontiki_state::settings::Overrides;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::memory::Device;
use kontiki_storage::{Family, key};
use tokio::time::{Instant, sleep};

use super::backups::back_up;
use super::cluster::three_nodes;
use super::node::{TestNode, eventually, node, node_with_raft, record, records};
use super::transactions::pipeline::keyed;
use crate::produce::{Acks, Data, PartitionRecords, ProduceAck, RecordSet, Request};
use crate::queues::{Action, NewMessage, Settle};
use crate::records::DeleteTarget;
use crate::transactions::Decision;
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Error, Options, Routing};

const LONG: Duration = Duration::from_secs(300);

/// A move of partition 0 of a topic or queue to the other one of two shards.
struct Move<'a> {
    node: &'a TestNode,
    partition: PartitionId,
    source: ShardId,
    target: ShardId,
    number: u64,
}

impl<'a> Move<'a> {
    async fn begin(node: &'a TestNode, name: &str) -> Self {
        let core = node.broker.node();
        let at = core.catalog.locate(name, 0).unwrap();
        let (partition, source, target) = (at.partition, at.shard, ShardId(3 - at.shard.0));
        let last = core.catalog.read(|catalog| catalog.partition_move(partition).cloned());
        let number = last.map_or(1, |last| last.number + 1);
        let begun = Self { node, partition, source, target, number };
        begun.propose(MoveCommand::Begin { partition, source, target, number }).await.unwrap();
        begun
    }

    async fn propose(&self, command: MoveCommand) -> Result<(), Error> {
        let core = self.node.broker.node();
        Box::pin(core.call_catalog(Command::Move(command), Instant::now() + LONG)).await.map(drop)
    }

    async fn cancel(&self) {
        let (partition, number, reason) = (self.partition, self.number, "test".to_owned());
        self.propose(MoveCommand::Cancel { partition, number, reason }).await.unwrap();
    }

    fn record(&self) -> Option<PartitionMove> {
        self.node.broker.node().catalog.read(|it| it.partition_move(self.partition).cloned())
    }

    async fn outcome(&self) -> MoveOutcome {
        let until = Instant::now() + LONG;
        loop {
            match self.record().filter(|it| it.number == self.number && it.is_finished()) {
                Some(finished) => return finished.outcome.unwrap(),
                None => assert!(Instant::now() < until, "unfinished: {:?}", self.record()),
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Counts the partition's rows on a shard, without its own.
    fn rows_on(&self, shard: ShardId) -> usize {
        let (view, space) = self.node.broker.node().raft.shard(shard).unwrap().view();
        let count =
            |range| view.scan(Family::State, range, Order::Forward, ScanLimit::rows(1 << 20));
        key::partition_ranges(space, self.partition).map(|it| count(it).unwrap().len()).sum()
    }
}

/// Lets the other tasks run for some turns. The paused clock advances only a little in each.
async fn run_turns(count: usize) {
    for _ in 0..count {
        tokio::time::advance(Duration::from_micros(100)).await;
    }
}

/// Moves `t`, and returns the number of turns until the move has finished.
async fn turns_of_move(node: &TestNode) -> usize {
    let (moved, mut turns) = (Move::begin(node, "t").await, 0);
    while !moved.record().unwrap().is_finished() {
        run_turns(1).await;
        turns += 1;
    }
    turns
}

/// Appends one record to `t`. Its order is fixed on return.
fn write(
    node: &TestNode,
    value: &[u8],
    acks: Acks,
    producer: Option<Producer>,
) -> impl Future<Output = Result<ProduceAck, Error>> + use<> {
    let set = RecordSet { records: vec![record(value)], compression: Compression::None, producer };
    let (topic, data) = ("t".to_owned(), Data::Records(set));
    let partitions = vec![PartitionRecords { topic, partition: 0, data }];
    let request = Request { acks, timeout: LONG, routing: Routing::Forward, partitions };
    let written = node.session.produce(request).unwrap();
    async move { written.await.remove(0) }
}

async fn values(node: &TestNode) -> Vec<Bytes> {
    let mut all = Vec::new();
    loop {
        let page =
            node.fetch("t", &[(0, all.len() as u64)], Duration::ZERO).await.remove(0).unwrap();
        if page.batches.is_empty() {
            return all;
        }
        all.extend(records(&page.batches).into_iter().map(|(_, _, value)| value));
    }
}

fn numbered(number: usize, bytes: usize) -> Bytes {
    format!("{number:0bytes$}").into()
}

/// Creates `t` with records that are stored inline and in segments.
async fn fill(node: &TestNode, count: usize) -> Vec<Bytes> {
    Box::pin(node.create("t", 1, Overrides::default())).await;
    let written: Vec<_> = (0..count).map(|at| numbered(at, [8, 50_000][at % 2])).collect();
    for value in &written {
        write(node, value, Acks::Quorum, None).await.unwrap();
    }
    written
}

/// Starts a node that copies 100 kB per second.
async fn slow_node() -> TestNode {
    let raft = kontiki_raft::Options { copy_bytes_per_second: 100_000, ..Default::default() };
    Box::pin(node_with_raft(raft)).await
}

#[tokio::test(start_paused = true)]
async fn a_partition_keeps_its_records_and_producers_and_its_epoch_rises() {
    let node = Box::pin(node()).await;
    let mut written = fill(&node, 40).await;
    let mut epoch = 0;
    for base_sequence in 0..3 {
        let producer = Some(Producer { id: 7, epoch: 0, base_sequence });
        written.push(numbered(written.len(), 8));
        let first = write(&node, written.last().unwrap(), Acks::Quorum, producer).await.unwrap();
        let moved = Move::begin(&node, "t").await;
        assert_eq!(moved.outcome().await, MoveOutcome::Committed);
        assert_eq!(moved.rows_on(moved.source), 0);
        let again = write(&node, written.last().unwrap(), Acks::Quorum, producer).await.unwrap();
        assert_eq!((again.duplicate, again.base_offset), (true, first.base_offset));
        assert_eq!(values(&node).await, written);
        let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
        assert!(fetched.leader_epoch > epoch);
        epoch = fetched.leader_epoch;
        let described = node.session.describe_topic("t").await.unwrap();
        assert_eq!(described.partitions[0].info.leader_epoch, epoch);
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_appends_keep_their_order_whenever_a_move_is_canceled() {
    let node = Box::pin(node()).await;
    let (mut written, mut outcomes) = (fill(&node, 2).await, BTreeSet::new());
    let turns = turns_of_move(&node).await;
    for round in 0..40 {
        let moved = Move::begin(&node, "t").await;
        let mut pending = Vec::new();
        let writing = async {
            while !moved.record().unwrap().is_finished() && pending.len() < 400 {
                written.push(numbered(written.len(), 8));
                // Neither kind is coalesced, so each append is a command of its own.
                let acks = [Acks::Leader, Acks::None][round % 2];
                pending.push(tokio::spawn(write(&node, written.last().unwrap(), acks, None)));
                run_turns(1).await;
            }
        };
        let canceling = async {
            run_turns(turns * round / 20).await;
            moved.cancel().await;
        };
        tokio::join!(writing, canceling);
        outcomes.insert(moved.outcome().await == MoveOutcome::Committed);
        for result in join_all(pending).await {
            result.unwrap().unwrap();
        }
    }
    written.push(numbered(written.len(), 8));
    write(&node, written.last().unwrap(), Acks::Quorum, None).await.unwrap();
    assert_eq!(values(&node).await, written);
    assert_eq!(
        outcomes,
        BTreeSet::from([false, true]),
        "some moves are committed, and some canceled"
    );
}

#[tokio::test(start_paused = true)]
async fn a_queue_keeps_its_leases_and_a_long_poll_continues() {
    let node = Box::pin(node()).await;
    node.create_queue("q", &[]).await;
    let message = |body: &'static str| NewMessage { body: body.into(), ..NewMessage::default() };
    node.send("q", vec![message("first")]).await;
    let leased = node.receive("q", 1, 0).await.remove(0);
    let moving = async {
        for _ in 0..3 {
            sleep(Duration::from_millis(100)).await;
            assert_eq!(Move::begin(&node, "q").await.outcome().await, MoveOutcome::Committed);
        }
        node.send("q", vec![message("second")]).await;
    };
    let (polled, ()) = tokio::join!(Box::pin(node.receive("q", 1, 20_000)), Box::pin(moving));
    assert_eq!(polled.len(), 1);
    assert_eq!(polled[0].body, "second");
    for receipt in [leased.receipt, polled[0].receipt.clone()] {
        let settle = Settle { receipt, action: Action::Acknowledge, cause: None };
        node.session.settle("q", vec![settle]).await.unwrap().remove(0).unwrap();
    }
    sleep(LONG).await;
    assert!(node.receive("q", 10, 0).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn sends_that_wait_for_a_move_do_not_delay_the_other_queues_of_their_shard() {
    let node = Box::pin(node()).await;
    let core = node.broker.node();
    let shard_of = |name| core.catalog.locate(name, 0).unwrap().shard;
    for name in ["q", "a", "b"] {
        node.create_queue(name, &[]).await;
    }
    let other = ["a", "b"].into_iter().find(|name| shard_of(name) == shard_of("q")).unwrap();
    let moved = Move::begin(&node, "q").await;
    // The source refuses writes until the catalog has committed the move.
    let pause = core.raft.hold(ShardId::CATALOG, Instant::now() + LONG).unwrap();
    sleep(Duration::from_millis(100)).await;
    let started = Instant::now();
    let send = async |name| {
        join_all((0..100).map(|_| node.send(name, vec![NewMessage::default()]))).await;
        started.elapsed()
    };
    let (moving, staying, ()) = tokio::join!(send("q"), send(other), async {
        sleep(Duration::from_millis(200)).await;
        drop(pause);
    });
    assert!(moving >= Duration::from_millis(200), "{moving:?}");
    assert!(staying < Duration::from_millis(10), "{staying:?}");
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
}

#[tokio::test(start_paused = true)]
async fn changes_of_records_and_settings_during_the_copy_reach_the_target() {
    let node = slow_node().await;
    let mut written = fill(&node, 40).await;
    let moved = Move::begin(&node, "t").await;
    sleep(Duration::from_secs(4)).await;
    assert!(moved.rows_on(moved.target) > 0 && moved.record().unwrap().outcome.is_none());
    let set = BTreeMap::from([("retention_ms".to_owned(), "987654321".to_owned())]);
    node.session.alter_topic("t", set, Vec::new(), false).await.unwrap();
    written.push(numbered(40, 50_000));
    write(&node, &written[40], Acks::Quorum, None).await.unwrap();
    let head = DeleteTarget { topic: "t".to_owned(), partition: 0, before: Some(30) };
    node.session.delete_records(vec![head]).await.unwrap().remove(0).unwrap();
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
    assert_eq!(node.state("t", 0).unwrap().settings.retention_ms, 987_654_321);
    let page = node.fetch("t", &[(0, 30)], Duration::ZERO).await.remove(0).unwrap();
    let read: Vec<_> = records(&page.batches).into_iter().map(|(_, _, value)| value).collect();
    assert_eq!(read, written[30..]);
    assert_eq!(moved.rows_on(moved.target), 11);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_cancels_a_move_and_leaves_no_row() {
    let node = slow_node().await;
    fill(&node, 40).await;
    let moved = Move::begin(&node, "t").await;
    sleep(Duration::from_secs(4)).await;
    assert!(moved.rows_on(moved.target) > 0);
    let core = node.broker.node();
    let listed = async {
        let mut versions = core.catalog.watch();
        while moved.record().unwrap().outcome.is_none() {
            versions.changed().await.unwrap();
        }
        node.broker.services.topics.unfinished_moves().len()
    };
    assert_eq!(tokio::join!(listed, node.session.delete_topic("t")), (1, Ok(())));
    eventually("it is purged", || core.catalog.read(|it| it.is_purged(moved.partition))).await;
    assert_eq!([moved.source, moved.target].map(|shard| moved.rows_on(shard)), [0, 0]);
    sleep(Duration::from_secs(700)).await;
    let (view, space) = core.raft.shard(moved.target).unwrap().view();
    let row = kontiki_state::partition::read::partition(view.as_ref(), space, moved.partition);
    assert!(row.unwrap().is_none_or(|state| !state.is_moving()), "the marker remains");
}

#[tokio::test(start_paused = true)]
async fn a_prepared_unit_blocks_a_move_and_is_named() {
    let node = Box::pin(node()).await;
    node.create_queue("q", &[]).await;
    let messages = vec![NewMessage { body: "job".into(), ..NewMessage::default() }];
    let writes = vec![UnitWrite::Send { queue: "q".to_owned(), messages }];
    let unit = Unit { writes, ..keyed("key") };
    let id = Box::pin(node.session.prepare_unit(unit)).await.unwrap().id;
    let blocked = Move::begin(&node, "q").await;
    let (partition, source, target) = (blocked.partition, blocked.source, blocked.target);
    let second = blocked.propose(MoveCommand::Begin { partition, source, target, number: 2 });
    assert_eq!(second.await.unwrap_err().code, Code::MOVE_CONFLICT);
    let MoveOutcome::Canceled(reason) = blocked.outcome().await else { panic!("it has moved") };
    assert!(reason.contains(&id.to_string()), "{reason}");

    let waiting = Move::begin(&node, "q").await;
    sleep(Duration::from_secs(10)).await;
    node.session.decide_transaction(id, Decision::Commit).await.unwrap();
    assert_eq!(waiting.outcome().await, MoveOutcome::Committed);
    assert_eq!(node.receive("q", 10, 0).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_backup_at_any_step_restores_one_complete_copy() {
    let mut outcomes = BTreeSet::new();
    for round in 0..30 {
        let old = Box::pin(node()).await;
        let mut written = fill(&old, 4).await;
        let delay = turns_of_move(&old).await * round / 25;
        let moved = Move::begin(&old, "t").await;
        run_turns(delay).await;
        let stored = Box::pin(back_up(&old.session)).await;
        assert_eq!(moved.outcome().await, MoveOutcome::Committed);

        let new = Box::pin(node()).await;
        Box::pin(stored.restore(&new.session)).await;
        let restored = Move { node: &new, ..moved };
        let is_committed = restored.outcome().await == MoveOutcome::Committed;
        outcomes.insert(is_committed);
        assert_eq!(restored.rows_on(if is_committed { moved.source } else { moved.target }), 0);
        written.push(numbered(4, 8));
        write(&new, &written[4], Acks::Quorum, None).await.unwrap();
        assert_eq!(Move::begin(&new, "t").await.outcome().await, MoveOutcome::Committed);
        assert_eq!(values(&new).await, written, "after {delay} turns");
    }
    assert_eq!(
        outcomes,
        BTreeSet::from([false, true]),
        "some backups precede the decision, and some follow it"
    );
}

#[tokio::test]
async fn a_move_survives_the_loss_of_its_sources_leader() {
    let cluster = Box::pin(three_nodes(Options::default())).await;
    let written = fill(&cluster.nodes[&1], 60).await;
    eventually("all nodes have the topic", || {
        cluster.nodes.values().all(|it| it.state("t", 0).is_some())
    })
    .await;
    let (leader, follower) = (cluster.leader("t"), cluster.follower("t"));
    let moved = Move::begin(follower, "t").await;
    eventually("the copy has begun", || moved.rows_on(moved.target) > 0).await;
    cluster.cut(leader);
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
    assert_eq!(follower.broker.node().catalog.locate("t", 0).unwrap().shard, moved.target);
    assert_eq!(values(follower).await, written);
}

#[tokio::test(start_paused = true)]
async fn a_move_does_not_rewrite_its_topics_row_and_leaves_no_row_of_its_own() {
    let node = Box::pin(node()).await;
    fill(&node, 1).await;
    let core = node.broker.node();
    let stored = || {
        let (view, space) = core.raft.shard(ShardId::CATALOG).unwrap().view();
        let loaded = Catalog::load(view.as_ref(), space).unwrap();
        core.catalog.read(|catalog| assert!(catalog.topics().eq(loaded.topics())));
        let scan = |range| view.scan(Family::State, range, Order::Forward, ScanLimit::rows(9));
        (scan(key::topics(space)).unwrap(), scan(key::partition_moves(space)).unwrap().len())
    };
    let (before, _) = stored();
    assert_eq!(Move::begin(&node, "t").await.outcome().await, MoveOutcome::Committed);
    assert_eq!(stored(), (before, 1));
    node.session.delete_topic("t").await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stored(), (Vec::new(), 0));
}

#[tokio::test(start_paused = true)]
async fn the_source_keeps_its_copy_while_the_target_cannot_open_its_own() {
    let node = slow_node().await;
    fill(&node, 40).await;
    let moved = Move::begin(&node, "t").await;
    let rows = moved.rows_on(moved.source);
    eventually("the copy begins", || moved.rows_on(moved.target) > 0).await;
    // The target's copy is incomplete, as after a salvage with an unapplied `Prepare`.
    let (partition, number) = (moved.partition, moved.number);
    moved.propose(MoveCommand::Commit { partition, number, epoch_base: 1 << 20 }).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(moved.rows_on(moved.source), rows);
}

#[tokio::test(start_paused = true)]
async fn a_window_of_commands_is_repeated_after_the_target_refuses_one() {
    let node = Box::pin(node()).await;
    let (written, faults) = (fill(&node, 120).await, node.disk.faults());
    faults.set_sync_delay(Device::Rows, Duration::from_millis(20));
    let stored = faults.payload_locations().len();
    let moved = Move::begin(&node, "t").await;
    // The first window has six large batches. The disk is full for a moment in the second.
    while faults.payload_locations().len() <= stored + 6 {
        run_turns(1).await;
    }
    faults.set_full(Device::Payloads, true);
    run_turns(2).await;
    faults.set_full(Device::Payloads, false);
    assert_eq!(moved.outcome().await, MoveOutcome::Committed);
    assert_eq!(values(&node).await, written);
}

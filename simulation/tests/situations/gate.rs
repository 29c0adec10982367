//! A cluster below the floor raises itself before its services start, and loses no message.

use bytes::Bytes;
use kontiki_client::v1;
use kontiki_raft::Shard;
use kontiki_records::{BatchBuilder, Compression, Limits};
use kontiki_simulation::check::ReplicaEvent;
use kontiki_simulation::cluster::StopMode;
use kontiki_simulation::profile::UpgradePlan;
use kontiki_state::catalog::{self, AlterTopic, CreateTopic, FeatureLevel, plan};
use kontiki_state::partition::{self, Attributes, BatchHeader};
use kontiki_state::queue::{self, Enqueue, Overflow, QueueSettings};
use kontiki_state::settings::Overrides;
use kontiki_state::shard::{Command, Reply, decode_outcome};
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::memory::MemoryEngine;
use kontiki_storage::{Engine as _, Family, View as _, WriteBatch, key};
use tonic::transport::Channel;
use v1::queue_client::QueueClient;

use crate::setup::{Situation, direct};

/// The newest level of the first release, where a lowered limit leaves stored messages alone.
const FIRST_RELEASE: FeatureLevel = FeatureLevel(2);
/// The level of release 0.2.0, at which the nodes of 0.3.0 serve and those of this release wait.
const BELOW_FLOOR: FeatureLevel = FeatureLevel(10);
const NODES: [u32; 3] = [1, 2, 3];
/// With several, a failure can leave only some of them raised.
const DATA_SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];
const SHARDS: [u32; 3] = [0, 1, 2];
const QUEUE: &str = "jobs";
const MESSAGES: u32 = 10;

/// The state of the last changes of queues when the old release stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Changes {
    Complete,
    /// Only the catalog has the lowered limit, and some new queues.
    Interrupted,
}

#[test]
fn the_raise_survives_a_power_loss_after_each_of_its_entries() {
    let mut entries = 1;
    while interrupt_raise(Changes::Complete, entries) {
        entries += 1;
    }
    assert!(entries > 3, "each data shard and the catalog need an entry");
}

#[test]
fn the_raise_spares_messages_from_a_limit_that_only_the_catalog_has() {
    let mut entries = 1;
    while interrupt_raise(Changes::Interrupted, entries) {
        entries += 1;
    }
    assert!(entries > 4, "the limit, each data shard and the catalog need an entry");
}

/// Cuts the power of the node that is the first to apply the last of `entries` new log entries.
/// Returns false if all nodes are ready earlier.
fn interrupt_raise(changes: Changes, entries: u64) -> bool {
    let mut it = stopped_old_cluster(changes);
    let (before, _) = applied_entries(&it);
    let mut raise = Raise::new();
    NODES.into_iter().for_each(|node| it.cluster.start(node));
    raise.until(&mut it, "the next entry", |it| {
        applied_entries(it).0 >= before + entries || are_all_ready(it)
    });
    let is_interrupted = !are_all_ready(&it);
    if is_interrupted {
        let (_, node) = applied_entries(&it);
        println!("node {node} loses power after {entries} entries");
        it.cluster.stop(node, StopMode::PowerLoss { seed: entries });
        it.cluster.start_at(node, it.cluster.now() + 200);
    }
    raise.finish(&mut it);
    is_interrupted
}

#[test]
fn the_raise_names_an_absent_member_and_waits_until_it_is_replaced() {
    let mut it = stopped_old_cluster(Changes::Complete);
    let mut raise = Raise::new();
    (1..=2).for_each(|node| it.cluster.start(node));
    let names_member = |it: &Situation, node| {
        let reason = it.broker(node).and_then(|broker| broker.is_ready().err()).unwrap_or_default();
        let mut words = reason.split(' ').map(|word| word.trim_matches(|c: char| !c.is_numeric()));
        reason.contains("kontiki recover") && words.any(|word| word == "3")
    };
    raise.until(&mut it, "the reason", |it| (1..=2).all(|node| names_member(it, node)));
    let end = it.cluster.now() + 5_000;
    raise.until(&mut it, "the end of a pause", |it| it.cluster.now() >= end);
    assert!((1..=2).all(|node| names_member(&it, node)));
    assert_eq!(raise.remaining, DATA_SHARDS, "the absent member could not apply a raise");

    it.cluster.nodes[&3].replace_disk();
    it.cluster.start(3);
    raise.finish(&mut it);
}

#[test]
fn a_waiting_node_hands_its_leaderships_to_serving_nodes_and_gets_none_back() {
    // With the long time, no leadership moves to its preferred node. With the short one, each may.
    for leader_keep_ms in [600_000, 1_000] {
        let mut it = waiting_cluster(BELOW_FLOOR, leader_keep_ms);
        let waiting = it.cluster.leader(1).unwrap();
        assert!(SHARDS.into_iter().any(|shard| preferred_leader(&it, shard) == waiting));
        let serving = NODES.into_iter().find(|node| *node != waiting).unwrap();
        restart_as_serving(&mut it, serving);
        it.until("the transfers", |it| it.is_ready(serving) && leaders(it) == [Some(serving); 3]);
        assert_leaders_stay(&mut it);
        assert!(!it.is_ready(waiting));
    }
}

#[test]
fn leaderships_stay_in_place_while_all_nodes_wait() {
    let mut it = waiting_cluster(BELOW_FLOOR, 1_000);
    // After its restart, this node is the preferred leader of a shard that it does not lead.
    let preferred = preferred_leader(&it, 1);
    it.cluster.stop(preferred, StopMode::Killed);
    it.until("new leaders", |it| leaders(it).iter().all(Option::is_some));
    it.cluster.start(preferred);
    assert_leaders_stay(&mut it);
    assert!(!NODES.into_iter().any(|node| it.is_ready(node)));
}

fn leaders(it: &Situation) -> [Option<u32>; 3] {
    SHARDS.map(|shard| it.cluster.leader(shard))
}

fn preferred_leader(it: &Situation, shard: u32) -> u32 {
    it.broker(1).unwrap().with_catalog(plan::leader_preferences)[&ShardId(shard)].0
}

fn assert_leaders_stay(it: &mut Situation) {
    let (before, end) = (leaders(it), it.cluster.now() + 10_000);
    it.until("the end of a pause", |it| {
        assert_eq!(leaders(it), before);
        it.cluster.now() >= end
    });
}

/// Restarts a node so that it serves below the floor, as one of release 0.3.0 does. The others keep
/// their old release, which prevents the raise.
fn restart_as_serving(it: &mut Situation, node: u32) {
    it.cluster.stop(node, StopMode::Killed);
    // A node does not wait if its directory's format is the floor. That is the fourth field of its
    // identity, which follows a version byte.
    let engine = MemoryEngine::open(&it.cluster.nodes[&node].disk());
    let mut row = engine.get(Family::State, &key::identity()).unwrap().unwrap().to_vec();
    let mut fields = minicbor::Decoder::new(&row[1..]);
    fields.array().unwrap();
    (0..3).for_each(|_| fields.skip().unwrap());
    let format = 1 + fields.position();
    assert_eq!(row[format], key::VERSION);
    row[format] = u8::try_from(FeatureLevel::FLOOR.0).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Family::State, key::identity(), row);
    engine.write(batch).unwrap();
    drop(engine);
    it.cluster.upgrade.install();
    it.cluster.start(node);
}

/// Watches a raise after every step of the simulation.
struct Raise {
    /// The shards whose raise no replica has applied. The first that applies it may then stop.
    remaining: Vec<ShardId>,
}

impl Raise {
    fn new() -> Self {
        Self { remaining: DATA_SHARDS.to_vec() }
    }

    fn until(&mut self, it: &mut Situation, goal: &str, condition: impl Fn(&Situation) -> bool) {
        it.until(goal, |it| {
            self.remaining.retain(|shard| it.cluster.shard_level(*shard) < FeatureLevel::FLOOR);
            let is_early = |node| !self.remaining.is_empty() && it.is_ready(node);
            assert!(!NODES.into_iter().any(is_early), "ready before {:?}", self.remaining);
            condition(it)
        });
    }

    fn finish(mut self, it: &mut Situation) {
        self.until(it, "ready nodes", are_all_ready);
        // The reconciler, which runs every 2 s, and then a timer of the queue could still apply the
        // limit.
        it.wait_ms(3_000);
        it.wait_healthy();
        it.until("the catalog's queues and settings", is_reconciled);
        assert_eq!(NODES.map(|node| catalog_level(it, node)), [Some(FeatureLevel::FLOOR); 3]);
        assert_eq!(DATA_SHARDS.map(|id| it.cluster.shard_level(id)), [FeatureLevel::FLOOR; 2]);
        it.run(receive_all());
    }
}

fn are_all_ready(it: &Situation) -> bool {
    NODES.into_iter().all(|node| it.is_ready(node))
}

fn is_reconciled(it: &Situation) -> bool {
    let broker = it.broker(1).unwrap();
    let topics = broker.with_catalog(|catalog| Vec::from_iter(catalog.active_topics().cloned()));
    topics.iter().all(|topic| {
        let at = topic.partitions[0];
        let (view, space) = it.replica(1, at.shard).unwrap().view();
        let stored = partition::read::partition(view.as_ref(), space, at.partition).unwrap();
        stored.is_some_and(|stored| stored.settings_version == topic.settings_version)
    })
}

fn catalog_level(it: &Situation, node: u32) -> Option<FeatureLevel> {
    it.broker(node)?.with_catalog(|catalog| Some(catalog.cluster()?.feature_level))
}

/// Returns the sum of the shards' highest applied indexes, and the node that has last increased it.
fn applied_entries(it: &Situation) -> (u64, u32) {
    let (mut highest, mut node) = ([0; 1 + DATA_SHARDS.len()], 0);
    for probe in it.cluster.probes.lock().iter() {
        if let ReplicaEvent::Applied { index, .. } = probe.deed
            && index > highest[probe.shard as usize]
        {
            (highest[probe.shard as usize], node) = (index, probe.node);
        }
    }
    (highest.iter().sum(), node)
}

/// Returns a running cluster whose nodes support no level above `level`, and therefore wait.
fn waiting_cluster(level: FeatureLevel, leader_keep_ms: u64) -> Situation {
    let mut it = Situation::new(3, |params| {
        params.upgrade = UpgradePlan::from_level(level);
        params.cluster.shards = 2;
        params.cluster.leader_keep_ms = leader_keep_ms;
        params.cluster.leader_return_ms = 1_000;
    });
    it.until("the bootstrap", |it| {
        NODES.into_iter().all(|node| catalog_level(it, node) == Some(level))
            && leaders(it).iter().all(Option::is_some)
    });
    it.wait_ms(500);
    it
}

/// Returns a cluster of the first release with an overfull queue. Its nodes are stopped, and will
/// start with this release.
fn stopped_old_cluster(changes: Changes) -> Situation {
    let mut it = waiting_cluster(FIRST_RELEASE, 600_000);
    let leader = |shard: u32| it.replica(it.cluster.leader(shard)?, ShardId(shard));
    let replicas = Vec::from_iter(SHARDS.map(|shard| leader(shard).unwrap()));
    it.run(create_overfull_queue(replicas, changes));
    assert!(!NODES.into_iter().any(|node| it.is_ready(node)));
    NODES.into_iter().for_each(|node| it.cluster.stop(node, StopMode::Killed));
    it.cluster.upgrade.install();
    it
}

fn create_queue(name: &str, queue: QueueSettings) -> Command {
    let create = catalog::Command::CreateTopic(CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        overrides: Overrides::default(),
        request: None,
        validate_only: false,
        queue: Some(queue),
    });
    create.into()
}

/// Fills a queue and then lowers its limit. No service runs, so the commands go directly to
/// `leaders`, which is indexed by shard.
async fn create_overfull_queue(leaders: Vec<Shard>, changes: Changes) {
    let unlimited = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let reply = apply(&leaders[0], create_queue(QUEUE, unlimited.clone()), Vec::new()).await;
    let Reply::Catalog(catalog::Reply::TopicCreated { topic, partitions, settings, .. }) = reply
    else {
        panic!("unexpected reply: {reply:?}");
    };
    let (partition, shard) = (partitions[0].partition, &leaders[partitions[0].shard.0 as usize]);
    let create = partition::Command::CreatePartition {
        partition,
        topic,
        settings: settings.clone(),
        settings_version: 1,
        queue: Some(unlimited.clone()),
        level: None,
    };
    apply(shard, create.into(), Vec::new()).await;
    for number in 0..MESSAGES {
        enqueue(shard, partition, &number.to_string()).await;
    }
    let queue = Some(QueueSettings { length_max: 3, ..unlimited });
    let alter = catalog::Command::AlterTopic(AlterTopic {
        topic,
        set: Overrides::default(),
        reset: Vec::new(),
        settings_version: None,
        validate_only: false,
        queue: queue.clone(),
    });
    apply(&leaders[0], alter.into(), Vec::new()).await;
    if changes == Changes::Complete {
        let update =
            partition::Command::UpdateSettings { partition, settings, settings_version: 2, queue };
        apply(shard, update.into(), Vec::new()).await;
        return;
    }
    // One for each data shard. Creating it would raise that shard without sparing.
    for name in ["incomplete-1", "incomplete-2"] {
        apply(&leaders[0], create_queue(name, QueueSettings::default()), Vec::new()).await;
    }
}

async fn enqueue(shard: &Shard, queue: PartitionId, body: &str) {
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(-1, None, Some(body.as_bytes()), &[]).unwrap();
    let batch = builder.finish(Compression::None, None).unwrap().into_bytes();
    let header = BatchHeader {
        record_count: 1,
        last_offset_delta: 0,
        base_timestamp: -1,
        max_timestamp: -1,
        bytes: u32::try_from(batch.len()).unwrap(),
        attributes: Attributes::default(),
        producer: None,
    };
    let enqueue = queue::Command::Enqueue(Enqueue {
        queue,
        payload: 0,
        header,
        attributes: Vec::new(),
        origin: None,
        sizes: Vec::new(),
        aliases: None,
    });
    apply(shard, enqueue.into(), vec![batch]).await;
}

async fn apply(leader: &Shard, command: Command, payloads: Vec<Bytes>) -> Reply {
    let applied = leader.submit(command.encode(), payloads).await.unwrap();
    decode_outcome(&applied.reply).unwrap().unwrap()
}

async fn receive_all() {
    let (direct, mut bodies) = (direct(), Vec::new());
    for _ in 0..MESSAGES {
        let (queue, wait_ms) = (QUEUE.to_owned(), 1_000);
        let request = v1::ReceiveRequest { queue, max_messages: 1, wait_ms, ..Default::default() };
        let receive = async |it: Channel| QueueClient::new(it).receive(request).await;
        let messages = direct.call(1, receive).await.unwrap().messages;
        bodies.extend(messages.into_iter().map(|message| message.body));
    }
    assert_eq!(bodies, Vec::from_iter((0..MESSAGES).map(|number| number.to_string())));
}

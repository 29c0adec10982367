//! Rare situations, each set up step by step in a simulated cluster. Random faults reach them
//! only once in many runs.

#![cfg(test)]

mod connections;
mod cut_links;
mod defaults;
mod expiry;
mod full_link;
mod gate;
mod lost_quorum;
mod redrive_times;
mod setup;
mod topic_deduplication;
mod withdrawn_credit;
mod zones;

use std::time::Duration;

use kontiki_client::v1;
use kontiki_records::{BatchBuilder, Compression, Limits};
use kontiki_simulation::cluster::StopMode;
use kontiki_simulation::history::ClientId;
use kontiki_simulation::profile::MessageSizes;
use kontiki_simulation::workload::{self, Context, Topics};
use kontiki_storage::id::NodeId;
use kontiki_storage::{Family, key};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use v1::log_client::LogClient;
use v1::partition_records::Data;

use self::setup::{CATALOG, DATA, Situation, TOPIC, client, direct};

#[test]
fn a_move_does_not_wait_for_a_replica_of_the_move_that_it_replaces() {
    let mut it = Situation::start(3);
    it.move_shard(DATA, &[1, 2]);
    it.until("the removal of a replica", |it| it.replica(3, DATA).is_none());
    it.cluster.stop(3, StopMode::Killed);
    it.start_move(DATA, &[1, 3]);
    it.until("a learner", |it| it.leader_status(DATA).is_some_and(|it| !it.learners.is_empty()));
    // The leader now waits for the learner to catch up.
    it.wait_ms(500);
    it.move_shard(DATA, &[1]);
}

/// The joint configuration lists all three voters, but has no quorum without the first.
#[test]
fn a_move_that_is_interrupted_between_its_two_steps_is_finished() {
    let mut it = Situation::start(3);
    it.move_shard(DATA, &[1]);
    it.until("the removal of the replicas", |it| {
        it.replica(2, DATA).or(it.replica(3, DATA)).is_none()
    });
    it.start_move(DATA, &[1, 2, 3]);
    it.until("joint consensus", |it| it.replica(1, DATA).unwrap().is_joint());
    // The first step reaches the disk, but is not committed.
    it.cluster.nodes[&1].set_stalled(true);
    it.wait_ms(50);
    it.cluster.stop(1, StopMode::Killed);
    it.cluster.nodes[&1].set_stalled(false);
    it.cluster.start(1);
    it.until("the restart", |it| it.replica(1, DATA).is_some_and(|it| it.is_joint()));
    it.wait_healthy();
    it.wait_ms(1_000);
    it.cluster.stop(1, StopMode::Killed);
    it.until("a leader without the first voter", |it| it.cluster.leader(DATA.0).is_some());
}

#[test]
fn followers_elect_a_leader_as_soon_as_their_promises_end_after_a_restart() {
    let mut it = Situation::start(3);
    it.wait_ms(500);
    (1..=3).for_each(|node| it.cluster.stop(node, StopMode::Killed));
    (2..=3).for_each(|node| it.cluster.start(node));
    let started = it.cluster.now();
    it.until("a leader", |it| it.cluster.leader(DATA.0).is_some());
    let ms = it.cluster.now() - started;
    assert!((340..600).contains(&ms), "{ms} ms");
}

/// Restarts nodes with a corrupt catalog row, and waits until they serve with new replicas.
fn corrupt_catalogs_and_wait_for_rebuild(it: &mut Situation, nodes: &[u32]) {
    let mut corrupt = Vec::new();
    for node in nodes {
        let replica = it.replica(*node, CATALOG).unwrap();
        let row = key::node(replica.view().1, NodeId(1));
        corrupt.push(replica.replica());
        it.cluster.stop(*node, StopMode::Killed);
        it.cluster.nodes[node].disk().faults().corrupt_row(Family::State, &row);
        it.cluster.start(*node);
    }
    it.until("new catalog replicas", |it| {
        nodes.iter().all(|node| {
            let replica = it.replica(*node, CATALOG);
            replica.is_some_and(|it| !corrupt.contains(&it.replica())) && it.is_ready(*node)
        })
    });
}

/// The node creates the new replica only after the leader's response, so the leader must not wait
/// for that replica.
#[test]
fn a_corrupt_catalog_replica_is_rebuilt() {
    let mut it = Situation::start(3);
    corrupt_catalogs_and_wait_for_rebuild(&mut it, &[3]);
    it.wait_healthy();
}

#[test]
fn initial_members_rebuild_their_catalogs_from_a_node_that_joined_later() {
    let mut it = Situation::start(4);
    it.move_shard(CATALOG, &[4]);
    it.until("the new leader", |it| it.cluster.leader(CATALOG.0) == Some(4));
    // The former voters are replaced with non-voting replicas.
    it.wait_ms(2_000);
    corrupt_catalogs_and_wait_for_rebuild(&mut it, &[1, 2, 3]);
}

#[test]
fn a_leader_that_cannot_read_its_rows_for_a_lagging_replica_is_replaced() {
    let mut it = Situation::start(3);
    it.cluster.stop(3, StopMode::Killed);
    it.run(async {
        for number in 0..3 {
            let produce = async |channel| LogClient::new(channel).produce(write(number)).await;
            assert_eq!(direct().call(1, produce).await.unwrap().results[0].error, None);
        }
    });
    // The leader purges its log.
    it.wait_ms(5_000);
    let corrupt = it.replica(1, DATA).unwrap().replica();
    let faults = it.cluster.nodes[&1].disk().faults();
    let batches = faults.row_keys(Family::State).into_iter().filter(|row| key::owns_payload(row));
    faults.corrupt_row(Family::State, &Vec::from_iter(batches)[1]);

    it.cluster.start(3);
    it.until("a new replica", |it| it.replica(1, DATA).is_some_and(|it| it.replica() != corrupt));
    it.wait_healthy();
}

/// Until it has opened its catalog, a member resembles a node of an interrupted bootstrap.
#[test]
fn two_empty_nodes_do_not_form_a_quorum_with_the_id_of_a_starting_member() {
    let mut it = Situation::start(3);
    it.cluster.stop(1, StopMode::DiskLost);
    it.cluster.stop(2, StopMode::DiskLost);
    it.cluster.stop(3, StopMode::Killed);
    it.cluster.nodes[&3].delay_next_opening(4_000);
    (1..=3).for_each(|node| it.cluster.start(node));
    let end = it.cluster.now() + 8_000;
    it.until("the end of the test", |it| {
        for node in [1, 2] {
            assert!(it.replica(node, CATALOG).is_none(), "node {node} has become a member");
        }
        it.cluster.now() >= end
    });
    assert!(it.replica(3, CATALOG).is_some());
}

#[test]
fn writes_keep_their_order_while_their_node_does_not_know_the_leader() {
    const DELAY: Duration = Duration::from_millis(30);
    const WRITES: u64 = 30;
    let mut it = Situation::start(3);
    it.transfer_leaderships(2);
    it.move_shard(DATA, &[1, 2]);
    it.until("the removal of a replica", |it| it.replica(3, DATA).is_none());
    // Node 3 first asks for the leaders a second after its start. Until then, it tries node 1.
    it.cluster.stop(3, StopMode::Killed);
    it.cluster.set_fixed_latency(1, 3, Some(DELAY));
    it.cluster.start(3);
    it.wait_ms(500);
    it.run(async {
        let (requests, outgoing) = mpsc::channel(1);
        let open = async |channel: Channel| {
            LogClient::new(channel).produce_stream(ReceiverStream::new(outgoing)).await
        };
        let mut responses = direct().call(3, open).await.unwrap();
        let started = Instant::now();
        // Some of these arrive while earlier ones are on their way to node 1.
        let send = async {
            for number in 0..WRITES {
                requests.send(write(number)).await.unwrap();
                sleep(DELAY / 3).await;
            }
        };
        let receive = async {
            for _ in 0..WRITES {
                let response = responses.message().await.unwrap().unwrap();
                let result = &response.results[0];
                assert_eq!((&result.error, result.base_offset), (&None, response.correlation_id));
                assert!(started.elapsed() >= 2 * DELAY, "the first write did not go to node 1");
            }
        };
        tokio::join!(send, receive);
    });
}

/// Returns a request with an encoded batch, which a node does not coalesce with others.
fn write(correlation_id: u64) -> v1::ProduceRequest {
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(-1, None, Some(b"value"), &[]).unwrap();
    let data = Some(Data::Batch(builder.finish(Compression::None, None).unwrap().into_bytes()));
    let partitions = vec![v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data }];
    v1::ProduceRequest { correlation_id, timeout_ms: 3_000, partitions, ..Default::default() }
}

/// Large dead letters also arrive one at a time.
#[test]
fn the_final_read_drains_a_queue_that_delivers_one_message_at_a_time() {
    Situation::start(3).run(async {
        let (admin, mut topics) = (client().admin(), Topics::default());
        topics.queues.retain(|queue| queue.name == workload::DEAD);
        let queue = workload::DEAD.to_owned();
        let settings = [("in_flight_max".to_owned(), "1".to_owned())].into();
        let create =
            v1::CreateQueueRequest { queue: queue.clone(), settings, ..Default::default() };
        admin.create_queue(create).await.unwrap();
        // More messages than the final read makes passes.
        let message = v1::OutgoingMessage { body: "dead".into(), ..Default::default() };
        let messages = vec![message; 300];
        admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await.unwrap();
        let context = Context {
            id: ClientId(0),
            client: client(),
            direct: direct(),
            recorder: Default::default(),
            trace: Default::default(),
            rng: SmallRng::seed_from_u64(0),
            stop: watch::channel(false).1,
            topics,
            pace_ms: (0, 0),
            sizes: MessageSizes::Mixed,
            restore: Default::default(),
            is_restarted: false,
            has_scenario: false,
            decisions: Default::default(),
            growth_steps: watch::Sender::new(0),
        };
        Box::pin(workload::drain(context, 50)).await.unwrap();
    });
}

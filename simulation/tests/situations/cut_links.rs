//! Links between nodes that fail while clients use both ends.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_broker::cluster::ProblemKind;
use kontiki_client::v1;
use kontiki_simulation::cluster::{ClientHost, StopMode, host};
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};
use v1::log_client::LogClient;
use v1::queue_client::QueueClient;

use crate::setup::{CATALOG, DATA, Situation, client, direct};
use crate::write;

const FAULT: usize = 0;
const QUEUE: &str = "jobs";

/// Starts a cluster with the default keepalive, in which dead connections linger, and waits until
/// its links are measured.
fn start(nodes: u32) -> Situation {
    let mut it = Situation::start_with(nodes, |params| params.keepalive_ms = (2_000, 3_000));
    it.wait_ms(5_000);
    it
}

fn cut(it: &mut Situation, one: u32, other: u32) {
    it.cluster.cut(&host(one), &host(other), FAULT);
    it.cluster.cut(&host(other), &host(one), FAULT);
}

fn relayed_links(it: &Situation, node: u32) -> usize {
    let links = it.broker(node).unwrap().raft().link_states();
    links.iter().filter(|link| link.is_relayed).count()
}

fn reports_link_down(it: &Situation, node: u32) -> bool {
    let problems = it.broker(node).unwrap().overview().problems.clone();
    problems.iter().any(|problem| problem.kind == ProblemKind::LinkDown)
}

/// Writes through each node, and waits until each has applied all writes.
fn write_through(it: &mut Situation, nodes: &'static [u32]) {
    it.run(async move {
        for node in nodes {
            let produce = async |channel| LogClient::new(channel).produce(write(0)).await;
            assert_eq!(direct().call(*node, produce).await.unwrap().results[0].error, None);
        }
    });
    let last = it.leader_status(DATA).unwrap().last;
    it.until("current replicas", |it| {
        nodes.iter().all(|node| it.replica(*node, DATA).is_none_or(|it| it.applied() >= last))
    });
}

#[test]
fn only_one_end_of_a_cut_link_gives_up_its_leaderships_and_both_keep_serving() {
    for (before, after) in [(1, 1), (2, 3)] {
        let mut it = start(3);
        it.transfer_leaderships(before);
        cut(&mut it, 1, 2);
        it.wait_ms(15_000);
        assert_eq!([CATALOG, DATA].map(|shard| it.cluster.leader(shard.0)), [Some(after); 2]);
        write_through(&mut it, &[1, 2, 3]);
        assert!((1..=3).all(|node| reports_link_down(&it, node)));

        it.cluster.heal_links(FAULT);
        // No write fails while node 2 returns to the direct link.
        it.run(async {
            let (direct, end) = (direct(), Instant::now() + Duration::from_secs(15));
            while Instant::now() < end {
                let produce = async |channel| LogClient::new(channel).produce(write(0)).await;
                assert_eq!(direct.call(2, produce).await.unwrap().results[0].error, None);
            }
        });
        assert_eq!([1, 2].map(|node| relayed_links(&it, node)), [0, 0]);
        it.until("the end of the warning", |it| (1..=3).all(|node| !reports_link_down(it, node)));
        write_through(&mut it, &[1, 2, 3]);
    }
}

#[test]
fn another_node_relays_a_cut_link_when_the_relay_fails() {
    let mut it = start(5);
    it.move_shard(CATALOG, &[1, 2, 3, 4, 5]);
    it.move_shard(DATA, &[1, 2, 3, 4, 5]);
    cut(&mut it, 1, 2);
    // Any of the three other nodes can be the relay, so stop each in turn.
    for relay in 3..=5 {
        it.wait_ms(8_000);
        it.cluster.stop(relay, StopMode::Killed);
        it.wait_ms(1_000);
        assert_eq!([1, 2].map(|node| relayed_links(&it, node)), [1, 1]);
        write_through(&mut it, &[1, 2]);
        it.cluster.start(relay);
    }
}

#[test]
fn a_long_poll_on_a_node_that_was_just_cut_off_uses_up_no_attempt() {
    send_after_cutting_off_long_polls(1, &[1, 3], 5);
}

#[test]
fn a_long_poll_that_was_abandoned_for_a_relay_uses_up_no_attempt() {
    send_after_cutting_off_long_polls(1, &[1], 7_000);
}

#[test]
fn many_long_polls_on_a_node_that_was_cut_off_delay_a_message_no_longer_than_one() {
    let [one, many] = [1, 300].map(|polls| send_after_cutting_off_long_polls(polls, &[1, 3], 5));
    assert!(many < one + Duration::from_millis(500), "{many:?} instead of {one:?}");
}

#[test]
fn a_long_poll_that_began_after_a_relay_outlasts_an_abandoned_one() {
    let mut it = cut_off_long_polls(1, &[1]);
    it.run(async {
        sleep(Duration::from_secs(7)).await;
        let sending = async {
            sleep(Duration::from_millis(500)).await;
            send_job().await;
        };
        assert_eq!(tokio::join!(receive_job(2), sending).0.unwrap().messages.len(), 1);
    });
}

/// Checking that the poll's node responds takes longer than half of the lease.
#[test]
fn a_distant_long_poll_with_a_short_lease_is_not_taken_for_cut_off() {
    let mut it = Situation::start_with(3, |params| params.raft.round_trip_ms_max = 400);
    it.cluster.set_fixed_latency(1, 2, Some(Duration::from_millis(150)));
    it.wait_ms(5_000);
    it.run(async {
        create_queue().await;
        let channel = direct().call(2, async |it| Ok(Response::new(it))).await.unwrap();
        let mut queues = QueueClient::new(channel);
        // The sends fall at different times between the link's heartbeats.
        for pause_ms in (1_000..2_000).step_by(70) {
            let sending = async {
                sleep(Duration::from_millis(pause_ms)).await;
                send_job().await;
            };
            let (queue, wait_ms, lease_ms) = (QUEUE.to_owned(), 4_000, 400);
            let request = v1::ReceiveRequest { queue, wait_ms, lease_ms, ..Default::default() };
            let (received, ()) = tokio::join!(queues.receive(request), sending);
            assert_eq!(received.unwrap().into_inner().messages.len(), 1);
            sleep(Duration::from_secs(1)).await;
        }
    });
}

async fn create_queue() {
    let settings = [("attempts_max".to_owned(), "1".to_owned())].into();
    let create = v1::CreateQueueRequest { queue: QUEUE.to_owned(), settings, ..Default::default() };
    client().admin().create_queue(create).await.unwrap();
}

async fn receive_job(node: u32) -> Result<v1::ReceiveResponse, Status> {
    let (queue, wait_ms, lease_ms) = (QUEUE.to_owned(), 20_000, 60_000);
    let request = v1::ReceiveRequest { queue, wait_ms, lease_ms, ..Default::default() };
    // The timeout of `call` is shorter than the poll.
    let channel = direct().call(node, async |it| Ok(Response::new(it))).await.unwrap();
    QueueClient::new(channel).receive(request).await.map(Response::into_inner)
}

async fn send_job() {
    let messages = vec![v1::OutgoingMessage { body: "job".into(), ..Default::default() }];
    let send = v1::SendRequest { queue: QUEUE.to_owned(), messages, ..Default::default() };
    client().admin().send(send).await.unwrap();
}

/// Starts a cluster with long polls on node 2, and cuts that node's links to `peers`.
fn cut_off_long_polls(polls: usize, peers: &[u32]) -> Situation {
    let mut it = start(3);
    it.run(create_queue());
    it.cluster.add_client(ClientHost::Readers, async move {
        for result in join_all((0..polls).map(|_| receive_job(2))).await {
            assert!(!result.is_ok_and(|it| !it.messages.is_empty()));
        }
    });
    it.wait_ms(500);
    peers.iter().for_each(|peer| cut(&mut it, 2, *peer));
    it
}

/// Returns how long a message that is sent after the cut takes to a consumer.
fn send_after_cutting_off_long_polls(polls: usize, peers: &[u32], delay_ms: u64) -> Duration {
    let mut it = cut_off_long_polls(polls, peers);
    let (sender, elapsed) = std::sync::mpsc::sync_channel(1);
    it.run(async move {
        sleep(Duration::from_millis(delay_ms)).await;
        let started = Instant::now();
        send_job().await;
        assert_eq!(receive_job(1).await.unwrap().messages.len(), 1);
        sender.send(started.elapsed()).unwrap();
    });
    elapsed.try_recv().unwrap()
}

//! The timeout of a node's consumers, when their queue's leader loses and regains its quorum.

use kontiki_client::v1;
use kontiki_simulation::cluster::{ClientHost, StopMode, host};
use kontiki_storage::id::NodeId;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use v1::queue_client::QueueClient;

use crate::setup::{DATA, Situation, client, direct};

const FAULT: usize = 0;
const QUEUE: &str = "jobs";

/// Starts a cluster with a consumer on node 2, and returns the term of its queue's leader, node 1.
fn start() -> (Situation, u64) {
    let mut it = Situation::start_with(3, |params| {
        params.keepalive_ms = (500, 500);
        // The leader then keeps its term through the outages.
        params.raft.leader_patience_ms = 10_000;
    });
    it.run(async {
        let create = v1::CreateQueueRequest { queue: QUEUE.to_owned(), ..Default::default() };
        client().admin().create_queue(create).await.unwrap();
    });
    it.cluster.add_client(ClientHost::Readers, async {
        let first = v1::StreamingReceiveRequest { queue: QUEUE.to_owned(), ..Default::default() };
        let requests = tokio_stream::once(first).chain(tokio_stream::pending());
        let open = async |it: Channel| QueueClient::new(it).streaming_receive(requests).await;
        let direct = direct();
        let _stream = direct.call(2, open).await.unwrap();
        std::future::pending().await
    });
    it.wait_ms(2_000);
    expect_consumers(&mut it, 1);
    let term = it.leader_status(DATA).unwrap().term;
    (it, term)
}

fn expect_consumers(it: &mut Situation, expected: u32) {
    it.run(async move {
        let request = v1::DescribeQueueRequest { queue: QUEUE.to_owned() };
        let describe = async |it: Channel| QueueClient::new(it).describe_queue(request).await;
        assert_eq!(direct().call(1, describe).await.unwrap().consumers, expected);
    });
}

fn wait_for_quorum(it: &mut Situation, has_quorum: bool) {
    it.until("a change of the quorum", |it| {
        let leader = it.broker(1).unwrap();
        [2, 3].iter().any(|node| leader.raft().reachable(NodeId(*node))) == has_quorum
    });
}

#[test]
fn the_timeout_of_a_node_that_failed_earlier_keeps_running() {
    for outage_ms in [500, 1_500] {
        let (mut it, term) = start();
        it.cluster.stop(2, StopMode::Killed);
        it.wait_ms(1_700);
        it.cluster.stop(3, StopMode::Killed);
        wait_for_quorum(&mut it, false);
        it.wait_ms(outage_ms);
        it.cluster.start(3);
        wait_for_quorum(&mut it, true);
        it.wait_ms(1_500);
        expect_consumers(&mut it, 0);
        assert_eq!(it.leader_status(DATA).unwrap().term, term);
    }
}

#[test]
fn a_node_that_became_unreachable_with_the_quorum_gets_the_full_timeout() {
    // The links fail at different times between two heartbeats.
    for (delay_ms, heals) in (0..600).step_by(150).flat_map(|it| [(it, false), (it, true)]) {
        let (mut it, term) = start();
        it.cluster.stop(3, StopMode::Killed);
        it.wait_ms(2_000 + delay_ms);
        for (from, to) in [(1, 2), (2, 1), (2, 3), (3, 2)] {
            it.cluster.cut(&host(from), &host(to), FAULT);
        }
        it.wait_ms(1_500);
        assert!(!it.broker(1).unwrap().raft().reachable(NodeId(2)));
        it.cluster.start(3);
        wait_for_quorum(&mut it, true);
        // The timeout is 3 s, and a reconnection and the next heartbeat take up to half of it.
        if heals {
            it.wait_ms(1_200);
            it.cluster.heal_links(FAULT);
            it.wait_ms(5_000);
        } else {
            it.wait_ms(2_500);
        }
        expect_consumers(&mut it, 1);
        assert_eq!(it.leader_status(DATA).unwrap().term, term);
    }
}

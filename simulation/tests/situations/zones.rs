//! Five nodes in three zones, where "a third node" and "a majority" are no longer the same.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use amq_protocol::protocol::{AMQPClass, basic, confirm};
use anyhow::Result;
use kontiki_broker::cluster::ProblemKind;
use kontiki_client::v1;
use kontiki_simulation::check::ReplicaEvent;
use kontiki_simulation::cluster::{ClientHost, StopMode};
use kontiki_simulation::history::Ms;
use kontiki_simulation::trace::Trace;
use kontiki_simulation::workload::AMQP_SILENCE_MS;
use kontiki_storage::id::NodeId;
use tokio::time::{sleep, timeout};
use v1::queue_client::QueueClient;

use crate::connections;
use crate::defaults::{self, SECOND, create_queue, place_leader, place_replicas};
use crate::setup::{CATALOG, DATA, Situation};

const NODES: [u32; 5] = [1, 2, 3, 4, 5];
/// The two zones of two nodes. Node 3 is the third zone.
const WEST: [u32; 2] = [1, 2];
const EAST: [u32; 2] = [4, 5];
/// A queue on each data shard.
const QUEUES: [&str; 2] = ["first", "second"];
const PROTOCOLS: [Protocol; 2] = [Protocol::Grpc, Protocol::Amqp];

const FAULT: usize = 0;
/// The duration of a fault. It leaves time for a second pause that exceeds the limit.
const FAULT_MS: Ms = 22_000;
const PAUSE_MS_MAX: Ms = 10_000;
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

#[test]
fn clients_continue_when_a_zone_is_lost() {
    let mut it = start([1, 3, 4], [2, 3, 5], 2);
    let mut writers = Vec::new();
    for (node, protocol, queue) in combinations(&QUEUES) {
        let writer = Writer::new(protocol, queue, &all_nodes_from(node));
        writers.push(Writer { silent_nodes: &WEST, ..writer });
    }
    let from = run_writers(&mut it, &writers);
    for node in WEST {
        it.cluster.stop(node, StopMode::PowerLoss { seed: node.into() });
    }
    it.wait_ms(FAULT_MS);
    expect_short_pauses("a lost zone", &writers, from);

    WEST.into_iter().for_each(|node| it.cluster.start(node));
    it.until("the return of the zone", |it| WEST.iter().all(|node| it.is_ready(*node)));
}

/// Each writer knows only one node, so every node must keep serving both shards.
#[test]
fn the_third_zone_relays_a_failed_link_between_two_zones() {
    let mut it = start([1, 3, 4], [2, 3, 5], 5);
    let writers = combinations(&QUEUES).into_iter();
    let writers = Vec::from_iter(writers.map(|(node, it, queue)| Writer::new(it, queue, &[node])));
    let from = run_writers(&mut it, &writers);
    it.cluster.cut_between(&WEST, &EAST, FAULT);
    it.wait_ms(FAULT_MS);
    expect_short_pauses("a failed link", &writers, from);

    for node in NODES {
        let overview = it.broker(node).unwrap().overview();
        let has = |kind| overview.problems.iter().any(|problem| problem.kind == kind);
        // Their advice would be to restart nodes that are running, or to avoid them.
        let wrong = [ProblemKind::NoQuorum, ProblemKind::NodeUnreachable, ProblemKind::Isolated];
        let is_right = has(ProblemKind::LinkDown) && !wrong.into_iter().any(has);
        assert!(is_right, "the health of node {node}: {:?}", overview.problems);
    }
    for shard in [CATALOG, DATA, SECOND] {
        let probes = it.cluster.probes.lock();
        let since = probes.iter().filter(|probe| probe.shard == shard.0 && probe.at > from);
        let changes = since.filter(|it| matches!(it.deed, ReplicaEvent::Leads { .. })).count();
        // An election before the relay works, and a handover after it.
        assert!(changes <= 2, "the leader of shard {shard} changed {changes} times");
    }
    repair(&mut it, &writers);
}

/// The minority has the quorum of the first shard, and all leaders when the split begins.
#[test]
fn two_nodes_that_are_split_from_three_keep_only_the_clients_that_they_can_serve() {
    let mut it = start([1, 2, 3], [2, 4, 5], 2);
    let mut served = Vec::new();
    for (node, protocol, queue) in combinations(&QUEUES[1..]) {
        served.push(Writer::new(protocol, queue, &all_nodes_from(node)));
    }
    // Unlike an AMQP publish, a send over gRPC does not need the catalog's lease.
    served.extend([[1, 2], [2, 1]].map(|nodes| Writer::new(Protocol::Grpc, QUEUES[0], &nodes)));
    let unserved = WEST.map(|node| Writer::new(Protocol::Amqp, QUEUES[0], &[node]));
    let all = [served.as_slice(), unserved.as_slice()].concat();
    let from = run_writers(&mut it, &all);
    it.cluster.cut_between(&WEST, &[3, 4, 5], FAULT);
    it.wait_ms(FAULT_MS);
    expect_short_pauses("a split", &served, from);

    for writer in &unserved {
        let log = writer.log.borrow();
        let mut timely = log.errors.iter().filter(|(at, _)| *at <= from + PAUSE_MS_MAX);
        let is_closed = timely.any(|(_, error)| error.contains("reply_code: 320"));
        assert!(is_closed, "{} was not sent elsewhere: {:?}", writer.name(), log.errors.first());
    }
    repair(&mut it, &all);
}

/// The other three have the catalog's quorum, and must still find the two.
#[test]
fn two_of_five_nodes_swap_their_addresses() {
    let mut it = start([1, 2, 3], [2, 4, 5], 2);
    place_leader(&mut it, CATALOG, 3);
    WEST.into_iter().for_each(|node| it.cluster.stop(node, StopMode::Killed));
    it.cluster.addresses.swap(1, 2);
    WEST.into_iter().for_each(|node| it.cluster.start(node));
    it.until("the new addresses", |it| {
        let recorded = |node| {
            it.broker(3)
                .unwrap()
                .with_catalog(|it| it.node(NodeId(node)).unwrap().spec.peer_address.clone())
        };
        WEST.into_iter().all(|node| recorded(node) == it.cluster.addresses.advertised(node))
    });
    it.wait_healthy();
}

/// Starts a cluster with these replicas of the two data shards. Node 1 leads the catalog and the
/// first shard.
fn start(first: [u32; 3], second: [u32; 3], second_leader: u32) -> Situation {
    let mut it = defaults::start(5, 2, |_| {});
    place_replicas(&mut it, DATA, &first);
    place_replicas(&mut it, SECOND, &second);
    for (shard, leader) in [(CATALOG, 1), (DATA, 1), (SECOND, second_leader)] {
        place_leader(&mut it, shard, leader);
    }
    it.run(create_queue(QUEUES[0], DATA, &[]));
    it.run(create_queue(QUEUES[1], SECOND, &[]));
    it
}

/// Returns every combination of a node, a protocol and one of `queues`.
fn combinations(queues: &[&'static str]) -> Vec<(u32, Protocol, &'static str)> {
    let mut all = Vec::new();
    for node in NODES {
        for protocol in PROTOCOLS {
            all.extend(queues.iter().map(|queue| (node, protocol, *queue)));
        }
    }
    all
}

fn all_nodes_from(first: u32) -> [u32; 5] {
    let mut nodes = NODES;
    nodes.rotate_left(first as usize - 1);
    nodes
}

/// Starts the writers, waits until the nodes have measured their links, and returns the time.
fn run_writers(it: &mut Situation, writers: &[Writer]) -> Ms {
    it.wait_ms(3_000);
    for writer in writers {
        let clock = it.cluster.trace.clone();
        it.cluster.add_client(ClientHost::Readers, Writer { clock, ..writer.clone() }.run());
    }
    it.wait_ms(2_000);
    for writer in writers {
        let log = writer.log.borrow();
        let is_writing = !log.confirms.is_empty() && log.errors.is_empty();
        assert!(is_writing, "{} before the fault: {:?}", writer.name(), log.errors);
    }
    it.cluster.now()
}

/// Checks the times between two confirms, during a fault that began at `from`.
fn expect_short_pauses(fault: &str, writers: &[Writer], from: Ms) {
    let pauses = writers.iter().map(|writer| (writer.longest_pause_ms(from), writer));
    let (pause_ms, writer) = pauses.max_by_key(|(pause_ms, _)| *pause_ms).unwrap();
    println!("{fault}: the longest pause is {pause_ms} ms, of {}", writer.name());
    assert!(pause_ms <= PAUSE_MS_MAX, "the fault began at {from}: {:?}", writer.log.borrow());
}

/// Repairs the links, and checks that all writers continue.
fn repair(it: &mut Situation, writers: &[Writer]) {
    it.cluster.heal_links(FAULT);
    let repaired = it.cluster.now();
    let is_writing = |writer: &Writer| writer.log.borrow().confirms.last() > Some(&repaired);
    it.until("writes after the repair", |_| writers.iter().all(is_writing));
    let pause_ms = it.cluster.now() - repaired;
    assert!(pause_ms <= PAUSE_MS_MAX, "writes resumed {pause_ms} ms after the repair");
}

#[derive(Debug, Clone, Copy)]
enum Protocol {
    Grpc,
    Amqp,
}

#[derive(Debug, Default)]
struct Log {
    confirms: Vec<Ms>,
    errors: Vec<(Ms, String)>,
}

/// A client that writes one message at a time, and connects to its next node after an error. It
/// does not leave a node that is connected but confirms nothing.
#[derive(Clone)]
struct Writer {
    protocol: Protocol,
    queue: &'static str,
    nodes: Vec<u32>,
    /// The nodes that will lose power. A timeout stands in for the heartbeats that detect that.
    silent_nodes: &'static [u32],
    clock: Trace,
    log: Rc<RefCell<Log>>,
}

impl Writer {
    fn new(protocol: Protocol, queue: &'static str, nodes: &[u32]) -> Self {
        let (nodes, clock, log) = (nodes.to_vec(), Trace::default(), Rc::default());
        Self { protocol, queue, nodes, silent_nodes: &[], clock, log }
    }

    fn name(&self) -> String {
        format!("the {:?} writer to {:?} through {:?}", self.protocol, self.queue, self.nodes)
    }

    fn longest_pause_ms(&self, from: Ms) -> Ms {
        let mut times = vec![from];
        times.extend(self.log.borrow().confirms.iter().filter(|at| **at > from));
        times.push(from + FAULT_MS);
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
    }

    async fn run(self) {
        for &node in self.nodes.iter().cycle() {
            let wait_ms = if self.silent_nodes.contains(&node) { AMQP_SILENCE_MS } else { 600_000 };
            let wait = Duration::from_millis(wait_ms);
            let Err(error) = match self.protocol {
                Protocol::Grpc => Box::pin(self.send(node, wait)).await,
                Protocol::Amqp => Box::pin(self.publish(node, wait)).await,
            };
            self.log.borrow_mut().errors.push((self.clock.now(), format!("node {node}: {error}")));
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn record_confirm(&self) {
        self.log.borrow_mut().confirms.push(self.clock.now());
    }

    async fn send(&self, node: u32, wait: Duration) -> Result<Infallible> {
        let mut queues =
            QueueClient::new(timeout(CONNECT_TIMEOUT, connections::grpc(node)).await??);
        loop {
            let messages = vec![v1::OutgoingMessage { body: "job".into(), ..Default::default() }];
            let queue = self.queue.to_owned();
            let request = v1::SendRequest { queue, messages, ..Default::default() };
            timeout(wait, queues.send(request)).await??;
            self.record_confirm();
            sleep(WRITE_INTERVAL).await;
        }
    }

    async fn publish(&self, node: u32, wait: Duration) -> Result<Infallible> {
        let mut channel = timeout(CONNECT_TIMEOUT, connections::amqp(node)).await??;
        let select = confirm::AMQPMethod::Select(confirm::Select { nowait: false });
        channel.call(AMQPClass::Confirm(select)).await?;
        loop {
            // An unroutable message would be confirmed too, but `mandatory` returns it first.
            let routing_key = self.queue.into();
            let publish = basic::Publish { routing_key, mandatory: true, ..Default::default() };
            channel.publish_with(publish, b"job").await?;
            let response = channel.method(wait).await?;
            if matches!(response, AMQPClass::Basic(basic::AMQPMethod::Ack(_))) {
                self.record_confirm();
            } else {
                let is_nack = matches!(response, AMQPClass::Basic(basic::AMQPMethod::Nack(_)));
                assert!(is_nack, "expected a confirm, got {response:?}");
            }
            sleep(WRITE_INTERVAL).await;
        }
    }
}

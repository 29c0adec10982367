//! Consumers on one node drain a backlog from the leader on another, over a link that they fill.
//! Delivery may become slower, but must not waste the link or delay other queues.

mod readers;
mod shards;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_client::v1;
use kontiki_simulation::cluster::ClientHost;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;
use v1::log_client::LogClient;
use v1::partition_records::Data;
use v1::queue_client::QueueClient;

use self::readers::{Deliveries, LONG_WAIT_MS, Reader, body, from_start};
use crate::connections;
use crate::defaults::{self, create_queue, place_leader};
use crate::setup::{CATALOG, DATA, Situation, client};

const LEADER: u32 = 1;
const READER: u32 = 2;
/// The bytes per millisecond of 1 Mbit/s.
const MBIT: usize = 125;
/// The time that the link needs for a backlog.
const BACKLOG_MS: usize = 12_000;
/// Shorter than that time, so that the lease of a message expires if it waits for the link.
const LEASE_MS: u32 = 5_000;
/// The time after which a drain is abandoned.
const DRAIN_MAX: Duration = Duration::from_secs(30);
const MESSAGE_BYTES: usize = 50_000;
const SMALL_BYTES: usize = 16;

const BACKLOG: &str = "backlog";
/// Two queues without a backlog, whose consumers use a stream and long polls.
const PUSHED: &str = "pushed";
const POLLED: &str = "polled";

#[test]
fn amqp_consumers_drain_over_10_mbit() {
    Drain::of_queue(10).check("AMQP, 10 Mbit/s", 300, |_, it| readers::amqp(BACKLOG, it));
}

#[test]
fn amqp_consumers_drain_over_50_mbit() {
    Drain::of_queue(50).check("AMQP, 50 Mbit/s", 300, |_, it| readers::amqp(BACKLOG, it));
}

#[test]
fn streams_drain() {
    Drain::of_queue(10).check("streams", 100, |_, it| readers::stream(BACKLOG, 100, it));
}

#[test]
fn long_polls_drain() {
    let poll = |_, deliveries| readers::poll(READER, BACKLOG, LONG_WAIT_MS, deliveries);
    Drain::of_queue(10).check("long polls", 100, poll);
}

#[test]
fn polls_without_a_wait_drain() {
    let poll = |_, deliveries| readers::poll(READER, BACKLOG, 0, deliveries);
    Drain::of_queue(10).check("polls without a wait", 50, poll);
}

#[test]
fn fetches_of_many_partitions_drain() {
    let fetch = |partition, deliveries| readers::fetch(from_start(BACKLOG, partition), deliveries);
    Drain::of_topic(10, 300).check("fetches", 300, fetch);
}

#[test]
fn fetch_streams_of_many_partitions_drain() {
    let stream = |partition, it| readers::fetch_stream(from_start(BACKLOG, partition), it);
    Drain::of_topic(10, 300).check("fetch streams", 300, stream);
}

#[test]
fn streams_on_many_queues_drain() {
    let name = |number: u32| format!("{BACKLOG}-{}", number % 20);
    let mut drain = Drain::new(10);
    for number in 0..20 {
        drain.add_queue(&name(number), &[]);
        drain.fill(&name(number), drain.backlog_messages() / 20, MESSAGE_BYTES);
    }
    drain.check("20 queues", 100, |number, it| readers::stream(&name(number), 100, it));
}

#[test]
fn large_messages_with_two_attempts_drain() {
    let mut drain = Drain::new(10);
    drain.add_queue(BACKLOG, &[("attempts_max", 2)]);
    drain.fill(BACKLOG, 15, 1_000_000);
    drain.check("messages of 1 MB", 30, |_, it| readers::stream(BACKLOG, 2, it));
}

/// The sizes of earlier messages do not tell how many of the next ones the link can carry.
#[test]
fn large_messages_after_tiny_ones_drain() {
    let mut drain = Drain::new(10);
    drain.add_queue(BACKLOG, &[]);
    drain.fill(BACKLOG, 1_000, SMALL_BYTES);
    drain.fill(BACKLOG, 30, 500_000);
    drain.check("large after tiny messages", 30, |_, it| readers::stream(BACKLOG, 100, it));
}

#[test]
fn a_stream_that_stops_reading_delays_no_other() {
    const STALLED: &str = "stalled";
    let mut drain = Drain::of_queue(10);
    let messages = drain.backlog_messages();
    drain.it.run(create_queue(STALLED, DATA, &[("lease_ms", 600_000)]));
    drain.it.run(fill_queue(STALLED.to_owned(), 0, messages, MESSAGE_BYTES));
    // The stream fills its buffers before the drain, which would otherwise share the link with it.
    drain.it.cluster.set_bandwidth(drain.bytes_per_ms);
    drain.it.cluster.add_client(ClientHost::Readers, readers::stalled_stream(STALLED));
    drain.it.wait_ms(8_000);
    drain.check("beside a stalled stream", 30, |_, it| readers::stream(BACKLOG, 100, it));
    drain.it.run(async {
        let queue = describe(STALLED).await;
        assert!(queue.leased > 0 && queue.available > 0, "the stream did not stall: {queue:?}");
    });
}

#[test]
fn a_consumer_that_waits_for_its_link_keeps_its_priority() {
    let (mut drain, [high, low]): (_, [Deliveries; 2]) = (Drain::new(10), Default::default());
    drain.add_queue(BACKLOG, &[]);
    for (node, priority, deliveries) in [(READER, 10, &high), (LEADER, 0, &low)] {
        let reader =
            readers::prioritized_stream(node, BACKLOG, (100, priority), deliveries.clone());
        drain.it.cluster.add_client(ClientHost::Readers, reader);
    }
    drain.it.wait_ms(1_000);
    drain.fill(BACKLOG, 60, MESSAGE_BYTES);
    drain.it.wait_ms(3_000);
    assert_eq!([high, low].map(|it| it.counts().numbers.len()), [60, 0]);
}

/// The link needs longer for these polls than they wait for their turns.
#[test]
fn a_poll_without_a_turn_fails_instead_of_reporting_an_empty_queue() {
    const POLLS: usize = 80;
    let mut drain = Drain::new(1);
    drain.add_queue(BACKLOG, &[]);
    drain.fill(BACKLOG, 2 * POLLS, MESSAGE_BYTES);
    drain.it.wait_healthy();
    drain.it.cluster.set_bandwidth(MBIT);
    drain.it.run(async {
        let queues = QueueClient::new(connections::grpc(READER).await.unwrap());
        let poll = async |_| {
            let (queue, max_messages) = (BACKLOG.to_owned(), 1);
            let request = v1::ReceiveRequest { queue, max_messages, ..Default::default() };
            let response = queues.clone().receive(request).await;
            let code = |status| kontiki_proto::details::error(&status).map(|it| it.code);
            response.map(|it| it.into_inner().messages.len()).map_err(code)
        };
        let outcomes = BTreeSet::from_iter(join_all((0..POLLS).map(poll)).await);
        assert_eq!(outcomes, [Ok(1), Err(Some(kontiki_proto::codes::LINK_FULL))].into());
    });
}

/// A cluster with a backlog. Its links are fast until the drain begins.
struct Drain {
    it: Situation,
    bytes_per_ms: usize,
    /// The queues that have a part of the backlog.
    queues: Vec<String>,
    messages: usize,
}

impl Drain {
    fn new(mbit: usize) -> Self {
        let mut it = defaults::start(3, 1, |params| params.amqp_lease_ms = LEASE_MS);
        [CATALOG, DATA].into_iter().for_each(|shard| place_leader(&mut it, shard, LEADER));
        for queue in [PUSHED, POLLED] {
            it.run(create_queue(queue, DATA, &[("lease_ms", LEASE_MS)]));
        }
        Self { it, bytes_per_ms: mbit * MBIT, queues: Vec::new(), messages: 0 }
    }

    fn of_queue(mbit: usize) -> Self {
        let mut drain = Self::new(mbit);
        drain.add_queue(BACKLOG, &[]);
        drain.fill(BACKLOG, drain.backlog_messages(), MESSAGE_BYTES);
        drain
    }

    fn of_topic(mbit: usize, partitions: u32) -> Self {
        let mut drain = Self::new(mbit);
        let messages = drain.backlog_messages();
        drain.it.run(async move {
            create_topic(BACKLOG, partitions).await;
            fill_topic(LEADER, &Vec::from_iter(0..partitions), messages).await;
        });
        Self { messages, ..drain }
    }

    fn backlog_messages(&self) -> usize {
        self.bytes_per_ms * BACKLOG_MS / MESSAGE_BYTES
    }

    fn add_queue(&mut self, queue: &str, settings: &[(&'static str, u32)]) {
        let (name, mut settings) = (queue.to_owned(), settings.to_vec());
        settings.push(("lease_ms", LEASE_MS));
        self.it.run(async move { Box::pin(create_queue(&name, DATA, &settings)).await });
        self.queues.push(queue.to_owned());
    }

    fn fill(&mut self, queue: &str, messages: usize, bytes: usize) {
        self.it.run(fill_queue(queue.to_owned(), self.messages, messages, bytes));
        self.messages += messages;
    }

    /// Drains the backlog with `count` consumers, which `reader` creates from their numbers.
    fn check(
        &mut self,
        name: &'static str,
        count: u32,
        reader: impl Fn(u32, Deliveries) -> Reader,
    ) {
        let [backlog, pushed, polled]: [Deliveries; 3] = Default::default();
        let readers = Vec::from_iter((0..count).map(|number| reader(number, backlog.clone())));
        let (it, messages, bytes_per_ms) = (&mut self.it, self.messages, self.bytes_per_ms);
        it.wait_healthy();
        it.cluster.set_bandwidth(bytes_per_ms);
        it.cluster.add_client(ClientHost::Readers, readers::stream(PUSHED, 1, pushed.clone()));
        let poll = readers::poll(READER, POLLED, LONG_WAIT_MS, polled.clone());
        it.cluster.add_client(ClientHost::Readers, poll);
        it.wait_ms(1_000);
        it.cluster.add_client(ClientHost::Readers, async { drop(join_all(readers).await) });
        let queues = self.queues.clone();
        it.run(async move {
            let started = Instant::now();
            let channel = connections::grpc(LEADER).await.unwrap();
            let send_to = |queue, number| send(channel.clone(), queue, number, 1, SMALL_BYTES);
            let is_draining =
                || backlog.counts().numbers.len() < messages && started.elapsed() < DRAIN_MAX;
            let drained = async {
                backlog.wait_for(messages).await;
                started.elapsed()
            };
            let (took, pushed_wait, polled_wait) = tokio::join!(
                drained,
                Box::pin(longest_wait(|number| send_to(PUSHED, number), &pushed, &is_draining)),
                Box::pin(longest_wait(|number| send_to(POLLED, number), &polled, &is_draining)),
            );
            let share = link_share(backlog.counts().bytes, took, bytes_per_ms);
            // Duplicates and acknowledgements can still be on their way.
            sleep(Duration::from_secs(1)).await;
            let (counts, (unsettled, expired)) = (backlog.counts(), lease_totals(&queues).await);
            let (first, duplicates) = (counts.numbers.len(), counts.duplicates);
            println!(
                "{name}: {first} of {messages} messages in {took:.1?}, {share:.2} of the link, \
                 {duplicates} duplicates, {expired} expired leases; idle queues waited \
                 {pushed_wait:.1?} (pushed) and {polled_wait:.1?} (polled)"
            );
            assert_eq!((first, unsettled), (messages, 0), "delivered and unsettled messages");
            assert!((0.7..=1.0).contains(&share), "first deliveries took {share:.2} of the link");
            assert!(duplicates * 100 < messages, "{duplicates} duplicates");
            assert_eq!((expired, counts.later_attempts), (0, 0), "attempts were used up");
            let wait = pushed_wait.max(polled_wait);
            assert!(wait <= Duration::from_secs(2), "an idle queue waited for {wait:?}");
        });
    }
}

fn link_share(bytes: usize, took: Duration, bytes_per_ms: usize) -> f64 {
    bytes as f64 / (took.as_millis() as f64 * bytes_per_ms as f64)
}

/// Writes one numbered message at a time during a drain, and returns the longest time from the
/// start of a write to its delivery.
async fn longest_wait<Write: Future<Output = ()>>(
    write: impl Fn(usize) -> Write,
    deliveries: &Deliveries,
    is_draining: &dyn Fn() -> bool,
) -> Duration {
    let mut waits = Vec::new();
    while is_draining() {
        let started = Instant::now();
        write(waits.len()).await;
        deliveries.wait_for(waits.len() + 1).await;
        waits.push(started.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    waits.into_iter().max().expect("the drain outlasts the start of the first write")
}

/// Returns the numbers of unacknowledged messages and of expired leases.
async fn lease_totals(queues: &[String]) -> (u64, u64) {
    let (mut unsettled, mut expired) = (0, 0);
    for queue in queues {
        let totals = describe(queue).await;
        unsettled += totals.sent_total - totals.acknowledged_total;
        expired += totals.leases_ended_total;
    }
    (unsettled, expired)
}

/// Asks the leader directly, so that the response does not cross the full link.
async fn describe(queue: &str) -> v1::DescribeQueueResponse {
    let mut queues = QueueClient::new(connections::grpc(LEADER).await.unwrap());
    let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
    queues.describe_queue(request).await.unwrap().into_inner()
}

/// Sends `count` messages in one request, numbered from `first`.
async fn send(channel: Channel, queue: &str, first: usize, count: usize, bytes: usize) {
    let message = |number| v1::OutgoingMessage { body: body(number, bytes), ..Default::default() };
    let messages = (first..first + count).map(message).collect();
    let request = v1::SendRequest { queue: queue.to_owned(), messages, ..Default::default() };
    QueueClient::new(channel).send(request).await.unwrap();
}

async fn fill_queue(queue: String, first: usize, count: usize, bytes: usize) {
    let channel = connections::grpc(LEADER).await.unwrap();
    let batch = (500_000 / bytes).clamp(1, 500);
    for sent in (0..count).step_by(batch) {
        send(channel.clone(), &queue, first + sent, batch.min(count - sent), bytes).await;
    }
}

async fn create_topic(topic: &str, partitions: u32) {
    let settings = [("message_bytes_max".to_owned(), "2000000".to_owned())].into();
    let topic = topic.to_owned();
    let request = v1::CreateTopicRequest { topic, partitions, settings, ..Default::default() };
    client().admin().create_topic(request).await.unwrap();
}

async fn produce(channel: Channel, topic: &str, partition: u32, number: usize, bytes: usize) {
    let records = vec![v1::Record { value: Some(body(number, bytes)), ..Default::default() }];
    let data = Some(Data::Records(v1::RecordSet { records, ..Default::default() }));
    let partitions = vec![v1::PartitionRecords { topic: topic.to_owned(), partition, data }];
    let request = v1::ProduceRequest { partitions, ..Default::default() };
    let response = LogClient::new(channel).produce(request).await.unwrap().into_inner();
    assert_eq!(response.results[0].error, None);
}

/// Distributes records over some partitions of the topic [`BACKLOG`].
async fn fill_topic(node: u32, partitions: &[u32], records: usize) {
    let channel = connections::grpc(node).await.unwrap();
    let writes = (0..records).zip(partitions.iter().cycle()).map(|(number, partition)| {
        produce(channel.clone(), BACKLOG, *partition, number, MESSAGE_BYTES)
    });
    join_all(writes).await;
}

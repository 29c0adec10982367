//! Counts the round trips between nodes, and the syncs, that operations wait for.
//!
//! Only one of the two takes time in each test, and code takes none. A simulated duration divided
//! by that time is therefore a count, on any machine. `--nocapture` prints the counts.

#![cfg(test)]

mod amqp;
mod kafka;
mod setup;
mod units;

use std::time::Duration;

use futures_util::future::{join, join_all};
use kontiki_proto::v1;
use kontiki_simulation::workload::AMQP_QUEUE;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;

use self::amqp::{Consumer, Publisher};
use self::kafka::Producer;
use self::setup::{
    Delay, FOLLOWER, LEADER, Load, ROUND_TRIP, SYNC, TOPIC, entries, expect, measure, percentile,
};

/// The pauses between steady writes, for a few and for many writes per round trip.
const INTERVALS_MS: [u64; 2] = [31, 7];
const LARGE_BYTES: [usize; 3] = [8_000, 64_000, 256_000];
const BULK_MB: usize = 64;
/// Raft's windows start small, and double with each round trip.
const WARM_UP_MB: usize = 16;

#[test]
fn steady_kafka_writes_take_one_round_trip() {
    measure(Delay::RoundTrip, 1, async {
        let mut producer = Producer::connect().await;
        for interval_ms in INTERVALS_MS {
            let took = producer.write(Load { count: 100, bytes: 1_000, interval_ms }).await;
            let name = format!("round trips of a Kafka write every {interval_ms} ms");
            expect(&format!("{name}, median"), percentile(&took, 50, ROUND_TRIP), 1.0..=1.15);
            expect(&format!("{name}, p99"), percentile(&took, 99, ROUND_TRIP), 1.0..=1.3);
        }
    });
}

#[test]
fn a_write_does_not_wait_for_an_earlier_one_to_another_partition() {
    measure(Delay::RoundTrip, 1, async {
        let (mut first, mut second) = (Publisher::connect(LEADER).await, Producer::connect().await);
        let load = Load { count: 5, bytes: 100, interval_ms: 400 };
        let later = async {
            sleep(ROUND_TRIP / 4).await;
            second.write(load).await
        };
        let (_, took) = join(first.write(load), later).await;
        expect("round trips of a second write", percentile(&took, 50, ROUND_TRIP), 1.0..=1.15);
    });
}

#[test]
fn publishers_of_one_queue_do_not_wait_for_each_other() {
    measure(Delay::RoundTrip, 1, async {
        // Forwarding to the leader is a round trip too.
        for (node, least) in [(LEADER, 1.0), (FOLLOWER, 2.0)] {
            let publishers = [23, 29, 31].map(async |interval_ms| {
                let load = Load { count: 50, bytes: 100, interval_ms };
                Publisher::connect(node).await.write(load).await
            });
            let median = percentile(&join_all(publishers).await.concat(), 50, ROUND_TRIP);
            expect(&format!("round trips of a confirm on n{node}"), median, least..=least * 1.2);
        }
    });
}

#[test]
fn steady_publishes_are_delivered_after_one_round_trip() {
    measure(Delay::RoundTrip, 1, async {
        let mut publisher = Publisher::connect(LEADER).await;
        let mut consumer = Consumer::connect(250).await;
        for interval_ms in INTERVALS_MS {
            let (load, start) = (Load { count: 100, bytes: 100, interval_ms }, Instant::now());
            let receiving = consumer.receive(load.count);
            let (_, times) = join(publisher.write(load), receiving).await;
            let took: Vec<_> = (0..).zip(times).map(|(n, at)| at - load.due(start, n)).collect();
            let name = format!("round trips of a delivery every {interval_ms} ms");
            expect(&name, percentile(&took, 50, ROUND_TRIP), 1.0..=1.3);
        }
    });
}

#[test]
fn a_consumer_on_another_node_needs_no_request_between_its_deliveries() {
    measure(Delay::RoundTrip, 1, async {
        let mut publisher = Publisher::connect(LEADER).await;
        let mut consumer = Consumer::of(FOLLOWER, AMQP_QUEUE, 250).await;
        sleep(ROUND_TRIP * 3).await;
        let (load, start) = (Load { count: 100, bytes: 100, interval_ms: 7 }, Instant::now());
        let (_, times) = join(publisher.write(load), consumer.receive(load.count)).await;
        let took: Vec<_> = (0..).zip(times).map(|(n, at)| at - load.due(start, n)).collect();
        expect("round trips of a remote delivery", percentile(&took, 99, ROUND_TRIP), 1.5..=1.8);
    });
}

/// Without spacing, they would fill the shard's window at once, and the rest would wait for it.
#[test]
fn frequent_writes_are_spread_over_the_entries_of_a_round_trip() {
    measure(Delay::RoundTrip, 1, async {
        let mut producers = join_all((0..8).map(|_| Producer::connect())).await;
        producers[0].write(Load::bulk(WARM_UP_MB, 1_000_000)).await;
        let load = Load { count: 100, bytes: 1_000, interval_ms: 8 };
        let staggered = producers.iter_mut().zip(0..).map(async |(producer, ms)| {
            sleep(Duration::from_millis(ms)).await;
            producer.write(load).await
        });
        let took = join_all(staggered).await.concat();
        expect(
            "round trips of a write each ms, p90",
            percentile(&took, 90, ROUND_TRIP),
            1.0..=1.15,
        );
    });
}

#[test]
fn a_fan_out_takes_two_entries_per_shard() {
    measure(Delay::None, 4, async {
        let mut consumers = vec![Consumer::connect(50).await];
        for number in 1..30 {
            consumers.push(Consumer::of(1 + number % 3, &format!("copy-{number}"), 50).await);
        }
        for node in [LEADER, FOLLOWER] {
            let mut publisher = Publisher::connect(node).await;
            sleep(Duration::from_secs(1)).await;
            let (before, count) = (entries(), 20);
            for _ in 0..count {
                publisher.channel.publish("amq.direct", b"message").await.unwrap();
                join_all(consumers.iter_mut().map(|it| it.receive(1))).await;
                sleep(Duration::from_millis(33)).await;
            }
            let each = (entries() - before) as f64 / f64::from(count);
            expect(&format!("entries of a publish to 30 queues on n{node}"), each, 4.0..=10.0);
        }
    });
}

#[test]
fn rejects_for_several_queues_take_one_entry() {
    for node in [LEADER, FOLLOWER] {
        measure(Delay::None, 1, async move {
            let queues = Vec::from_iter((0..12).map(|number| format!("copy-{number}")));
            let mut consumer = Consumer::of_all(node, &queues, 50).await;
            let mut publisher = Publisher::connect(node).await;
            publisher.channel.publish("amq.direct", b"message").await.unwrap();
            consumer.hold(queues.len()).await;
            sleep(Duration::from_secs(1)).await;
            let before = entries();
            consumer.reject_all().await;
            sleep(Duration::from_millis(100)).await;
            let count = (entries() - before) as f64;
            expect(&format!("entries of a reject for 12 queues on n{node}"), count, 1.0..=1.0);
        });
    }
}

#[test]
fn the_leader_leases_nothing_for_withdrawn_credit() {
    for node in [LEADER, FOLLOWER] {
        measure(Delay::None, 1, async move {
            let (mut publisher, mut other) =
                (Publisher::connect(LEADER).await, Consumer::connect(1).await);
            let (requests, outgoing) = mpsc::channel(1);
            let empty = v1::StreamingReceiveRequest::default;
            let (queue, credit, priority) = (AMQP_QUEUE.to_owned(), 100, 1);
            let first = v1::StreamingReceiveRequest { queue, credit, priority, ..empty() };
            requests.send(first).await.unwrap();
            let mut client = v1::queue_client::QueueClient::new(setup::channel(node).await);
            let stream = client.streaming_receive(ReceiverStream::new(outgoing)).await;
            let mut stream = stream.unwrap().into_inner();
            sleep(Duration::from_secs(1)).await;
            let load = Load { count: 1, bytes: 100, interval_ms: 0 };
            publisher.write(load).await;
            assert_eq!(stream.message().await.unwrap().unwrap().messages.len(), 1);

            let withdraw = v1::StreamingReceiveRequest { withdraw_credit: 100, ..empty() };
            requests.send(withdraw).await.unwrap();
            assert_eq!(stream.message().await.unwrap().unwrap().withdrawn_credit, Some(99));
            sleep(Duration::from_millis(20)).await;
            let before = entries();
            join(publisher.write(load), other.hold(1)).await;
            let count = (entries() - before) as f64;
            expect(&format!("entries after a withdrawal on n{node}"), count, 1.0..=1.0);
        });
    }
}

#[test]
fn acknowledgements_share_the_entries_of_sends_unless_their_client_waits() {
    measure(Delay::None, 1, async {
        let mut publisher = Publisher::connect(LEADER).await;
        let mut consumers = Vec::new();
        for number in 0..9 {
            consumers.push(Consumer::of(1 + number % 3, AMQP_QUEUE, 1).await);
        }
        sleep(Duration::from_secs(1)).await;
        let (before, load) = (entries(), Load { count: 90, bytes: 100, interval_ms: 8 });
        join(publisher.write(load), join_all(consumers.iter_mut().map(|it| it.receive(10)))).await;
        let each = (entries() - before) as f64 / load.count as f64;
        expect("entries per acknowledged message", each, 1.0..=1.1);

        let mut consumer = consumers.swap_remove(0);
        drop(consumers);
        sleep(Duration::from_secs(1)).await;
        let idle = consumer.synchronize().await;
        join(publisher.write(Load { count: 1, ..load }), consumer.receive(1)).await;
        sleep(Duration::from_millis(1)).await;
        let extra = consumer.synchronize().await.saturating_sub(idle).as_millis() as f64;
        expect("ms that a method waits for an acknowledgement", extra, 0.0..=5.0);
    });
}

#[test]
fn a_large_write_waits_for_one_sync() {
    measure(Delay::Sync, 1, async {
        let mut producer = Producer::connect().await;
        for bytes in LARGE_BYTES {
            let load = Load { count: 5, bytes, interval_ms: 250 };
            let kafka = producer.write(load).await;
            let amqp = Publisher::connect(LEADER).await.write(load).await;
            for (protocol, took) in [("Kafka", kafka), ("AMQP", amqp)] {
                let name = format!("syncs of a lone {protocol} write of {bytes} bytes");
                expect(&name, percentile(&took, 50, SYNC), 1.0..=1.25);
            }
        }
    });
}

#[test]
fn steady_large_writes_wait_for_as_many_syncs_as_small_ones() {
    measure(Delay::Sync, 1, async {
        let mut producer = Producer::connect().await;
        let mut median = async |bytes| {
            let took = producer.write(Load { count: 60, bytes, interval_ms: 17 }).await;
            percentile(&took, 50, SYNC)
        };
        // A write waits for the rest of the running sync, and then for its own.
        let small = median(100).await;
        expect("syncs of steady small writes", small, 1.0..=2.0);
        for bytes in LARGE_BYTES {
            let name = format!("syncs of steady writes of {bytes} bytes");
            expect(&name, median(bytes).await, 1.0..=small + 0.25);
        }
    });
}

#[test]
fn a_kafka_producer_writes_megabytes_per_round_trip() {
    measure(Delay::RoundTrip, 1, async {
        let mut producer = Producer::connect().await;
        producer.write(Load::bulk(WARM_UP_MB, 1_000_000)).await;
        let took = producer.write(Load::bulk(BULK_MB, 1_000_000)).await;
        let rate = BULK_MB as f64 / percentile(&took, 100, ROUND_TRIP);
        expect("MB per round trip over Kafka", rate, 8.0..=BULK_MB as f64);
    });
}

#[test]
fn an_amqp_publisher_writes_megabytes_per_round_trip() {
    measure(Delay::RoundTrip, 1, async {
        let mut publisher = Publisher::connect(LEADER).await;
        publisher.write(Load::bulk(WARM_UP_MB, 50_000)).await;
        let took = publisher.write(Load::bulk(BULK_MB, 50_000)).await;
        let rate = BULK_MB as f64 / percentile(&took, 100, ROUND_TRIP);
        expect("MB per round trip over AMQP", rate, 8.0..=BULK_MB as f64);
    });
}

#[test]
fn a_fast_consumer_with_prefetch_one_does_not_wait_for_syncs() {
    measure(Delay::Sync, 1, async {
        let load = Load { count: 500, bytes: 100, interval_ms: 0 };
        Publisher::connect(LEADER).await.write(load).await;
        let start = Instant::now();
        Consumer::connect(1).await.receive(load.count).await;
        let syncs = start.elapsed().div_duration_f64(SYNC);
        expect("syncs per message at prefetch 1", syncs / load.count as f64, 0.0..=0.2);
    });
}

#[test]
fn a_kafka_transaction_with_offsets_takes_five_commits() {
    measure(Delay::RoundTrip, 1, async {
        let took = Producer::connect().await.transactions(5).await;
        expect("commits of a transaction", percentile(&took, 50, ROUND_TRIP), 2.0..=5.5);
    });
}

#[test]
fn repeating_a_binding_commits_nothing() {
    measure(Delay::Sync, 1, async {
        let mut channel = Publisher::connect(LEADER).await.channel;
        for (name, allowed) in [("a new", 1.0..=5.0), ("an existing", 0.0..=0.5)] {
            let start = Instant::now();
            channel.declare("bound").await.unwrap();
            let syncs = start.elapsed().div_duration_f64(SYNC);
            expect(&format!("syncs to declare and bind {name} queue"), syncs, allowed);
        }
    });
}

#[test]
fn declaring_an_existing_queue_asks_the_catalog_and_its_leader_once() {
    measure(Delay::RoundTrip, 1, async {
        let (mut client, mut took) = (Consumer::of(FOLLOWER, "known", 1).await, Vec::new());
        for _ in 0..5 {
            took.push(client.synchronize().await);
        }
        expect(
            "round trips of a passive declaration",
            percentile(&took, 50, ROUND_TRIP),
            2.0..=2.5,
        );
    });
}

#[test]
fn a_move_takes_few_round_trips() {
    measure(Delay::RoundTrip, 2, async {
        Producer::connect().await.write(Load::bulk(16, 50_000)).await;
        let client = setup::client();
        let admin = client.admin();
        let mut request = v1::MovePartitionRequest::default();
        let mut list = v1::ListPartitionMovesRequest::default();
        (request.topic, list.topic) = (TOPIC.to_owned(), TOPIC.to_owned());
        let start = Instant::now();
        let started = admin.move_partition(request).await.unwrap().partition_move.unwrap();
        assert!(started.size_bytes >= Some(16_000_000), "{started:?}");
        let finished = loop {
            let moves = admin.list_partition_moves(list.clone()).await.unwrap().moves;
            match moves.into_iter().find(|it| it.finished) {
                Some(finished) => break finished,
                None => sleep(Duration::from_millis(50)).await,
            }
        };
        assert_eq!(finished.cancel_reason, "");
        let round_trips = start.elapsed().div_duration_f64(ROUND_TRIP);
        expect("round trips to move 16 MB", round_trips, 2.0..=40.0);
    });
}

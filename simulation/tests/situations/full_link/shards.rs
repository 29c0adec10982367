//! Work that involves two shards, whose leaders are at the two ends of a full link.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::v1;
use kontiki_simulation::cluster::ClientHost;
use tokio::time::{Instant, sleep};
use v1::feeds_client::FeedsClient;
use v1::log_client::LogClient;

use super::readers::{self, Deliveries, LONG_WAIT_MS, from_start};
use super::{
    BACKLOG, BACKLOG_MS, DRAIN_MAX, LEADER, MBIT, MESSAGE_BYTES, READER, SMALL_BYTES, create_topic,
    describe, fill_topic, link_share, longest_wait, produce,
};
use crate::connections;
use crate::defaults::{self, SECOND, create_queue, partitions_on, place_leader, place_partition};
use crate::setup::{CATALOG, DATA, Situation, client};

const BYTES_PER_MS: usize = 10 * MBIT;
/// The link of the queue's leader carries each copy to two followers.
const COPY_BYTES: usize = 2 * MESSAGE_BYTES;
const RECORDS: usize = BYTES_PER_MS * BACKLOG_MS / COPY_BYTES;

/// The queue of the feed from the topic [`BACKLOG`].
const COPIES: &str = "copies";
/// The topic and the queue of a feed without a backlog.
const IDLE: &str = "idle";
const IDLE_COPIES: &str = "idle-copies";

/// A topic on each shard, as seen from the node that fetches both.
const REMOTE: &str = "remote";
const LOCAL: &str = "local";
/// The link needs longer for this record than a fetch waits for a silent shard.
const LARGE_BYTES: usize = 1_500_000;
const FAULT: usize = 0;

#[test]
fn a_feed_copies_a_backlog_of_16_partitions() {
    copy_backlog(16);
}

/// A node runs fewer copiers than this at the same time.
#[test]
fn a_feed_copies_a_backlog_of_90_partitions() {
    copy_backlog(90);
}

#[test]
fn a_fetch_waits_for_a_record_that_is_still_arriving_but_not_for_a_silent_node() {
    let mut it = start();
    for (topic, shard, bytes) in [(REMOTE, DATA, LARGE_BYTES), (LOCAL, SECOND, SMALL_BYTES)] {
        it.run(async move {
            create_topic(topic, 1).await;
            Box::pin(place_partition(topic, shard)).await;
            let channel = connections::grpc(LEADER).await.unwrap();
            produce(channel, topic, 0, 0, bytes).await;
        });
    }
    it.wait_ms(1_000);
    it.cluster.set_bandwidth(BYTES_PER_MS);
    it.run(async {
        let (bytes, took) = fetch_both().await;
        println!("a fetch of a large record took {took:.1?}");
        assert_eq!(bytes, [LARGE_BYTES, SMALL_BYTES]);
        assert!(took > Duration::from_secs(1), "the record did not cross the link");
    });
    it.wait_ms(500);
    it.cluster.cut_between(&[LEADER], &[READER], FAULT);
    it.run(async {
        let (bytes, took) = fetch_both().await;
        println!("a fetch from a silent node took {took:.1?}");
        assert_eq!(bytes, [0, SMALL_BYTES]);
        assert!(took <= Duration::from_millis(1_200), "{took:?}");
    });
}

/// Starts three nodes. Node 1 leads the first data shard, and node 2 the second.
fn start() -> Situation {
    let mut it = defaults::start(3, 2, |_| {});
    for (shard, leader) in [(CATALOG, LEADER), (DATA, LEADER), (SECOND, READER)] {
        place_leader(&mut it, shard, leader);
    }
    it
}

/// Returns the bytes that one fetch gets from the remote and the local topic, and its duration.
async fn fetch_both() -> (Vec<usize>, Duration) {
    let mut log = LogClient::new(connections::grpc(READER).await.unwrap());
    let partitions = vec![from_start(REMOTE, 0), from_start(LOCAL, 0)];
    let request = v1::FetchRequest { partitions, max_wait_ms: 500, ..Default::default() };
    let started = Instant::now();
    let fetched = log.fetch(request).await.unwrap().into_inner().partitions;
    let bytes = fetched.iter().map(|partition| {
        partition.records.iter().map(|it| it.value.as_ref().unwrap().len()).sum::<usize>()
    });
    (bytes.collect(), started.elapsed())
}

/// Copies a backlog from this many partitions on node 2 to a queue on node 1.
fn copy_backlog(partitions: u32) {
    let mut it = start();
    it.run(async move {
        // A topic is spread over both shards. Its partitions on node 1 stay empty.
        create_topic(BACKLOG, 2 * partitions).await;
        let sources = partitions_on(BACKLOG, SECOND).await;
        assert_eq!(sources.len(), partitions as usize);
        fill_topic(READER, &sources, RECORDS).await;
        create_topic(IDLE, 1).await;
        Box::pin(place_partition(IDLE, SECOND)).await;
        for queue in [COPIES, IDLE_COPIES] {
            Box::pin(create_queue(queue, DATA, &[])).await;
        }
        create_feed(IDLE, IDLE_COPIES).await;
    });
    it.wait_healthy();
    it.cluster.set_bandwidth(BYTES_PER_MS);
    let idle = Deliveries::default();
    let poll = readers::poll(LEADER, IDLE_COPIES, LONG_WAIT_MS, idle.clone());
    it.cluster.add_client(ClientHost::Readers, poll);
    it.wait_ms(1_000);
    it.run(async move {
        let channel = connections::grpc(READER).await.unwrap();
        let (started, copied) = (Instant::now(), Cell::new(0));
        create_feed(BACKLOG, COPIES).await;
        let is_copying = || copied.get() < RECORDS && started.elapsed() < DRAIN_MAX;
        let copying = async {
            while is_copying() {
                sleep(Duration::from_millis(200)).await;
                copied.set(describe(COPIES).await.sent_total as usize);
            }
            started.elapsed()
        };
        let write = |number| produce(channel.clone(), IDLE, 0, number, SMALL_BYTES);
        let (took, wait, pauses) = tokio::join!(
            copying,
            Box::pin(longest_wait(write, &idle, &is_copying)),
            Box::pin(pause_reasons(&is_copying)),
        );
        let copied = copied.get();
        let share = link_share(copied * COPY_BYTES, took, BYTES_PER_MS);
        println!(
            "a feed of {partitions} partitions: {copied} of {RECORDS} records in {took:.1?}, \
             {share:.2} of the link; an idle feed waited {wait:.1?}"
        );
        assert!(pauses.is_empty(), "a feed was paused: {pauses:?}");
        assert_eq!(copied, RECORDS);
        assert!((0.6..=1.0).contains(&share), "the copies took {share:.2} of the link");
        assert!(wait <= Duration::from_secs(5), "an idle feed waited for {wait:?}");
    });
}

/// Creates a feed that has the name of its topic, and starts at the first record.
async fn create_feed(topic: &str, queue: &str) {
    let (subscription, pattern) = (topic.to_owned(), topic.to_owned());
    let source = v1::CreateSubscriptionRequest { subscription, pattern, ..Default::default() };
    let request = v1::CreateFeedRequest {
        subscription: Some(source),
        queue: queue.to_owned(),
        start_offset: Some(0),
        ..Default::default()
    };
    client().admin().create_feed(request).await.unwrap();
}

/// Returns all reasons for which one of the two feeds is paused while the backlog is copied.
async fn pause_reasons(is_copying: &dyn Fn() -> bool) -> BTreeSet<String> {
    let mut feeds = FeedsClient::new(connections::grpc(READER).await.unwrap());
    let mut reasons = BTreeSet::new();
    while is_copying() {
        sleep(Duration::from_millis(500)).await;
        for feed in [BACKLOG, IDLE] {
            let request = v1::DescribeFeedRequest { subscription: feed.to_owned() };
            let partitions = feeds.describe_feed(request).await.unwrap().into_inner().partitions;
            reasons.extend(partitions.into_iter().map(|it| it.error).filter(|it| !it.is_empty()));
        }
    }
    reasons
}

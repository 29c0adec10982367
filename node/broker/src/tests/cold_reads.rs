//! Reads of batches that are not in the page cache. The disk counts each of them.

use std::time::Duration;

use kontiki_state::settings::{CleanupPolicy, Overrides};
use kontiki_storage::memory::ReadLatency;
use tokio::time::sleep;

use super::events_read::{append_all, events, sized, store_node, stream};
use super::node::{TestNode, at, node, record, records};
use crate::events::request::Read;
use crate::produce::Record;
use crate::queues::{NewMessage, Receive};
use crate::{Routing, fetch, lookups};

/// The size of a body that is stored in a segment.
const LARGE: usize = 5_000;

impl TestNode {
    fn slow_down_reads(&self, ms: u64) {
        let latency = ReadLatency { delay: Duration::from_millis(ms), miss_percent: 100, seed: 0 };
        self.disk.faults().set_read_latency(latency);
    }

    /// Returns how often requests have waited for the disk, which reads neighbors together.
    fn disk_waits(&self) -> u64 {
        assert_eq!(self.disk.faults().take_blocked(), Duration::ZERO);
        self.broker.raft().payloads().stats().cold_reads.count
    }
}

#[tokio::test(start_paused = true)]
async fn each_request_loads_its_batches_together() {
    let node = store_node().await;
    node.create("t", 1, Overrides::default()).await;
    node.create_queue("jobs", &[]).await;
    for number in 0..10 {
        node.produce("t", 0, vec![record(&[number; LARGE])]).await.unwrap();
        node.send_one("jobs", vec![number; LARGE]).await;
        append_all(&node, vec![sized("a", LARGE)]).await;
    }
    node.slow_down_reads(2);
    let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    assert_eq!((fetched.batches.len(), node.disk_waits()), (10, 1));
    let receive = Receive { queue: "jobs".to_owned(), max: 10, ..Receive::default() };
    assert_eq!((node.session.receive(receive).await.unwrap().len(), node.disk_waits()), (10, 2));
    assert_eq!((events(&node, Read::default()).await.len(), node.disk_waits()), (10, 3));
    // A read through an index looks ahead only after its first miss.
    assert_eq!((events(&node, stream("a")).await.len(), node.disk_waits()), (10, 5));
}

#[tokio::test(start_paused = true)]
async fn fetches_from_a_slow_disk_end_early_and_starve_no_partition() {
    const BATCHES: u64 = 80;
    let node = node().await;
    node.create("t", 4, Overrides::default()).await;
    // Partitions 0 and 2 share a shard. The other shard responds at once.
    for partition in [0, 2] {
        for _ in 0..BATCHES {
            // Neighbors in a segment would share one read.
            node.produce("t", 3, vec![record(&[3; 4 * LARGE])]).await.unwrap();
            let record = record(&[partition; LARGE]);
            node.produce("t", partition.into(), vec![record.clone(), record]).await.unwrap();
        }
    }
    node.slow_down_reads(150);
    let mut served = [false; 3];
    for _ in 0..10 {
        // Offset 1 is inside a batch.
        let wanted = [(0, 1), (1, 0), (2, 1)];
        let results = node.fetch("t", &wanted, Duration::ZERO).await;
        for ((partition, from), fetched) in wanted.into_iter().zip(results) {
            let fetched = fetched.unwrap();
            let read = records(&fetched.batches);
            assert!(read.iter().all(|(_, _, value)| u32::from(value[0]) == partition));
            assert_eq!(fetched.next_offset, from.max(read.len() as u64));
            assert!(fetched.next_offset < 2 * BATCHES);
            served[partition as usize] |= !read.is_empty();
        }
    }
    assert_eq!(served, [true, false, true]);
}

#[tokio::test(start_paused = true)]
async fn single_receives_read_their_batch_once() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    let message = |number| NewMessage { body: vec![number; LARGE].into(), ..NewMessage::default() };
    node.send("jobs", (0..20).map(message).collect()).await;
    node.slow_down_reads(1);
    for number in 0..20 {
        assert_eq!(node.receive("jobs", 1, 20_000).await[0].body, message(number).body);
    }
    assert_eq!(node.disk.faults().cold_reads(), 1);
}

#[tokio::test(start_paused = true)]
async fn pages_and_streams_share_a_batch_until_it_expires() {
    let node = store_node().await;
    append_all(&node, ["a", "b", "c", "d"].map(|name| sized(name, LARGE)).to_vec()).await;
    node.slow_down_reads(1);
    assert_eq!(events(&node, Read { limit: 1, ..Read::default() }).await.len(), 4);
    assert_eq!(node.disk.faults().cold_reads(), 1);
    // The last page has released the batch.
    for (name, pause_s, reads) in [("a", 14, 2), ("b", 14, 2), ("c", 31, 2), ("d", 0, 3)] {
        assert_eq!(events(&node, stream(name)).await[0].content.stream, name);
        assert_eq!(node.disk.faults().cold_reads(), reads);
        sleep(Duration::from_secs(pause_s)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lookups_of_single_keys_share_their_batch() {
    let node = node().await;
    let (cleanup_policy, lookups) = (Some(CleanupPolicy::Compact), Some(true));
    node.create("t", 1, Overrides { cleanup_policy, lookups, ..Overrides::default() }).await;
    let keyed = |key| Record { key: Some(vec![key].into()), ..record(&[key; LARGE]) };
    node.produce("t", 0, (0..10).map(keyed).collect()).await.unwrap();
    for key in (0..10).rev() {
        let (topic, keys) = ("t".to_owned(), vec![vec![key].into()]);
        let get = lookups::Get { topic, keys, bytes_max: 1 << 20, ..Default::default() };
        let found = node.session.get_records(get).await.unwrap().remove(0).record.unwrap();
        assert_eq!(found.value, vec![key; LARGE]);
        node.slow_down_reads(1);
    }
    assert_eq!(node.disk.faults().cold_reads(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_waits_on_two_shards_reads_each_batch_once() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    node.slow_down_reads(1);
    let request = fetch::Request {
        partitions: vec![at("t", 0, 0), at("t", 1, 0)],
        min_bytes: u32::try_from(20 * LARGE).unwrap(),
        max_bytes: 0,
        max_wait: Duration::from_secs(10),
        isolation: fetch::Isolation::Uncommitted,
        routing: Routing::Forward,
    };
    let produce = async {
        for number in 0..30 {
            node.produce("t", number % 2, vec![record(&[0; LARGE])]).await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    };
    let (fetched, ()) = tokio::join!(Box::pin(node.session.fetch(request)), Box::pin(produce));
    for partition in fetched.unwrap() {
        let fetched = partition.outcome.unwrap();
        let offsets = Vec::from_iter(records(&fetched.batches).into_iter().map(|it| it.0));
        assert_eq!((offsets, fetched.next_offset), (Vec::from_iter(0..10), 10));
    }
    assert_eq!(node.disk.faults().cold_reads(), 20);
}

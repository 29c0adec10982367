//! Reads of batches that are not in the page cache.

use std::time::Duration;

use kontiki_state::settings::Overrides;
use kontiki_storage::memory::ReadLatency;

use super::events_read::{append_all, events, sized, store_node, stream};
use super::node::{TestNode, node, record, records};
use crate::events::request::Read;
use crate::queues::Receive;

/// The size of a body that is stored in a segment.
const LARGE: usize = 5_000;

impl TestNode {
    fn slow_down_reads(&self, ms: u64) {
        let latency = ReadLatency { delay: Duration::from_millis(ms), miss_percent: 100, seed: 0 };
        self.disk.faults().set_read_latency(latency);
    }

    /// Returns how often requests have waited for the disk, which reads 16 payloads at a time.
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

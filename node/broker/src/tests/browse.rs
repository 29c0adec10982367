//! Scans of a topic: transactions, and the limits of a part.

use futures_util::future::join_all;
use kontiki_records::{Compression, Header};
use kontiki_state::settings::Overrides;
use kontiki_state::transaction::Decision::Abort;

use super::isolation::write_mixed;
use super::node::{BEGIN_MS, TestNode, node, node_with, record};
use crate::browse::{Browse, BrowsePage, Origin};
use crate::produce::{Acks, Data, PartitionRecords, Record, RecordSet, Request};
use crate::{Options, Routing};

/// Returns the first request of a scan of the topic `t`.
pub(super) fn request(origin: Origin, max: usize) -> Browse {
    Browse { topic: "t".to_owned(), origin, max, ..Browse::default() }
}

async fn part(node: &TestNode, browse: &Browse) -> BrowsePage {
    node.session.browse_topic(browse).await.expect("the part is read")
}

/// Returns the offsets that a scan finds. It must end within 20 parts.
pub(super) async fn offsets(node: &TestNode, mut browse: Browse) -> Vec<u64> {
    let mut found = Vec::new();
    for _ in 0..20 {
        let page = part(node, &browse).await;
        found.extend(page.records.iter().map(|record| record.offset));
        let Some(next) = page.next else { return found };
        browse.cursor = next;
    }
    panic!("the scan does not end: {browse:?}");
}

#[tokio::test(start_paused = true)]
async fn a_scan_omits_aborted_records_and_reports_open_transactions() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let mut open = Box::pin(write_mixed(&node)).await;
    for (origin, is_uncommitted, expected, withheld) in [
        (Origin::Oldest, false, vec![2, 4], 3),
        (Origin::Newest, false, vec![4, 2], 3),
        (Origin::Offset(9), false, vec![], 3),
        (Origin::Oldest, true, vec![0, 1, 2, 4, 5, 8, 9, 10], 0),
        (Origin::Newest, true, vec![10, 9, 8, 5, 4, 2, 1, 0], 0),
    ] {
        let browse = Browse { is_uncommitted, ..request(origin, 1) };
        assert_eq!(part(&node, &browse).await.omitted.withheld, withheld, "{browse:?}");
        assert_eq!(offsets(&node, browse).await, expected);
    }

    let mut live = request(Origin::Live, 10);
    let waiting = part(&node, &live).await;
    assert_eq!(waiting.omitted.withheld, 3);
    live.cursor = waiting.next.expect("a live scan has no end");
    open.end(Abort).await;
    let page = part(&node, &live).await;
    let found: Vec<u64> = page.records.iter().map(|record| record.offset).collect();
    assert_eq!((found, page.skipped, page.omitted.withheld), (vec![9], 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_backward_search_needs_few_parts_for_a_large_batch() {
    let node = node().await;
    let overrides = Overrides { message_bytes_max: Some(4 << 20), ..Overrides::default() };
    node.create("t", 1, overrides).await;
    let mut records = vec![record(&[b'x'; 2_000]); 10_000];
    records[0].key = Some("first".into());
    let set = RecordSet { records, compression: Compression::Zstd, producer: None };
    let data = Data::Records(set);
    let produced = node.session.produce(Request {
        acks: Acks::Quorum,
        timeout: std::time::Duration::from_secs(30),
        routing: Routing::Forward,
        partitions: vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }],
    });
    produced.expect("the request is valid").await.remove(0).expect("write succeeds");
    let search = Browse { key: Some("first".into()), ..request(Origin::Newest, 50) };
    assert_eq!(offsets(&node, search).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn decoded_headers_count_toward_the_size_of_a_part() {
    let node = node().await;
    node.create("t", 24, Overrides::default()).await;
    for partition in 0..24_u32 {
        let headers = vec![Header::new("h", ""); 1_024];
        let timestamp_ms = BEGIN_MS - i64::from(partition);
        let records = vec![Record { headers, timestamp_ms, ..record(b"v") }; 50];
        node.produce("t", partition, records).await.expect("write succeeds");
    }
    // The headers of a partition take 3.125 MiB, so the part ends after 20 or 21 partitions.
    let oldest = part(&node, &request(Origin::Oldest, 50)).await.records[0].partition;
    assert!((19..=20).contains(&oldest), "{oldest}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_scans_do_not_exhaust_the_memory_for_fetches() {
    let mut options = Options::default();
    options.fetch.response_bytes_max = 64 << 20;
    let node = node_with(options).await;
    node.create("t", 1, Overrides::default()).await;
    let large = record(&vec![b'x'; 1_000_000]);
    for _ in 0..20 {
        node.produce("t", 0, vec![large.clone()]).await.expect("write succeeds");
    }
    let scans = (0..8).map(|_| offsets(&node, request(Origin::Oldest, 50)));
    for found in join_all(scans).await {
        assert_eq!(found, (0..20).collect::<Vec<u64>>());
    }
}

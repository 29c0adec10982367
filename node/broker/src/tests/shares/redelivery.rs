//! A record that fails its whole batch fails no other record for good.

use super::*;

/// Processes `count` records with workers that fail at every response that has the offset 7, by
/// closing or by crashing. Returns the sizes of the responses.
async fn process(count: usize, crashes: bool) -> Vec<usize> {
    let node = Box::pin(node()).await;
    let mut member = Box::pin(prepare(&node, count)).await;
    configure(&node, configs::DELIVERY_LIMIT, "5").await;
    let (mut sizes, mut accepted) = (Vec::new(), 0);
    loop {
        let records = member.fetch(500).await.unwrap();
        if records.is_empty() {
            break;
        }
        sizes.push(records.len());
        if records.iter().any(|(offset, _)| *offset == 7) {
            if !crashes {
                member.consumer.close().await;
            }
            member = Member::new(&node, &node.session);
            sleep(Duration::from_secs(1)).await;
            continue;
        }
        for (offset, _) in records {
            member.settle(offset, Outcome::Accept).await.unwrap();
            accepted += 1;
        }
    }
    let failed = node.session.describe_queue(&queues(&node).failed).await.unwrap().counts.available;
    assert_eq!((accepted, failed), (count - 1, 1), "{sizes:?}");
    let leases = node.metric("broker_queue_delivered_total");
    assert!(leases < 12 * count as u64, "{leases} leases for {count} records");
    sizes
}

#[tokio::test(start_paused = true)]
async fn only_the_bad_record_of_a_batch_fails() {
    for crashes in [false, true] {
        let sizes = Box::pin(process(100, crashes)).await;
        assert_eq!(sizes[..5], [100, 100, 100, 50, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_last_delivery_is_not_sent_with_the_records_of_another_partition() {
    let node = node().await;
    configure(&node, configs::DELIVERY_LIMIT, "2").await;
    let (member, fetch) = prepare_partitions(&node, 2, 1).await;
    let mut delivered = 0;
    while delivered < 2 {
        delivered += counts(&member, &fetch).await.len();
    }
    member.consumer.close().await;
    sleep(Duration::from_secs(2)).await;
    let member = Member::new(&node, &node.session);
    let mut both = [counts(&member, &fetch).await, counts(&member, &fetch).await];
    both.sort();
    assert_eq!(both, [[(0, 1)], [(1, 1)]]);
}

//! The partitions that have a backlog fill a response together.

use super::*;

#[tokio::test(start_paused = true)]
async fn backlogs_divide_each_response_exactly_and_evenly() {
    let node = node().await;
    let (first, fetch) = prepare_partitions(&node, 3, 100).await;
    let fetch = Fetch { records_max: 10, ..fetch };
    // This fetch starts the copying.
    counts(&first, &fetch).await;
    sleep(Duration::from_secs(1)).await;
    let member = Member::new(&node, &node.session);
    // A new member does not know yet which partitions have a backlog.
    for _ in 0..6 {
        counts(&member, &fetch).await;
    }
    let mut totals = [0; 3];
    for _ in 0..6 {
        let parts = counts(&member, &fetch).await;
        assert_eq!(parts.iter().map(|(_, count)| count).sum::<u64>(), 10, "{parts:?}");
        for (partition, count) in parts {
            totals[partition as usize] += count;
        }
    }
    assert_eq!(totals, [20; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_that_has_ended_does_not_delay_a_response() {
    let node = node().await;
    let (member, fetch) = prepare_partitions(&node, 2, 5).await;
    let (fetch, mut parts) = (Fetch { records_max: 10, ..fetch }, 0);
    while parts < 2 {
        parts += counts(&member, &fetch).await.len();
    }
    node.produce("orders", 0, vec![record(b"x")]).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    // The clock is paused, and a fetch that lingers in vain takes 100 ms or more.
    let fetched = tokio::time::timeout(Duration::from_millis(90), counts(&member, &fetch)).await;
    assert_eq!(fetched.unwrap(), [(0, 1)]);
}

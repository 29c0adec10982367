//! Keys that producers with different partitioners have written or deleted.

use super::*;

/// Writes records with a later append time than all earlier ones.
async fn write_later(node: &TestNode, partition: u32, text: &str) {
    sleep(Duration::from_millis(10)).await;
    write(node, partition, text).await;
}

#[tokio::test(start_paused = true)]
async fn keys_are_found_in_any_partition() {
    // 1,000 keys in 9 partitions take two searches.
    let node = node(9, true).await;
    for partition in 0..9 {
        let words = (partition..1_000).step_by(9).map(|key| format!("k{key}={key}"));
        write(&node, partition, &words.collect::<Vec<_>>().join(" ")).await;
    }
    let keys: Vec<_> = (0..1_000).map(|key| format!("k{key}")).collect();
    let found = node.session.get_records(get_request(&keys.join(" "))).await.unwrap();
    let expected: Vec<_> = (0..1_000).map(|key| format!("k{key}={key}")).collect();
    assert_eq!(show(&found), expected.join(" "));
    assert!(found.iter().zip(0..).all(|(found, key)| found.partition == key % 9));
}

#[tokio::test(start_paused = true)]
async fn the_last_write_to_any_partition_wins() {
    let node = node(3, true).await;
    for (partition, text, expected) in [
        (0, "a=1", "a=1"),
        (2, "a=2", "a=2"),
        (1, "a=3", "a=3"),
        (1, "a", "-"),
        (0, "a=4", "a=4"),
        (2, "a", "-"),
    ] {
        write_later(&node, partition, text).await;
        assert_eq!(get(&node, "a").await, expected, "after {text} in partition {partition}");
    }
    let explicit = Get { partition: Some(0), ..get_request("a") };
    assert_eq!(show(&node.session.get_records(explicit).await.unwrap()), "a=4");
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_in_the_index_only_while_it_hides_a_value() {
    let node = node(2, true).await;
    write(&node, 0, "a=1").await;
    write_later(&node, 1, "b=1 c=1 d=1").await;
    write_later(&node, 1, "a b c").await;
    write(&node, 1, "e=1").await;
    assert_eq!(list(&node, List { limit: 2, ..list_request() }).await, ["a=1 d=1", "e=1"]);
    eventually("only the tombstone of a remains", || row_count(&node, 1) == 3).await;

    delete_records(&node, 1, 6).await;
    eventually("d is pruned", || row_count(&node, 1) == 2).await;
    assert_eq!(get(&node, "a b c d e").await, "- - - - e=1");

    write(&node, 0, "a").await;
    write_later(&node, 1, "e").await;
    assert_eq!(get(&node, "a e").await, "- -");
    eventually("no row remains", || row_count(&node, 0) + row_count(&node, 1) == 0).await;
    assert_eq!(node.metric("broker_lookup_index_failures_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_is_pruned_after_its_value_without_a_write_to_its_own_partition() {
    let node = node(2, true).await;
    write(&node, 0, "a=1").await;
    write_later(&node, 1, "a").await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(row_count(&node, 1), 1);
    write(&node, 0, "a").await;
    sleep(Duration::from_secs(300)).await;
    eventually("no row remains", || row_count(&node, 0) + row_count(&node, 1) == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_while_an_older_value_may_be_unindexed() {
    let node = node(2, true).await;
    let mut writer = Writer::new(&node, 1);
    writer.write(parse("a=1")).await;
    write_later(&node, 1, "a").await;
    sleep(Duration::from_secs(30)).await;
    writer.end(Commit).await;
    assert_eq!(get(&node, "a").await, "-");
}

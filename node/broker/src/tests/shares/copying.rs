//! Records are copied only for members that fetch, and only a little ahead of them.

use super::*;

/// Longer than a signal of demand lasts, and than the pause between two counts of a backlog.
const IDLE: Duration = Duration::from_secs(5);

fn copied(node: &TestNode) -> u64 {
    node.metric("broker_feed_copied_total")
}

fn depth(node: &TestNode) -> u64 {
    node.metric(&format!(r#"broker_queue_available{{queue="{}"}}"#, queues(node).waiting))
}

/// Accepts these records, which must arrive in order and without a pause.
async fn accept(member: &Member, offsets: std::ops::Range<u64>) {
    for offset in offsets {
        assert_eq!(member.fetch(1).await.unwrap(), [(offset, 1)]);
        member.settle(offset, Outcome::Accept).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_group_keeps_three_lock_windows_and_shows_its_whole_backlog() {
    let node = node().await;
    let member = prepare(&node, 100).await;
    configure(&node, configs::LOCKS_MAX, "10").await;
    accept(&member, 0..1).await;
    member.consumer.close().await;
    sleep(IDLE).await;
    node.produce("orders", 0, vec![record(b"x"); 100]).await.unwrap();
    sleep(IDLE).await;
    assert_eq!((copied(&node), depth(&node), progress(&node).await), (30, 199, vec![(1, 199)]));
    // A deletion makes room in the queue, which nothing fills.
    let target = DeleteTarget { topic: "orders".to_owned(), partition: 0, before: Some(50) };
    node.session.delete_records(vec![target]).await.unwrap();
    sleep(Duration::from_secs(35)).await;
    assert_eq!((copied(&node), depth(&node), progress(&node).await), (30, 150, vec![(50, 150)]));
    assert_eq!(node.metric("broker_feeds_paused"), 0);
    accept(&Member::new(&node, &node.session), 50..200).await;
    sleep(IDLE).await;
    assert_eq!((copied(&node), depth(&node)), (180, 0));
}

#[tokio::test(start_paused = true)]
async fn copies_beyond_the_limit_are_delivered_before_further_ones_are_made() {
    let node = node().await;
    let member = prepare(&node, 60).await;
    accept(&member, 0..1).await;
    configure(&node, configs::LOCKS_MAX, "2").await;
    accept(&member, 1..2).await;
    node.produce("orders", 0, vec![record(b"x"); 20]).await.unwrap();
    accept(&member, 2..50).await;
    assert_eq!(copied(&node), 60);
    accept(&member, 50..80).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_is_shorter_than_a_lock_window_still_gets_copies() {
    let node = node().await;
    let member = prepare(&node, 1).await;
    accept(&member, 0..1).await;
    let set = [("length_max".to_owned(), "5".to_owned())].into();
    node.session.alter_queue(&queues(&node).waiting, set, Vec::new(), false).await.unwrap();
    node.produce("orders", 0, vec![record(b"x"); 20]).await.unwrap();
    accept(&member, 1..21).await;
}

#[tokio::test(start_paused = true)]
async fn a_record_that_waits_for_room_in_the_queue_is_no_pause() {
    let node = node().await;
    let member = prepare(&node, 1).await;
    accept(&member, 0..1).await;
    let set = [("bytes_max".to_owned(), "10000".to_owned())].into();
    node.session.alter_queue(&queues(&node).waiting, set, Vec::new(), false).await.unwrap();
    node.produce("orders", 0, vec![record(&[0; 6_000]); 2]).await.unwrap();
    assert_eq!(member.fetch(1).await.unwrap(), [(1, 1)]);
    sleep(Duration::from_millis(100)).await;
    assert_eq!((copied(&node), node.metric("broker_feeds_paused")), (2, 0));
    member.settle(1, Outcome::Accept).await.unwrap();
    accept(&member, 2..3).await;
    // This record never fits, so an operator must learn of it.
    node.produce("orders", 0, vec![record(&[0; 12_000])]).await.unwrap();
    assert_eq!(member.fetch(1).await.unwrap(), []);
    assert_eq!(node.metric("broker_feeds_paused"), 1);
}

#[tokio::test(start_paused = true)]
async fn one_fetch_passes_the_copies_of_a_deleted_backlog() {
    let node = node().await;
    let member = prepare(&node, 500).await;
    accept(&member, 0..1).await;
    let target = DeleteTarget { topic: "orders".to_owned(), partition: 0, before: Some(499) };
    node.session.delete_records(vec![target]).await.unwrap();
    assert_eq!(member.fetch(1).await.unwrap(), [(499, 1)]);
    assert!(node.metric("broker_queue_delivered_total") <= 3);
}

#[tokio::test(start_paused = true)]
async fn each_queue_is_created_in_the_shard_of_its_partition() {
    let node = node().await;
    prepare_partitions(&node, 4, 1).await;
    let catalog = &node.broker.node().catalog;
    let shard = |name: &str, partition| catalog.locate(name, partition).unwrap().shard;
    for partition in 0..4 {
        let queue = node.session.share_queues(GROUP, "orders", partition).unwrap().waiting;
        assert_eq!(shard(&queue, 0), shard("orders", partition), "{queue}");
    }
}

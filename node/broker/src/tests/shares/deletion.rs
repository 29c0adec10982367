//! A fetch delivers no record that was deleted before the fetch started.

use super::*;
use crate::Options;
use crate::tests::cluster::three_nodes;
use crate::tests::moves_services::move_away;

async fn delete_before(node: &TestNode, offset: u64) {
    let target = DeleteTarget { topic: "orders".to_owned(), partition: 0, before: Some(offset) };
    assert_eq!(node.session.delete_records(vec![target]).await.unwrap(), [Ok(offset)]);
}

#[tokio::test(start_paused = true)]
async fn records_that_an_earlier_fetch_has_leased_are_not_delivered_after_their_deletion() {
    let node = node().await;
    let (member, fetch) = prepare_partitions(&node, 1, 5).await;
    // The size of the records is still unknown, so all are leased, but only one fits.
    assert_eq!(counts(&member, &Fetch { bytes_max: 10, ..fetch }).await, [(0, 1)]);
    assert_eq!(node.metric("broker_queue_delivered_total"), 5);
    member.settle(0, Outcome::Accept).await.unwrap();
    delete_before(&node, 3).await;
    assert_eq!(member.fetch(9).await.unwrap(), [(3, 1), (4, 1)]);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(progress(&node).await, [(3, 2)]);
}

#[tokio::test]
async fn a_follower_does_not_deliver_records_whose_deletion_it_has_not_applied() {
    let cluster = three_nodes(Options::default()).await;
    prepare(&cluster.nodes[&1], 5).await;
    let (leader, follower) =
        (&cluster.nodes[&cluster.leader("orders")], cluster.follower("orders"));
    let is_configured = async || follower.session.share_settings(GROUP).delivery_limit == 2;
    eventually("the follower knows the group's configs", is_configured).await;
    let member = Member::new(follower, &follower.session);
    let has_record = async || member.fetch(1).await.is_ok_and(|it| !it.is_empty());
    eventually("the records are copied", has_record).await;

    // The follower learns of the commit only with the next entry or heartbeat.
    delete_before(leader, 4).await;
    eventually("the last record is delivered", async || {
        let fetched = member.fetch(9).await.unwrap_or_default();
        assert!(fetched.iter().all(|(offset, _)| *offset == 4), "{fetched:?}");
        !fetched.is_empty()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_with_an_unknown_log_start_fails_alone_and_uses_no_delivery() {
    let node = node().await;
    let (member, fetch) = prepare_partitions(&node, 2, 5).await;
    // The queue of partition 0 must still grant leases when the partition's shard has failed.
    let queue = queues(&node).waiting;
    Box::pin(move_away(&node, &queue)).await;
    // The first fetch from a partition starts the copying of its records.
    for at in fetch.partitions.iter() {
        let first = Member { at: *at, ..Member::new(&node, &node.session) };
        assert_eq!(first.fetch(1).await.unwrap(), [(0, 1)]);
        first.settle(0, Outcome::Accept).await.unwrap();
    }
    let core = node.broker.node();
    let shard = core.catalog.locate("orders", 0).unwrap().shard;
    core.raft.shard(shard).unwrap().quarantine("a test stops this replica").await;

    let (mut failures, mut delivered) = (0, 0);
    for _ in 0..5 {
        let parts = node.session.share_fetch(&member.consumer, fetch.clone()).await.unwrap();
        for (at, result) in parts {
            if at.partition == 0 {
                let error = result.unwrap_err();
                assert!(error.is_retryable() && error.detail.contains("orders/0"), "{error}");
                failures += 1;
            } else {
                let ranges = result.unwrap().ranges;
                delivered += ranges.iter().map(|it| it.last + 1 - it.first).sum::<u64>();
            }
        }
        // The running receives and returns end before the next fetch.
        sleep(Duration::from_millis(50)).await;
    }
    assert!(failures > 0);
    assert_eq!(delivered, 4);

    sleep(Duration::from_secs(1)).await;
    let receive = Receive { queue, max: 9, ..Receive::default() };
    let returned = Box::pin(node.session.receive(receive)).await.unwrap();
    assert_eq!(Vec::from_iter(returned.iter().map(|it| it.acquired)), [1; 4]);
}

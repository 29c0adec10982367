//! Temporary queues leave no rows in any shard.

use std::time::Duration;

use kontiki_state::partition::read;

use super::exchanges::reject;
use super::node::{TestNode, eventually, node};

/// Counts two kinds of rows over all shards: those of partitions (even deleted ones), and those
/// that track messages moved in from other queues.
fn rows(node: &TestNode) -> (usize, usize) {
    let (mut partitions, mut origins) = (0, 0);
    for shard in node.broker.node().led_shards() {
        let (view, space) = shard.view();
        partitions += read::partitions(view.as_ref(), space, None, 100).unwrap().len();
        origins += read::origins(view.as_ref(), space, false, None, 100).unwrap().len();
    }
    (partitions, origins)
}

#[tokio::test(start_paused = true)]
async fn deleted_queues_leave_neither_markers_nor_origin_rows() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    for queue in ["kept", "a", "b", "c"] {
        node.create_queue(queue, &[("dead_letter", "dead")]).await;
        node.send_one(queue, b"x".to_vec()).await;
        let receipt = node.receive_one(queue).await.receipt;
        node.session.settle(queue, vec![reject(receipt)]).await.expect("reject succeeds");
        if queue != "kept" {
            node.session.delete_queue(queue).await.expect("delete succeeds");
        }
    }
    eventually("markers are removed, origin rows remain", || rows(&node) == (2, 4)).await;
    assert_eq!(node.broker.node().catalog.read(|catalog| catalog.queues_in_host("/")), 2);
    tokio::time::sleep(Duration::from_secs(590)).await;
    eventually("only the origin row of a live queue stays", || rows(&node) == (2, 1)).await;
    node.create_queue("a", &[]).await;
}

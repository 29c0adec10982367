//! Erasing the deleted records of a batch that still has live ones.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_state::partition::Command;
use kontiki_state::queue::read::batch_of;
use kontiki_state::settings::Overrides;
use kontiki_storage::id::Offset;

use super::node::{TestNode, node, record, records};
use crate::produce::Record;
use crate::queues::{Action, NewMessage, Settle};

/// Advances both clocks, and returns the number of erased records in the first batch.
async fn erased_after(node: &TestNode, name: &str, seconds: u32) -> u32 {
    for _ in 0..seconds {
        node.time_ms.fetch_add(1_000, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let core = node.broker.node();
    let at = core.catalog.locate(name, 0).unwrap();
    let (view, space) = core.raft.shard(at.shard).unwrap().view();
    batch_of(view.as_ref(), space, at.partition, Offset(0)).unwrap().unwrap().row.erased
}

async fn acknowledge(node: &TestNode, count: u32) {
    let received = node.receive("q", count, 10_000).await.into_iter();
    let acks =
        received.map(|it| Settle { receipt: it.receipt, action: Action::Acknowledge, cause: None });
    node.session.settle("q", acks.collect()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn settled_messages_are_erased_once_their_batch_lingers() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    let body = |number: u8| Bytes::from(vec![number; 2_000]);
    let messages = (0..5).map(|number| NewMessage { body: body(number), ..NewMessage::default() });
    node.send("q", messages.collect()).await;
    acknowledge(&node, 2).await;
    assert_eq!(erased_after(&node, "q", 20).await, 0);
    assert_eq!(erased_after(&node, "q", 50).await, 2);
    assert!(node.state("q", 0).unwrap().bytes < 8_000);

    acknowledge(&node, 1).await;
    assert_eq!(erased_after(&node, "q", 50).await, 2, "one more message is not worth it");
    let rest = node.receive("q", 5, 10_000).await;
    assert_eq!(rest.into_iter().map(|it| it.body).collect::<Vec<_>>(), [body(3), body(4)]);
}

#[tokio::test(start_paused = true)]
async fn records_below_the_log_start_are_erased() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    let (key, headers) = (Some("secret".into()), vec![Header::new("secret", "secret")]);
    let written = vec![Record { key, headers, ..record(b"secret") }, record(b"kept")];
    node.produce("t", 0, written).await.unwrap();
    let core = node.broker.node();
    let at = core.catalog.locate("t", 0).unwrap();
    let trim =
        Command::DeleteRecords { partition: at.partition, before: Some(Offset(1)), limit: 1 };
    core.call_partitions_default(at.shard, trim).await.unwrap();
    assert_eq!(erased_after(&node, "t", 20).await, 0);
    assert_eq!(erased_after(&node, "t", 50).await, 1);

    let batches = node.fetch("t", &[(0, 1)], Duration::ZERO).await.remove(0).unwrap().batches;
    assert!(!batches[0].windows(6).any(|bytes| bytes == b"secret"));
    let (offset, _, value) = records(&batches).pop().unwrap();
    assert_eq!((offset, value), (1, Bytes::from_static(b"kept")));
}

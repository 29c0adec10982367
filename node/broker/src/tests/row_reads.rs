//! A dispatcher gets the state of its queue from the state machine, and rarely from the rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_storage::engine::{EngineStats, KeyRange, Order, Row, ScanLimit, Sequence};
use kontiki_storage::key;
use kontiki_storage::memory::Disk;
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::node::{BEGIN_MS, TestNode};
use crate::queues::{Action, NewMessage, Settle};
use crate::testing;

/// An engine or a snapshot that counts the lookups of each key.
struct Counting<T: ?Sized> {
    inner: Arc<T>,
    gets: Arc<Mutex<BTreeMap<Vec<u8>, u64>>>,
}

impl<T: View + ?Sized> View for Counting<T> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        *self.gets.lock().entry(key.to_vec()).or_default() += 1;
        self.inner.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        self.inner.scan(family, range, order, limit)
    }
}

impl Engine for Counting<dyn Engine> {
    fn write(&self, batch: WriteBatch) -> Result<Sequence, Error> {
        self.inner.write(batch)
    }

    fn sync(&self) -> BoxFuture<'_, Result<Sequence, Error>> {
        self.inner.sync()
    }

    fn snapshot(&self) -> Arc<dyn View> {
        Arc::new(Counting { inner: self.inner.snapshot(), gets: Arc::clone(&self.gets) })
    }

    fn poison_reason(&self) -> Option<String> {
        self.inner.poison_reason()
    }

    fn stats(&self) -> EngineStats {
        self.inner.stats()
    }

    fn into_view(self: Arc<Self>) -> Arc<dyn View> {
        self
    }
}

/// Starts a node with the queue `q`. The function counts the lookups of that queue's row.
async fn node_with_queue() -> (TestNode, impl Fn() -> u64) {
    let (disk, gets) = (Disk::new(), Arc::new(Mutex::new(BTreeMap::new())));
    let mut config = testing::start(&disk, BEGIN_MS);
    let engine: Counting<dyn Engine> = Counting { inner: config.engine, gets: Arc::clone(&gets) };
    config.engine = Arc::new(engine);
    let base = Box::pin(testing::TestNode::start(config)).await;
    let node = TestNode::new(base, disk, Arc::new(AtomicI64::new(BEGIN_MS)));
    node.create_queue("q", &[]).await;
    node.wait_live("q", 0).await;
    let core = node.broker.node();
    let location = core.catalog.locate("q", 0).unwrap();
    let (_, space) = core.raft.shard(location.shard).unwrap().view();
    let row = key::queue::queue(space, location.partition).to_vec();
    (node, move || gets.lock().get(&row).copied().unwrap_or(0))
}

#[tokio::test(start_paused = true)]
async fn deliveries_do_not_read_the_row_of_their_queue() {
    let (node, reads) = node_with_queue().await;
    let (consumer, mut before) = (node.connect("c", false).await.unwrap(), 0);
    for round in 0..21 {
        let (mut received, ()) = tokio::join!(Box::pin(node.take(&consumer, 1, 10)), async {
            sleep(Duration::from_millis(10)).await;
            node.send("q", vec![NewMessage::default()]).await;
        });
        let receipt = received.remove(0).receipt;
        let ack = Settle { receipt, action: Action::Acknowledge, cause: None };
        node.session.settle("q", vec![ack]).await.unwrap();
        if round == 0 {
            before = reads();
        }
    }
    assert!(before > 0, "the first receive reads the row");
    assert_eq!(reads(), before, "only a fallback poll reads it again");
}

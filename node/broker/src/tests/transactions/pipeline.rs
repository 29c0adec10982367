//! A node with a target for each kind of write, and a unit of work that writes to all of them.

use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Compression;
use kontiki_state::group::Expected;
use kontiki_state::settings::Overrides;
use kontiki_state::transaction::{Command, Step, Totals, read};
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::{CrashRetention, Disk};

use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::produce::{Data, Record, RecordSet};
use crate::queues::{Action, NewMessage, Receive, Settle};
use crate::testing::eventually;
use crate::tests::backups::back_up;
use crate::tests::node::{BEGIN_MS, TestNode, node_at, node_on, node_with, record};
use crate::transactions::admin::{ListTransactions, TransactionInfo};
use crate::transactions::unit::{IdempotencyKey, Unit, UnitWrite};
use crate::{Options, Routing};

pub(super) const TOPIC: &str = "orders";
/// The partition of [`TOPIC`] whose offset the group commits.
pub(super) const CONSUMED: u32 = 0;
/// The result that is stored with each key.
pub(super) const RESULT: Bytes = Bytes::from_static(b"stored result");

/// The placement of a pipeline's targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// All targets are in shard 1, so a unit is one command.
    OneShard,
    /// Shard 1 has the output queue and the group, and coordinates. Shard 2 has the partition, the
    /// input queue and the key.
    TwoShards,
}

pub(super) const LAYOUTS: [Layout; 2] = [Layout::OneShard, Layout::TwoShards];

/// The visible writes of [`Pipeline::unit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Effects {
    pub(super) sent: u64,
    pub(super) produced: u64,
    pub(super) acknowledged: u64,
    pub(super) offset: Option<u64>,
    pub(super) has_key: bool,
}

pub(super) const NONE: Effects =
    Effects { sent: 0, produced: 0, acknowledged: 0, offset: None, has_key: false };
pub(super) const ALL: Effects =
    Effects { sent: 1, produced: 1, acknowledged: 1, offset: Some(7), has_key: true };

pub(super) struct Pipeline {
    pub(super) node: TestNode,
    pub(super) input: String,
    /// A queue with room for two messages.
    pub(super) output: String,
    /// The partition of [`TOPIC`] that gets the record.
    pub(super) partition: u32,
    pub(super) group: String,
    pub(super) key: String,
}

impl Pipeline {
    pub(super) async fn start(layout: Layout) -> Self {
        Self::start_with(layout, Options::default()).await
    }

    pub(super) async fn start_with(layout: Layout, options: Options) -> Self {
        Self::on(Box::pin(node_with(options)).await, layout).await
    }

    pub(super) async fn on(node: TestNode, layout: Layout) -> Self {
        let (first, second) = (ShardId(1), ShardId(if layout == Layout::OneShard { 1 } else { 2 }));
        Box::pin(node.create(TOPIC, 3, Overrides::default())).await;
        let partition = (0..3).find(|number| shard_of(&node, TOPIC, *number) == second);
        Self {
            input: Box::pin(queue_in(&node, second, "input", &[])).await,
            output: Box::pin(queue_in(&node, first, "output", &[("length_max", "2")])).await,
            partition: partition.expect("the partitions are spread over the shards"),
            group: name_in(&node, first, "group"),
            key: name_in(&node, second, "key"),
            node,
        }
    }

    /// Stores a message in the input queue, leases it for an hour and returns its receipt.
    pub(super) async fn lease(&self) -> String {
        self.lease_for(3_600_000).await
    }

    pub(super) async fn lease_for(&self, lease_ms: i64) -> String {
        self.node.send_one(&self.input, b"input".to_vec()).await;
        let (queue, lease_ms) = (self.input.clone(), Some(lease_ms));
        let receive = Receive { queue, max: 1, lease_ms, ..Receive::default() };
        self.node.session.receive(receive).await.unwrap().remove(0).receipt
    }

    /// Returns a unit with the pipeline's key that sends, produces, acknowledges and commits an
    /// offset, in this order.
    pub(super) fn unit(&self, receipt: &str) -> Unit {
        let writes = vec![
            send(&self.output, b"result"),
            produce(TOPIC, self.partition, record(b"result")),
            UnitWrite::Settle { queue: self.input.clone(), settlements: acknowledge(receipt) },
            self.offsets(Expected::None),
        ];
        Unit { writes, ..keyed(&self.key) }
    }

    pub(super) fn offsets(&self, expected: Expected) -> UnitWrite {
        let (group, by) = (self.group.clone(), Committer::default());
        UnitWrite::Offsets { group, by, offsets: vec![(offset(), expected)] }
    }

    pub(super) async fn effects(&self) -> Effects {
        let session = &self.node.session;
        let key = session.describe_key(&self.key).await.unwrap();
        Effects {
            sent: session.describe_queue(&self.output).await.unwrap().counts.available,
            acknowledged: session.describe_queue(&self.input).await.unwrap().totals.acknowledged,
            produced: self.node.state(TOPIC, self.partition).unwrap().records(),
            offset: self.stable_offset().await.0,
            has_key: key.is_some_and(|key| key.expires_ms.is_some()),
        }
    }

    /// Returns the group's committed offset, and whether a transaction has a pending one.
    pub(super) async fn stable_offset(&self) -> (Option<u64>, bool) {
        let wanted = Some(vec![(TOPIC.to_owned(), CONSUMED)]);
        let found = self.node.session.fetch_stable_offsets(&self.group, wanted, Routing::Forward);
        let (position, is_pending) = Box::pin(found).await.unwrap().remove(0);
        (position.committed.map(|committed| committed.offset), is_pending)
    }

    pub(super) async fn unfinished(&self) -> Vec<TransactionInfo> {
        self.node.session.list_transactions(ListTransactions::default()).await.unwrap().0
    }

    /// Returns the transaction counters of shards 1 and 2.
    pub(super) fn totals(&self) -> [Totals; 2] {
        [1, 2].map(|shard| {
            let (view, space) = self.node.broker.node().raft.shard(ShardId(shard)).unwrap().view();
            read::totals(view.as_ref(), space).unwrap()
        })
    }

    /// Waits until all transactions are complete, and checks that they hold nothing any more.
    pub(super) async fn wait_until_complete(&self) {
        let is_complete = async || {
            let listed = self.node.session.list_transactions(ListTransactions::default()).await;
            listed.is_ok_and(|(found, _)| found.is_empty())
                && self.totals().iter().all(|it| it.unfinished == 0 && it.staged_bytes == 0)
        };
        Box::pin(eventually("all transactions complete", is_complete)).await;
        assert!(!self.stable_offset().await.1, "an offset is pending");
        let key = self.node.session.describe_key(&self.key).await.unwrap();
        assert!(key.is_none_or(|key| key.expires_ms.is_some()), "the key is claimed");
    }

    /// Applies protocol steps without the service, so that no later step follows by itself.
    pub(super) async fn apply(&self, shard: ShardId, steps: Vec<Step>, payloads: Vec<Bytes>) {
        let core = self.node.broker.node();
        let reply =
            core.call_transaction(shard, Command { steps }, payloads, core.default_deadline());
        assert_eq!(reply.await.unwrap().refusal, None);
    }

    /// Cuts the node's power, and starts it again.
    pub(super) async fn restart(&mut self) {
        self.node.disk.faults().crash(CrashRetention::SYNCED);
        self.node = Box::pin(node_on(self.node.disk.clone(), Options::default())).await;
        eventually("the node is ready", async || self.node.broker.is_ready().is_ok()).await;
    }

    /// Continues in a new cluster that is restored from a backup of this one.
    pub(super) async fn restore(&mut self) {
        let backup = Box::pin(back_up(&self.node.session)).await;
        self.node = Box::pin(node_at(Disk::new(), BEGIN_MS + 60_000)).await;
        Box::pin(backup.restore(&self.node.session)).await;
    }
}

fn shard_of(node: &TestNode, topic: &str, partition: u32) -> ShardId {
    node.broker.node().catalog.locate(topic, partition).unwrap().shard
}

/// Creates queues until one is placed in `shard`, and returns its name.
async fn queue_in(
    node: &TestNode,
    shard: ShardId,
    prefix: &str,
    settings: &[(&str, &str)],
) -> String {
    for name in (0..16).map(|number| format!("{prefix}-{number}")) {
        node.create_queue(&name, settings).await;
        if shard_of(node, &name, 0) == shard {
            node.wait_live(&name, 0).await;
            return name;
        }
    }
    panic!("no queue is placed in shard {shard}");
}

/// Returns a name that maps to `shard` as a group, a key or a transactional id.
pub(super) fn name_in(node: &TestNode, shard: ShardId, prefix: &str) -> String {
    let mut names = (0..100).map(|number| format!("{prefix}-{number}"));
    names.find(|name| node.broker.services.groups.shard_of(name) == Ok(shard)).unwrap()
}

/// Returns a unit that has a key and no writes.
pub(in crate::tests) fn keyed(name: &str) -> Unit {
    let key = IdempotencyKey { name: name.to_owned(), result: RESULT, ..IdempotencyKey::default() };
    Unit { key: Some(key), ..Unit::default() }
}

/// Returns a unit without a key.
pub(super) fn keyless(writes: Vec<UnitWrite>) -> Unit {
    Unit { writes, ..Unit::default() }
}

pub(super) fn message(body: &[u8]) -> NewMessage {
    NewMessage { body: Bytes::copy_from_slice(body), ..NewMessage::default() }
}

pub(super) fn send(queue: &str, body: &[u8]) -> UnitWrite {
    UnitWrite::Send { queue: queue.to_owned(), messages: vec![message(body)] }
}

pub(super) fn data(record: Record) -> Data {
    Data::Records(RecordSet {
        records: vec![record],
        compression: Compression::None,
        producer: None,
    })
}

pub(super) fn produce(topic: &str, partition: u32, record: Record) -> UnitWrite {
    UnitWrite::Produce { topic: topic.to_owned(), partition, data: data(record) }
}

pub(super) fn acknowledge(receipt: &str) -> Vec<Settle> {
    vec![Settle { receipt: receipt.to_owned(), action: Action::Acknowledge, cause: None }]
}

pub(in crate::tests) fn offset() -> Offset {
    let (topic, metadata) = (TOPIC.to_owned(), String::new());
    Offset { topic, partition: CONSUMED, offset: 7, leader_epoch: None, metadata }
}

/// Lets time pass on the paused clock.
pub(super) async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

//! Tests of copying a shard's rows while its writes are paused. They use one in-memory node that
//! stores each command as a row.

use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::id::{NodeId, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::memory::Disk;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Family, View, WriteBatch};

use super::*;
use crate::node::RaftNodeConfig;
use crate::tests::cluster::{Cluster, PAYLOAD_BYTES, row_key, until};
use crate::{Machine, MachineFactory, Options, Stamp, tests};

const SHARD: ShardId = ShardId(1);

struct RowMachine(Space);

impl MachineFactory for RowMachine {
    fn create(&self, shard: ShardId) -> Box<dyn Machine> {
        Box::new(Self(Space::first(shard)))
    }
}

impl Machine for RowMachine {
    fn reload(&mut self, _: &dyn View, space: Space) -> Result<(), Error> {
        self.0 = space;
        Ok(())
    }

    fn apply(
        &mut self,
        _: &dyn View,
        _: Stamp,
        command: &Bytes,
        _: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        let id = PartitionId(command[0].into());
        batch.put(Family::State, key::partition(self.0, id), command.clone());
        Ok(Bytes::new())
    }

    fn written(&mut self) {}
}

async fn leader() -> (RaftNode, Shard) {
    let node = tests::start(RaftNodeConfig {
        options: Options { snapshot_part_bytes: 4096, ..Options::default() },
        machines: Arc::new(RowMachine(Space::first(SHARD))),
        ..tests::config(NodeId(1), &Disk::new())
    });
    let shard = tests::lead(&node, SHARD).await;
    (node, shard)
}

fn submit(shard: &Shard, number: u8) -> crate::Pending {
    shard.submit(Bytes::copy_from_slice(&[number]), Vec::new())
}

fn numbers(copy: &ShardCopy, after: &[u8]) -> Vec<u8> {
    let mut rows = copy.rows(KeyRange::prefix(&[]).after(after));
    let mut numbers = Vec::new();
    loop {
        let part = rows.next_part().unwrap();
        if part.is_empty() {
            return numbers;
        }
        numbers.extend(part.iter().map(|row| row.value[0]));
    }
}

#[tokio::test(start_paused = true)]
async fn copy_contains_only_commands_applied_before_the_hold() {
    let (node, shard) = leader().await;
    for number in 1..=3 {
        submit(&shard, number).await.unwrap();
    }
    let until = Instant::now() + Duration::from_secs(60);
    let held = node.hold(SHARD, until).unwrap();
    let again = node.hold(SHARD, until);
    assert!(matches!(again, Err(HoldError::Timeout(SHARD))), "only one hold at a time");
    let mut pending = submit(&shard, 4);
    let early = tokio::time::timeout(Duration::from_millis(50), &mut pending).await;
    assert!(early.is_err(), "the command waits during the hold");
    let copy = held.release().await.unwrap();
    pending.await.unwrap();
    assert_eq!(numbers(&copy, &[]), [1, 2, 3]);
    let space = Space::first(SHARD);
    let second = key::partition(space, PartitionId(2));
    assert_eq!(numbers(&copy, key::strip_space(&second)), [3]);
    drop(node.hold(SHARD, until).unwrap());
    submit(&shard, 5).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn expired_hold_resumes_commands_and_invalidates_the_copy() {
    let (node, shard) = leader().await;
    let held = node.hold(SHARD, Instant::now() + Duration::from_millis(50)).unwrap();
    // Writes are paused for the copy, so this command completes only once the pause has timed out.
    submit(&shard, 1).await.unwrap();
    assert!(matches!(held.release().await, Err(HoldError::Timeout(SHARD))));
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_wait_for_the_entries_on_a_full_link() {
    let nodes = tests::pipes::cluster(3).await;
    nodes[0].set_rates(tests::pipes::UNLIMITED, 500_000);
    let pending = nodes[0].shard.submit("x".into(), vec![vec![7; 2_000_000].into()]);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let held = nodes[0].raft.hold(nodes[0].shard.id(), Instant::now() + Duration::from_secs(1));
    held.unwrap().release().await.unwrap();
    pending.await.unwrap();
}

#[tokio::test]
async fn only_a_leader_can_hold_a_shard() {
    let (node, _) = leader().await;
    let until = Instant::now() + Duration::from_secs(60);
    let missing = node.hold(ShardId(2), until);
    assert!(matches!(missing, Err(HoldError::Leader(ReadError::NotLeader { .. }))));
}

#[tokio::test]
async fn a_part_is_unchanged_after_segment_compaction_has_moved_its_payloads() {
    let cluster = Cluster::new(Cluster::options()).await;
    cluster.store(0..100, PAYLOAD_BYTES).await;
    let copy = async || {
        let until = Instant::now() + Duration::from_secs(30);
        cluster.nodes[0].hold(SHARD, until).unwrap().release().await.unwrap()
    };
    // The range includes the replica's `applied` row, which every entry changes.
    let keys = KeyRange::prefix(&[]).before(key::strip_space(&row_key(Space::first(SHARD), 5)));
    let (before, location) = (copy().await, cluster.location(0, 0));
    let rows = before.rows(keys.clone()).next_part().unwrap();
    let digest = before.digest(&rows);
    drop(before);
    cluster.delete(5..90).await;
    until("a compaction", || cluster.location(0, 0) != location).await;
    assert_eq!(rows.len(), 5);
    assert!(copy().await.unchanged_bytes(keys.clone(), &digest).unwrap().is_some());
    cluster.delete(4..5).await;
    assert_eq!(copy().await.unchanged_bytes(keys, &digest).unwrap(), None);
}

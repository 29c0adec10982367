//! Tests of a replica whose state machine panics in `apply`.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::id::{NodeId, PartitionId};
use kontiki_storage::memory::Disk;
use openraft::RaftLogReader as _;

use super::*;
use crate::types::{Command, Proposal};
use crate::{
    MachineFactory, Options, Pending, ProposeError, RaftNode, RaftNodeConfig, Shard, tests,
};

const SHARD: ShardId = ShardId(1);
const OTHER: ShardId = ShardId(2);
/// The command that panics.
const FAULTY: u8 = 9;

thread_local! {
    static HAS_PANICKED_UNDER_LOCK: Cell<bool> = const { Cell::new(false) };
}

/// Stores a row for each command, and replies with the number of commands so far.
struct CountingMachine {
    has_bug: bool,
    space: Space,
    count: u8,
}

impl MachineFactory for CountingMachine {
    fn create(&self, shard: ShardId) -> Box<dyn Machine> {
        Box::new(Self { has_bug: self.has_bug, space: Space::first(shard), count: 0 })
    }
}

impl Machine for CountingMachine {
    fn reload(&mut self, view: &dyn View, space: Space) -> Result<(), kontiki_storage::Error> {
        (self.space, self.count) = (space, u8::try_from(stored(view, space).len()).unwrap());
        Ok(())
    }

    fn apply(
        &mut self,
        _: &dyn View,
        _: Stamp,
        command: &Bytes,
        _: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, kontiki_storage::Error> {
        self.count += 1;
        let id = PartitionId(command[0].into());
        batch.put(Family::State, key::partition(self.space, id), command.clone());
        assert!(!self.has_bug || command[0] != FAULTY, "in apply");
        Ok(Bytes::from(vec![self.count]))
    }

    fn written(&mut self) {}
}

/// Returns the commands that have a row.
fn stored(view: &dyn View, space: Space) -> Vec<u8> {
    let has_row = |number: &u8| {
        let key = key::partition(space, PartitionId((*number).into()));
        view.get(Family::State, &key).unwrap().is_some()
    };
    (1..=FAULTY).filter(has_row).collect()
}

fn rows(shard: &Shard) -> Vec<u8> {
    let (view, space) = shard.view();
    stored(view.as_ref(), space)
}

fn submit(shard: &Shard, number: u8) -> Pending {
    shard.submit(Bytes::from(vec![number]), Vec::new())
}

/// Starts a node, and returns it with a flag that a fatal error sets.
async fn start(
    disk: &Disk,
    has_bug: bool,
    entry_commands_max: usize,
) -> (RaftNode, Arc<AtomicBool>) {
    let is_fatal = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_fatal);
    let node = tests::start(RaftNodeConfig {
        options: Options { entry_commands_max, ..Options::default() },
        machines: Arc::new(CountingMachine { has_bug, space: Space::first(SHARD), count: 0 }),
        fatal: Arc::new(move |_| flag.store(true, Ordering::Relaxed)),
        ..tests::config(NodeId(1), disk)
    });
    node.open_replicas().await.unwrap();
    (node, is_fatal)
}

/// Leaves time for an election, and for several rounds of maintenance.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(30)).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_halts_only_its_replica_and_stores_nothing_of_its_entry() {
    kontiki_lock::on_panic(|| HAS_PANICKED_UNDER_LOCK.set(true));
    let (node, is_fatal) = start(&Disk::new(), true, 2).await;
    let (shard, other) = (tests::lead(&node, SHARD).await, tests::lead(&node, OTHER).await);
    let first = submit(&shard, 1).await.unwrap();
    // The two commands share an entry.
    for pending in [submit(&shard, 2), submit(&shard, FAULTY)] {
        assert_eq!(pending.await, Err(ProposeError::Unknown));
    }
    settle().await;
    assert_eq!(shard.halted_at(), Some(LogIndex(first.index.0 + 1)));
    assert_eq!((rows(&shard), shard.applied()), (vec![1], first.index));
    assert_eq!(submit(&shard, 3).await, Err(ProposeError::Failed { shard: SHARD }));
    assert!(!shard.role().leads && !HAS_PANICKED_UNDER_LOCK.get());
    assert!(node.failed().is_empty(), "a halted replica must not be rebuilt");
    assert_eq!((node.0.metrics.halted.get(), node.0.metrics.corrupt.get()), (1, 0));
    submit(&other, 1).await.unwrap();
    assert!(!is_fatal.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn earlier_entries_of_the_batch_are_applied_once_and_answered() {
    let (node, _) = start(&Disk::new(), true, 1).await;
    let shard = tests::lead(&node, SHARD).await;
    let [first, faulty, later] = [1, FAULTY, 2].map(|number| submit(&shard, number));
    assert_eq!(first.await.unwrap().reply, vec![1_u8]);
    assert!(faulty.await.is_err() && later.await.is_err());
    assert_eq!(rows(&shard), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_halts_at_the_same_entry_and_a_fixed_machine_continues() {
    let disk = Disk::new();
    let (node, _) = start(&disk, true, 1).await;
    let shard = tests::lead(&node, SHARD).await;
    submit(&shard, 1).await.unwrap();
    submit(&shard, FAULTY).await.unwrap_err();
    let index = shard.halted_at().unwrap();
    node.shutdown().await;

    let (node, is_fatal) = start(&disk, true, 1).await;
    settle().await;
    let shard = node.shard(SHARD).unwrap();
    assert_eq!((shard.halted_at(), rows(&shard)), (Some(index), vec![1]));
    node.initialize(SHARD, &[shard.replica()]).await.unwrap();
    assert!(node.failed().is_empty() && !is_fatal.load(Ordering::Relaxed));
    node.shutdown().await;

    let (node, _) = start(&disk, false, 1).await;
    let shard = node.shard(SHARD).unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
    assert_eq!(submit(&shard, 2).await.unwrap().reply, vec![3_u8]);
    assert_eq!((shard.halted_at(), rows(&shard)), (None, vec![1, 2, FAULTY]));
}

#[tokio::test(start_paused = true)]
async fn a_long_backlog_is_applied_whole_but_not_held_in_memory() {
    let (disk, large) = (Disk::new(), |number| Bytes::from(vec![number; 3 << 20]));
    let (node, _) = start(&disk, true, 1).await;
    let shard = tests::lead(&node, SHARD).await;
    // The entries stay unapplied, because the replica halts at the first.
    let pause = tokio::time::sleep(Duration::from_secs(5));
    shard.0.raft.external_state_machine_request(move |_| Box::pin(pause)).await.unwrap();
    for number in [FAULTY, 1, 2, 3, 4, 5] {
        let commands = vec![Command { bytes: large(number), payloads: Vec::new() }];
        shard.0.raft.client_write_ff(Proposal { time_ms: 0, commands }, None).await.unwrap();
    }
    settle().await;
    let mut reader = LogReader::new(shard.0.log.clone());
    let held = reader.entries_stream(..).await.map(|entry| inline_size(&entry.unwrap()));
    assert_eq!(held.collect::<Vec<_>>().await.iter().sum::<usize>() >> 20, 9);
    node.shutdown().await;

    let (node, _) = start(&disk, false, 1).await;
    let shard = node.shard(SHARD).unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
    assert_eq!(rows(&shard), [1, 2, 3, 4, 5, FAULTY]);
}

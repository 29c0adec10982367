//! Panics in the tasks of a replica reach the fatal hook.

use bytes::Bytes;
use kontiki_storage::id::NodeId;
use kontiki_storage::key::Space;
use kontiki_storage::memory::Disk;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::*;
use crate::conformance::Stateless;
use crate::{Machine, MachineFactory, RaftNodeConfig, Shard, Stamp, tests};

/// A state machine that panics in `apply`, and then also in `reload`.
struct Poisoned(bool);

impl MachineFactory for Poisoned {
    fn create(&self, _: ShardId) -> Box<dyn Machine> {
        Box::new(Self(false))
    }
}

impl Machine for Poisoned {
    fn reload(&mut self, _: &dyn View, _: Space) -> Result<(), Error> {
        assert!(!self.0, "in reload");
        Ok(())
    }

    fn apply(
        &mut self,
        _: &dyn View,
        _: Stamp,
        _: &Bytes,
        _: &[PayloadRef],
        _: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        self.0 = true;
        panic!("in apply")
    }

    fn written(&mut self) {}
}

/// Starts a node with one replica, calls `cause` to make it fail, and returns the fatal error that
/// the node reports.
async fn fatal_error(cause: impl AsyncFnOnce(&Shard)) -> String {
    let (sender, mut errors) = mpsc::channel(8);
    let node = tests::start(RaftNodeConfig {
        machines: Arc::new(Poisoned(false)),
        fatal: Arc::new(move |error| drop(sender.try_send(error))),
        ..tests::config(NodeId(1), &Disk::new())
    });
    let shard = tests::lead(&node, ShardId(7)).await;
    cause(&shard).await;
    let error = tokio::time::timeout(Duration::from_secs(60), errors.recv()).await;
    error.unwrap().unwrap().to_string()
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_core_is_fatal() {
    let cause = async |shard: &Shard| {
        let _ = shard.0.raft.external_request(|_| panic!("in the core")).await;
    };
    let error = fatal_error(cause).await;
    assert!(error.contains("shard 7") && error.contains("panicked: in the core"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_state_machine_task_outside_apply_is_fatal() {
    let cause = async |shard: &Shard| {
        let proposal = shard.submit(Bytes::from_static(b"command"), Vec::new());
        let _ = tokio::time::timeout(Duration::from_secs(10), proposal).await;
    };
    let error = fatal_error(cause).await;
    assert!(error.contains("panicked: in reload"), "{error}");
}

/// Spawns a panicking task from openraft's main task, which is how openraft starts its replication
/// tasks.
#[tokio::test(start_paused = true)]
async fn a_panic_of_a_task_that_the_core_starts_is_fatal() {
    let cause = async |shard: &Shard| {
        let spawn = || drop(Runtime::spawn(async { panic!("in a child") }));
        let _ = shard.0.raft.external_request(move |_| spawn()).await;
    };
    let error = fatal_error(cause).await;
    assert!(error.contains("panicked: in a child"), "{error}");
}

/// With a full channel to the state machine, openraft sees that channel close before the error.
#[tokio::test(start_paused = true)]
async fn a_failed_apply_is_fatal_even_if_openraft_reports_a_clean_stop() {
    let (sender, mut errors) = mpsc::channel(8);
    let node = tests::start(RaftNodeConfig {
        machines: Arc::new(Stateless(|_| Err(Error::Poisoned("in apply".to_owned())))),
        fatal: Arc::new(move |error| drop(sender.try_send(error))),
        ..tests::config(NodeId(1), &Disk::new())
    });
    let shard = tests::lead(&node, ShardId(7)).await;
    let occupy = |seconds| {
        let (raft, time) = (shard.0.raft.clone(), Duration::from_secs(seconds));
        async move { raft.external_state_machine_request(move |_| Box::pin(sleep(time))).await }
    };
    occupy(5).await.unwrap();
    let _pending = shard.submit(Bytes::from_static(b"command"), Vec::new());
    sleep(Duration::from_secs(1)).await;
    (0..2_000).for_each(|_| drop(tokio::spawn(occupy(0))));
    sleep(Duration::from_secs(1)).await;
    shard.0.raft.trigger().snapshot().await.unwrap();
    let error = tokio::time::timeout(Duration::from_secs(60), errors.recv()).await;
    assert!(error.unwrap().unwrap().to_string().contains("in apply"));
    let state = shard.0.raft.is_initialized().await;
    assert_eq!(state, Err(openraft::errors::Fatal::Stopped));
}

//! Panics in the tasks of a replica reach the fatal hook.

use bytes::Bytes;
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::Disk;
use tokio::sync::mpsc;

use super::*;
use crate::conformance::Stateless;
use crate::{RaftNodeConfig, Shard, testing};

/// Starts a node with one replica, calls `cause` to make it fail, and returns the fatal error that
/// the node reports.
async fn fatal_error(cause: impl AsyncFnOnce(&Shard)) -> String {
    let (sender, mut errors) = mpsc::channel(8);
    let node = testing::start(RaftNodeConfig {
        machines: Arc::new(Stateless(|_| panic!("in apply"))),
        fatal: Arc::new(move |error| drop(sender.try_send(error))),
        ..testing::config(NodeId(1), &Disk::new())
    });
    let shard = testing::lead(&node, ShardId(7)).await;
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
async fn a_panic_of_the_state_machine_is_fatal() {
    let cause = async |shard: &Shard| {
        let proposal = shard.submit(Bytes::from_static(b"command"), Vec::new());
        let _ = tokio::time::timeout(Duration::from_secs(10), proposal).await;
    };
    let error = fatal_error(cause).await;
    assert!(error.contains("panicked: in apply"), "{error}");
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

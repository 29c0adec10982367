//! Panics in the tasks of a replica reach the fatal hook.

use bytes::Bytes;
use kontiki_storage::id::{NodeId, ReplicaId};
use kontiki_storage::key::Space;
use kontiki_storage::memory::Disk;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};
use tokio::sync::mpsc;

use super::*;
use crate::{Machine, MachineFactory, RaftNode, Shard, Stamp, Start, testing};

struct Panics;

impl MachineFactory for Panics {
    fn create(&self, _: ShardId) -> Box<dyn Machine> {
        Box::new(Self)
    }
}

impl Machine for Panics {
    fn reload(&mut self, _: &dyn View, _: Space) -> Result<(), Error> {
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
        panic!("in apply")
    }

    fn written(&mut self) {}
}

/// The first fatal error of a node after `cause` has been given its only replica.
async fn fatal_error(cause: impl AsyncFnOnce(&Shard)) -> String {
    let (sender, mut errors) = mpsc::channel(8);
    let (node, committer) = RaftNode::start(Start {
        machines: Arc::new(Panics),
        fatal: Arc::new(move |error| drop(sender.try_send(error))),
        ..testing::parts(NodeId(1), &Disk::new())
    })
    .unwrap();
    tokio::spawn(committer.run());
    let replica = ReplicaId::new(NodeId(1), 1);
    let shard = node.create_replica(ShardId(7), replica).await.unwrap();
    node.initialize(ShardId(7), &[replica]).await.unwrap();
    shard.watch().wait_for(|role| role.ready).await.unwrap();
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

/// The core starts replication streams in this way.
#[tokio::test(start_paused = true)]
async fn a_panic_of_a_task_that_the_core_starts_is_fatal() {
    let cause = async |shard: &Shard| {
        let spawn = || drop(Runtime::spawn(async { panic!("in a child") }));
        let _ = shard.0.raft.external_request(move |_| spawn()).await;
    };
    let error = fatal_error(cause).await;
    assert!(error.contains("panicked: in a child"), "{error}");
}

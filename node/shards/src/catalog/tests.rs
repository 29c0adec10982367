//! Tests of a node's copy of the catalog: replica rebuilds, feature levels and lease expiry.

use std::collections::BTreeSet;

use kontiki_raft::{Machine, MachineFactory as _, Shard, Stamp};
use kontiki_state::catalog::{
    Command, CreateExchange, DiskId, ExchangeKind, FeatureLevel, FeatureRange, InitCluster, Limits,
    NodeSpec, Routes, RoutingChange,
};
use kontiki_state::queue::{ConsumerWakeup, Queues};
use kontiki_state::shard;
use kontiki_storage::id::{LogIndex, NodeId};
use kontiki_storage::memory::{Disk, MemoryEngine};
use kontiki_storage::{Engine, WriteBatch};
use parking_lot::Mutex;

use super::*;
use crate::hub::ChangeHub;
use crate::machine::{Machines, QueueEvents};

/// A test listener that remembers the names of the exchanges in the most recently loaded catalog.
#[derive(Default)]
struct RecordedExchanges(Mutex<Vec<String>>);

impl QueueEvents for RecordedExchanges {
    fn queue_moved(&self, _: ShardId, _: kontiki_storage::id::PartitionId) {}

    fn routes_loaded(&self, routes: &Routes) {
        let names = routes.exchanges().map(|exchange| exchange.name.clone());
        *self.0.lock() = names.collect();
    }

    fn routes_changed(&self, changes: Vec<RoutingChange>) {
        for change in changes {
            let RoutingChange::ExchangeCreated(exchange) = change else {
                panic!("the test only creates exchanges")
            };
            self.0.lock().push(exchange.name.clone());
        }
    }

    fn queues_loaded(&self, _: ShardId, _: &Queues) {}
    fn queues_changed(&self, _: ShardId, _: Option<&Queues>, _: BTreeSet<PartitionId>, _: i64) {}
    fn consumers_changed(&self, _: ShardId, _: &Queues, _: &[(PartitionId, u64)]) {}

    fn submitted(&self, _: &Shard, _: ConsumerWakeup) {}
}

fn commands() -> [Command; 3] {
    let node = NodeSpec {
        node: NodeId(1),
        disk: DiskId([0; 16]),
        peer_address: "one:1".to_owned(),
        client_address: "one:2".to_owned(),
        listeners: Default::default(),
        rack: None,
        labels: Default::default(),
        features: FeatureRange::THIS_RELEASE,
    };
    let init = InitCluster {
        cluster_id: "c".to_owned(),
        shard_count: 1,
        replication_factor: 1,
        nodes: vec![node],
        catalog_nodes: vec![NodeId(1)],
        limits: Limits::default(),
        feature_level: FeatureLevel::NEWEST,
    };
    let exchange = |name: &str| {
        let (name, kind) = (name.to_owned(), ExchangeKind::Fanout);
        Command::CreateExchange(CreateExchange {
            name,
            kind,
            alternate: None,
            internal: false,
            auto_delete: false,
            delayed: false,
            labels: Default::default(),
        })
    };
    [Command::InitCluster(init), exchange("a"), exchange("b")]
}

/// A catalog replica with its own disk.
struct Replica {
    machine: Box<dyn Machine>,
    engine: Arc<dyn Engine>,
    index: u64,
}

impl Replica {
    fn start(machines: &Machines) -> Self {
        let mut machine = machines.create(ShardId::CATALOG);
        let engine: Arc<dyn Engine> = MemoryEngine::open(&Disk::new());
        let space = Space { shard: ShardId::CATALOG, generation: 1 };
        machine.reload(engine.as_ref(), space).unwrap();
        machine.written();
        Self { machine, engine, index: 0 }
    }

    fn apply(&mut self, command: &Command) {
        self.index += 1;
        let stamp = Stamp { index: LogIndex(self.index), term: 1, time_ms: 1 };
        let bytes = shard::Command::from(command.clone()).encode();
        let mut batch = WriteBatch::new();
        let reply = self.machine.apply(self.engine.as_ref(), stamp, &bytes, &[], &mut batch);
        shard::decode_outcome(&reply.unwrap()).unwrap().expect("the command is accepted");
        self.engine.write(batch).unwrap();
        self.machine.written();
    }
}

#[tokio::test(start_paused = true)]
async fn requests_wait_only_for_a_lease_that_has_just_expired() {
    let catalog = CatalogCopy::new(MemoryEngine::open(&Disk::new()).as_ref()).unwrap();
    let lease = Duration::from_secs(2);
    let renew = async || {
        tokio::time::sleep(lease * 2).await;
        catalog.extend_lease(Instant::now() + lease);
    };
    renew().await;
    let (is_current, ()) = tokio::join!(
        async {
            tokio::time::sleep(lease).await;
            assert!(!catalog.is_current());
            catalog.await_renewal().await
        },
        renew()
    );
    assert!(is_current);

    tokio::time::sleep(lease).await;
    for expected in [RENEWAL_WAIT, Duration::ZERO] {
        let start = Instant::now();
        assert!(!catalog.await_renewal().await);
        assert_eq!(start.elapsed(), expected);
    }
}

#[test]
fn the_previous_state_is_served_while_a_replica_is_rebuilt() {
    let engine = MemoryEngine::open(&Disk::new());
    let catalog = CatalogCopy::new(engine.as_ref()).unwrap();
    let recorded = Arc::new(RecordedExchanges::default());
    let queues: Arc<dyn QueueEvents> = recorded.clone();
    let machines = Machines {
        trackers: Arc::default(),
        catalog: Arc::clone(&catalog),
        hub: Arc::new(ChangeHub::default()),
        queues,
    };
    let exchanges = || {
        let known = catalog.read(|catalog| catalog.routes().exchanges_count());
        (known, recorded.0.lock().clone())
    };
    let [init, a, b] = commands();
    let mut first = Replica::start(&machines);
    assert!(catalog.read(|catalog| catalog.cluster().is_none()));
    first.apply(&init);
    first.apply(&a);
    first.apply(&b);
    let all = exchanges();
    assert_eq!(all, (2, vec!["a".to_owned(), "b".to_owned()]));
    let version = *catalog.watch().borrow();

    let mut second = Replica::start(&machines);
    for command in [&init, &a] {
        assert_eq!(exchanges(), all);
        second.apply(command);
    }
    assert_eq!((exchanges(), *catalog.watch().borrow()), (all.clone(), version));
    second.apply(&b);
    assert_eq!(exchanges(), all);
    assert!(!catalog.is_behind(), "the rebuilt replica's state is served");

    catalog.extend_lease(tokio::time::Instant::now() + std::time::Duration::from_secs(3_600));
    assert!(catalog.is_current());
    catalog.reset();
    assert!(!catalog.is_current());
    Replica::start(&machines);
    assert!(catalog.read(|catalog| catalog.cluster().is_none()), "a reset clears the copy");
}

#[test]
fn an_unknown_feature_level_stops_a_replica_by_log_and_by_snapshot() {
    let level = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
    let [Command::InitCluster(mut init), ..] = commands() else {
        panic!("the first command initializes the cluster")
    };
    (init.feature_level, init.nodes[0].features.newest) = (level, level);
    let follow = kontiki_state::partition::Command::RaiseLevel { level };
    for (id, command) in [
        (ShardId::CATALOG, shard::Command::from(Command::InitCluster(init))),
        (ShardId(1), shard::Command::from(follow)),
    ] {
        let engine: Arc<dyn Engine> = MemoryEngine::open(&Disk::new());
        let catalog = CatalogCopy::new(engine.as_ref()).unwrap();
        let queues = Arc::new(RecordedExchanges::default());
        let mut machine = Machines {
            trackers: Arc::default(),
            catalog,
            hub: Arc::new(ChangeHub::default()),
            queues,
        }
        .create(id);
        let space = Space { shard: id, generation: 1 };
        machine.reload(engine.as_ref(), space).unwrap();
        let stamp = Stamp { index: LogIndex(1), term: 1, time_ms: 1 };
        let mut batch = WriteBatch::new();
        let by_log = machine.apply(engine.as_ref(), stamp, &command.encode(), &[], &mut batch);
        engine.write(batch).unwrap();
        let by_snapshot = machine.reload(engine.as_ref(), space);
        for error in [by_log.unwrap_err(), by_snapshot.unwrap_err()] {
            assert!(!error.is_corrupt() && error.to_string().contains("newer release"), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_woken_only_when_the_lease_has_expired() {
    let engine = MemoryEngine::open(&Disk::new());
    let catalog = CatalogCopy::new(engine.as_ref()).unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    catalog.extend_lease(end);
    let watched = Arc::clone(&catalog);
    tokio::spawn(async move { watched.watch_lease().await });
    let mut expired = std::pin::pin!(catalog.lease_expired());
    let mut polls = 0;
    std::future::poll_fn(|context| {
        polls += 1;
        expired.as_mut().poll(context)
    })
    .await;
    assert!(Instant::now() >= end);
    assert_eq!(polls, 2);
}

//! The fixture of most tests: a cluster with running writers, and a final check of the stored
//! records against the written ones.

use std::sync::Arc;
use std::time::Duration;

use crate::{Cluster, LaunchConfig, Ledger, Writer, WriterOptions, read_all};

/// A cluster with a single-partition topic and running writers.
pub struct Fixture {
    /// The cluster under test.
    pub cluster: Cluster,
    /// The records that the writers have sent and had acknowledged.
    pub ledger: Arc<Ledger>,
    writers: Vec<Writer>,
}

/// The topic that the writers produce to.
pub const TOPIC: &str = "orders";

impl Fixture {
    /// Starts three nodes and two writers.
    pub async fn start(name: &str) -> Self {
        Self::with_cluster(Cluster::start_three(name).await).await
    }

    /// Starts three nodes with the given options, and two writers.
    pub async fn launch(name: &str, launch: LaunchConfig) -> Self {
        Self::with_cluster(Cluster::launch(name, 3, launch).await).await
    }

    /// Starts two writers on `cluster`: one with small batches, which are stored in the Raft log,
    /// and one with large batches, which are stored in separate payload files.
    pub async fn with_cluster(cluster: Cluster) -> Self {
        cluster.create_topic(TOPIC, 1).await;
        let ledger = Arc::new(Ledger::new());
        let small = WriterOptions { batch_records: 2, ..WriterOptions::new(TOPIC, 0, 1) };
        let large = WriterOptions { batch_records: 40, ..WriterOptions::new(TOPIC, 0, 2) };
        let writers = [small, large]
            .into_iter()
            .map(|options| Writer::start(cluster.addresses(), Arc::clone(&ledger), options))
            .collect();
        let mut fixture = Self { cluster, ledger, writers };
        fixture.wait_for_progress().await;
        fixture
    }

    /// Waits until each of the test's producers has had 200 more records acknowledged.
    pub async fn wait_for_progress(&mut self) {
        for writer in &mut self.writers {
            writer.wait_for_progress(200).await;
        }
    }

    /// Returns the node id of the partition's leader.
    pub async fn leader(&self) -> u32 {
        self.cluster.leader(TOPIC, 0).await.1
    }

    /// Checks the partition against the records that the writers have sent, while they keep
    /// running.
    pub async fn verify_while_writing(&self) {
        let known = self.ledger.acknowledgements();
        let read = read_all(&self.cluster.any_node(), TOPIC, 0).await;
        self.ledger.check_against(&known, 0, &read);
    }

    /// Stops the writers, checks the partition against the records that they sent, and prints a
    /// summary labeled `label`.
    pub async fn stop_and_verify(mut self, label: &str) {
        let mut longest = Duration::ZERO;
        for writer in self.writers.drain(..) {
            longest = longest.max(writer.stop().await);
        }
        let read = read_all(&self.cluster.any_node(), TOPIC, 0).await;
        let counts = self.ledger.check(0, &read);
        println!("{label}: {counts}; longest wait for an acknowledgement {longest:?}");
    }
}

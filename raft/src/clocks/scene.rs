//! Test fixture: the clocks of several nodes, which exchange readings without a network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use super::{Clocks, EVERY};

const BEGIN_MS: i64 = 1_700_000_000_000;

/// Nodes with clocks that may be wrong, on a paused runtime.
pub(crate) struct Nodes {
    begun: Instant,
    off: Vec<Arc<AtomicI64>>,
    nodes: Vec<Arc<Clocks>>,
    met: AtomicBool,
}

fn id(number: usize) -> NodeId {
    NodeId(u32::try_from(number).expect("few") + 1)
}

impl Nodes {
    /// Creates one node per wall clock offset, in milliseconds. No readings are exchanged yet.
    pub(crate) fn of(off: &[i64]) -> Self {
        let off: Vec<_> = off.iter().map(|off| Arc::new(AtomicI64::new(*off))).collect();
        let (nodes, met) = (Vec::new(), AtomicBool::default());
        let mut nodes = Self { begun: Instant::now(), off, nodes, met };
        nodes.nodes = (0..nodes.off.len()).map(|number| nodes.new_clocks(number)).collect();
        nodes
    }

    fn new_clocks(&self, number: usize) -> Arc<Clocks> {
        let (begun, off) = (self.begun, Arc::clone(&self.off[number]));
        let wall = move || true_ms(begun) + off.load(Ordering::Relaxed);
        let options = crate::Options::default();
        let clocks = Clocks::new(id(number), Arc::new(wall), &options, crate::Metrics::default());
        clocks.set_members((0..self.off.len()).map(id));
        clocks
    }

    pub(crate) fn clocks(&self, number: usize) -> Arc<Clocks> {
        Arc::clone(&self.nodes[number])
    }

    /// Returns the true time.
    pub(crate) fn now_ms(&self) -> i64 {
        true_ms(self.begun)
    }

    pub(crate) fn jump(&self, number: usize, ms: i64) {
        self.off[number].fetch_add(ms, Ordering::Relaxed);
    }

    /// Simulates a process restart: the node loses its cluster time and all readings.
    pub(crate) fn restart(&mut self, number: usize) {
        self.nodes[number] = self.new_clocks(number);
    }

    /// Returns each node's cluster time minus the true time.
    pub(crate) fn off(&self) -> BTreeMap<u32, Option<i64>> {
        let now = self.now_ms();
        let off = |(number, node): (usize, &Arc<Clocks>)| {
            (id(number).0, node.time_ms().map(|time| time - now))
        };
        self.nodes.iter().enumerate().map(off).collect()
    }

    /// Exchanges readings between all pairs of nodes, with a round trip of 2 ms.
    pub(crate) async fn meet(&self) {
        self.met.store(true, Ordering::Relaxed);
        let asked = Instant::now();
        tokio::time::advance(Duration::from_millis(1)).await;
        let readings: Vec<_> = self.nodes.iter().map(|node| node.reading()).collect();
        tokio::time::advance(Duration::from_millis(1)).await;
        for (asking, node) in self.nodes.iter().enumerate() {
            for (answering, reading) in readings.iter().enumerate() {
                if asking != answering {
                    node.heard(id(answering), asked, *reading);
                }
            }
        }
    }

    /// Advances the time. Once [readings were exchanged](Self::meet), the nodes also poll each
    /// other and correct the cluster time every second.
    pub(crate) async fn pass(&self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        while self.met.load(Ordering::Relaxed) && Instant::now() + EVERY <= end {
            tokio::time::advance(EVERY - Duration::from_millis(2)).await;
            self.meet().await;
            self.nodes.iter().for_each(|node| node.tick());
        }
        tokio::time::advance(end - Instant::now()).await;
    }
}

fn true_ms(begun: Instant) -> i64 {
    BEGIN_MS + i64::try_from(begun.elapsed().as_millis()).expect("tests are short")
}

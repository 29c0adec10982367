//! Test fixture: several nodes that compare their clocks without a network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use super::{Clocks, POLL_INTERVAL};

const BEGIN_MS: i64 = 1_700_000_000_000;

/// Nodes with clocks that may be wrong, on a paused runtime.
pub(crate) struct TestClocks {
    origin: Instant,
    offsets: Vec<Arc<AtomicI64>>,
    nodes: Vec<Arc<Clocks>>,
    connected: AtomicBool,
}

fn id(number: usize) -> NodeId {
    NodeId(u32::try_from(number).expect("few") + 1)
}

impl TestClocks {
    /// Creates one node for each wall clock offset, in milliseconds. The nodes have not compared
    /// their clocks yet.
    pub(crate) fn with_offsets(offsets: &[i64]) -> Self {
        let offsets: Vec<_> =
            offsets.iter().map(|offsets| Arc::new(AtomicI64::new(*offsets))).collect();
        let (nodes, connected) = (Vec::new(), AtomicBool::default());
        let mut nodes = Self { origin: Instant::now(), offsets, nodes, connected };
        nodes.nodes = (0..nodes.offsets.len()).map(|number| nodes.new_clocks(number)).collect();
        nodes
    }

    fn new_clocks(&self, number: usize) -> Arc<Clocks> {
        let (origin, offsets) = (self.origin, Arc::clone(&self.offsets[number]));
        let wall = move || true_ms(origin) + offsets.load(Ordering::Relaxed);
        let options = crate::Options::default();
        let clocks = Clocks::new(id(number), Arc::new(wall), &options, crate::Metrics::default());
        clocks.set_members((0..self.offsets.len()).map(id));
        clocks
    }

    pub(crate) fn clocks(&self, number: usize) -> Arc<Clocks> {
        Arc::clone(&self.nodes[number])
    }

    /// Returns the true time.
    pub(crate) fn now_ms(&self) -> i64 {
        true_ms(self.origin)
    }

    pub(crate) fn step_clock(&self, number: usize, ms: i64) {
        self.offsets[number].fetch_add(ms, Ordering::Relaxed);
    }

    /// Simulates a process restart: the node forgets the cluster time and the other nodes' clock
    /// readings.
    pub(crate) fn restart(&mut self, number: usize) {
        self.nodes[number] = self.new_clocks(number);
    }

    /// Returns how far each node's estimate of the time is ahead of the true time, in milliseconds.
    pub(crate) fn time_errors(&self) -> BTreeMap<u32, Option<i64>> {
        let now = self.now_ms();
        let offsets = |(number, node): (usize, &Arc<Clocks>)| {
            (id(number).0, node.time_ms().map(|time| time - now))
        };
        self.nodes.iter().enumerate().map(offsets).collect()
    }

    /// Lets every node read every other node's clock, with a round trip of 2 ms.
    pub(crate) async fn exchange_readings(&self) {
        self.connected.store(true, Ordering::Relaxed);
        let sent = Instant::now();
        tokio::time::advance(Duration::from_millis(1)).await;
        let readings: Vec<_> = self.nodes.iter().map(|node| node.reading()).collect();
        tokio::time::advance(Duration::from_millis(1)).await;
        for (requester, node) in self.nodes.iter().enumerate() {
            for (responder, reading) in readings.iter().enumerate() {
                if requester != responder {
                    node.record_reading(id(responder), sent, *reading);
                }
            }
        }
    }

    /// Advances the time by `ms`. Once [`Self::exchange_readings`] has been called, the nodes also
    /// compare their clocks every second.
    pub(crate) async fn advance(&self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        while self.connected.load(Ordering::Relaxed) && Instant::now() + POLL_INTERVAL <= end {
            tokio::time::advance(POLL_INTERVAL - Duration::from_millis(2)).await;
            self.exchange_readings().await;
            self.nodes.iter().for_each(|node| node.tick());
        }
        tokio::time::advance(end - Instant::now()).await;
    }
}

fn true_ms(origin: Instant) -> i64 {
    BEGIN_MS + i64::try_from(origin.elapsed().as_millis()).expect("tests are short")
}

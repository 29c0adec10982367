//! Three in-memory nodes with one shard, whose state machine stores and deletes record batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::id::{NodeId, Offset, PartitionId, ReplicaId, SegmentId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::memory::Disk;
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::{BatchRow, Sizes};
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};
use tokio::net::TcpListener;

use crate::salvage::GapHandler;
use crate::snapshot::stored_payload;
use crate::{Machine, MachineFactory, Options, RaftNode, RaftNodeConfig, Shard, Stamp, inspect};

pub(crate) const SHARD: ShardId = ShardId(1);

/// The size of most payloads. They are stored in segments.
pub(crate) const PAYLOAD_BYTES: usize = 50_000;

/// A command is an offset. With a payload, it stores a batch there; without, it deletes that batch.
pub(crate) struct BatchMachine(pub(crate) Space);

impl MachineFactory for BatchMachine {
    fn create(&self, shard: ShardId) -> Box<dyn Machine> {
        Box::new(Self(Space::first(shard)))
    }

    fn gap_handler(&self) -> Option<&dyn GapHandler> {
        Some(self)
    }
}

/// A gap is a range of offsets, each of which had a batch.
impl GapHandler for BatchMachine {
    fn can_fill(&self, _: Space, gaps: &[KeyRange]) -> bool {
        gaps.iter().all(|gap| key::owns_payload(&gap.start))
    }

    fn keep_readable(
        &self,
        _: &dyn View,
        _: &dyn Engine,
        _: Space,
        _: &[KeyRange],
    ) -> Result<(), Error> {
        Ok(())
    }

    fn is_missing(&self, view: &dyn View, _: Space, row: &Row, _: i64) -> Result<bool, Error> {
        Ok(view.get(Family::State, &row.0)?.is_none())
    }

    fn fill(
        &self,
        engine: &dyn Engine,
        space: Space,
        gaps: &[KeyRange],
        _: i64,
        _: i64,
    ) -> Result<(), Error> {
        let offset = |bound: &Bytes| key::batch_offset(bound).unwrap().0;
        let mut rows = WriteBatch::new();
        for offset in gaps.iter().flat_map(|gap| offset(&gap.start)..offset(&gap.end)) {
            if engine.get(Family::State, &row_key(space, offset))?.is_none() {
                let segment = SegmentId(u64::MAX >> 1);
                let lost = PayloadLocation { segment, offset: offset as u32, length: 0, crc: 1 };
                let row = batch_row(PayloadRef::Stored(lost), 0);
                rows.put(Family::State, row_key(space, offset), row.encode());
            }
        }
        engine.write(rows).map(drop)
    }
}

impl Machine for BatchMachine {
    fn reload(&mut self, _: &dyn View, space: Space) -> Result<(), Error> {
        self.0 = space;
        Ok(())
    }

    fn apply(
        &mut self,
        view: &dyn View,
        stamp: Stamp,
        command: &Bytes,
        payloads: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        let row_key = row_key(self.0, u64::from_be_bytes(command.as_ref().try_into().unwrap()));
        let Some(payload) = payloads.first().cloned() else {
            let value = view.get(Family::State, &row_key)?.unwrap();
            stored_payload(&row_key, &value)?.into_iter().for_each(|at| batch.release(at));
            batch.delete(Family::State, row_key);
            return Ok(Bytes::new());
        };
        if let PayloadRef::Stored(location) = payload {
            batch.acquire(location, row_key.clone());
        }
        batch.put(Family::State, row_key, batch_row(payload, stamp.term).encode());
        Ok(Bytes::new())
    }

    fn written(&mut self) {}
}

fn batch_row(payload: PayloadRef, leader_epoch: u64) -> BatchRow {
    BatchRow {
        payload,
        last_offset_delta: 0,
        record_count: 1,
        max_timestamp: 0,
        running_max_timestamp: 0,
        leader_epoch,
        append_time: 0,
        producer: None,
        sizes: Sizes::default(),
        erased: 0,
    }
}

pub(crate) fn row_key(space: Space, offset: u64) -> Bytes {
    key::batch(space, PartitionId(1), Offset(offset))
}

pub(crate) fn payload(offset: u64, bytes: usize) -> Bytes {
    offset.to_be_bytes().into_iter().cycle().take(bytes).collect()
}

/// Waits until `condition` holds.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(90);
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Nodes are identified by their index. Node 0 is the first leader.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<RaftNode>,
    pub(crate) disks: Vec<Disk>,
    /// The settings of the nodes that are started from now on.
    pub(crate) options: Options,
    peers: BTreeMap<NodeId, String>,
}

impl Cluster {
    /// Returns settings with which only transfers change the leader, and that purge the log within
    /// seconds.
    pub(crate) fn options() -> Options {
        Options {
            election_timeout_ms_min: 3_000,
            election_timeout_ms_max: 3_500,
            append_timeout_ms: 1_000,
            log_keep_ms: 0,
            log_absent_keep_ms: 0,
            ..Options::default()
        }
    }

    pub(crate) async fn new(options: Options) -> Self {
        let (cluster, replicas) = Self::uninitialized(options).await;
        cluster.nodes[0].initialize(SHARD, &replicas).await.unwrap();
        until("a leader", || cluster.shard(0).role().ready).await;
        cluster
    }

    pub(crate) async fn uninitialized(options: Options) -> (Self, [ReplicaId; 3]) {
        let disks = vec![Disk::new(), Disk::new(), Disk::new()];
        let mut cluster = Self { nodes: Vec::new(), disks, options, peers: BTreeMap::new() };
        let replicas = [1, 2, 3].map(|id| ReplicaId::new(NodeId(id), 1));
        for (index, replica) in replicas.iter().enumerate() {
            cluster.start(index).await;
            cluster.nodes[index].create_replica(SHARD, *replica).await.unwrap();
        }
        (cluster, replicas)
    }

    /// Starts a node from its disk, at a new address.
    pub(crate) async fn start(&mut self, index: usize) {
        let id = NodeId(index as u32 + 1);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.peers.insert(id, listener.local_addr().unwrap().to_string());
        let disk = &self.disks[index];
        let segments =
            kontiki_storage::files::Options { segment_bytes: 4 << 20, ..Default::default() };
        // This opens the payload store too, so it must precede the one that is used.
        let defaults = super::config(id, disk);
        let config = RaftNodeConfig {
            options: self.options.clone(),
            machines: Arc::new(BatchMachine(Space::first(SHARD))),
            payloads: disk.open_files(segments).unwrap(),
            clock: Arc::new(|| 1_000_000),
            ..defaults
        };
        let node = super::serve(config, listener, &self.peers);
        node.allow_range_copy();
        node.open_replicas().await.unwrap();
        if index < self.nodes.len() {
            self.nodes[index] = node;
        } else {
            self.nodes.push(node);
        }
        self.connect();
    }

    /// Stops a node as the worst power cut would: all its rows survive, and no unsynced payload.
    pub(crate) async fn crash(&mut self, index: usize) {
        self.nodes[index].0.staging.engine.sync().await.unwrap();
        self.disks[index] = self.disks[index].copy();
        self.nodes[index].shutdown().await;
        // Its server keeps running, so the others must forget its address.
        self.peers.remove(&self.nodes[index].node());
        self.connect();
    }

    /// Gives the running nodes the addresses of each other.
    pub(crate) fn connect(&self) {
        let running = self.nodes.iter().filter(|node| !node.0.admission.is_stopping());
        running.for_each(|node| node.set_peers(&self.peers));
    }

    pub(crate) fn shard(&self, index: usize) -> Shard {
        self.nodes[index].shard(SHARD).unwrap()
    }

    pub(crate) async fn store(&self, offsets: std::ops::Range<u64>, bytes: usize) {
        for offset in offsets {
            self.submit(offset, vec![payload(offset, bytes)]).await;
        }
    }

    pub(crate) async fn delete(&self, offsets: std::ops::Range<u64>) {
        for offset in offsets {
            self.submit(offset, Vec::new()).await;
        }
    }

    async fn submit(&self, offset: u64, payloads: Vec<Bytes>) {
        let leader = (0..3).map(|index| self.shard(index)).find(|shard| shard.role().ready);
        let command = Bytes::copy_from_slice(&offset.to_be_bytes());
        leader.unwrap().submit(command, payloads).await.unwrap();
    }

    /// Waits until a node has purged all entries that it has applied.
    pub(crate) async fn wait_purged(&self, index: usize) {
        let shard = self.shard(index);
        until("a purge", || shard.0.log.bounds().0 > shard.applied().0).await;
    }

    /// Waits until two replicas are complete and have the same rows.
    pub(crate) async fn wait_equal(&self, index: usize, other: usize) {
        let state = |at: usize| inspect::state(&self.disks[at].view(), SHARD).unwrap();
        let is_equal = || !self.shard(index).is_incomplete() && state(index) == state(other);
        until("equal replicas", is_equal).await;
    }

    pub(crate) fn location(&self, index: usize, offset: u64) -> Option<PayloadLocation> {
        let row_key = row_key(Space::first(SHARD), offset);
        let value = self.disks[index].view().get(Family::State, &row_key).unwrap()?;
        stored_payload(&row_key, &value).unwrap()
    }

    pub(crate) fn read(&self, index: usize, offset: u64) -> Result<Option<Bytes>, Error> {
        self.nodes[index].0.staging.read_payload(&row_key(Space::first(SHARD), offset))
    }

    pub(crate) fn assert_readable(&self, index: usize, offsets: std::ops::Range<u64>) {
        for offset in offsets {
            let read = self.read(index, offset).unwrap();
            assert!(read == Some(payload(offset, PAYLOAD_BYTES)), "offset {offset}");
        }
    }

    /// Flips a bit in the payload of a batch, and returns its location.
    pub(crate) fn corrupt(&self, index: usize, offset: u64) -> PayloadLocation {
        let location = self.location(index, offset).unwrap();
        assert!(self.disks[index].faults().corrupt_payload(location));
        location
    }

    /// Returns the number of payloads of the usual size that a node's copies have sent.
    pub(crate) fn sent_payloads(&self, index: usize) -> u64 {
        self.nodes[index].0.metrics.copy_sent_bytes.get() / PAYLOAD_BYTES as u64
    }
}

//! Test fixture: a shard's state machine over in-memory rows, driven directly or by golden scripts.

mod access;
mod exchanges;
mod groups;
mod partitions;
mod queues;
mod restoring;
mod schemas;
mod subscriptions;
mod transactions;
mod verbs;

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::WriteBatch;
use kontiki_storage::id::{LogIndex, NodeId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;

use crate::catalog::{DiskId, FeatureRange, NodeSpec};
pub(crate) use crate::fixtures::frozen;
use crate::fixtures::{Rows, ScriptLine, Scripted, compression, format_rejection, script, step};
use crate::hash::state_hash;
use crate::shard::{Command, Effects, Outcome, ShardMachine, decode_outcome};
use crate::stamp::Stamp;

pub(crate) struct Shard {
    pub space: Space,
    pub machine: ShardMachine,
    pub rows: Rows,
    pub batch: WriteBatch,
    pub effects: Effects,
    pub stamp: Stamp,
    /// Number of stored payloads; used to give each one a distinct location.
    pub stored: u32,
}

impl Shard {
    pub(crate) fn new(shard: u32) -> Self {
        let space = Space::first(ShardId(shard));
        let rows = Rows::default();
        Self {
            space,
            machine: ShardMachine::load(&rows, space).unwrap(),
            rows,
            batch: WriteBatch::new(),
            effects: Effects::default(),
            stamp: Stamp { index: LogIndex(0), term: 1, time_ms: 1_000 },
            stored: 0,
        }
    }

    pub(crate) fn apply(
        &mut self,
        command: impl Into<Command>,
        payloads: &[PayloadRef],
    ) -> Outcome {
        decode_outcome(&self.apply_bytes(&command.into().encode(), payloads)).unwrap()
    }

    pub(crate) fn apply_bytes(&mut self, command: &[u8], payloads: &[PayloadRef]) -> Bytes {
        self.stamp.index.0 += 1;
        let Self { machine, rows, batch, effects, stamp, .. } = self;
        machine.apply(rows, *stamp, command, payloads, batch, effects).unwrap()
    }

    /// Returns the number of unwritten row changes, including deferred ones.
    pub(crate) fn changes(&mut self) -> usize {
        self.machine.flush(&mut self.batch);
        self.batch.ops().len()
    }

    /// Whether no command has changed a row or a payload reference since the last write.
    pub(crate) fn is_unchanged(&mut self) -> bool {
        self.changes() == 0 && self.batch.is_empty()
    }

    pub(crate) fn write(&mut self) {
        self.machine.flush(&mut self.batch);
        self.rows.write(std::mem::take(&mut self.batch));
    }

    pub(crate) fn reload(&mut self) {
        self.write();
        let loaded = ShardMachine::load(&self.rows, self.space).unwrap();
        match (&loaded, &self.machine) {
            (ShardMachine::Catalog(loaded), ShardMachine::Catalog(current)) => {
                assert_eq!(loaded, current, "the reloaded state differs from the in-memory state");
            }
            (
                ShardMachine::Partitions(loaded, loaded_queues, loaded_fence, loaded_senders),
                ShardMachine::Partitions(current, current_queues, current_fence, current_senders),
            ) => {
                assert_eq!((loaded_fence, loaded_senders), (current_fence, current_senders));
                let same = loaded.same_state(current) && loaded_queues.same_state(current_queues);
                assert!(same, "the reloaded state differs from the in-memory state");
            }
            (ShardMachine::Restoring(loaded, _), ShardMachine::Restoring(current, _)) => {
                assert_eq!(loaded, current, "the reloaded state differs from the in-memory state");
            }
            (_, _) => panic!("the reloaded machine is of a different kind"),
        }
        self.machine = loaded;
    }

    pub(crate) fn hash(&mut self) -> u64 {
        self.write();
        state_hash(&self.rows, self.space).unwrap()
    }
}

impl Scripted for Shard {
    fn stamp(&mut self) -> &mut Stamp {
        &mut self.stamp
    }

    fn execute(&mut self, line: &ScriptLine<'_>) -> Vec<String> {
        let mut output = verbs::step(self, line);
        output.extend(self.effects.data.drain(..).map(|effect| format!("  effect {effect:?}")));
        output
    }

    fn reload(&mut self) {
        Self::reload(self);
    }

    fn hash(&mut self) -> u64 {
        Self::hash(self)
    }
}

/// Returns a node spec with plausible addresses.
pub(crate) fn spec(node: u32, disk: u8, rack: Option<&str>) -> NodeSpec {
    NodeSpec {
        node: NodeId(node),
        disk: DiskId([disk; 16]),
        peer_address: format!("node-{node}:7401"),
        client_address: format!("node-{node}:7400"),
        listeners: BTreeMap::from([("kafka".to_owned(), format!("node-{node}:9092"))]),
        rack: rack.map(str::to_owned),
        labels: BTreeMap::new(),
        features: FeatureRange::THIS_RELEASE,
    }
}

//! Collects the commands that the shards apply, for `node/state/tests/recorded_logs.rs`.

use std::collections::BTreeMap;

use kontiki_raft::stored::StoredReplica;
use kontiki_storage::View;
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use minicbor::bytes::ByteVec;

use super::{Run, Spec};
use crate::check::{self, Probe, ReplicaEvent, Violation};
use crate::entropy::{self, derive_seed};
use crate::trace::Trace;

/// A shard's id and its commands. Recorded files fix this format.
pub type ShardLog = (u32, Vec<Command>);
/// The index, term and time of the entry, the command, and its payloads.
type Command = (u64, u64, i64, ByteVec, Vec<Payload>);
/// The length, the checksum and, unless the payload is in a segment, the bytes.
type Payload = (usize, u32, Option<ByteVec>);

/// Runs a seed in this process, which must be fresh, and returns the logs of its shards.
///
/// # Errors
/// The run has violated an invariant.
pub fn record(spec: &Spec) -> Result<Vec<ShardLog>, Violation> {
    entropy::arm(derive_seed(spec.params.seed, "process"));
    let mut run = Run::new(spec.params.clone(), Trace::default());
    run.logs = Some(Logs::default());
    run.run_phases(spec, |_| {})?;
    check::first_violation(&run.evidence).map_or(Ok(()), Err)?;
    let mut logs = run.logs.expect("it was set before the run");
    logs.end_cluster();
    Ok(logs.ended)
}

#[derive(Default)]
pub(super) struct Logs {
    /// For each shard, the position of the last collected entry, and the commands up to it.
    open: BTreeMap<u32, (StoredReplica, Vec<Command>)>,
    ended: Vec<ShardLog>,
    probes_seen: usize,
}

impl Run {
    /// Reads the entries that were applied in the last step, before the nodes purge them.
    pub(super) fn collect_logs(&mut self) {
        let Some(mut logs) = self.logs.take() else { return };
        for &Probe { node, shard, ref deed, .. } in &self.cluster.probes.lock()[logs.probes_seen..]
        {
            if let ReplicaEvent::Applied { index, .. } = *deed {
                logs.extend(&self.cluster.nodes[&node].disk().view(), shard, index);
            }
            logs.probes_seen += 1;
        }
        self.logs = Some(logs);
    }
}

impl Logs {
    /// Ends all logs, because a new cluster starts its own.
    pub(super) fn end_cluster(&mut self) {
        let open = std::mem::take(&mut self.open).into_iter();
        self.ended.extend(open.map(|(shard, (_, commands))| (shard, commands)));
        self.probes_seen = 0;
    }

    fn extend(&mut self, view: &dyn View, shard: u32, applied: u64) {
        let (position, commands) =
            self.open.entry(shard).or_insert_with(|| (start(ShardId(shard)), Vec::new()));
        while position.applied.is_none_or(|last| last.index < applied) {
            // If a fault has damaged this node's entry, another node supplies it.
            let Ok(Some(entry)) = position.next_entry(view) else { return };
            commands.extend(entry.commands.iter().map(|(command, payloads)| {
                let payloads = payloads.iter().map(payload).collect();
                (entry.id.index, entry.id.term, entry.time_ms, command.to_vec().into(), payloads)
            }));
            position.advance(entry);
        }
    }
}

/// Returns the position before a shard's first entry.
fn start(shard: ShardId) -> StoredReplica {
    StoredReplica {
        id: ReplicaId(0),
        space: Space::first(shard),
        applied: None,
        time_ms: 0,
        voters: Vec::new(),
        last: None,
        leader_term: None,
        is_damaged: false,
    }
}

fn payload(payload: &PayloadRef) -> Payload {
    let inline = match payload {
        PayloadRef::Inline(bytes) => Some(bytes.to_vec().into()),
        PayloadRef::Stored(_) => None,
    };
    (payload.len(), payload.crc(), inline)
}

//! Splits the evidence of a run with a restore, so that the checks need not know about restores.

use crate::check::{Evidence, RestoreRecord, events};
use crate::history::kafka::KafkaCall;
use crate::history::{Call, History, Op, OpRejection, Outcome};

/// Returns the operations on the old cluster. It has no final reads, like a cluster that never
/// recovered.
pub(in crate::check) fn old_cluster(evidence: &Evidence, restore: RestoreRecord) -> Evidence {
    let ops = evidence.history.ops.iter().take_while(|op| op.invoked <= restore.replaced_at);
    let history = History { ops: ops.cloned().collect() };
    let Evidence { begun_ms, key_scopes_from, kept_messages_from, .. } = *evidence;
    Evidence { begun_ms, key_scopes_from, kept_messages_from, history, ..Evidence::default() }
}

/// Returns the evidence with the outcomes that hold in the restored cluster.
pub(in crate::check) fn restored_cluster(evidence: &Evidence, restore: RestoreRecord) -> Evidence {
    let mut restored = evidence.clone();
    if evidence.positions_jump {
        let old = evidence.history.ops.iter().filter(|op| op.invoked <= restore.replaced_at);
        restored.old_head = events::highest_position(old);
    }
    for op in &mut restored.history.ops {
        if let Some(changed) = restored_outcome(op, restore)
            && let Some((_, outcome)) = &mut op.returned
        {
            *outcome = changed;
        }
    }
    restored
}

/// Returns the outcome of an operation in the restored cluster, if the restore changes it.
fn restored_outcome(op: &Op, restore: RestoreRecord) -> Option<Outcome> {
    // `messages_conserved` finds the backup among the calls of its client.
    if op.invoked > restore.replaced_at || matches!(op.call, Call::Ledger(_)) {
        return None;
    }
    if op.invoked > restore.backup_until {
        let (kind, text) = ("UNDONE".to_owned(), "began after the backup".to_owned());
        return Some(Outcome::Rejected(OpRejection { kind, text }));
    }
    let (returned, _) = op.response()?;
    // The offset of a transactional write holds if its commit is in the backup.
    let is_kept =
        returned < restore.backup_from || matches!(op.call, Call::Kafka(KafkaCall::Produce { .. }));
    (!is_kept).then(|| Outcome::Unknown("overlaps the backup".to_owned()))
}

#[cfg(test)]
mod tests;

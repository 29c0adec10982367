//! Makes a store valid that has only the readable rows of a damaged one.
//!
//! A data replica with a gap in its state becomes incomplete, so that a range copy fetches the
//! missing rows. It keeps its vote and its unapplied entries, and thus every promise to its peers.
//! Until that copy begins, a row lists the gaps, so that `kontiki recover` can use the other rows.
//!
//! The only replica of a shard has no source for its gaps, so their batches become lost batches.
//! A shard without a replica that can lead is handled by `completion`.

pub(crate) mod completion;

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes};
use kontiki_storage::engine::{Gap, KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{ReplicaId, SegmentId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Accounting, Engine, Error, Family, View, WriteBatch};

use crate::codec::{self, AppliedState};
use crate::inspect;
use crate::snapshot::{current_space, is_incomplete, stored_payload, with_mark, without_mark};

const PAGE: ScanLimit = ScanLimit { rows: 1_024, bytes: 1 << 20 };

/// A damaged store, and the new one with its readable rows. Neither may be in use.
#[derive(Clone, Copy)]
pub struct Salvaged<'a> {
    /// The damaged store.
    pub source: &'a dyn View,
    /// The new store.
    pub engine: &'a dyn Engine,
    /// The key ranges whose rows the new store lacks.
    pub gaps: &'a [Gap],
}

/// The state machine's rules for the gaps of a state, which is given by its store and space.
pub trait GapHandler: Send + Sync {
    /// Whether the gaps can have held only batch rows. The other methods require that.
    fn can_fill(&self, space: Space, gaps: &[KeyRange]) -> bool;

    /// Copies the rows in the gaps that point reads can reach in the damaged store `source`.
    fn keep_readable(
        &self,
        source: &dyn View,
        engine: &dyn Engine,
        space: Space,
        gaps: &[KeyRange],
    ) -> Result<(), Error>;

    /// Whether the state lacks this batch row of another replica, which is `lag_ms` behind it.
    ///
    /// # Errors
    /// Storage errors, or the row may be outdated in a way that the state cannot tolerate.
    fn is_missing(
        &self,
        view: &dyn View,
        space: Space,
        row: &Row,
        lag_ms: i64,
    ) -> Result<bool, Error>;

    /// Stores rows of lost batches, with payloads of length 0, for those that are still missing.
    /// `now_ms` is the time of the last applied command.
    ///
    /// # Errors
    /// Storage errors, or a missing batch may not be older than `lost_before_ms`.
    fn fill(
        &self,
        engine: &dyn Engine,
        space: Space,
        gaps: &[KeyRange],
        now_ms: i64,
        lost_before_ms: i64,
    ) -> Result<(), Error>;
}

/// Whether this node has a data replica that could run again after a salvage.
pub fn is_useful(view: &dyn View) -> bool {
    let can_run = |(shard, replica): (ShardId, ReplicaId)| {
        let applied = current_space(view, shard).and_then(|space| read_applied(view, space));
        applied.is_ok_and(|it| can_be_completed(shard, &it) || is_only_replica(shard, replica, &it))
    };
    inspect::replicas(view).is_ok_and(|all| all.into_iter().any(can_run))
}

/// Whether a data shard has no other voter or learner, from which `replica` could diverge.
fn is_only_replica(shard: ShardId, replica: ReplicaId, applied: &AppliedState) -> bool {
    let members = applied.membership.membership().nodes().map(|(id, _)| *id);
    shard != ShardId::CATALOG && members.eq([replica.0])
}

/// A node must always be able to load its catalog, so that is never incomplete.
fn can_be_completed(shard: ShardId, applied: &AppliedState) -> bool {
    shard != ShardId::CATALOG && applied.membership.membership().voter_ids().count() > 1
}

fn read_applied(view: &dyn View, space: Space) -> Result<AppliedState, Error> {
    let row = view.get(Family::State, &key::applied(space))?.map(without_mark);
    let applied = row.map(codec::decode_applied).transpose();
    let corrupt = |error: codec::DecodeError| Error::corrupt("an applied row", error.to_string());
    Ok(applied.map_err(corrupt)?.unwrap_or_default())
}

impl Salvaged<'_> {
    /// Prepares the new store for starting a node.
    ///
    /// # Errors
    /// Storage errors, or rows are lost that nothing can replace: the node's identity, a vote, an
    /// unapplied entry, the state of the catalog, or rows that `handler` cannot fill in.
    pub fn prepare_node(self, handler: &dyn GapHandler) -> Result<(), Error> {
        self.require(Family::State, [key::identity(), key::promise()])?;
        self.require_range(Family::State, &key::replicas())?;
        self.keep_payload_owners()?;
        for (shard, replica) in inspect::replicas(self.engine)? {
            let space = self.require_position(shard)?;
            let applied = read_applied(self.engine, space)?;
            self.prepare_log(shard, &applied)?;
            if !self.overlaps(Family::State, &key::space_rows(space)) {
                continue;
            }
            if is_only_replica(shard, replica, &applied) {
                self.prepare_reading(shard, handler)?;
                // A later replica must copy this state: the log would give it another one.
                self.engine.write(purge_applied(shard, &applied))?;
                // A new scrub finds the lost batches for the health report.
                let mut rows = WriteBatch::new();
                rows.delete(Family::State, key::scrub());
                self.engine.write(rows)?;
                tracing::error!(%shard, "the only replica may have lost batches; check its health");
                continue;
            }
            if !can_be_completed(shard, &applied) {
                let reason = "it has unreadable rows, which no range copy can replace";
                return Err(Error::corrupt(format!("the replica of shard {shard}"), reason));
            }
            let mut rows = WriteBatch::new();
            if let Some(gaps) = self.state_gaps(space)? {
                // The other replicas may lack these rows too.
                if handler.can_fill(space, &gaps) {
                    handler.keep_readable(self.source, self.engine, space, &gaps)?;
                }
                rows.put(Family::State, key::gaps(space), encode_gaps(&gaps));
            }
            let marked = with_mark(codec::encode_applied(&applied));
            rows.put(Family::State, key::applied(space), marked);
            self.engine.write(rows)?;
            tracing::warn!(%shard, "the replica has lost rows; it will fetch them from its leader");
        }
        crate::erasure::forget_sequence(self.engine)?;
        self.rebuild_accounting()
    }

    /// Prepares one replica for [reading](crate::stored), and fills the gaps of its state,
    /// including those of an earlier salvage.
    ///
    /// # Errors
    /// Storage errors, or the replica's position is lost, or a range copy has changed its state.
    pub fn prepare_reading(self, shard: ShardId, handler: &dyn GapHandler) -> Result<(), Error> {
        let space = self.require_position(shard)?;
        let reason = "it is incomplete, because it was being copied from its leader";
        let copying = || Error::corrupt(format!("the replica of shard {shard}"), reason);
        let gaps = self.state_gaps(space)?.ok_or_else(copying)?;
        if !handler.can_fill(space, &gaps) {
            let reason = "rows other than record batches are unreadable";
            return Err(Error::corrupt(format!("the state of shard {shard}"), reason));
        }
        let mut rows = WriteBatch::new();
        let applied = read_applied(self.engine, space)?;
        rows.put(Family::State, key::applied(space), codec::encode_applied(&applied));
        self.engine.write(rows)?;
        handler.keep_readable(self.source, self.engine, space, &gaps)?;
        handler.fill(self.engine, space, &gaps, applied.time_ms, i64::MAX)
    }

    fn overlaps(self, family: Family, range: &KeyRange) -> bool {
        self.gaps.iter().any(|gap| gap.family == family && gap.range.overlaps(range))
    }

    fn is_in_gap(self, family: Family, row_key: &[u8]) -> bool {
        self.gaps.iter().any(|gap| gap.family == family && gap.range.contains(row_key))
    }

    /// Copies these rows if they are in a gap. A point read succeeds if a newer file has the row,
    /// or if the damaged file's filter excludes it.
    fn require(self, family: Family, keys: impl IntoIterator<Item = Bytes>) -> Result<(), Error> {
        let mut rows = WriteBatch::new();
        for row_key in keys.into_iter().filter(|it| self.is_in_gap(family, it)) {
            if let Some(value) = self.source.get(family, &row_key)? {
                rows.put(family, row_key, value);
            }
        }
        self.engine.write(rows).map(drop)
    }

    fn require_range(self, family: Family, range: &KeyRange) -> Result<(), Error> {
        if self.overlaps(family, range) {
            let reason = "they are in a damaged block";
            let what = if family == Family::Log { "unapplied log entries" } else { "replica ids" };
            return Err(Error::corrupt(format!("the list of {what}"), reason));
        }
        Ok(())
    }

    fn require_position(self, shard: ShardId) -> Result<Space, Error> {
        self.require(Family::State, [key::generation(shard)])?;
        let space = current_space(self.engine, shard)?;
        self.require(Family::State, [key::applied(space), key::gaps(space)])?;
        Ok(space)
    }

    /// Purges the applied entries if some of them are lost.
    fn prepare_log(self, shard: ShardId, applied: &AppliedState) -> Result<(), Error> {
        let keys = [key::raft_vote(shard), key::raft_purged(shard), key::raft_reverted(shard)];
        self.require(Family::Log, keys)?;
        let next = applied.log_id.map_or(0, |id| id.index + 1);
        self.require_range(Family::Log, &key::raft_entries(shard, next, u64::MAX))?;
        let purged = self.engine.get(Family::Log, &key::raft_purged(shard))?;
        let purged = purged.map(codec::decode_log_id).transpose();
        let purged = purged.map_err(|error| Error::corrupt("a purged row", error.to_string()))?;
        let entries = key::raft_entries(shard, purged.map_or(0, |id| id.index + 1), next);
        if self.overlaps(Family::Log, &entries) {
            self.engine.write(purge_applied(shard, applied))?;
        }
        Ok(())
    }

    /// Returns all gaps of a state, or `None` if a range copy has begun to change it.
    fn state_gaps(self, space: Space) -> Result<Option<Vec<KeyRange>>, Error> {
        let get = |row_key: Bytes| self.engine.get(Family::State, &row_key);
        let mut gaps = Vec::new();
        if get(key::applied(space))?.is_some_and(|row| is_incomplete(&row)) {
            let Some(earlier) = get(key::gaps(space))?.and_then(decode_gaps) else {
                return Ok(None);
            };
            gaps = earlier;
        }
        let rows = key::space_rows(space);
        let own = self.gaps.iter().filter(|it| it.family == Family::State);
        gaps.extend(own.map(|it| it.range.clone()).filter(|it| it.overlaps(&rows)));
        Ok(Some(gaps))
    }

    /// Copies the batch rows in gaps that point reads can reach, so that their payloads stay.
    fn keep_payload_owners(self) -> Result<(), Error> {
        let references = KeyRange::new(accounting_rows().start, key::segments_live().start);
        for_each_page(self.engine, references, |page| {
            for (_, owner) in page.into_iter().filter(|it| self.is_in_gap(Family::State, &it.1)) {
                match self.require(Family::State, [owner]) {
                    Err(Error::Corrupt { .. }) => {}
                    other => other?,
                }
            }
            Ok(())
        })
    }

    /// Derives the references to payloads from the batch rows. Either may have been in a gap.
    fn rebuild_accounting(self) -> Result<(), Error> {
        let mut rows = WriteBatch::new();
        rows.delete_range(Family::State, accounting_rows());
        self.engine.write(rows)?;
        let accounting = Accounting::open(self.engine)?;
        let shards = KeyRange::new(Bytes::new(), key::shard_state(ShardId::NODE).start);
        for_each_page(self.engine, shards, |page| {
            let mut batches: BTreeMap<Space, WriteBatch> = BTreeMap::new();
            for (row_key, value) in page {
                let location = stored_payload(&row_key, &value)?;
                if let Some((space, location)) = key::space_of(&row_key).zip(location) {
                    batches.entry(space).or_default().acquire(location, row_key);
                }
            }
            for (space, batch) in batches {
                accounting.write(self.engine, space, batch)?;
            }
            Ok(())
        })
    }
}

/// Returns the changes that purge the applied entries of a log that is not open.
pub(crate) fn purge_applied(shard: ShardId, applied: &AppliedState) -> WriteBatch {
    let mut rows = WriteBatch::new();
    if let Some(last) = applied.log_id {
        rows.put(Family::Log, key::raft_purged(shard), codec::encode_log_id(&last));
        rows.delete_range(Family::Log, key::raft_entries(shard, 0, last.index + 1));
    }
    rows
}

fn for_each_page(
    view: &dyn View,
    mut range: KeyRange,
    mut visit: impl FnMut(Vec<Row>) -> Result<(), Error>,
) -> Result<(), Error> {
    loop {
        let page = view.scan(Family::State, range.clone(), Order::Forward, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        range = range.after(last);
        visit(page)?;
    }
}

/// Returns the range of the payload references and of the live byte counters, which follow them.
fn accounting_rows() -> KeyRange {
    KeyRange::new(key::payload_refs(SegmentId(0)).start, key::segments_live().end)
}

/// Encodes the start and end of each gap as `[length u32][key]`.
fn encode_gaps(gaps: &[KeyRange]) -> Vec<u8> {
    let mut row = Vec::new();
    for bound in gaps.iter().flat_map(|gap| [&gap.start, &gap.end]) {
        row.put_u32(u32::try_from(bound.len()).expect("keys are short"));
        row.put_slice(bound);
    }
    row
}

fn decode_gaps(mut row: Bytes) -> Option<Vec<KeyRange>> {
    let bound = |row: &mut Bytes| {
        let length = row.try_get_u32().ok()? as usize;
        (length <= row.len()).then(|| row.split_to(length))
    };
    let mut gaps = Vec::new();
    while !row.is_empty() {
        gaps.push(KeyRange::new(bound(&mut row)?, bound(&mut row)?));
    }
    Some(gaps)
}

#[cfg(test)]
mod tests;

//! Keeps the two lists from which the order of the outputs of units of work follows.
//!
//! A participant lists, for each target, the units that have staged outputs for it. A coordinator
//! lists, for each participant, its committed and incomplete units in the order of their decisions.
//! Neither list covers a coordinator's own outputs, which are finished with the decision.

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::key::transaction as keys;

use super::Machine;
use crate::apply::ApplyError;
use crate::level::FeatureLevel;
use crate::rejection::TransactionRejection;
use crate::transaction::part::{Part, StagedWrite};
use crate::transaction::{Decision, Origin, Phase, Transaction, TransactionId, UnitRef, Write};

impl Machine<'_> {
    pub(super) fn check_staged(&self, targets: &[PartitionId]) -> Result<(), ApplyError> {
        for target in targets {
            if !self.units(&keys::staged(self.space, *target))?.is_empty() {
                return Err(TransactionRejection::Contended(format!("partition {target}")).into());
            }
        }
        Ok(())
    }

    pub(super) fn list_committed(&self, shards: &[ShardId]) -> Result<Vec<Vec<UnitRef>>, Error> {
        shards.iter().map(|shard| self.units(&keys::committed(self.space, *shard))).collect()
    }

    pub(super) fn finish_earlier(&mut self, units: &[UnitRef]) -> Result<(), Error> {
        // The units were finished in this order so far, so the unfinished ones are the last ones.
        // Searching from the end avoids one read for each concurrent unit.
        let mut first = units.len();
        while first > 0 {
            let part: Option<Part> = self.get(&keys::part(self.space, units[first - 1].id.0))?;
            if part.is_none_or(|part| part.decision.is_some()) {
                break;
            }
            first -= 1;
        }
        for unit in &units[first..] {
            self.finish(unit.id, unit.deadline_ms, Decision::Commit, Phase::Outputs)?;
        }
        Ok(())
    }

    /// Lists a unit for the targets of the writes that it has just staged.
    pub(super) fn add_staged(&mut self, unit: UnitRef, writes: &[Write]) -> Result<(), Error> {
        if self.keeps_order() && unit.id.coordinator() != self.space.shard {
            for target in writes.iter().filter_map(Write::target).collect::<BTreeSet<_>>() {
                self.add_unit(keys::staged(self.space, target), unit)?;
            }
        }
        Ok(())
    }

    /// Removes a unit from the lists of the targets of a part whose outputs are being finished.
    pub(super) fn remove_staged(&mut self, id: TransactionId, part: &Part) -> Result<(), Error> {
        if id.coordinator() != self.space.shard {
            let targets = part.writes.iter().filter_map(StagedWrite::target);
            for target in targets.collect::<BTreeSet<_>>() {
                self.remove_unit(keys::staged(self.space, target), id)?;
            }
        }
        Ok(())
    }

    /// Lists a unit that has just been committed.
    pub(super) fn add_committed(&mut self, transaction: &Transaction) -> Result<(), Error> {
        if self.keeps_order() {
            let unit = UnitRef { id: transaction.id, deadline_ms: transaction.deadline_ms };
            for shard in other_output_shards(transaction) {
                self.add_unit(keys::committed(self.space, shard), unit)?;
            }
        }
        Ok(())
    }

    /// Removes a complete transaction from the lists of its participants.
    pub(super) fn remove_committed(&mut self, transaction: &Transaction) -> Result<(), Error> {
        for shard in other_output_shards(transaction) {
            self.remove_unit(keys::committed(self.space, shard), transaction.id)?;
        }
        Ok(())
    }

    /// Finishes the coordinator's outputs of a unit that has just been committed by a command
    /// without a `Finish` step.
    pub(super) fn finish_own_outputs(&mut self, transaction: &Transaction) -> Result<(), Error> {
        let Transaction { id, deadline_ms, participants, .. } = transaction;
        let shard = self.space.shard;
        if self.keeps_order() && participants.iter().any(|it| it.shard == shard && it.has_outputs) {
            self.finish(*id, *deadline_ms, Decision::Commit, Phase::Outputs)?;
        }
        Ok(())
    }

    fn keeps_order(&self) -> bool {
        self.partitions.level() >= FeatureLevel::UNIT_ORDER
    }

    fn units(&self, row_key: &[u8]) -> Result<Vec<UnitRef>, Error> {
        Ok(self.get(row_key)?.unwrap_or_default())
    }

    fn add_unit(&mut self, row_key: Bytes, unit: UnitRef) -> Result<(), Error> {
        let mut units = self.units(&row_key)?;
        if units.iter().all(|other| other.id != unit.id) {
            units.push(unit);
            self.put(row_key, &units);
        }
        Ok(())
    }

    fn remove_unit(&mut self, row_key: Bytes, id: TransactionId) -> Result<(), Error> {
        let mut units = self.units(&row_key)?;
        let Some(index) = units.iter().position(|unit| unit.id == id) else { return Ok(()) };
        units.remove(index);
        if units.is_empty() {
            self.delete(row_key);
        } else {
            self.put(row_key, &units);
        }
        Ok(())
    }
}

/// Returns the shards, except its coordinator, on which a unit of work has outputs. A Kafka
/// transaction has none: its records have their offsets before it is decided.
fn other_output_shards(transaction: &Transaction) -> impl Iterator<Item = ShardId> {
    let is_unit = matches!(transaction.origin, Origin::Unit { .. });
    let coordinator = transaction.id.coordinator();
    let participants = transaction.participants.iter();
    participants
        .filter(move |it| is_unit && it.has_outputs && it.shard != coordinator)
        .map(|it| it.shard)
}

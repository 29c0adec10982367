//! The catalog's part of a [planned switch](crate::switch), on the primary and on the standby.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::restoring::BackupCatalog;
use crate::catalog::{Catalog, Cluster, Effect, FeatureLevel};
use crate::rejection::Rejection;
use crate::switch::{Decision, Fence, Phase, SwitchCommand};

/// A switch that takes longer was interrupted, and much of its data may have expired meanwhile.
const SWITCH_MS_MAX: u64 = 600_000;

impl Catalog {
    /// Returns the fence that stops this cluster's writes, if there is one.
    pub fn fence(&self) -> Option<&Fence> {
        self.cluster()?.fence.as_ref().filter(|fence| fence.is_active())
    }

    /// Whether this standby has accepted a switch whose fence is so recent that the data needs no
    /// grace period. A fence far in the future has a wrong time, and proves nothing.
    pub fn has_just_switched(&self, wall_ms: i64) -> bool {
        let accepted = self.cluster().filter(|it| it.switch.is_some_and(|it| it.is_accepted));
        accepted.and_then(|it| it.fenced_ms).is_some_and(|at| wall_ms.abs_diff(at) < SWITCH_MS_MAX)
    }

    /// Applies one step of a switch, as [`apply`](Self::apply) applies a command.
    pub(crate) fn switch(
        &mut self,
        command: SwitchCommand,
        batch: &mut WriteBatch,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let mut cluster = self.require_cluster()?.clone();
        let stores_time = cluster.feature_level >= FeatureLevel::RESTORED_LEASES;
        match command {
            SwitchCommand::Fence(next) if check_fence(self, &cluster, &next)? => {
                cluster.fence = Some(next);
            }
            SwitchCommand::Begin(next, wall_ms) if check_fence(self, &cluster, &next)? => {
                (cluster.fence, cluster.fenced_ms) = (Some(next), Some(wall_ms));
            }
            SwitchCommand::Decide(next) if check_decision(self, &cluster, next)? => {
                if stores_time && next.is_accepted {
                    // A primary at an older feature level has not stored the time.
                    let backup_ms = self.standby().map(|(_, it)| it.time_ms);
                    cluster.fenced_ms = primary(self)?.and_then(|it| it.fenced_ms).or(backup_ms);
                }
                cluster.switch = Some(next);
            }
            SwitchCommand::Fence(_) | SwitchCommand::Begin(..) | SwitchCommand::Decide(_) => {
                return Ok(());
            }
        }
        self.put_cluster(cluster, batch);
        self.finish_command(true, batch, effects);
        Ok(())
    }
}

/// Returns whether the fence must be stored.
fn check_fence(catalog: &Catalog, cluster: &Cluster, next: &Fence) -> Result<bool, Rejection> {
    let last = cluster.fence.as_ref().map_or(0, |fence| fence.number);
    let advances = next.advances(cluster.fence.as_ref())?;
    let problem = if cluster.fence.is_some() && next.number == last {
        return Ok(advances);
    } else if next.number != last + 1 || next.phase != Phase::Fencing {
        format!("switch {} has not begun; the next switch is {}", next.number, last + 1)
    } else if catalog.is_restoring() {
        "the primary is itself a standby, or is being restored: check the addresses".to_owned()
    } else if let Some(shard) = catalog.starting_shards().next() {
        // Its Raft group may still be replaced, which would remove the fence.
        format!("shard {shard} is still starting: wait for `kontiki cluster add-shards` to finish")
    } else {
        return Ok(true);
    };
    Err(Rejection::SwitchConflict(problem))
}

/// Returns whether the decision must be stored.
fn check_decision(catalog: &Catalog, cluster: &Cluster, next: Decision) -> Result<bool, Rejection> {
    let problem = match cluster.switch {
        Some(last) if last.is_accepted && last == next => return Ok(false),
        Some(last) if last.is_accepted => {
            "the standby has taken over, so the primary must stay fenced: finish the switch with \
             `kontiki link promote --planned`"
        }
        _ if catalog.standby().is_none() => "this cluster is no standby: check the addresses",
        _ if !catalog.is_restoring() => "the standby is promoted, so the primary must stay fenced",
        last if !next.is_accepted => return Ok(last.is_none_or(|it| it.number < next.number)),
        Some(last) if last.number >= next.number => "the switch was undone",
        _ if has_final_backup(catalog, cluster, next.number)? => return Ok(true),
        _ => "the standby has no complete backup of the fenced primary yet",
    };
    Err(Rejection::SwitchConflict(problem.to_owned()))
}

/// The backup itself proves that it was taken after the fence, so no clock is involved.
fn has_final_backup(catalog: &Catalog, cluster: &Cluster, number: u64) -> Result<bool, Rejection> {
    if !catalog.standby().is_some_and(|(_, standby)| standby.is_complete()) {
        return Ok(false);
    }
    let expected = Fence { number, phase: Phase::Fenced, standby: cluster.cluster_id.clone() };
    Ok(primary(catalog)?.and_then(|it| it.fence) == Some(expected))
}

/// Returns the cluster row in a standby's backup.
fn primary(catalog: &Catalog) -> Result<Option<Cluster>, Rejection> {
    let parts = catalog.restoring.iter().flat_map(|restoring| &restoring.parts);
    Ok(BackupCatalog::read(catalog.space, parts.flatten())?.cluster)
}

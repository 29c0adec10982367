//! Stores the fence of a [planned switch](crate::switch), and refuses the commands that it stops.

use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::{Command, Outcome, Reply, ShardMachine};
use crate::catalog::{self, Catalog, FeatureLevel, NodeState};
use crate::mutant::{self, Mutant};
use crate::rejection::Rejection;
use crate::restore::RestoreCommand;
use crate::switch::{Fence, SwitchCommand};
use crate::{codec, partition};

const VERSION: u8 = 1;

pub(super) fn load(view: &dyn View, space: Space) -> Result<Option<Fence>, Error> {
    let row = view.get(Family::State, &key::fence(space))?;
    let fence = row.map(|row| codec::decode(VERSION, &row)).transpose();
    fence.map_err(|error| Error::corrupt_row(space.shard, "fence", error.to_string()))
}

pub(super) fn apply(
    machine: &mut ShardMachine,
    command: SwitchCommand,
    batch: &mut WriteBatch,
    effects: &mut Vec<catalog::Effect>,
) -> Outcome {
    match (machine, command) {
        (ShardMachine::Catalog(catalog), command) => catalog.switch(command, batch, effects)?,
        (ShardMachine::Partitions(partitions, queues, fence, _), SwitchCommand::Fence(next)) => {
            super::machine::begin(partitions, queues, batch);
            if next.advances(fence.as_ref())? && !mutant::is(Mutant::FenceOnlyInCatalog) {
                let lifts = fence.as_ref().is_some_and(Fence::is_active) && !next.is_active();
                if lifts && partitions.level() >= FeatureLevel::RESTORED_LEASES {
                    queues.interrupt_leases(batch);
                }
                let row = codec::encode(VERSION, fence.insert(next));
                batch.put(Family::State, key::fence(partitions.space()), row);
            }
        }
        (
            ShardMachine::Partitions(partitions, ..),
            SwitchCommand::Begin(..) | SwitchCommand::Decide(_),
        ) => {
            return Err(Rejection::WrongShard { shard: partitions.space().shard });
        }
        (ShardMachine::Restoring(shard, _), _) => {
            return Err(Rejection::Restoring(shard.space.shard));
        }
    }
    Ok(Reply::Catalog(catalog::Reply::Done))
}

pub(super) fn check(machine: &ShardMachine, command: &Command) -> Result<(), Rejection> {
    let fence = match machine {
        ShardMachine::Catalog(catalog) => {
            check_next_backup(catalog, command)?;
            catalog.fence().filter(|_| !is_raise_to_floor(catalog, command))
        }
        ShardMachine::Partitions(_, _, fence, _) => fence.as_ref().filter(|it| it.is_active()),
        ShardMachine::Restoring(..) => None,
    };
    match fence {
        Some(fence) if !is_exempt(command) => Err(Rejection::Fenced(fence.standby.clone())),
        Some(_) | None => Ok(()),
    }
}

/// A standby keeps the backup with which it has accepted a switch. If clocks differ, one with a
/// later time can be from before the fence.
fn check_next_backup(catalog: &Catalog, command: &Command) -> Result<(), Rejection> {
    if let Command::Restore(RestoreCommand::Follow { backup, .. }) = command
        && catalog.cluster().and_then(|it| it.switch).is_some_and(|it| it.is_accepted)
        && catalog.standby().is_some_and(|(current, _)| current.backup != *backup)
    {
        let text = "this cluster has taken over from its primary, and follows no more backups";
        return Err(Rejection::NotRestorable(text.to_owned()));
    }
    Ok(())
}

/// A fenced cluster must reach the floor, or it could neither be read nor finish its switch.
/// Earlier releases refuse that raise, so no member may run one.
fn is_raise_to_floor(catalog: &Catalog, command: &Command) -> bool {
    let raise = catalog::Command::SetFeatureLevel { level: FeatureLevel::FLOOR };
    let mut members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
    matches!(command, Command::Catalog(command) if *command == raise)
        && members.all(|node| node.spec.features.newest >= FeatureLevel::FENCED_RAISES)
}

/// Whether a command only keeps this cluster running, so that the standby does not need it.
fn is_exempt(command: &Command) -> bool {
    use catalog::Command as C;
    matches!(
        command,
        Command::Switch(_)
            | Command::Partition(
                partition::Command::RaiseLevel { .. } | partition::Command::RaiseSparing { .. }
            )
            | Command::Catalog(
                C::InitCluster(_)
                    | C::JoinNode(_)
                    | C::UpdateNode(_)
                    | C::DrainNode { .. }
                    | C::ActivateNode { .. }
                    | C::RemoveNode { .. }
                    | C::MarkReplicaLost { .. }
                    | C::PlaceShard { .. }
                    | C::CommitPlacement { .. }
                    | C::SetAutopilot(_)
                    | C::RecordOutages(_)
                    | C::RecordBackup { .. }
            )
    )
}

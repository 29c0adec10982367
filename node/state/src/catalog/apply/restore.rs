//! Restores the catalog of a backup into a cluster without user data.

use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::{Offset, ShardId};
use kontiki_storage::{Family, key};

use super::restore_access::AccessRows;
use super::restore_target::{check_begin, check_schema_ids, merge_schema_row};
use crate::catalog::configs::ConfigResource;
use crate::catalog::restoring::{BackupCatalog, RestoreState, VERSION};
use crate::catalog::schemas::Row;
use crate::catalog::state::Counters;
use crate::catalog::{
    BindingId, Catalog, Cluster, Command, Component, FeatureLevel, Parameter, Topic,
};
use crate::codec;
use crate::era::{Era, Lineage};
use crate::rejection::Rejection;
use crate::restore::{NewEra, Progress, QueueEnds, RestoreCommand, RestoreStatus, Step};

/// While a backup is being restored, rejects the commands that would conflict with it, such as
/// creating a topic.
pub(super) fn check(catalog: &Catalog, command: &Command) -> Result<(), Rejection> {
    let creates = matches!(
        command,
        Command::CreateTopic(_)
            | Command::CreateTopicOn { .. }
            | Command::AlterTopic(_)
            | Command::AddPartitions { .. }
            | Command::DeleteTopic { .. }
            | Command::AllocateProducerIds { .. }
            | Command::SetLimits { .. }
            | Command::AddShards { .. }
            | Command::CreateExchange(_)
            | Command::DeleteExchange { .. }
            | Command::Bind(_)
            | Command::AlterExchange(_)
            | Command::LabelExchange { .. }
            | Command::SetParameter(_)
            | Command::ClearParameter(_)
            | Command::Unbind { .. }
            | Command::CreateSubscription(_)
            | Command::DeleteSubscription { .. }
            | Command::SetFeedLabel { .. }
            | Command::SetFeedFilter(_)
            | Command::SetFeedOwner(..)
            | Command::Schemas(_)
    );
    // A standby grows with its primary.
    let is_needed = matches!(command, Command::AddShards { total, .. }
        if catalog.standby().is_some_and(|(_, standby)| standby.shard_count == *total));
    // A file can own a standby's own roles and rules.
    let is_owner = matches!(command,
        Command::SetParameter(Parameter { key, .. }) | Command::ClearParameter(key)
            if key.component == Component::Owner && catalog.standby().is_some());
    if creates && !is_needed && !is_owner && catalog.is_restoring() {
        return Err(Rejection::Restoring(ShardId::CATALOG));
    }
    Ok(())
}

pub(super) fn apply(
    catalog: &mut Catalog,
    command: &RestoreCommand,
    batch: &mut WriteBatch,
) -> Result<RestoreStatus, Rejection> {
    catalog.require_cluster()?;
    let previous = catalog.restoring.as_ref().map(|restoring| &restoring.progress);
    let (step, progress) = Progress::step(previous, command)?;
    let (space, done) = (catalog.space, progress.done);
    check_standby(catalog, step, &progress)?;
    if let (Step::StorePart, RestoreCommand::Part { rows, .. }) = (step, command) {
        check_schema_ids(catalog, rows)?;
    }
    match step {
        Step::AlreadyApplied => return Ok(done),
        Step::Begin => check_begin(catalog, progress.standby.is_some())?,
        Step::StorePart | Step::Complete => {}
        Step::Advance => discard_parts(catalog, batch),
        Step::Finish => finish(catalog, command.new_era(), batch)?,
    }
    batch.put(Family::State, key::restore(space), progress.encode());
    let mut parts = catalog.restoring.take().map(|restoring| restoring.parts).unwrap_or_default();
    if step == Step::StorePart
        && let RestoreCommand::Part { number, rows, .. }
        | RestoreCommand::Replace { number, rows, .. } = command
    {
        batch.put(Family::State, key::restored(space, *number), codec::encode(VERSION, rows));
        parts.push(rows.clone());
    }
    catalog.restoring = Some(Box::new(RestoreState { progress, parts }));
    Ok(done)
}

/// Checks that a standby holds exactly one backup whenever it counts as complete. A promotion and
/// the next backup are both decided here, so no data shard takes part in both.
fn check_standby(catalog: &Catalog, step: Step, next: &Progress) -> Result<(), Rejection> {
    let Some(standby) = &next.standby else { return Ok(()) };
    let complete = catalog.standby().filter(|(_, it)| it.is_complete()).map(|(it, _)| it.backup);
    let shard_count = catalog.require_cluster()?.shard_count;
    let problem = match step {
        Step::Begin | Step::Advance if standby.base.is_some() && standby.base != complete => {
            "the standby is no longer at the base of this backup".to_owned()
        }
        Step::Begin | Step::Advance if standby.shard_count < shard_count => format!(
            "the primary has {0} shards, but the standby has {shard_count}: bootstrap a new \
             standby with cluster.shards = {0}",
            standby.shard_count
        ),
        Step::StorePart if complete.is_some() => "the backup is already complete".to_owned(),
        Step::Finish if complete.is_none() => {
            "the standby has only part of its backup: run `kontiki link promote`".to_owned()
        }
        Step::Complete => {
            let parts = catalog.restoring.iter().flat_map(|restoring| &restoring.parts);
            return BackupCatalog::read(catalog.space, parts.flatten()).map(drop);
        }
        Step::AlreadyApplied | Step::Begin | Step::Advance | Step::StorePart | Step::Finish => {
            return Ok(());
        }
    };
    Err(Rejection::NotRestorable(problem))
}

fn discard_parts(catalog: &mut Catalog, batch: &mut WriteBatch) {
    if let Some(restoring) = &mut catalog.restoring {
        restoring.parts.clear();
    }
    batch.delete_range(Family::State, key::all_restored(catalog.space));
}

/// Replaces the catalog with the rows received from the backup, and makes them visible to clients.
fn finish(
    catalog: &mut Catalog,
    new_era: Option<&NewEra>,
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    let current = catalog.require_cluster()?.clone();
    let parts = catalog.restoring.as_ref().map(|restoring| &restoring.parts);
    let rows = parts.into_iter().flatten().flatten();
    let mut contents = BackupCatalog::read(catalog.space, rows.clone())?;
    // Restore users and access rules only if the cluster's feature level guarantees that every node
    // supports them. Otherwise the replicas would diverge.
    let has_access = current.feature_level >= FeatureLevel::SQS_AMQP;
    let keeps_secrets = catalog.standby().is_some();
    let access = AccessRows::read(catalog.space, rows.filter(|_| has_access), keeps_secrets)?;
    let (Some(backup), Some(counters)) = (contents.cluster, contents.counters) else {
        return Err(crate::restore::invalid_row("missing (cluster row)"));
    };
    check_compatible(&current, &backup)?;
    let version = catalog.counters.version.max(counters.version);
    let reused_below = Some(catalog.next_partition().0).filter(|next| *next > 1);
    let had_schemas = catalog.schemas.is_used();
    catalog.counters = Counters { version, ..counters };
    let lineage = new_era.map(|NewEra { era, ends, .. }| {
        let era = era.after(backup.lineage.as_ref().map_or(Era::FIRST, |lineage| lineage.era));
        skip_ids(&mut catalog.counters, era);
        contents.topics.values_mut().for_each(|topic| begin_era(topic, era, ends));
        let event_offset_min = event_offset_min(&current, &backup, era);
        let needs_sparing = backup.feature_level.needs_sparing()
            && current.feature_level >= FeatureLevel::SPARING_RAISES;
        let origin_id = backup.origin_id().to_owned();
        Lineage { origin_id, era, reused_below, event_offset_min, needs_sparing }
    });
    for mut row in contents.schemas.into_values() {
        if let (Row::Ids(ids), Some(lineage)) = (&mut row, &lineage) {
            *ids = ids.restored(lineage.era);
        }
        if had_schemas {
            merge_schema_row(catalog, &mut row, batch);
        }
        catalog.put_schema_row(row, batch);
    }
    let Cluster { limits, hashed_shard_count, .. } = backup;
    let adopts_from = backup.adopts_from_at(current.feature_level, catalog.next_topic().0);
    let cluster = Cluster { limits, lineage, hashed_shard_count, adopts_from, ..current };
    catalog.put_cluster(cluster, batch);
    for mut topic in contents.topics.into_values() {
        topic.cancel_moves("the cluster was restored from a backup");
        topic.overrides.grace =
            new_era.and_then(|it| it.grace(topic.overrides.grace, topic.queue.as_deref()));
        catalog.note_grace(&topic, batch);
        catalog.put_topic(topic, batch);
    }
    contents.exchanges.into_values().for_each(|exchange| catalog.put_exchange(exchange, batch));
    contents.bindings.into_values().for_each(|binding| catalog.put_binding(binding, batch));
    if catalog.require_cluster()?.feature_level >= FeatureLevel::FEED_OWNERS {
        contents.subscriptions.values_mut().for_each(|row| access.keep_owner(catalog, row));
    }
    contents.subscriptions.into_values().for_each(|row| catalog.put_subscription(row, batch));
    access.add_to(catalog, batch);
    contents.parameters.into_values().for_each(|row| catalog.put_parameter(row, batch));
    contents.deleted_mirrors.into_iter().for_each(|row| catalog.put_deleted_mirror(row, batch));
    // The configs of brokers belong to the nodes of the original cluster.
    let groups = contents.configs.into_iter().filter(|row| row.0 == ConfigResource::Group);
    groups.for_each(|row| catalog.put_configs(row, batch));
    discard_parts(catalog, batch);
    Ok(())
}

/// After a restore, advances the id counters past all ids that the original cluster may have issued
/// since the backup. The catalog version is advanced too, because some ids are derived from it.
fn skip_ids(counters: &mut Counters, era: Era) {
    let Counters { version, next_topic, next_partition, next_producer, last_binding } = counters;
    let binding = &mut last_binding.get_or_insert(BindingId(0)).0;
    for counter in
        [&mut version.0, &mut next_topic.0, &mut next_partition.0, &mut next_producer.0, binding]
    {
        *counter = era.first_id().max(*counter);
    }
}

/// Returns [`Lineage::event_offset_min`]. A planned switch loses no event, so it only keeps the
/// minimum of an earlier restore, which a store without an append since then has yet to reach.
fn event_offset_min(current: &Cluster, backup: &Cluster, era: Era) -> Option<u64> {
    let is_planned = current.switch.is_some_and(|decision| decision.is_accepted);
    if is_planned || current.feature_level < FeatureLevel::POSITION_JUMPS {
        return backup.lineage.as_ref()?.event_offset_min;
    }
    Some(era.first_id())
}

fn begin_era(topic: &mut Topic, era: Era, ends: &QueueEnds) {
    if let (Some(_), Some(placement)) = (&topic.queue, topic.partitions.first()) {
        let start = ends.get(&placement.partition).copied().unwrap_or(Offset(0));
        Arc::make_mut(topic.eras.get_or_insert_default()).begin(era, start);
    }
}

/// Checks that the backup is compatible: partitions keep their shards, so the shard counts must
/// match, and the cluster must support the backup's feature level.
fn check_compatible(current: &Cluster, backup: &Cluster) -> Result<(), Rejection> {
    if current.shard_count != backup.shard_count {
        return Err(Rejection::NotRestorable(format!(
            "the backup has {} shards but this cluster has {}: bootstrap a new cluster with \
             cluster.shards = {}",
            backup.shard_count, current.shard_count, backup.shard_count
        )));
    }
    if !(1..=backup.shard_count).contains(&backup.hashed_shards()) {
        return Err(crate::restore::invalid_row("inconsistent (cluster row)"));
    }
    let supported = current.feature_level.require(backup.feature_level, "this backup");
    supported.map_err(|error| Rejection::NotRestorable(error.to_string()))
}

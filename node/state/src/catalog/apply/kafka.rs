//! Applies the commands for Kafka's ACLs, SCRAM credentials, client quotas, configs and replica
//! orders.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::ShardId;

use super::access::{check_count, check_password_owner, check_user, not_found, require_level};
use crate::catalog::access::{
    Password, RULES_MAX, Rights, RuleRow, ScramHash, ScramKeys, USERS_MAX, User,
};
use crate::catalog::client_quota::{
    CLIENT_QUOTAS_MAX, ClientQuota, QuotaEntity, RateChange, Traffic,
};
use crate::catalog::configs::{CONFIGURED_GROUPS_MAX, ConfigChanges, ConfigResource};
use crate::catalog::kafka::{Acl, KafkaCommand};
use crate::catalog::replica_order::is_permutation;
use crate::catalog::{Catalog, FeatureLevel, Origin, ReplicaOrder, Reply, Topic};
use crate::rejection::Rejection;
use crate::stamp::Stamp;

pub(super) fn apply(
    catalog: &mut Catalog,
    stamp: Stamp,
    command: &KafkaCommand,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    require_level(catalog, FeatureLevel::KAFKA_ADMIN)?;
    match command {
        KafkaCommand::CreateAcls(acls) => create_acls(catalog, stamp, acls, batch)?,
        KafkaCommand::DeleteAcls(acls) => delete_acls(catalog, acls, batch),
        KafkaCommand::AlterScram { user, changes } => {
            alter_scram(catalog, stamp, user, changes, batch)?;
        }
        KafkaCommand::AlterClientQuota { entity, changes } => {
            alter_client_quota(catalog, entity, changes, batch)?;
        }
        KafkaCommand::AlterConfigs { resource, name, changes } => {
            alter_configs(catalog, *resource, name, changes, batch)?;
        }
        KafkaCommand::OrderReplicas { shard, order } => {
            order_replicas(catalog, *shard, order.clone(), batch)?;
        }
    }
    Ok(Reply::Done)
}

pub(super) fn missing_acls<'a>(catalog: &Catalog, acls: &'a [Acl]) -> BTreeSet<&'a Acl> {
    let mut missing: BTreeSet<&Acl> = acls.iter().collect();
    let rows = catalog.access().rules().filter(|row| row.acl.is_some());
    for existing in rows.flat_map(|row| row.acls()) {
        missing.remove(&existing);
    }
    missing
}

fn create_acls(
    catalog: &mut Catalog,
    stamp: Stamp,
    acls: &[Acl],
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    let access = catalog.access();
    let new = missing_acls(catalog, acls);
    let Some(others) = new.len().checked_sub(1) else { return Ok(()) };
    check_count("rules", access.rules.len() + others, RULES_MAX)?;
    for acl in new {
        // Rule numbers are catalog versions, so the next version is unused.
        catalog.counters.version.0 += 1;
        let (number, rule) = (catalog.counters.version.0, acl.rule(Rights::default()));
        let row = RuleRow { number, rule, created_ms: stamp.time_ms, acl: Some(acl.operation) };
        catalog.put_rule(row, batch);
    }
    Ok(())
}

fn delete_acls(catalog: &mut Catalog, acls: &[Acl], batch: &mut WriteBatch) {
    let deleted: BTreeSet<&Acl> = acls.iter().collect();
    let rows: Vec<_> = catalog.access().rules().cloned().collect();
    for row in rows {
        let (gone, kept): (Vec<Acl>, Vec<Acl>) =
            row.acls().into_iter().partition(|acl| deleted.contains(acl));
        if gone.is_empty() {
            continue;
        }
        if kept.is_empty() {
            catalog.remove_rule(row.number, batch);
            continue;
        }
        let mut row = RuleRow::clone(&row);
        row.rule.rights = Rights(kept.iter().fold(0, |all, acl| all | acl.named_rights().0));
        catalog.put_rule(row, batch);
    }
}

fn alter_scram(
    catalog: &mut Catalog,
    stamp: Stamp,
    name: &str,
    changes: &[(ScramHash, Option<ScramKeys>)],
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    check_user(catalog, name)?;
    check_password_owner(name)?;
    let access = catalog.access();
    let existing = access.user(name).map(|user| User::clone(user));
    let current = existing.as_ref().and_then(|user| user.password.clone()).unwrap_or_default();
    let password = changed_password(name, current, changes)?;
    let was_separate = password.separate;
    let has_keys = ScramHash::ALL.iter().any(|hash| password.keys(*hash).is_some());
    let blank = User {
        name: name.to_owned(),
        password: None,
        roles: Vec::new(),
        keys: Vec::new(),
        disabled: false,
        quota: None,
        created_ms: existing.as_ref().map_or(stamp.time_ms, |user| user.created_ms),
        origin: catalog.storable(Origin::Local),
    };
    let base = existing.clone().unwrap_or_else(|| blank.clone());
    let user = User { password: has_keys.then_some(password), origin: blank.origin, ..base };
    // Kafka has no request that deletes a user, so a user goes with its last credential unless
    // something else is stored about it.
    if was_separate && user == blank && access.permissions(name).next().is_none() {
        catalog.remove_user(name, batch);
    } else if existing.as_ref() != Some(&user) {
        if existing.is_none() {
            check_count("users", access.users.len(), USERS_MAX)?;
        }
        catalog.put_user(user, batch);
    }
    Ok(())
}

fn changed_password(
    user: &str,
    mut password: Password,
    changes: &[(ScramHash, Option<ScramKeys>)],
) -> Result<Password, Rejection> {
    for (hash, _) in changes.iter().filter(|(_, keys)| keys.is_none()) {
        if password.scram_keys(*hash).is_none() {
            return Err(not_found(&format!("{hash} credential of user"), user));
        }
    }
    // A password that was set as a whole is replaced as a whole. Otherwise it would stay valid with
    // the other hash function.
    if !password.separate && changes.iter().any(|(_, keys)| keys.is_some()) {
        password = Password { separate: true, ..Password::default() };
    }
    for (hash, keys) in changes {
        let keys = keys.clone().unwrap_or_default();
        match hash {
            ScramHash::Sha256 => password.sha256 = keys,
            ScramHash::Sha512 => password.sha512 = keys,
        }
    }
    Ok(password)
}

fn alter_client_quota(
    catalog: &mut Catalog,
    entity: &QuotaEntity,
    changes: &[RateChange],
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    let quotas = catalog.access().client_quotas();
    let unlimited = ClientQuota { entity: entity.clone(), produce: None, fetch: None };
    let current = quotas.get(entity).map_or(&unlimited, |quota| &**quota);
    let mut quota = current.clone();
    for (traffic, rate) in changes {
        match traffic {
            Traffic::Produce => quota.produce = *rate,
            Traffic::Fetch => quota.fetch = *rate,
        }
    }
    if quota == *current {
        return Ok(());
    }
    if *current == unlimited {
        check_count("client quotas", quotas.len(), CLIENT_QUOTAS_MAX)?;
    }
    if quota == unlimited {
        catalog.remove_client_quota(entity, batch);
    } else {
        catalog.put_client_quota(quota, batch);
    }
    Ok(())
}

fn alter_configs(
    catalog: &mut Catalog,
    resource: ConfigResource,
    name: &str,
    changes: &ConfigChanges,
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    require_level(catalog, FeatureLevel::KAFKA_CONFIGS)?;
    let current = catalog.configs(resource).get(name).cloned().unwrap_or_default();
    let mut configs = current.clone();
    for (config, value) in changes {
        match value {
            Some(value) => configs.insert(config.clone(), value.clone()),
            None => configs.remove(config),
        };
    }
    if configs == current {
        return Ok(());
    }
    if current.is_empty() && resource == ConfigResource::Group {
        check_count("groups with configs", catalog.configs(resource).len(), CONFIGURED_GROUPS_MAX)?;
    }
    catalog.put_configs((resource, name.to_owned(), configs), batch);
    Ok(())
}

fn order_replicas(
    catalog: &mut Catalog,
    shard: ShardId,
    mut order: Option<ReplicaOrder>,
    batch: &mut WriteBatch,
) -> Result<(), Rejection> {
    require_level(catalog, FeatureLevel::REPLICA_ORDER)?;
    let mut placement = catalog.require_placement(shard)?.clone();
    if let (Some(order), Some(earlier)) = (&mut order, &placement.order)
        && is_permutation(&order.nodes, &earlier.nodes)
    {
        // Dropping deleted topics here bounds the row by the shard's partitions.
        for (topic, partitions) in &earlier.partitions {
            if catalog.topic(*topic).is_some_and(Topic::is_active) {
                let merged = order.partitions.entry(*topic).or_default();
                for (partition, nodes) in partitions {
                    merged.entry(*partition).or_insert_with(|| nodes.clone());
                }
            }
        }
    }
    if placement.order.as_deref() != order.as_ref() {
        placement.order = order.map(Arc::new);
        catalog.put_placement(placement, batch);
    }
    Ok(())
}

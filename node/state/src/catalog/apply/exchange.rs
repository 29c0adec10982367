//! Creates, changes and deletes exchanges.

use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;

use super::bind;
use crate::catalog::cluster::EXCHANGES_MAX;
use crate::catalog::command::{AlterExchange, CreateExchange};
use crate::catalog::exchange::{check_labels, check_name, check_name_or_built_in, check_name_text};
use crate::catalog::{
    BindingId, Catalog, Destination, Exchange, ExchangeKind, FeatureLevel, Labels, Reply,
    RoutingChange, host,
};
use crate::name::check_text;
use crate::rejection::{ExchangeRejection, Rejection};
use crate::stamp::Stamp;

/// Validates a declaration, and returns whether an equivalent exchange exists.
pub(super) fn exists(catalog: &Catalog, create: &CreateExchange) -> Result<bool, Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    let CreateExchange { name, kind, alternate, labels, .. } = create;
    check_name(name, level)?;
    check_alternate(name, alternate.as_deref(), level)?;
    check_labels(labels)?;
    if let ExchangeKind::ConsistentHash { header: Some(header) } = kind {
        check_text("hash header", header)?;
    }
    let Some(existing) = catalog.routes.exchange(name) else { return Ok(false) };
    check_equivalent(existing, create).map(|()| true)
}

pub(super) fn create(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateExchange,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    if exists(catalog, create)? {
        return Ok(Reply::RoutingUpdated { changed: false, unbound: 0 });
    }
    let max = catalog.require_cluster()?.limits.exchanges_max.unwrap_or(EXCHANGES_MAX);
    check_limit("exchanges", "exchanges_max", catalog.routes.exchanges_count(), max)?;
    catalog.put_exchange(create.clone().into_exchange(stamp.time_ms), batch);
    Ok(Reply::RoutingUpdated { changed: true, unbound: 0 })
}

pub(super) fn alter(
    catalog: &mut Catalog,
    alter: &AlterExchange,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let exchange = altered(catalog, alter)?;
    let changed = exchange.is_some();
    if let Some(exchange) = exchange {
        catalog.put_exchange(exchange, batch);
    }
    Ok(Reply::RoutingUpdated { changed, unbound: 0 })
}

/// Validates a change, and returns the exchange unless it stays the same.
pub(super) fn altered(
    catalog: &Catalog,
    alter: &AlterExchange,
) -> Result<Option<Exchange>, Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    let AlterExchange { name, alternate, labels } = alter.clone();
    check_name_or_built_in(&name, level)?;
    check_alternate(&name, alternate.as_deref(), level)?;
    check_labels(&labels)?;
    let existing = find_exchange(catalog, &name)?;
    let exchange = Exchange { alternate, labels, ..Exchange::clone(&existing) };
    Ok((exchange != *existing).then_some(exchange))
}

pub(super) fn label(
    catalog: &mut Catalog,
    name: &str,
    set: &Labels,
    remove: &[String],
    expected: Option<&Labels>,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let existing = find_exchange(catalog, name)?;
    let change = AlterExchange::relabel(&existing, set, remove);
    let differs = |(label, value): &(&String, &String)| {
        existing.labels.get(*label).map_or("", String::as_str) != value.as_str()
    };
    // A retry of an applied command changes nothing, and must succeed.
    if change.labels != existing.labels
        && let Some((label, _)) = expected.into_iter().flatten().find(differs)
    {
        let (name, label) = (name.to_owned(), label.clone());
        return Err(ExchangeRejection::LabelChanged { name, label }.into());
    }
    alter(catalog, &change, batch)
}

/// Returns a stored exchange, or a built-in exchange of an existing virtual host.
pub(super) fn find_exchange(catalog: &Catalog, name: &str) -> Result<Arc<Exchange>, Rejection> {
    catalog
        .exchange(name)
        .ok_or_else(|| ExchangeRejection::Unknown { name: name.to_owned() }.into())
}

fn check_alternate(
    name: &str,
    alternate: Option<&str>,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let Some(alternate) = alternate else { return Ok(()) };
    check_name_text("alternate exchange", alternate, level)?;
    let expected = if alternate.is_empty() || alternate == name {
        "an exchange other than the exchange itself or the default exchange"
    } else if level >= FeatureLevel::SQS_AMQP && host::split(name).0 != host::split(alternate).0 {
        "an exchange in the same virtual host"
    } else {
        return Ok(());
    };
    Err(Rejection::invalid("alternate exchange", alternate, expected))
}

/// Rejects a redeclaration whose properties differ from those of the existing exchange.
fn check_equivalent(existing: &Exchange, requested: &CreateExchange) -> Result<(), Rejection> {
    let quoted = |alternate: &Option<String>| {
        alternate.as_ref().map_or_else(|| "none".to_owned(), |name| format!("{name:?}"))
    };
    let fields = [
        ("kind", existing.kind.to_string(), requested.kind.to_string()),
        ("alternate exchange", quoted(&existing.alternate), quoted(&requested.alternate)),
        ("internal", existing.internal.to_string(), requested.internal.to_string()),
        ("auto_delete", existing.auto_delete.to_string(), requested.auto_delete.to_string()),
        ("delayed", existing.delayed.to_string(), requested.delayed.to_string()),
    ];
    let differs = fields.into_iter().find(|(_, current, requested)| current != requested);
    let Some((field, current, requested)) = differs else { return Ok(()) };
    let (name, field) = (existing.name.clone(), field.to_owned());
    Err(ExchangeRejection::Exists { name, field, current, requested }.into())
}

pub(super) fn check_limit(
    resource: &str,
    limit: &str,
    count: usize,
    max: u32,
) -> Result<(), Rejection> {
    let count = u64::try_from(count).unwrap_or(u64::MAX);
    if count < u64::from(max) {
        return Ok(());
    }
    let (resource, limit) = (resource.to_owned(), limit.to_owned());
    Err(ExchangeRejection::Limit { resource, limit, count, max }.into())
}

pub(super) fn delete(
    catalog: &mut Catalog,
    name: &str,
    if_unused: bool,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    check_name(name, catalog.require_cluster()?.feature_level)?;
    find_exchange(catalog, name)?;
    if if_unused && catalog.routes.bindings_from(name).next().is_some() {
        return Err(ExchangeRejection::InUse { name: name.to_owned() }.into());
    }
    Ok(Reply::RoutingUpdated { changed: true, unbound: remove(catalog, name, batch) })
}

/// Removes an exchange and its bindings, and returns the number of bindings removed.
pub(super) fn remove(catalog: &mut Catalog, name: &str, batch: &mut WriteBatch) -> u64 {
    let from: Vec<BindingId> = catalog.routes.bindings_from(name).map(|one| one.id).collect();
    let mut unbound = u64::try_from(from.len()).unwrap_or(u64::MAX);
    from.into_iter().for_each(|id| catalog.remove_binding(id, batch));
    unbound += bind::unbind_all_to(catalog, &Destination::Exchange(name.to_owned()), batch);
    catalog.remove_exchange(name, batch);
    unbound
}

/// Removes the auto-delete exchanges that have lost their last binding in this command.
pub(super) fn auto_delete(catalog: &mut Catalog, batch: &mut WriteBatch) {
    // Loop by index, because the list grows meanwhile: deleting an exchange can remove the last
    // binding of another auto-delete exchange.
    let mut index = 0;
    while let Some(change) = catalog.routing_changes.get(index).cloned() {
        index += 1;
        let RoutingChange::Unbound(binding) = change else { continue };
        let source = &binding.route.source;
        if catalog.routes.exchange(source).is_some_and(|exchange| exchange.auto_delete)
            && catalog.routes.bindings_from(source).next().is_none()
        {
            remove(catalog, source, batch);
        }
    }
}

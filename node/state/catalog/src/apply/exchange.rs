//! Creates, changes and deletes exchanges.

use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;

use super::bind;
use crate::cluster::EXCHANGES_MAX;
use crate::command::{AlterExchange, CreateExchange};
use crate::exchange::{check_end, check_labels, check_name, check_name_text};
use crate::name::check_text;
use crate::rejection::{ExchangeRefusal, Rejection};
use crate::stamp::Stamp;
use crate::{
    BindingId, Catalog, Destination, Exchange, ExchangeKind, FeatureLevel, Reply, RoutingChange,
    host,
};

pub(super) fn create(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateExchange,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.founded()?;
    let (limits, level) = (cluster.limits, cluster.feature_level);
    let CreateExchange { name, kind, alternate, labels, .. } = create;
    check_name(name, level)?;
    check_alternate(name, alternate.as_deref(), level)?;
    check_labels(labels)?;
    if let ExchangeKind::ConsistentHash { header: Some(header) } = kind {
        check_text("hash header", header)?;
    }
    if let Some(known) = catalog.routes.exchange(name) {
        check_same(known, create)?;
        return Ok(Reply::Rerouted { changed: false, unbound: 0 });
    }
    let max = limits.exchanges_max.unwrap_or(EXCHANGES_MAX);
    check_limit("exchanges", "exchanges_max", catalog.routes.exchanges_count(), max)?;
    catalog.put_exchange(create.clone().at(stamp.time_ms), batch);
    Ok(Reply::Rerouted { changed: true, unbound: 0 })
}

pub(super) fn alter(
    catalog: &mut Catalog,
    alter: &AlterExchange,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let level = catalog.founded()?.feature_level;
    let AlterExchange { name, alternate, labels } = alter.clone();
    check_end(&name, level)?;
    check_alternate(&name, alternate.as_deref(), level)?;
    check_labels(&labels)?;
    let known = known(catalog, &name)?;
    let exchange = Exchange { alternate, labels, ..Exchange::clone(&known) };
    let changed = exchange != *known;
    if changed {
        catalog.put_exchange(exchange, batch);
    }
    Ok(Reply::Rerouted { changed, unbound: 0 })
}

/// Returns a stored exchange, or a built-in exchange of an existing virtual host.
pub(super) fn known(catalog: &Catalog, name: &str) -> Result<Arc<Exchange>, Rejection> {
    catalog.exchange(name).ok_or_else(|| ExchangeRefusal::Unknown { name: name.to_owned() }.into())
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
fn check_same(known: &Exchange, wanted: &CreateExchange) -> Result<(), Rejection> {
    let named = |alternate: &Option<String>| {
        alternate.as_ref().map_or_else(|| "none".to_owned(), |name| format!("{name:?}"))
    };
    let fields = [
        ("kind", known.kind.to_string(), wanted.kind.to_string()),
        ("alternate exchange", named(&known.alternate), named(&wanted.alternate)),
        ("internal", known.internal.to_string(), wanted.internal.to_string()),
        ("auto_delete", known.auto_delete.to_string(), wanted.auto_delete.to_string()),
        ("delayed", known.delayed.to_string(), wanted.delayed.to_string()),
    ];
    let differs = fields.into_iter().find(|(_, current, wanted)| current != wanted);
    let Some((field, current, wanted)) = differs else { return Ok(()) };
    let (name, field) = (known.name.clone(), field.to_owned());
    Err(ExchangeRefusal::Exists { name, field, current, wanted }.into())
}

pub(super) fn check_limit(
    what: &str,
    limit: &str,
    count: usize,
    max: u32,
) -> Result<(), Rejection> {
    let count = u64::try_from(count).unwrap_or(u64::MAX);
    if count < u64::from(max) {
        return Ok(());
    }
    let (what, limit) = (what.to_owned(), limit.to_owned());
    Err(ExchangeRefusal::Limit { what, limit, count, max }.into())
}

pub(super) fn delete(
    catalog: &mut Catalog,
    name: &str,
    if_unused: bool,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    check_name(name, catalog.founded()?.feature_level)?;
    known(catalog, name)?;
    if if_unused && catalog.routes.bindings_from(name).next().is_some() {
        return Err(ExchangeRefusal::InUse { name: name.to_owned() }.into());
    }
    Ok(Reply::Rerouted { changed: true, unbound: remove(catalog, name, batch) })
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
    // The list grows during the loop: removing an exchange may remove the last binding of another
    // auto-delete exchange.
    let mut at = 0;
    while let Some(change) = catalog.rerouted.get(at).cloned() {
        at += 1;
        let RoutingChange::Unbound(binding) = change else { continue };
        let source = &binding.route.source;
        if catalog.routes.exchange(source).is_some_and(|exchange| exchange.auto_delete)
            && catalog.routes.bindings_from(source).next().is_none()
        {
            remove(catalog, source, batch);
        }
    }
}

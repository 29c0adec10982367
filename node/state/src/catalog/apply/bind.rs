//! Creates and removes bindings from exchanges to queues and other exchanges.

use kontiki_storage::batch::WriteBatch;

use super::exchange::{check_limit, find_exchange};
use super::suspend;
use crate::catalog::cluster::BINDINGS_MAX;
use crate::catalog::command::Bind;
use crate::catalog::exchange::{check_labels, check_name_or_built_in};
use crate::catalog::{
    Binding, BindingId, Catalog, Destination, Exchange, FeatureLevel, Reply, Route,
    validate_queue_name,
};
use crate::filter::{FILTER_BYTES_MAX, FilterText};
use crate::rejection::{ExchangeRejection, Rejection, StoreOperation};
use crate::stamp::Stamp;

/// Validates a binding, and returns its normalized route.
pub(super) fn check(catalog: &Catalog, bind: &Bind) -> Result<Route, Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    let Bind { route, filter, labels } = bind;
    check_labels(labels)?;
    let route = normalize_route(catalog, route)?;
    match &route.destination {
        Destination::Queue(topic) => {
            let destination = catalog.active_topic(*topic)?;
            if destination.queue.is_none() && level < FeatureLevel::SQS_AMQP {
                return Err(Rejection::TopicNotAQueue(*topic));
            }
            if destination.settings().event_store {
                return Err(Rejection::IsAnEventStore(StoreOperation::Route));
            }
        }
        Destination::Exchange(name) => {
            check_name_or_built_in(name, level)?;
            find_exchange(catalog, name)?;
        }
        Destination::Suspended(name) => validate_queue_name(name)?,
    }
    check_filter(&route, filter.as_ref(), level)?;
    Ok(route)
}

pub(super) fn bind(
    catalog: &mut Catalog,
    stamp: Stamp,
    bind: &Bind,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let cluster = catalog.require_cluster()?;
    let (limits, level) = (cluster.limits, cluster.feature_level);
    let (route, Bind { filter, labels, .. }) = (check(catalog, bind)?, bind);
    if let Some(existing) = catalog.routes.binding_of(&route) {
        if existing.filter == *filter {
            if !labels.is_empty() && existing.labels != *labels {
                let binding = Binding { labels: labels.clone(), ..Binding::clone(existing) };
                catalog.remove_binding(binding.id, batch);
                catalog.put_binding(binding, batch);
            }
            return Ok(Reply::RoutingUpdated { changed: false, unbound: 0 });
        }
        return Err(ExchangeRejection::FilterMismatch { source_name: route.source }.into());
    }
    // Reject cycles of exchanges while nodes may still run an older release, which cannot handle
    // them.
    if let Destination::Exchange(name) = &route.destination
        && level < FeatureLevel::SQS_AMQP
    {
        catalog.routes.check_loop(&route.source, name)?;
    }
    let max = limits.bindings_max.unwrap_or(BINDINGS_MAX);
    check_limit(&describe_bindings(catalog), "bindings_max", catalog.routes.bindings_count(), max)?;
    if let Some(replaced) = suspend::counterpart(catalog, &route) {
        catalog.remove_binding(replaced, batch);
    }
    put_built_in(catalog, &route.source, batch);
    if let Destination::Exchange(name) = &route.destination {
        put_built_in(catalog, name, batch);
    }
    let last = catalog.counters.last_binding.map_or(0, |last| last.0);
    let id = BindingId(last + 1);
    catalog.counters.last_binding = Some(id);
    let (filter, labels) = (filter.clone(), labels.clone());
    let binding = Binding { id, route, filter, labels, created_ms: stamp.time_ms };
    catalog.put_binding(binding, batch);
    Ok(Reply::RoutingUpdated { changed: true, unbound: 0 })
}

/// Returns the text for "bindings" in the "too many bindings" error. It mentions any SNS
/// subscriptions of deleted queues, because they count as bindings and are easy to overlook.
fn describe_bindings(catalog: &Catalog) -> String {
    match catalog.routes.suspended_count() {
        0 => "bindings".to_owned(),
        count => format!(
            "bindings ({count} of them are SNS subscriptions of deleted queues: find them with \
             ListSubscriptions and remove them with Unsubscribe)"
        ),
    }
}

fn put_built_in(catalog: &mut Catalog, name: &str, batch: &mut WriteBatch) {
    if catalog.routes.exchange(name).is_none() {
        let exchange = Exchange::built_in(name).expect("only a built-in exchange has no row");
        catalog.put_exchange(exchange, batch);
    }
}

pub(super) fn unbind(
    catalog: &mut Catalog,
    route: &Route,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let route = normalize_route(catalog, route)?;
    let existing = catalog.routes.binding_of(&route).map(|binding| binding.id);
    let existing = existing.or_else(|| suspend::counterpart(catalog, &route));
    if let Some(id) = existing {
        catalog.remove_binding(id, batch);
    }
    Ok(Reply::RoutingUpdated { changed: existing.is_some(), unbound: 0 })
}

/// Removes all bindings to a queue or exchange, and returns their number.
pub(super) fn unbind_all_to(
    catalog: &mut Catalog,
    destination: &Destination,
    batch: &mut WriteBatch,
) -> u64 {
    let to = catalog.routes.bindings_to(destination, BindingId(0));
    let to: Vec<BindingId> = to.map(|binding| binding.id).collect();
    let count = u64::try_from(to.len()).unwrap_or(u64::MAX);
    to.into_iter().for_each(|id| catalog.remove_binding(id, batch));
    count
}

fn normalize_route(catalog: &Catalog, route: &Route) -> Result<Route, Rejection> {
    check_name_or_built_in(&route.source, catalog.require_cluster()?.feature_level)?;
    route.normalize(&find_exchange(catalog, &route.source)?.kind)
}

fn check_filter(
    route: &Route,
    filter: Option<&FilterText>,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let Some(filter) = filter else { return Ok(()) };
    if let Destination::Exchange(name) = &route.destination {
        let feature = format_args!("a filter on a binding to the exchange {name}");
        level.require(FeatureLevel::EXCHANGE_FILTERS, feature)?;
    }
    let bytes = filter.text.len();
    if bytes == 0 || bytes > FILTER_BYTES_MAX {
        let expected = format!("1 to {FILTER_BYTES_MAX} bytes");
        return Err(Rejection::invalid("filter length", bytes, &expected));
    }
    Ok(())
}

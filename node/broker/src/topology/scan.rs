//! Selects bindings of an exchange. An exchange can have a million, so a scan releases the
//! catalog's lock and yields after each chunk.

use std::sync::Arc;

use kontiki_access::{Client, Kind, Right};
use kontiki_queues::exchanges::BindingTarget;
use kontiki_shards::Node;
use kontiki_state::catalog::{Binding, BindingId, Catalog, Destination, Route, Routes};

use super::target::Target;

/// The number of bindings that are examined under one lock.
const CHUNK: usize = 1_000;
/// The number of bindings that all scans of one request examine.
const EXAMINED_MAX: usize = 250_000;

/// A binding with the name of its destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edge {
    /// The stored binding.
    pub binding: Arc<Binding>,
    /// Its destination.
    pub to: BindingTarget,
    /// Whether it is an SNS subscription of a deleted queue, to which nothing is routed.
    pub is_suspended: bool,
}

/// A subset of the bindings at an exchange.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Incoming,
    ToExchanges,
    /// The bindings to queues and topics.
    ToQueues,
}

/// The scans of one request.
pub(super) struct Scanner<'a> {
    node: &'a Node,
    client: &'a Client,
    examined: usize,
    /// Whether a scan stopped early, because too many bindings were examined.
    pub(super) is_exhausted: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(node: &'a Node, client: &'a Client) -> Self {
        Self { node, client, examined: 0, is_exhausted: false }
    }

    /// Returns up to `limit` visible bindings that contain `search`, which is in lower case.
    pub(super) async fn scan(
        &mut self,
        (exchange, side): (&str, Side),
        search: &str,
        limit: usize,
    ) -> Vec<Edge> {
        let (mut found, mut last) = (Vec::new(), None::<Arc<Binding>>);
        while found.len() < limit {
            let mut bindings = self.node.catalog.read(|catalog| {
                let bindings = chunk(catalog.routes(), exchange, side, last.as_deref());
                let edges = bindings.iter().filter_map(|it| self.select(catalog, it, side, search));
                let room = limit - found.len();
                found.extend(edges.take(room));
                bindings
            });
            self.examined += bindings.len();
            if bindings.len() < CHUNK || found.len() == limit {
                break;
            }
            if self.examined >= EXAMINED_MAX {
                self.is_exhausted = true;
                break;
            }
            last = bindings.pop();
            tokio::task::yield_now().await;
        }
        found
    }

    fn select(
        &self,
        catalog: &Catalog,
        binding: &Arc<Binding>,
        side: Side,
        search: &str,
    ) -> Option<Edge> {
        let Route { source, destination, key, .. } = &binding.route;
        if side == Side::ToQueues && matches!(destination, Destination::Exchange(_)) {
            return None;
        }
        let target = Target::of(catalog, destination)?;
        let other = if side == Side::Incoming { source.as_str() } else { target.name };
        let is_match =
            search.is_empty() || [other, key.as_str()].iter().any(|text| contains(text, search));
        let is_selected = is_match
            && target.is_visible(self.client)
            && self.client.allowed(Right::Describe, Kind::Exchange, source);
        is_selected.then(|| Edge {
            binding: Arc::clone(binding),
            to: target.to_binding_target(),
            is_suspended: matches!(destination, Destination::Suspended(_)),
        })
    }
}

/// Whether `text` contains `search`, which is in lower case.
pub(super) fn contains(text: &str, search: &str) -> bool {
    text.to_lowercase().contains(search)
}

/// Returns the next bindings after `last`.
fn chunk(routes: &Routes, exchange: &str, side: Side, last: Option<&Binding>) -> Vec<Arc<Binding>> {
    let mut first = Route::first_of(exchange);
    match side {
        Side::Incoming => {
            let to = Destination::Exchange(exchange.to_owned());
            let after = last.map_or(BindingId(0), |last| last.id);
            return routes.bindings_to(&to, after).take(CHUNK).cloned().collect();
        }
        Side::ToExchanges => first.destination = Destination::Exchange(String::new()),
        Side::ToQueues => {}
    }
    routes
        .bindings_starting_at(last.map_or(first, |last| last.route.clone()))
        .skip_while(|it| last.is_some_and(|last| last.route == it.route))
        .take_while(|it| {
            side == Side::ToQueues || matches!(it.route.destination, Destination::Exchange(_))
        })
        .take(CHUNK)
        .cloned()
        .collect()
}

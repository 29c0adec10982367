//! In-memory exchanges and bindings, with their indexes.
//!
//! Each binding uses about 300 bytes plus its strings. Changes are reported as [`RoutingChange`]s,
//! so that each node can update its routing table.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use super::exchange::{Binding, BindingId, Destination, Exchange, Route};
use crate::catalog::host;
use crate::catalog::sns::dead_letter_queue;
use crate::rejection::{ExchangeRejection, Rejection};

/// A change to an exchange or binding. Changes must be applied in the order in which they are
/// reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoutingChange {
    /// An exchange was created.
    ExchangeCreated(Arc<Exchange>),
    /// An exchange's alternate exchange or client-defined metadata changed.
    ExchangeAltered(Arc<Exchange>),
    /// An exchange was deleted. The removal of its bindings is reported before this.
    ExchangeDeleted(Arc<Exchange>),
    /// A binding was created.
    Bound(Arc<Binding>),
    /// A binding was removed.
    Unbound(Arc<Binding>),
}

/// A binding, wrapped so that it sorts by its `Route`: source exchange, destination and routing
/// key.
#[derive(Debug, Clone)]
struct ByRoute(Arc<Binding>);

impl Borrow<Route> for ByRoute {
    fn borrow(&self) -> &Route {
        &self.0.route
    }
}

impl PartialEq for ByRoute {
    fn eq(&self, other: &Self) -> bool {
        self.0.route == other.0.route
    }
}

impl Eq for ByRoute {}

impl PartialOrd for ByRoute {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ByRoute {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.route.cmp(&other.0.route)
    }
}

/// All exchanges and bindings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    exchanges: BTreeMap<String, Arc<Exchange>>,
    bindings: BTreeMap<BindingId, Arc<Binding>>,
    by_route: BTreeSet<ByRoute>,
    incoming: BTreeMap<Destination, BTreeSet<BindingId>>,
    /// The bindings of each exchange that has any, and those of them that AMQP cannot express.
    outgoing: BTreeMap<String, (BTreeSet<BindingId>, BTreeSet<BindingId>)>,
    /// Suspended bindings (their queue was deleted) that can be reactivated because a queue of that
    /// name exists again. Keyed by source exchange.
    resumable: BTreeSet<(String, BindingId)>,
    /// The suspended bindings that have a dead-letter queue, by source exchange.
    dead_lettering: BTreeSet<(String, BindingId)>,
    suspended_count: usize,
}

impl Routes {
    /// Returns the stored exchange with the given name. The default exchange is not stored.
    pub fn exchange(&self, name: &str) -> Option<&Arc<Exchange>> {
        self.exchanges.get(name)
    }

    /// Returns all stored exchanges, in name order.
    pub fn exchanges(&self) -> impl Iterator<Item = &Arc<Exchange>> {
        self.exchanges.values()
    }

    /// Returns the exchanges from `name` on (after it, unless `inclusive`), in name order.
    pub fn exchanges_from(
        &self,
        name: &str,
        inclusive: bool,
    ) -> impl Iterator<Item = &Arc<Exchange>> {
        let start = if inclusive { Included(name) } else { Excluded(name) };
        self.exchanges.range::<str, _>((start, Unbounded)).map(|(_, exchange)| exchange)
    }

    /// Returns the number of stored exchanges.
    pub fn exchanges_count(&self) -> usize {
        self.exchanges.len()
    }

    /// Returns the number of bindings.
    pub fn bindings_count(&self) -> usize {
        self.bindings.len()
    }

    /// Returns the number of bindings of the exchange `source`.
    pub fn count_from(&self, source: &str) -> u64 {
        self.outgoing.get(source).map_or(0, |(all, _)| all.len() as u64)
    }

    /// Returns the names in a virtual host of its exchanges that have bindings, in order. Each has
    /// its number of bindings without a filter or NATS pattern that stay in the virtual host.
    pub fn amqp_counts(&self, host: &str) -> Vec<(String, usize)> {
        let prefix = if host == host::DEFAULT { String::new() } else { host::prefix(host) };
        let own = self.outgoing.range(prefix.clone()..).take_while(|it| it.0.starts_with(&prefix));
        let own = own.filter(|(name, _)| host::contains(host, name));
        own.map(|(name, (all, other))| (host::local(name).to_owned(), all.len() - other.len()))
            .collect()
    }

    /// Returns the number of bindings that are [kept](Destination::Suspended) although their queue
    /// was deleted.
    pub fn suspended_count(&self) -> usize {
        self.suspended_count
    }

    /// Returns the binding with the given id.
    pub fn binding(&self, id: BindingId) -> Option<&Arc<Binding>> {
        self.bindings.get(&id)
    }

    /// Returns the binding with this route, which must be in canonical form.
    pub fn binding_of(&self, route: &Route) -> Option<&Arc<Binding>> {
        self.by_route.get(route).map(|binding| &binding.0)
    }

    /// Returns the bindings with ids above `after`, in id order.
    pub fn bindings_after(&self, after: BindingId) -> impl Iterator<Item = &Arc<Binding>> {
        self.bindings.range((Excluded(after), Unbounded)).map(|(_, binding)| binding)
    }

    /// Returns the bindings of the exchange `source`.
    pub fn bindings_from(&self, source: &str) -> impl Iterator<Item = &Arc<Binding>> {
        self.bindings_starting_at(Route::first_of(source))
    }

    /// Returns the bindings of the exchange `source` with ids above `after`, in id order.
    pub fn bindings_from_after(
        &self,
        source: &str,
        after: BindingId,
    ) -> impl Iterator<Item = &Arc<Binding>> {
        let ids = self.outgoing.get(source).into_iter();
        let ids = ids.flat_map(move |(ids, _)| ids.range((Excluded(after), Unbounded)));
        ids.filter_map(|id| self.bindings.get(id))
    }

    /// Returns the bindings of the exchange `source`, except those whose queue was deleted.
    pub fn active_from(&self, source: &str) -> impl Iterator<Item = &Arc<Binding>> {
        // `take_while` is enough, because bindings to deleted queues sort last.
        self.bindings_from(source).take_while(|binding| !is_suspended(binding))
    }

    /// Returns the exchange's bindings that can be reactivated: their queue was deleted, but a
    /// queue of that name exists again.
    pub fn resumable_from(&self, source: &str) -> impl Iterator<Item = &Arc<Binding>> {
        let key = |id| (source.to_owned(), BindingId(id));
        self.resumable.range(key(0)..=key(u64::MAX)).filter_map(|(_, id)| self.bindings.get(id))
    }

    /// Returns the exchange's bindings that have a dead-letter queue, but no queue.
    pub fn dead_lettering_from(&self, source: &str) -> impl Iterator<Item = &Arc<Binding>> {
        let key = |id| (source.to_owned(), BindingId(id));
        let ids = self.dead_lettering.range(key(0)..=key(u64::MAX));
        ids.filter_map(|(_, id)| self.bindings.get(id))
    }

    /// Returns the bindings to a queue or exchange with ids above `after`, in id order.
    pub fn bindings_to(
        &self,
        destination: &Destination,
        after: BindingId,
    ) -> impl Iterator<Item = &Arc<Binding>> {
        let ids = self.incoming.get(destination).into_iter();
        let ids = ids.flat_map(move |ids| ids.range((Excluded(after), Unbounded)));
        ids.filter_map(|id| self.bindings.get(id))
    }

    /// Returns the bindings of the source of `first`, from that route on. Those to queues come
    /// first, then those to exchanges, then the suspended ones.
    pub fn bindings_starting_at(&self, first: Route) -> impl Iterator<Item = &Arc<Binding>> {
        let source = first.source.clone();
        let rest = self.by_route.range::<Route, _>((Included(first), Unbounded));
        rest.map(|binding| &binding.0).take_while(move |binding| binding.route.source == source)
    }

    /// Rejects a binding between exchanges that would create a loop.
    pub(super) fn check_loop(&self, source: &str, destination: &str) -> Result<(), Rejection> {
        // Breadth-first search, so the error reports a shortest loop.
        let mut predecessors = BTreeMap::from([(destination.to_owned(), String::new())]);
        let mut pending = VecDeque::from([destination.to_owned()]);
        while let Some(current) = pending.pop_front() {
            if current == source {
                let mut path = vec![source.to_owned()];
                let mut step = current;
                while step != destination {
                    step.clone_from(&predecessors[&step]);
                    path.push(step.clone());
                }
                path.push(source.to_owned());
                path.reverse();
                return Err(ExchangeRejection::Loop { path }.into());
            }
            // Start at the first exchange-to-exchange binding. Bindings to queues sort before it.
            let destination = Destination::Exchange(String::new());
            for binding in
                self.bindings_starting_at(Route { destination, ..Route::first_of(&current) })
            {
                let Destination::Exchange(next) = &binding.route.destination else { continue };
                if !predecessors.contains_key(next) {
                    predecessors.insert(next.clone(), current.clone());
                    pending.push_back(next.clone());
                }
            }
        }
        Ok(())
    }

    /// Inserts an exchange, and returns the one that it replaces.
    pub(super) fn insert_exchange(&mut self, exchange: Arc<Exchange>) -> Option<Arc<Exchange>> {
        self.exchanges.insert(exchange.name.clone(), exchange)
    }

    pub(super) fn take_exchange(&mut self, name: &str) -> Arc<Exchange> {
        self.exchanges.remove(name).expect("the exchange to remove exists")
    }

    /// Marks the bindings of the deleted queue `queue` as ready to be reactivated, or not. They are
    /// ready while a new queue has that name.
    pub(super) fn set_resumable(&mut self, queue: &str, is_resumable: bool) {
        let Some(ids) = self.incoming.get(&Destination::Suspended(queue.to_owned())) else {
            return;
        };
        for id in ids {
            let key = (self.bindings[id].route.source.clone(), *id);
            if is_resumable {
                self.resumable.insert(key);
            } else {
                self.resumable.remove(&key);
            }
        }
    }

    pub(super) fn insert_binding(
        &mut self,
        binding: Arc<Binding>,
        is_resumable: bool,
        is_amqp: bool,
    ) {
        self.suspended_count += usize::from(is_suspended(&binding));
        if is_resumable {
            self.resumable.insert((binding.route.source.clone(), binding.id));
        }
        if is_suspended(&binding) && dead_letter_queue(&binding.route.arguments).is_some() {
            self.dead_lettering.insert((binding.route.source.clone(), binding.id));
        }
        let to = self.incoming.entry(binding.route.destination.clone()).or_default();
        to.insert(binding.id);
        let is_new = self.by_route.insert(ByRoute(Arc::clone(&binding)));
        assert!(is_new, "duplicate binding");
        let (all, other) = self.outgoing.entry(binding.route.source.clone()).or_default();
        all.insert(binding.id);
        other.extend((!is_amqp).then_some(binding.id));
        self.bindings.insert(binding.id, binding);
    }

    pub(super) fn take_binding(&mut self, id: BindingId) -> Arc<Binding> {
        let binding = self.bindings.remove(&id).expect("the binding to remove exists");
        assert!(self.by_route.remove(&binding.route), "every binding is indexed by its route");
        if is_suspended(&binding) {
            self.suspended_count -= 1;
            let key = (binding.route.source.clone(), id);
            self.resumable.remove(&key);
            self.dead_lettering.remove(&key);
        }
        let source = &binding.route.source;
        let (all, other) = self.outgoing.get_mut(source).expect("every binding has a source");
        all.remove(&id);
        other.remove(&id);
        if all.is_empty() {
            self.outgoing.remove(source);
        }
        let destination = &binding.route.destination;
        let to = self
            .incoming
            .get_mut(destination)
            .expect("every binding is indexed by its destination");
        to.remove(&id);
        if to.is_empty() {
            self.incoming.remove(destination);
        }
        binding
    }
}

fn is_suspended(binding: &Binding) -> bool {
    matches!(binding.route.destination, Destination::Suspended(_))
}

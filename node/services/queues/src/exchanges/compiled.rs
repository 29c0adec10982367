//! The exchanges and bindings of the catalog, compiled for routing.
//!
//! The routing table is updated only by this node's catalog replica, in log order. Routing a
//! message locks the table for the lookup, but not while binding filters are evaluated.

use std::collections::HashMap;

use kontiki_base::Error;
use kontiki_base::filters::{self, NamedHeaders, YIELD_STEPS, YieldBudget};
use kontiki_filter::{Filter, Meta};
use kontiki_lock::{Mutex, RwLock};
use kontiki_records::Header;
use kontiki_routing::Destination as End;
use kontiki_routing::{
    Binding, Candidate, Declaration, GateId, Kind, QueueId, RouteOutput, Table, Verdict,
};
use kontiki_state::catalog::{self, Destination, Exchange, ExchangeKind, Routes, RoutingChange};
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::TopicId;

use crate::exchanges::errors::unknown_exchange;
use crate::exchanges::trace::{Hop, RouteTrace};

/// The routing table knows nothing of filters, so a binding with a filter is entered with a fake
/// queue id: the binding's id with this bit set. Real queue ids never have this bit.
const FILTERED: u64 = 1 << 63;
/// Maximum number of scratch buffers cached for reuse.
const SCRATCHES_MAX: usize = 64;
/// The CPU cost charged for routing a message, and for each queue that it reaches. It is chosen so
/// that the task yields after 1,000 such charges.
const FOUND_STEPS: u64 = YIELD_STEPS / 1_000;

pub(crate) struct CompiledRoutes {
    routing: RwLock<Routing>,
    scratches: Mutex<Vec<Scratch>>,
    seed: u64,
}

struct Routing {
    table: Table,
    /// Filters by binding id.
    filters: HashMap<u64, BindingFilter>,
}

struct BindingFilter {
    /// The queue to which this filtered binding routes; `None` if it routes to an exchange.
    queue: Option<TopicId>,
    /// The compiled filter; `None` if this release cannot compile it, in which case it matches
    /// nothing.
    filter: Option<Filter>,
}

/// Reusable buffers for routing one message.
#[derive(Default)]
struct Scratch {
    routed: RouteOutput,
    /// The random number for exchanges that pick a random destination. It is drawn once per
    /// message, because a message with binding filters is routed in several passes.
    draw: u64,
    /// Filter results by binding id.
    verdicts: HashMap<u64, Verdict>,
    pending: Vec<(u64, Option<Filter>)>,
    /// The message's path; `None` if it is not recorded.
    hops: Option<Vec<Hop>>,
}

/// The parts of a message that bindings and their filters can match on.
#[derive(Clone, Copy)]
pub(crate) struct Content<'a> {
    pub(crate) headers: &'a [Header],
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) body: &'a [u8],
    pub(crate) timestamp_ms: i64,
    pub(crate) priority: u8,
}

/// The destinations of a message.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Destinations {
    /// The queues, in the order of their ids. Some may have been deleted meanwhile.
    pub(crate) queues: Vec<TopicId>,
    /// Number of binding filters that failed to evaluate on the message.
    pub(crate) filter_errors: u64,
}

impl CompiledRoutes {
    /// Creates an empty table. `seed` seeds the hash tables and must be unpredictable.
    pub(crate) fn new(seed: u64) -> Self {
        let routing = RwLock::new(Routing::new(seed));
        Self { routing, scratches: Mutex::new(Vec::new()), seed }
    }

    /// Recompiles all exchanges and bindings after the catalog was loaded from storage.
    pub(crate) fn replace(&self, routes: &Routes) {
        let mut routing = Routing::new(self.seed);
        routes.exchanges().for_each(|exchange| routing.declare(exchange));
        routes.bindings_after(catalog::BindingId(0)).for_each(|binding| routing.bind(binding));
        *self.routing.write() = routing;
    }

    /// Applies routing changes from the catalog.
    pub(crate) fn change(&self, changes: Vec<RoutingChange>) {
        if changes.is_empty() {
            return;
        }
        let mut routing = self.routing.write();
        for change in changes {
            match change {
                RoutingChange::ExchangeCreated(exchange) => routing.declare(&exchange),
                RoutingChange::ExchangeAltered(exchange) => routing.alter(&exchange),
                RoutingChange::ExchangeDeleted(exchange) => routing.delete(&exchange),
                RoutingChange::Bound(binding) => routing.bind(&binding),
                RoutingChange::Unbound(binding) => routing.unbind(&binding),
            }
        }
    }

    /// Returns the destination queues of a message, each once even if several keys match it.
    ///
    /// # Errors
    /// Unknown exchange, a routing key that is too long, or a filter at its resource limit.
    pub(crate) async fn route(
        &self,
        exchange: &str,
        keys: &[&str],
        content: Content<'_>,
        turn: &mut YieldBudget,
    ) -> Result<Destinations, Error> {
        let mut scratch = self.scratches.lock().pop().unwrap_or_default();
        let found = self.route_with(exchange, keys, content, &mut scratch, turn).await;
        let mut scratches = self.scratches.lock();
        if scratches.len() < SCRATCHES_MAX {
            scratches.push(scratch);
        }
        found
    }

    /// Routes like [`route`](Self::route), and returns the path. It uses buffers of its own, so it
    /// does not affect the random choices for other messages.
    pub(super) async fn trace(
        &self,
        exchange: &str,
        keys: &[&str],
        content: Content<'_>,
    ) -> Result<RouteTrace, Error> {
        let (routed, mut turn) = (RouteOutput::traced(), YieldBudget::default());
        let mut scratch = Scratch { routed, hops: Some(Vec::new()), ..Scratch::default() };
        let found = self.route_with(exchange, keys, content, &mut scratch, &mut turn).await?;
        let hops = scratch.hops.unwrap_or_default();
        Ok(RouteTrace { hops, filter_errors: found.filter_errors })
    }

    async fn route_with(
        &self,
        exchange: &str,
        keys: &[&str],
        content: Content<'_>,
        scratch: &mut Scratch,
        turn: &mut YieldBudget,
    ) -> Result<Destinations, Error> {
        scratch.verdicts.clear();
        scratch.draw = scratch.draw.wrapping_add(self.seed | 1);
        let mut filter_errors = 0;
        // Route the message, evaluate the binding filters that it reached, and repeat. This ends
        // because each filter is evaluated at most once.
        let mut queues = loop {
            if let Some(queues) = self.route_round(exchange, keys, content, scratch)? {
                break queues;
            }
            let Content { headers, key, body, .. } = content;
            let bytes = filters::message_bytes(&NamedHeaders(headers), key, body);
            while !scratch.pending.is_empty() {
                let evaluate = || scratch.evaluate_pending(exchange, content, turn.remaining());
                let (steps, errors) = filters::run(bytes, evaluate).await;
                turn.consume(steps).await;
                filter_errors += errors?;
            }
        };
        queues.sort_unstable();
        queues.dedup();
        turn.consume(FOUND_STEPS * (queues.len() as u64 + 1)).await;
        Ok(Destinations { queues, filter_errors })
    }

    /// Tries to route a message, using the results of the binding filters evaluated so far. Returns
    /// its queues, or `None` after adding the filters that are still needed to `scratch.pending`.
    fn route_round(
        &self,
        exchange: &str,
        keys: &[&str],
        content: Content<'_>,
        scratch: &mut Scratch,
    ) -> Result<Option<Vec<TopicId>>, Error> {
        let Scratch { routed, draw, verdicts, pending, hops } = scratch;
        routed.set_random_seed(*draw);
        pending.clear();
        let routing = self.routing.read();
        let accept = |candidate: Candidate| {
            let Some(binding) = filtered(candidate) else { return Verdict::Accepted };
            // Queue the binding's filter for evaluation only once, even if several of the message's
            // routing keys match the binding.
            *verdicts.entry(binding).or_insert_with(|| {
                let filtered = routing.filters.get(&binding);
                pending.push((binding, filtered.and_then(|filtered| filtered.filter.clone())));
                Verdict::Undecided
            })
        };
        let named = NamedHeaders(content.headers);
        let found = routing.table.route_where(exchange, keys, &named, routed, accept);
        found.map_err(|error| routing_error(&error))?;
        if !pending.is_empty() {
            return Ok(None);
        }
        let queue = |queue: &QueueId| match filtered(Candidate::Queue(*queue)) {
            Some(binding) => routing.filters.get(&binding)?.queue,
            None => Some(TopicId(queue.0)),
        };
        if let Some(hops) = hops {
            let resolve = |hop: kontiki_routing::Hop<'_>| {
                let to = match hop.destination {
                    End::Queue(id) => Destination::Queue(queue(&id)?),
                    End::Exchange(name) | End::Gate(_, name) => Destination::Exchange(name.into()),
                };
                Some(Hop { source: hop.source.to_owned(), to, is_alternate: hop.is_alternate })
            };
            *hops = routing.table.hops(routed).into_iter().filter_map(resolve).collect();
        }
        Ok(Some(routed.queues().iter().filter_map(queue).collect()))
    }
}

impl Scratch {
    /// Evaluates the pending binding filters, until they have used about `left` steps of CPU cost.
    /// Returns the steps used and the number of filters that returned an error, or the error of a
    /// filter that reached a resource limit.
    ///
    /// The message body is parsed anew in each call: parsed, it can be several times larger, so it
    /// is not kept while the task yields. If parsing is expensive, the call may use twice its cost,
    /// even beyond `left`.
    fn evaluate_pending(
        &mut self,
        exchange: &str,
        content: Content<'_>,
        left: u64,
    ) -> (u64, Result<u64, Error>) {
        let meta = Meta {
            topic: exchange,
            timestamp_ms: content.timestamp_ms,
            priority: content.priority,
            ..Meta::default()
        };
        let named = NamedHeaders(content.headers);
        let message = kontiki_filter::Message::new(&named, content.key, content.body, meta);
        let (mut steps, mut errors) = (0, 0);
        while steps < left.max(2 * message.parse_steps())
            && let Some((binding, filter)) = self.pending.pop()
        {
            let evaluation = filter.map(|filter| filter.route(&message));
            let (matches, taken) = evaluation.map_or((Ok(false), 0), |it| (it.matches, it.steps));
            // Charge one extra step of CPU cost, so that even trivial filters count toward the
            // limit.
            steps += taken + 1;
            let matches = match filters::verdict(matches) {
                Ok(matches) => matches,
                Err(error) => {
                    return (steps, Err(error.about(format_args!("exchange {exchange:?}"))));
                }
            };
            errors += u64::from(matches.is_none());
            self.verdicts.insert(binding, matches.unwrap_or(false).into());
        }
        (steps, Ok(errors))
    }
}

impl Routing {
    fn new(seed: u64) -> Self {
        Self { table: Table::new(seed), filters: HashMap::new() }
    }

    fn declare(&mut self, exchange: &Exchange) {
        if let Err(error) = self.table.declare_exchange(&exchange.name, declaration(exchange)) {
            tracing::warn!(exchange = exchange.name, %error, "failed to compile exchange");
        }
    }

    fn alter(&mut self, exchange: &Exchange) {
        if let Err(error) = self.table.set_alternate(&exchange.name, exchange.alternate.as_deref())
        {
            tracing::warn!(exchange = exchange.name, %error, "failed to set alternate exchange");
        }
    }

    fn delete(&mut self, exchange: &Exchange) {
        // Ignore the error: only the default exchange cannot be deleted, and the catalog never
        // contains it.
        let _ = self.table.delete_exchange(&exchange.name);
    }

    fn bind(&mut self, binding: &catalog::Binding) {
        if is_suspended(binding) {
            return;
        }
        if let Some(filter) = &binding.filter {
            let compiled = filters::compile(filter);
            if let Err(error) = &compiled {
                tracing::warn!(binding = binding.id.0, %error, "binding filter is invalid and \
                     matches no messages");
            }
            let queue = match &binding.route.destination {
                Destination::Queue(topic) => Some(*topic),
                Destination::Exchange(_) | Destination::Suspended(_) => None,
            };
            self.filters.insert(binding.id.0, BindingFilter { queue, filter: compiled.ok() });
        }
        let bound = with_binding(&binding.route, filter_of(binding), |one| self.table.bind(one));
        if let Err(error) = bound {
            tracing::warn!(binding = binding.id.0, %error, "failed to compile binding");
        }
    }

    fn unbind(&mut self, binding: &catalog::Binding) {
        if mutant::is(Mutant::ExchangeKeepsUnbound) || is_suspended(binding) {
            return;
        }
        with_binding(&binding.route, filter_of(binding), |one| self.table.unbind(one));
        self.filters.remove(&binding.id.0);
    }
}

fn is_suspended(binding: &catalog::Binding) -> bool {
    matches!(binding.route.destination, Destination::Suspended(_))
}

/// Returns the key under which a binding's filter is stored (the binding's id), or `None` if it has
/// no filter.
fn filter_of(binding: &catalog::Binding) -> Option<u64> {
    binding.filter.is_some().then_some(binding.id.0)
}

/// Returns the id of the binding whose filter decides whether a message reaches this destination;
/// `None` if there is no such filter.
fn filtered(candidate: Candidate) -> Option<u64> {
    match candidate {
        Candidate::Queue(QueueId(queue)) => (queue & FILTERED != 0).then_some(queue & !FILTERED),
        Candidate::Gate(GateId(binding)) => Some(binding),
    }
}

/// Converts an exchange to its routing table form.
pub(super) fn declaration(exchange: &Exchange) -> Declaration {
    let kind = match &exchange.kind {
        ExchangeKind::Direct => Kind::Direct,
        ExchangeKind::Topic => Kind::Topic,
        ExchangeKind::Fanout => Kind::Fanout,
        ExchangeKind::Random => Kind::Random,
        ExchangeKind::ModulusHash => Kind::ModulusHash,
        ExchangeKind::Headers => Kind::Headers,
        ExchangeKind::ConsistentHash { header } => {
            Kind::ConsistentHash { header: header.as_deref().map(Into::into) }
        }
    };
    let alternate = exchange.alternate.as_deref().map(Into::into);
    Declaration { kind, internal: exchange.internal, alternate }
}

/// Converts a binding from its catalog form to its routing table form, and calls `take` with it. If
/// the binding has a filter, pass the binding's id as `filter`.
pub(super) fn with_binding<T>(
    route: &catalog::Route,
    filter: Option<u64>,
    take: impl FnOnce(&Binding<'_>) -> T,
) -> T {
    let arguments: Vec<(&str, Option<&[u8]>)> = route
        .arguments
        .iter()
        .map(|argument| (argument.name.as_str(), argument.value.as_deref()))
        .collect();
    let destination = match (&route.destination, filter) {
        (Destination::Queue(topic), None) => End::Queue(QueueId(topic.0)),
        (Destination::Queue(_), Some(binding)) => End::Queue(QueueId(FILTERED | binding)),
        // This binding's queue was deleted. The binding is only validated and never added to the
        // routing table, so any queue id will do.
        (Destination::Suspended(_), _) => End::Queue(QueueId(0)),
        (Destination::Exchange(name), None) => End::Exchange(name),
        (Destination::Exchange(name), Some(binding)) => End::Gate(GateId(binding), name),
    };
    let syntax = filters::syntax(route.syntax);
    let (source, key, arguments) = (route.source.as_str(), route.key.as_str(), &arguments);
    take(&Binding { source, destination, key, syntax, arguments })
}

/// Converts a routing table error to a client error.
pub(super) fn routing_error(error: &kontiki_routing::Error) -> Error {
    if let kontiki_routing::Error::UnknownExchange { name } = error {
        return unknown_exchange(name);
    }
    Error::new(kontiki_base::Kind::Invalid, kontiki_base::Code::INVALID_FIELD, error.to_string())
}

#[cfg(test)]
mod tests;

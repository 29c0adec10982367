//! Finds the queues that a queue's dead letters can reach. Headers, filters and hashes depend on
//! the message, so a binding that uses them counts as reachable.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use kontiki_routing::Pattern;
use kontiki_state::catalog::{
    Binding, BindingId, Catalog, Destination, Exchange, ExchangeKind, host,
};
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::TopicId;

/// The label of a queue whose dead-letter routing key is the empty string. As the value of
/// `dead_letter_routing_key`, an empty string means that there is no key.
pub const EMPTY_KEY_LABEL: &str = "kontiki.dead-letter-empty-key";
/// Limits the work of one [`TargetFinder`]. Queues behind further bindings are not found.
const STEPS_MAX: usize = 1_000_000;

/// The destination of a queue's dead letters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadLetterRoute {
    /// A queue, by name.
    Queue(String),
    /// An exchange, and the routing keys that the dead letters can have; `None` means any key.
    Exchange(String, Option<BTreeSet<String>>),
}

impl DeadLetterRoute {
    /// Returns the route of a queue that has a dead-letter queue or exchange.
    pub fn of(catalog: &Catalog, queue: TopicId, settings: &QueueSettings) -> Option<Self> {
        if let Some(name) = &settings.dead_letter {
            return Some(Self::Queue(name.clone()));
        }
        let exchange = settings.dead_letter_exchange.clone()?;
        let empty = || settings.labels.contains_key(EMPTY_KEY_LABEL).then(String::new);
        let keys = match settings.dead_letter_routing_key.clone().or_else(empty) {
            Some(key) => Some(BTreeSet::from([key])),
            None => original_keys(catalog, queue),
        };
        Some(Self::Exchange(exchange, keys))
    }
}

/// Returns the routing keys with which messages can arrive in a queue; `None` if there is no limit.
fn original_keys(catalog: &Catalog, queue: TopicId) -> Option<BTreeSet<String>> {
    let name = &catalog.topic(queue)?.name;
    let mut keys = BTreeSet::from([name.clone(), host::local(name).to_owned()]);
    let destination = Destination::Queue(queue);
    for binding in catalog.routes().bindings_to(&destination, BindingId(0)) {
        if catalog.exchange(&binding.route.source)?.kind != ExchangeKind::Direct {
            return None;
        }
        keys.insert(binding.route.key.clone());
    }
    Some(keys)
}

/// The bindings of one exchange, by the text with which a matching routing key begins.
type BindingIndex = HashMap<String, Vec<Arc<Binding>>>;

/// Follows routes. It indexes each exchange once, because thousands of queues may share one.
#[derive(Default)]
pub struct TargetFinder {
    indexes: HashMap<String, BindingIndex>,
    /// Number of patterns tested and bindings followed.
    steps: usize,
    exchanges: BTreeSet<String>,
}

impl TargetFinder {
    /// Returns the queues and topics that a route can reach.
    pub fn find(&mut self, catalog: &Catalog, route: &DeadLetterRoute) -> BTreeSet<TopicId> {
        let mut found = BTreeSet::new();
        match route {
            DeadLetterRoute::Queue(name) => {
                found.extend(catalog.topic_named(name).map(|queue| queue.topic));
            }
            DeadLetterRoute::Exchange(name, None) => self.walk(catalog, name, None, &mut found),
            DeadLetterRoute::Exchange(name, Some(keys)) => {
                for key in keys {
                    self.walk(catalog, name, Some(key), &mut found);
                }
            }
        }
        found
    }

    /// Returns the exchanges that routes have passed through since the previous call.
    pub fn take_exchanges(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.exchanges)
    }

    fn walk(
        &mut self,
        catalog: &Catalog,
        first: &str,
        key: Option<&str>,
        found: &mut BTreeSet<TopicId>,
    ) {
        let (mut pending, mut visited) = (vec![first.to_owned()], BTreeSet::new());
        while let Some(name) = pending.pop().filter(|_| self.steps < STEPS_MAX) {
            if let (Some(virtual_host), Some(key)) = (host::of_default_exchange(&name), key) {
                let queue = catalog.amqp_topic(&host::native(&virtual_host, key));
                found.extend(queue.map(|queue| queue.topic));
                continue;
            }
            let Some(exchange) = catalog.exchange(&name) else { continue };
            if !visited.insert(name.clone()) {
                continue;
            }
            let bindings = match key {
                Some(key) => {
                    let index = self.indexes.entry(name);
                    let index = index.or_insert_with(|| index_of(catalog, &exchange));
                    matching(index, &exchange, key, &mut self.steps)
                }
                None => catalog.routes().active_from(&name).collect(),
            };
            self.steps += bindings.len();
            let is_decided = match exchange.kind {
                ExchangeKind::Direct | ExchangeKind::Topic => key.is_some(),
                ExchangeKind::Headers => false,
                ExchangeKind::Fanout
                | ExchangeKind::ConsistentHash { .. }
                | ExchangeKind::Random
                | ExchangeKind::ModulusHash => true,
            };
            if !is_decided || bindings.iter().all(|binding| binding.filter.is_some()) {
                pending.extend(exchange.alternate.clone());
            }
            for binding in bindings {
                match &binding.route.destination {
                    Destination::Queue(queue) => {
                        found.insert(*queue);
                    }
                    Destination::Exchange(next) => pending.push(next.clone()),
                    Destination::Suspended(_) => {}
                }
            }
        }
        self.exchanges.extend(visited);
    }
}

fn index_of(catalog: &Catalog, exchange: &Exchange) -> BindingIndex {
    let mut index = BindingIndex::new();
    for binding in catalog.routes().active_from(&exchange.name) {
        let key = &binding.route.key;
        let prefix = if exchange.kind == ExchangeKind::Direct {
            key.clone()
        } else if exchange.kind == ExchangeKind::Topic {
            let words = key.split('.').take_while(|word| !matches!(*word, "*" | "#" | ">"));
            words.collect::<Vec<_>>().join(".")
        } else {
            String::new()
        };
        index.entry(prefix).or_default().push(Arc::clone(binding));
    }
    index
}

fn matching<'a>(
    index: &'a BindingIndex,
    exchange: &Exchange,
    key: &str,
    steps: &mut usize,
) -> Vec<&'a Arc<Binding>> {
    if exchange.kind != ExchangeKind::Topic {
        let prefix = if exchange.kind == ExchangeKind::Direct { key } else { "" };
        return index.get(prefix).into_iter().flatten().collect();
    }
    let ends = key.match_indices('.').map(|(end, _)| end).chain([0, key.len()]);
    let candidates = ends.filter_map(|end| index.get(&key[..end])).flatten();
    candidates.inspect(|_| *steps += 1).filter(|binding| pattern_matches(binding, key)).collect()
}

fn pattern_matches(binding: &Binding, key: &str) -> bool {
    let syntax = crate::filters::syntax(binding.route.syntax);
    Pattern::compile(&binding.route.key, syntax).is_ok_and(|pattern| pattern.matches(key))
}

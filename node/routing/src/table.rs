//! The routing table: exchanges by name, bindings by ID, and the indexes over them.
//!
//! A binding is listed in four places: the routing index and the binding list of its source
//! exchange, the binding list of its destination, and a hash table that detects duplicates. It
//! stores its position in each, so it can be removed in constant time.

mod bind;
mod route;

use std::collections::BTreeSet;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use crate::Error;
use crate::binding::{GateId, QueueId, StoredBinding};
use crate::exchange::{Declaration, Exchange, Index, check_alternate};
use crate::limits::{EXCHANGES_MAX, NAME_BYTES_MAX};
use crate::slab::Slab;

/// A destination of bindings: a queue, an exchange, or an exchange guarded by a condition.
#[derive(Debug, Clone)]
struct Target {
    node: Node,
    /// IDs of the bindings that route to this destination.
    incoming: Vec<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Node {
    Queue(QueueId),
    /// An exchange, by ID.
    Exchange(u32),
    /// An exchange that receives a message only if a condition holds. The caller evaluates the
    /// condition.
    Gate {
        gate: GateId,
        exchange: u32,
    },
}

/// The exchanges of one virtual host with their bindings, compiled for routing.
///
/// The cost of a change does not depend on the size of the table. Adding or removing a binding
/// costs time proportional to its number of words or arguments (see
/// [`Kind::ConsistentHash`](crate::Kind) for weighted bindings). A rejected change has no effect.
/// Routing results do not depend on the order in which exchanges and bindings were added.
///
/// The default exchange `""`, which routes to each queue by its name, is not part of the table: the
/// caller looks up the queue by the routing key.
///
/// ```
/// use kontiki_routing::{Binding, Declaration, Kind, QueueId, RouteOutput, Table};
///
/// let mut table = Table::new(7);
/// table.declare_exchange("orders", Declaration::new(Kind::Topic))?;
/// table.bind(&Binding::to_queue("orders", QueueId(1), "eu.#"))?;
/// table.bind(&Binding::to_queue("orders", QueueId(2), "*.paid"))?;
///
/// let mut routed = RouteOutput::new();
/// assert!(table.route("orders", "eu.sent", &(), &mut routed)?);
/// assert_eq!(routed.queues(), [QueueId(1)]);
/// # Ok::<(), kontiki_routing::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct Table {
    exchanges: Slab<Exchange>,
    names: HashMap<Box<str>, u32, FixedState>,
    bindings: Slab<StoredBinding>,
    /// The IDs of all bindings, hashed by their full definition, to detect duplicates.
    identities: HashTable<u32>,
    targets: Slab<Target>,
    /// Destination ID of each bound queue.
    queues: HashMap<QueueId, u32, FixedState>,
    /// Destination ID of each conditional route to an exchange, keyed by the IDs of the condition
    /// and the exchange.
    gates: HashMap<(GateId, u32), u32, FixedState>,
    hasher: FixedState,
}

impl Table {
    /// Creates an empty table. `seed` seeds its hash tables and should be unpredictable, so that
    /// clients cannot choose colliding names and keys. It does not affect routing results.
    pub fn new(seed: u64) -> Self {
        let hasher = FixedState::with_seed(seed);
        Self {
            exchanges: Slab::new(),
            names: HashMap::with_hasher(hasher),
            bindings: Slab::new(),
            identities: HashTable::new(),
            targets: Slab::new(),
            queues: HashMap::with_hasher(hasher),
            gates: HashMap::with_hasher(hasher),
            hasher,
        }
    }

    /// Declares an exchange. Returns false if it already exists with the same properties.
    ///
    /// # Errors
    /// [`Error::Inequivalent`] if it exists with different properties, [`Error::DefaultExchange`],
    /// [`Error::TooLong`] for a name above [`NAME_BYTES_MAX`], and [`Error::TooMany`] above
    /// [`EXCHANGES_MAX`].
    pub fn declare_exchange(
        &mut self,
        name: &str,
        declaration: Declaration,
    ) -> Result<bool, Error> {
        if name.is_empty() {
            return Err(Error::DefaultExchange);
        }
        Error::check_length("exchange name", name, NAME_BYTES_MAX)?;
        declaration.check()?;
        if let Some(id) = self.names.get(name) {
            self.exchanges.get(*id).declaration.check_equivalent(name, &declaration)?;
            return Ok(false);
        }
        if self.exchanges.len() >= EXCHANGES_MAX {
            return Err(Error::TooMany {
                what: format!("too many exchanges to declare {name:?}"),
                limit: EXCHANGES_MAX,
                advice: "delete unused exchanges",
            });
        }
        let id = self.exchanges.insert(Exchange {
            name: name.into(),
            target: 0,
            outgoing: Vec::new(),
            gates: BTreeSet::new(),
            index: Index::new(&declaration.kind, self.hasher),
            declaration,
        });
        let target = Target { node: Node::Exchange(id), incoming: Vec::new() };
        self.exchanges.get_mut(id).target = self.targets.insert(target);
        self.names.insert(name.into(), id);
        Ok(true)
    }

    /// Sets the alternate exchange of an existing exchange, for example from a policy. Returns
    /// false if it is unchanged.
    ///
    /// # Errors
    /// [`Error::UnknownExchange`], [`Error::DefaultExchange`], and [`Error::TooLong`].
    pub fn set_alternate(&mut self, name: &str, alternate: Option<&str>) -> Result<bool, Error> {
        let id = self.find_exchange(name)?;
        check_alternate(alternate)?;
        let current = &mut self.exchanges.get_mut(id).declaration.alternate;
        let is_changed = current.as_deref() != alternate;
        *current = alternate.map(Into::into);
        Ok(is_changed)
    }

    /// Deletes an exchange and all bindings from and to it. Returns false if it does not exist.
    ///
    /// # Errors
    /// [`Error::DefaultExchange`].
    pub fn delete_exchange(&mut self, name: &str) -> Result<bool, Error> {
        if name.is_empty() {
            return Err(Error::DefaultExchange);
        }
        let Some(id) = self.names.get(name).copied() else { return Ok(false) };
        // Remove the last binding first, so that the other list entries do not have to move.
        while let Some(binding) = self.exchanges.get(id).outgoing.last() {
            self.remove_binding(*binding);
        }
        let target = self.exchanges.get(id).target;
        while let Some(binding) = self.targets.get(target).incoming.last() {
            self.remove_binding(*binding);
        }
        while let Some(gate) = self.exchanges.get(id).gates.first() {
            let last = self.targets.get(*gate).incoming.last();
            self.remove_binding(*last.expect("a gate is removed with its last incoming binding"));
        }
        self.targets.remove(target);
        self.names.remove(name);
        self.exchanges.remove(id);
        Ok(true)
    }

    /// Returns the declaration of an exchange, or `None` if it does not exist.
    pub fn exchange(&self, name: &str) -> Option<&Declaration> {
        let id = self.names.get(name)?;
        Some(&self.exchanges.get(*id).declaration)
    }

    /// Returns the number of bindings whose source is the exchange `name`, or 0 if it does not
    /// exist. AMQP's `if-unused` and auto-delete treat 0 as unused.
    pub fn bindings_from(&self, name: &str) -> usize {
        self.names.get(name).map_or(0, |id| self.exchanges.get(*id).outgoing.len())
    }

    /// Returns the number of exchanges.
    pub fn exchanges_len(&self) -> usize {
        self.exchanges.len()
    }

    /// Returns the number of bindings.
    pub fn bindings_len(&self) -> usize {
        self.bindings.len()
    }

    fn find_exchange(&self, name: &str) -> Result<u32, Error> {
        if let Some(id) = self.names.get(name) {
            return Ok(*id);
        }
        if name.is_empty() {
            return Err(Error::DefaultExchange);
        }
        Error::check_length("exchange name", name, NAME_BYTES_MAX)?;
        Err(Error::UnknownExchange { name: name.to_owned() })
    }

    #[cfg(test)]
    pub(crate) fn indexes(&self) -> impl Iterator<Item = &Index> {
        self.names.values().map(|id| &self.exchanges.get(*id).index)
    }

    /// Returns three counts: bindings, destinations that are queues or conditional routes, and all
    /// destinations.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        let queues_and_gates = self.queues.len() + self.gates.len();
        (self.identities.len(), queues_and_gates, self.targets.len())
    }
}

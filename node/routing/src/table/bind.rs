//! Adds and removes bindings.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::{Node, Table, Target};
use crate::Error;
use crate::arguments::Arguments;
use crate::binding::{Binding, Destination, IndexLocation, QueueId, StoredBinding};
use crate::exchange::MatchRule;
use crate::limits::{BINDINGS_MAX, KEY_BYTES_MAX};
use crate::pattern::Syntax;
use crate::ring::{exchange_identity, gate_identity, queue_identity};
use crate::sinks::Sink;

/// The fields that uniquely identify a binding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Identity<'a> {
    source: u32,
    target: u32,
    syntax: Syntax,
    key: &'a str,
    arguments: &'a [u8],
}

impl<'a> Identity<'a> {
    fn of(record: &'a StoredBinding) -> Self {
        let StoredBinding { source, target, syntax, key, arguments, .. } = record;
        Self { source: *source, target: *target, syntax: *syntax, key, arguments }
    }

    fn hash(&self, hasher: &FixedState) -> u64 {
        hasher.hash_one(self)
    }
}

impl Table {
    /// Adds a binding. Returns false, and changes nothing, if an identical binding exists.
    ///
    /// # Errors
    /// [`Error::UnknownExchange`] for the source or destination, [`Error::DefaultExchange`],
    /// [`Error::TooLong`] for the key, any error of [`Pattern::compile`](crate::Pattern::compile),
    /// [`Error::BadArgument`], [`Error::BadWeight`], and [`Error::TooMany`] above [`BINDINGS_MAX`].
    pub fn bind(&mut self, binding: &Binding<'_>) -> Result<bool, Error> {
        let source = self.find_exchange(binding.source)?;
        if let Destination::Exchange(name) | Destination::Gate(_, name) = binding.destination {
            self.find_exchange(name)?;
        }
        Error::check_length("binding key", binding.key, KEY_BYTES_MAX)?;
        let arguments = Arguments::new(binding.source, binding.arguments)?;
        let rule = self.exchanges.get(source).index.match_rule(binding, &arguments)?;
        let encoded = arguments.encoded();
        let syntax = match rule {
            MatchRule::Pattern(_) => binding.syntax,
            MatchRule::Key(_)
            | MatchRule::Always
            | MatchRule::Headers(_)
            | MatchRule::Weight(_) => Syntax::Amqp,
        };
        if let Some(target) = self.find_target(binding.destination) {
            let identity =
                Identity { source, target, syntax, key: binding.key, arguments: &encoded };
            if self.find_binding(&identity).is_some() {
                return Ok(false);
            }
        }
        if self.bindings.len() >= BINDINGS_MAX {
            return Err(Error::TooMany {
                what: format!(
                    "too many bindings to add {:?} to exchange {:?}",
                    binding.key, binding.source
                ),
                limit: BINDINGS_MAX,
                advice: "remove unused bindings",
            });
        }
        let target = self.find_or_create_target(binding.destination);
        let record = StoredBinding {
            source,
            target,
            syntax,
            key: binding.key.into(),
            arguments: encoded,
            source_position: 0,
            target_position: 0,
            location: IndexLocation::default(),
        };
        self.insert_binding(record, &rule, binding.destination);
        Ok(true)
    }

    fn insert_binding(
        &mut self,
        record: StoredBinding,
        rule: &MatchRule<'_>,
        destination: Destination<'_>,
    ) {
        let (source, target) = (record.source, record.target);
        let hash = Identity::of(&record).hash(&self.hasher);
        let id = self.bindings.insert(record);
        let rehash = |id: &u32| Identity::of(self.bindings.get(*id)).hash(&self.hasher);
        self.identities.insert_unique(hash, id, rehash);

        let incoming = &mut self.targets.get_mut(target).incoming;
        incoming.push(id);
        let target_position = last_position(incoming);

        let identity = match destination {
            Destination::Queue(queue) => queue_identity(queue.0),
            Destination::Exchange(name) => exchange_identity(name),
            Destination::Gate(gate, name) => gate_identity(gate.0, name),
        };
        let exchange = self.exchanges.get_mut(source);
        exchange.outgoing.push(id);
        let source_position = last_position(&exchange.outgoing);
        let location = exchange.index.insert(rule, Sink { target, owner: id }, identity);

        let record = self.bindings.get_mut(id);
        (record.source_position, record.target_position, record.location) =
            (source_position, target_position, location);
    }

    /// Removes a binding. Returns false if no identical binding exists.
    pub fn unbind(&mut self, binding: &Binding<'_>) -> bool {
        let Some(source) = self.names.get(binding.source).copied() else { return false };
        let Some(target) = self.find_target(binding.destination) else { return false };
        let Ok(arguments) = Arguments::new(binding.source, binding.arguments) else { return false };
        let is_topic = self.exchanges.get(source).declaration.kind == crate::Kind::Topic;
        let syntax = if is_topic { binding.syntax } else { Syntax::Amqp };
        let arguments = &arguments.encoded();
        let identity = Identity { source, target, syntax, key: binding.key, arguments };
        let Some(id) = self.find_binding(&identity) else { return false };
        self.remove_binding(id);
        true
    }

    /// Removes all bindings to a queue and returns their number.
    pub fn remove_queue(&mut self, queue: QueueId) -> usize {
        let before = self.bindings.len();
        // Removing the last binding also removes the queue from `self.queues`, which ends the loop.
        while let Some(target) = self.queues.get(&queue) {
            let last = self.targets.get(*target).incoming.last();
            self.remove_binding(*last.expect("a queue in the table has at least one binding"));
        }
        before - self.bindings.len()
    }

    pub(super) fn remove_binding(&mut self, id: u32) {
        let hash = Identity::of(self.bindings.get(id)).hash(&self.hasher);
        let entry = self.identities.find_entry(hash, |other| *other == id);
        entry.expect("every binding is in the identity table").remove();
        let record = self.bindings.remove(id);

        let exchange = self.exchanges.get_mut(record.source);
        if let Some(moved) = swap_remove_binding(&mut exchange.outgoing, record.source_position, id)
        {
            self.bindings.get_mut(moved).source_position = record.source_position;
        }
        if let Some(moved) = exchange.index.remove(id, &record) {
            self.bindings.get_mut(moved).location.position = record.location.position;
        }

        let target = self.targets.get_mut(record.target);
        if let Some(moved) = swap_remove_binding(&mut target.incoming, record.target_position, id) {
            self.bindings.get_mut(moved).target_position = record.target_position;
        }
        let (node, is_unused) = (target.node, target.incoming.is_empty());
        match node {
            Node::Queue(queue) if is_unused => {
                self.queues.remove(&queue);
                self.targets.remove(record.target);
            }
            Node::Gate { gate, exchange } if is_unused => {
                self.gates.remove(&(gate, exchange));
                self.exchanges.get_mut(exchange).gates.remove(&record.target);
                self.targets.remove(record.target);
            }
            Node::Queue(_) | Node::Gate { .. } | Node::Exchange(_) => {}
        }
    }

    fn find_binding(&self, identity: &Identity<'_>) -> Option<u32> {
        let is_same = |id: &u32| Identity::of(self.bindings.get(*id)) == *identity;
        self.identities.find(identity.hash(&self.hasher), is_same).copied()
    }

    fn find_target(&self, destination: Destination<'_>) -> Option<u32> {
        match destination {
            Destination::Queue(queue) => self.queues.get(&queue).copied(),
            Destination::Exchange(name) => {
                let id = self.names.get(name)?;
                Some(self.exchanges.get(*id).target)
            }
            Destination::Gate(gate, name) => {
                let exchange = self.names.get(name)?;
                self.gates.get(&(gate, *exchange)).copied()
            }
        }
    }

    /// Returns the internal ID of a binding's destination, and allocates one on first use.
    fn find_or_create_target(&mut self, destination: Destination<'_>) -> u32 {
        match (self.find_target(destination), destination) {
            (Some(target), _) => target,
            (None, Destination::Queue(queue)) => {
                let node = Node::Queue(queue);
                let target = self.targets.insert(Target { node, incoming: Vec::new() });
                self.queues.insert(queue, target);
                target
            }
            (None, Destination::Gate(gate, name)) => {
                let exchange = self.names[name];
                let node = Node::Gate { gate, exchange };
                let target = self.targets.insert(Target { node, incoming: Vec::new() });
                self.gates.insert((gate, exchange), target);
                self.exchanges.get_mut(exchange).gates.insert(target);
                target
            }
            (None, Destination::Exchange(name)) => {
                unreachable!("exchange {name:?} was checked to exist")
            }
        }
    }
}

fn last_position(list: &[u32]) -> u32 {
    u32::try_from(list.len() - 1).expect("BINDINGS_MAX fits in 32 bits")
}

/// Removes binding `id` from `list`. Returns the binding that was moved into its position, if any.
fn swap_remove_binding(list: &mut Vec<u32>, position: u32, id: u32) -> Option<u32> {
    let at = position as usize;
    assert_eq!(list.get(at), Some(&id), "the binding's stored position must be current");
    list.swap_remove(at);
    list.get(at).copied()
}

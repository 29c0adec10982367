//! A naive reference implementation of routing, used as the test oracle.

use std::collections::{BTreeMap, BTreeSet};

use crate::hash::xxh64;
use crate::ring::{POINTS_PER_WEIGHT, exchange_identity, gate_identity, queue_identity};
use crate::{Binding, Declaration, Destination, GateId, Kind, QueueId, Syntax, Table};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OwnedDestination {
    Queue(u64),
    Exchange(String),
    Gate(u64, String),
}

impl OwnedDestination {
    /// Returns the name of the destination exchange, or `None` for a queue.
    pub(super) fn exchange(&self) -> Option<&str> {
        match self {
            Self::Queue(_) => None,
            Self::Exchange(name) | Self::Gate(_, name) => Some(name),
        }
    }
}

/// A binding that owns its strings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OwnedBinding {
    pub(super) source: String,
    pub(super) end: OwnedDestination,
    pub(super) key: String,
    pub(super) syntax: Syntax,
    pub(super) arguments: BTreeMap<String, Option<Vec<u8>>>,
}

impl OwnedBinding {
    /// Calls the closure with a borrowed [`Binding`] for use with a table.
    pub(super) fn with_binding<T>(&self, f: impl FnOnce(&Binding<'_>) -> T) -> T {
        // Reversed, to check that the table sorts arguments itself.
        let arguments: Vec<_> =
            self.arguments.iter().rev().map(|(n, v)| (n.as_str(), v.as_deref())).collect();
        let destination = match &self.end {
            OwnedDestination::Queue(queue) => Destination::Queue(QueueId(*queue)),
            OwnedDestination::Exchange(name) => Destination::Exchange(name),
            OwnedDestination::Gate(gate, name) => Destination::Gate(GateId(*gate), name),
        };
        let (source, key, syntax) = (self.source.as_str(), self.key.as_str(), self.syntax);
        f(&Binding { source, destination, key, syntax, arguments: &arguments })
    }
}

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) exchanges: BTreeMap<String, Declaration>,
    pub(super) bindings: Vec<OwnedBinding>,
}

pub(super) type HeaderList = Vec<(String, Vec<u8>)>;

impl Model {
    /// Builds a table from scratch with the model's exchanges and bindings, in reverse order and
    /// with a different hash seed.
    pub(super) fn rebuild(&self) -> Table {
        let mut table = Table::new(99);
        for (name, declaration) in self.exchanges.iter().rev() {
            table.declare_exchange(name, declaration.clone()).unwrap();
        }
        for owned in self.bindings.iter().rev() {
            assert!(owned.with_binding(|binding| table.bind(binding)).unwrap());
        }
        table
    }

    /// Returns the queues that a message is routed to. To simulate filters, a binding with a filter
    /// matches only if the filter's ID is less than `open`.
    pub(super) fn route(
        &self,
        exchange: &str,
        key: &str,
        headers: &[(String, Vec<u8>)],
        open: u64,
    ) -> Vec<u64> {
        let mut visited = BTreeSet::new();
        let mut queues = BTreeSet::new();
        let mut pending = vec![exchange.to_owned()];
        while let Some(name) = pending.pop() {
            let Some(declaration) = self.exchanges.get(&name) else { continue };
            if !visited.insert(name.clone()) {
                continue;
            }
            let mut matched = self.matching_destinations(&name, &declaration.kind, key, headers);
            matched.retain(|end| !matches!(end, OwnedDestination::Gate(gate, _) if *gate >= open));
            if matched.is_empty() {
                pending.extend(declaration.alternate.as_ref().map(ToString::to_string));
            }
            for end in matched {
                match end {
                    OwnedDestination::Queue(queue) => _ = queues.insert(queue),
                    OwnedDestination::Exchange(name) | OwnedDestination::Gate(_, name) => {
                        pending.push(name)
                    }
                }
            }
        }
        queues.into_iter().collect()
    }

    fn matching_destinations(
        &self,
        name: &str,
        kind: &Kind,
        key: &str,
        headers: &[(String, Vec<u8>)],
    ) -> BTreeSet<OwnedDestination> {
        let bindings = self.bindings.iter().filter(|owned| owned.source == name);
        if let Kind::ConsistentHash { header } = kind {
            let value = header.as_ref().map(|header| {
                let found = headers.iter().find(|(name, _)| **name == **header);
                found.map_or(&[][..], |(_, value)| value)
            });
            let hash = xxh64(value.unwrap_or(key.as_bytes()), 0);
            let points: BTreeMap<u64, &OwnedDestination> = bindings.flat_map(points).collect();
            let point = points.range(hash..).next().or(points.first_key_value());
            return point.map(|(_, end)| (*end).clone()).into_iter().collect();
        }
        let matched = bindings.filter(|owned| match kind {
            Kind::Random | Kind::ModulusHash => {
                unreachable!("the model never declares these exchange types")
            }
            Kind::Direct => owned.key == key,
            Kind::Topic => matches_naively(&owned.key, owned.syntax, key),
            Kind::Fanout | Kind::ConsistentHash { .. } => true,
            Kind::Headers => headers_match_naively(&owned.arguments, headers),
        });
        matched.map(|owned| owned.end.clone()).collect()
    }
}

fn points(owned: &OwnedBinding) -> impl Iterator<Item = (u64, &OwnedDestination)> {
    let identity = match &owned.end {
        OwnedDestination::Queue(queue) => queue_identity(*queue),
        OwnedDestination::Exchange(name) => exchange_identity(name),
        OwnedDestination::Gate(gate, name) => gate_identity(*gate, name),
    };
    let points = owned.key.parse::<u64>().unwrap() * POINTS_PER_WEIGHT;
    (0..points).map(move |index| (xxh64(&identity.to_le_bytes(), index), &owned.end))
}

pub(super) fn matches_naively(pattern: &str, syntax: Syntax, key: &str) -> bool {
    fn split(text: &str) -> Vec<&str> {
        if text.is_empty() { Vec::new() } else { text.split('.').collect() }
    }
    fn match_words(pattern: &[&str], syntax: Syntax, key: &[&str]) -> bool {
        match (pattern, key, syntax) {
            (["#", rest @ ..], _, Syntax::Amqp) => {
                (0..=key.len()).any(|taken| match_words(rest, syntax, &key[taken..]))
            }
            ([">"], _, Syntax::Nats) => !key.is_empty(),
            ([], _, _) => key.is_empty(),
            (["*", rest @ ..], [_, after @ ..], _) => match_words(rest, syntax, after),
            ([word, rest @ ..], [other, after @ ..], _) => {
                word == other && match_words(rest, syntax, after)
            }
            ([_, ..], [], _) => false,
        }
    }
    match_words(&split(pattern), syntax, &split(key))
}

fn headers_match_naively(
    arguments: &BTreeMap<String, Option<Vec<u8>>>,
    headers: &[(String, Vec<u8>)],
) -> bool {
    let mode = arguments.get("x-match").cloned().flatten().unwrap_or(b"all".to_vec());
    let mode = String::from_utf8(mode).unwrap();
    let required = arguments
        .iter()
        .filter(|(name, _)| *name != "x-match")
        .filter(|(name, _)| mode.ends_with("-with-x") || !name.starts_with("x-"));
    let mut has = required.map(|(name, value)| {
        headers.iter().any(|(n, v)| n == name && value.as_ref().is_none_or(|value| value == v))
    });
    if mode.starts_with("all") { has.all(|has| has) } else { has.any(|has| has) }
}

//! Exchanges: their declared properties and the index of their bindings.

use std::collections::BTreeSet;
use std::fmt;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::Error;
use crate::arguments::{Arguments, HeaderCondition};
use crate::binding::{Binding, IndexLocation, StoredBinding};
use crate::hash::xxh64;
use crate::headers::{HeaderIndex, Headers};
use crate::limits::{ARGUMENT_NAME_BYTES_MAX, NAME_BYTES_MAX, WEIGHT_MAX};
use crate::output::Scratch;
use crate::pattern::Pattern;
use crate::ring::Ring;
use crate::selector::Selector;
use crate::sinks::{Sink, Sinks};
use crate::trie::Trie;

/// The exchange type, which determines the bindings that a message follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Routes to bindings whose key equals the message's routing key.
    Direct,
    /// Routes to bindings whose pattern matches the message's routing key.
    Topic,
    /// Routes to all bindings.
    Fanout,
    /// Routes to bindings whose arguments match the message's headers.
    Headers,
    /// Routes to one destination by consistent hashing: equal keys go to the same destination as
    /// long as the destinations do not change. Each gets a share of the keys proportional to its
    /// weight (its largest, if it is bound several times). A share may be off by a quarter with
    /// weights of 1, and by a twelfth with weights of 10.
    ///
    /// Each unit of weight adds 16 points of 27 bytes to the hash ring. The time to add or remove a
    /// destination is proportional to its weight: about 2 ms for a weight of 1000.
    ConsistentHash {
        /// The header to hash, or `None` to hash the routing key. A missing header is treated as
        /// empty.
        header: Option<Box<str>>,
    },
    /// Routes to one randomly chosen binding. The caller supplies the randomness with
    /// [`RouteOutput::random_seed`](crate::RouteOutput::random_seed).
    Random,
    /// Routes to one binding: the hash of the routing key modulo the number of bindings.
    ModulusHash,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct => f.write_str("direct"),
            Self::Topic => f.write_str("topic"),
            Self::Fanout => f.write_str("fanout"),
            Self::Random => f.write_str("random"),
            Self::ModulusHash => f.write_str("modulus-hash"),
            Self::Headers => f.write_str("headers"),
            Self::ConsistentHash { header: None } => f.write_str("consistent-hash"),
            Self::ConsistentHash { header: Some(header) } => {
                write!(f, "consistent-hash of header {header:?}")
            }
        }
    }
}

/// The declared properties of an exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// The exchange type.
    pub kind: Kind,
    /// Whether clients are forbidden to publish to the exchange. The routing table only stores this
    /// flag; the caller enforces it.
    pub internal: bool,
    /// The alternate exchange, which receives messages that match no binding. If it does not exist,
    /// those messages are unroutable. It cannot be the default exchange.
    pub alternate: Option<Box<str>>,
}

impl Declaration {
    /// Creates a declaration that is not internal and has no alternate exchange.
    pub fn new(kind: Kind) -> Self {
        Self { kind, internal: false, alternate: None }
    }

    /// Sets the alternate exchange.
    #[must_use]
    pub fn with_alternate(mut self, name: &str) -> Self {
        self.alternate = Some(name.into());
        self
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        check_alternate(self.alternate.as_deref())?;
        if let Kind::ConsistentHash { header: Some(header) } = &self.kind {
            Error::check_length("hash header name", header, ARGUMENT_NAME_BYTES_MAX)?;
        }
        Ok(())
    }

    /// Fails if a redeclaration of the exchange has different properties.
    pub(crate) fn check_equivalent(&self, name: &str, requested: &Self) -> Result<(), Error> {
        let differs = |field, current, wanted| {
            Err(Error::Inequivalent { name: name.to_owned(), field, current, wanted })
        };
        if self.kind != requested.kind {
            return differs("kind", self.kind.to_string(), requested.kind.to_string());
        }
        if self.internal != requested.internal {
            return differs("internal", self.internal.to_string(), requested.internal.to_string());
        }
        if self.alternate != requested.alternate {
            let named =
                |a: &Option<Box<str>>| a.as_ref().map_or("none".into(), |a| format!("{a:?}"));
            return differs(
                "alternate exchange",
                named(&self.alternate),
                named(&requested.alternate),
            );
        }
        Ok(())
    }
}

pub(crate) fn check_alternate(name: Option<&str>) -> Result<(), Error> {
    if name == Some("") {
        return Err(Error::DefaultExchange);
    }
    let name = name.unwrap_or_default();
    Error::check_length("alternate exchange name", name, NAME_BYTES_MAX)
}

/// An exchange as stored in the routing table.
#[derive(Debug, Clone)]
pub(crate) struct Exchange {
    pub(crate) name: Box<str>,
    pub(crate) declaration: Declaration,
    /// The ID by which other exchanges' bindings refer to this exchange.
    pub(crate) target: u32,
    /// IDs of the bindings that have this exchange as their source.
    pub(crate) outgoing: Vec<u32>,
    /// Internal IDs of the bindings that lead to this exchange and have a condition, such as a
    /// filter.
    pub(crate) gates: BTreeSet<u32>,
    pub(crate) index: Index,
}

/// The lookup structure for the bindings of one exchange, specific to the exchange type.
#[derive(Debug, Clone)]
pub(crate) enum Index {
    Direct(HashMap<Box<str>, Sinks, FixedState>),
    Topic(Trie),
    Fanout(Sinks),
    Headers(HeaderIndex),
    ConsistentHash(Ring, Option<Box<str>>),
    Random(Selector),
    ModulusHash(Selector),
}

/// A binding's match rule, validated against the type of its source exchange.
#[derive(Debug)]
pub(crate) enum MatchRule<'a> {
    Key(&'a str),
    Pattern(Pattern),
    Always,
    Headers(HeaderCondition<'a>),
    Weight(u16),
}

/// Parses a binding key as a consistent-hash weight.
fn parse_weight(key: &str) -> Option<u16> {
    let is_number = key.bytes().all(|byte| byte.is_ascii_digit());
    let weight = key.parse().ok().filter(|_| is_number)?;
    (1..=WEIGHT_MAX).contains(&weight).then_some(weight)
}

impl Index {
    pub(crate) fn new(kind: &Kind, hasher: FixedState) -> Self {
        match kind {
            Kind::Direct => Self::Direct(HashMap::with_hasher(hasher)),
            Kind::Topic => Self::Topic(Trie::new(hasher)),
            Kind::Fanout => Self::Fanout(Sinks::Empty),
            Kind::Random => Self::Random(Selector::default()),
            Kind::ModulusHash => Self::ModulusHash(Selector::default()),
            Kind::Headers => Self::Headers(HeaderIndex::new(hasher)),
            Kind::ConsistentHash { header } => {
                Self::ConsistentHash(Ring::new(hasher), header.clone())
            }
        }
    }

    /// Validates `binding` for this exchange type and returns its match rule.
    pub(crate) fn match_rule<'a>(
        &self,
        binding: &Binding<'a>,
        arguments: &Arguments<'a>,
    ) -> Result<MatchRule<'a>, Error> {
        match self {
            Self::Direct(_) => Ok(MatchRule::Key(binding.key)),
            Self::Topic(_) => {
                Ok(MatchRule::Pattern(Pattern::compile(binding.key, binding.syntax)?))
            }
            Self::Fanout(_) | Self::Random(_) | Self::ModulusHash(_) => Ok(MatchRule::Always),
            Self::Headers(_) => Ok(MatchRule::Headers(arguments.header_condition(binding.source)?)),
            Self::ConsistentHash(..) => {
                let (exchange, key) = (binding.source.to_owned(), binding.key.to_owned());
                let weight = parse_weight(binding.key);
                weight.map(MatchRule::Weight).ok_or(Error::BadWeight { exchange, key })
            }
        }
    }

    /// Adds a binding to the index, and returns its position there. `identity` is a hash of the
    /// binding's destination that is the same on every node.
    pub(crate) fn insert(
        &mut self,
        rule: &MatchRule<'_>,
        sink: Sink,
        identity: u64,
    ) -> IndexLocation {
        match (self, rule) {
            (Self::Direct(keys), MatchRule::Key(key)) => {
                let position = keys.entry((*key).into()).or_default().push(sink);
                IndexLocation { entry_id: 0, position }
            }
            (Self::Topic(trie), MatchRule::Pattern(pattern)) => {
                let (part, position) = trie.insert(pattern, sink);
                IndexLocation { entry_id: part, position }
            }
            (Self::Fanout(sinks), MatchRule::Always) => {
                IndexLocation { entry_id: 0, position: sinks.push(sink) }
            }
            (Self::Headers(index), MatchRule::Headers(condition)) => {
                let (part, position) = index.insert(condition, sink);
                IndexLocation { entry_id: part, position }
            }
            (Self::ConsistentHash(ring, _), MatchRule::Weight(weight)) => {
                ring.insert(sink.target, identity, *weight);
                IndexLocation::default()
            }
            (Self::Random(selector) | Self::ModulusHash(selector), MatchRule::Always) => {
                selector.insert(sink.target, identity);
                IndexLocation::default()
            }
            (index, rule) => unreachable!("{rule:?} does not match the type of index {index:?}"),
        }
    }

    /// Removes a binding from the index. If another binding was moved to fill the gap, returns that
    /// binding's ID.
    pub(crate) fn remove(&mut self, id: u32, record: &StoredBinding) -> Option<u32> {
        let IndexLocation { entry_id: part, position } = record.location;
        match self {
            Self::Direct(keys) => {
                let sinks = keys
                    .get_mut(&*record.key)
                    .expect("the key of an existing binding is in the index");
                let moved = sinks.remove(position, id);
                if sinks.is_empty() {
                    keys.remove(&*record.key);
                }
                moved
            }
            Self::Random(selector) | Self::ModulusHash(selector) => {
                selector.remove(record.target);
                None
            }
            Self::Topic(trie) => trie.remove(part, position, id),
            Self::Fanout(sinks) => sinks.remove(position, id),
            Self::Headers(index) => index.remove(part, position, id),
            Self::ConsistentHash(ring, _) => {
                let weight = parse_weight(&record.key);
                ring.remove(record.target, weight.expect("the weight was validated on bind"));
                None
            }
        }
    }

    /// Calls `found` with the destination ID of each binding that matches the message.
    pub(crate) fn route<H: Headers + ?Sized>(
        &self,
        keys: &[&str],
        headers: &H,
        scratch: &mut Scratch,
        mut found: impl FnMut(u32),
    ) {
        let mut all = |sinks: &[Sink]| sinks.iter().for_each(|sink| found(sink.target));
        match self {
            Self::Direct(bound) => {
                keys.iter().filter_map(|key| bound.get(*key)).for_each(|s| all(s.as_slice()));
            }
            Self::Topic(trie) => {
                keys.iter().for_each(|key| trie.route(key, &mut scratch.trie, &mut all));
            }
            Self::Fanout(sinks) => all(sinks.as_slice()),
            Self::Headers(index) => index.route(headers, &mut scratch.headers, all),
            Self::Random(selector) => {
                // Derive a new random number, so that two random exchanges on a message's path
                // choose independently.
                scratch.random_seed = xxh64(&scratch.random_seed.to_le_bytes(), 0);
                selector.route(scratch.random_seed).into_iter().for_each(found);
            }
            Self::ModulusHash(selector) => {
                keys.iter()
                    .filter_map(|key| selector.route(xxh64(key.as_bytes(), 0)))
                    .for_each(found);
            }
            Self::ConsistentHash(ring, None) => {
                keys.iter().filter_map(|key| ring.route(key.as_bytes())).for_each(found);
            }
            Self::ConsistentHash(ring, Some(header)) => {
                let value = &mut scratch.value;
                value.clear();
                let mut is_present = false;
                headers.for_each_header(&mut |name, bytes| {
                    if *name == **header && !is_present {
                        is_present = true;
                        value.extend_from_slice(bytes);
                    }
                });
                ring.route(value).into_iter().for_each(found);
            }
        }
    }
}

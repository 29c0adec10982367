//! The index of a headers exchange: its bindings, keyed by the headers they require.
//!
//! Each name-value pair (or bare name) that a binding requires is interned and gets an ID. An `any`
//! binding is listed under each of its pairs. An `all` binding is listed under one pair, the least
//! used at insertion, and is then checked against the IDs of all pairs in the message. The cost of
//! routing therefore depends on the message's headers and on the bindings that share a pair with
//! it, not on the total number of bindings.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::arguments::{Argument, HeaderCondition, MatchMode};
use crate::sinks::{Sink, Sinks};
use crate::slab::Slab;

/// The headers of a message, as read by a headers exchange.
///
/// Values are compared byte for byte with binding arguments; a protocol with typed values must
/// prefix both with a type tag. If a name occurs more than once, each of its values can match.
pub trait Headers {
    /// Calls `visit` with the name and the value of every header.
    fn for_each_header(&self, visit: &mut dyn FnMut(&str, &[u8]));
}

impl<N: AsRef<str>, V: AsRef<[u8]>> Headers for [(N, V)] {
    fn for_each_header(&self, visit: &mut dyn FnMut(&str, &[u8])) {
        for (name, value) in self {
            visit(name.as_ref(), value.as_ref());
        }
    }
}

impl<N: AsRef<str>, V: AsRef<[u8]>, const COUNT: usize> Headers for [(N, V); COUNT] {
    fn for_each_header(&self, visit: &mut dyn FnMut(&str, &[u8])) {
        self[..].for_each_header(visit);
    }
}

/// An empty set of headers.
impl Headers for () {
    fn for_each_header(&self, _visit: &mut dyn FnMut(&str, &[u8])) {}
}

#[derive(Debug, Clone)]
struct Pair {
    name: Box<str>,
    value: Option<Box<[u8]>>,
    /// Number of bindings that list this header name and value.
    ref_count: u32,
    /// The destinations of the `x-match: all` bindings to check when a message has this header name
    /// and value.
    all: Sinks,
    /// The destinations of the `x-match: any` bindings that list this header name and value.
    any: Sinks,
}

impl Pair {
    fn is(&self, (name, value): Argument<'_>) -> bool {
        *self.name == *name && self.value.as_deref() == value
    }
}

#[derive(Debug, Clone)]
struct Matcher {
    match_mode: MatchMode,
    /// `(header ID, position)` for each header that the binding tests, sorted by ID. `position` is
    /// the binding's index in that header's list; an `x-match: all` binding has one only for
    /// `anchor_pair`.
    pairs: Box<[(u32, u32)]>,
    /// An `x-match: all` binding is indexed under just one of its required headers; this is that
    /// header's ID. `None` for `any` bindings and for bindings without headers.
    anchor_pair: Option<u32>,
}

/// A reusable buffer for the IDs of the indexed headers that a message has.
#[derive(Debug, Clone, Default)]
pub(crate) struct HeaderScratch {
    pairs: Vec<u32>,
}

#[derive(Debug, Clone)]
pub(crate) struct HeaderIndex {
    pairs: Slab<Pair>,
    ids: HashTable<u32>,
    matchers: Slab<Matcher>,
    /// The destinations of the `x-match: all` bindings that require no header, and so match every
    /// message.
    always: Sinks,
    hasher: FixedState,
}

impl HeaderIndex {
    pub(crate) fn new(hasher: FixedState) -> Self {
        let (pairs, matchers) = (Slab::new(), Slab::new());
        Self { pairs, ids: HashTable::new(), matchers, always: Sinks::Empty, hasher }
    }

    /// Adds a binding. Returns its ID in this index and, if it matches every message, its position
    /// in the list `always`. Both are needed to remove it.
    pub(crate) fn insert(&mut self, condition: &HeaderCondition<'_>, sink: Sink) -> (u32, u32) {
        let mut pairs: Vec<u32> = condition.pairs.iter().map(|pair| self.acquire(*pair)).collect();
        pairs.sort_unstable();
        let rarest = pairs.iter().copied().min_by_key(|pair| self.pairs.get(*pair).ref_count);
        let anchor_pair = rarest.filter(|_| condition.match_mode == MatchMode::All);
        let mut matcher = Matcher {
            match_mode: condition.match_mode,
            pairs: pairs.into_iter().map(|pair| (pair, 0)).collect(),
            anchor_pair,
        };
        let mut position = 0;
        let owner = self.matchers.insert(matcher.clone());
        let matcher_sink = Sink { target: sink.target, owner };
        match matcher.match_mode {
            MatchMode::All if matcher.pairs.is_empty() => position = self.always.push(sink),
            MatchMode::All => {
                for (pair, at) in &mut matcher.pairs {
                    if Some(*pair) == anchor_pair {
                        *at = self.pairs.get_mut(*pair).all.push(matcher_sink);
                    }
                }
            }
            MatchMode::Any => {
                for (pair, at) in &mut matcher.pairs {
                    *at = self.pairs.get_mut(*pair).any.push(matcher_sink);
                }
            }
        }
        *self.matchers.get_mut(owner) = matcher;
        (owner, position)
    }

    /// Removes the binding with the ID that `insert` returned. If that moves another binding to
    /// `position` in the list of match-everything bindings (`always`), returns the moved binding's
    /// ID.
    pub(crate) fn remove(&mut self, matcher_id: u32, position: u32, owner: u32) -> Option<u32> {
        let matcher = self.matchers.remove(matcher_id);
        let mut moved = None;
        if matcher.match_mode == MatchMode::All && matcher.pairs.is_empty() {
            moved = self.always.remove(position, owner);
        }
        for (pair, at) in &matcher.pairs {
            let sinks = match matcher.match_mode {
                MatchMode::All if matcher.anchor_pair != Some(*pair) => None,
                MatchMode::All => Some(&mut self.pairs.get_mut(*pair).all),
                MatchMode::Any => Some(&mut self.pairs.get_mut(*pair).any),
            };
            if let Some(other) = sinks.and_then(|sinks| sinks.remove(*at, matcher_id)) {
                let pairs = &mut self.matchers.get_mut(other).pairs;
                let index = pairs.binary_search_by_key(pair, |(pair, _)| *pair);
                pairs[index.expect("a binding listed under a pair requires that pair")].1 = *at;
            }
            self.release(*pair);
        }
        moved
    }

    /// Calls `found` with the destinations of every binding that matches `headers`.
    pub(crate) fn route<H: Headers + ?Sized>(
        &self,
        headers: &H,
        scratch: &mut HeaderScratch,
        mut found: impl FnMut(&[Sink]),
    ) {
        if !self.always.is_empty() {
            found(self.always.as_slice());
        }
        if self.pairs.len() == 0 {
            return;
        }
        let HeaderScratch { pairs } = scratch;
        pairs.clear();
        headers.for_each_header(&mut |name, value| {
            pairs.extend(self.find((name, Some(value))));
            pairs.extend(self.find((name, None)));
        });
        pairs.sort_unstable();
        pairs.dedup();
        for pair in pairs.iter() {
            let pair = self.pairs.get(*pair);
            if !pair.any.is_empty() {
                found(pair.any.as_slice());
            }
            for sink in pair.all.as_slice() {
                let required = &self.matchers.get(sink.owner).pairs;
                if required.iter().all(|(pair, _)| pairs.binary_search(pair).is_ok()) {
                    found(std::slice::from_ref(sink));
                }
            }
        }
    }

    fn find(&self, pair: Argument<'_>) -> Option<u32> {
        let hash = self.hasher.hash_one(pair);
        self.ids.find(hash, |id| self.pairs.get(*id).is(pair)).copied()
    }

    /// Returns the ID of a header name and value, assigning one if needed, and increments its
    /// reference count.
    fn acquire(&mut self, pair: Argument<'_>) -> u32 {
        if let Some(id) = self.find(pair) {
            self.pairs.get_mut(id).ref_count += 1;
            return id;
        }
        let (name, value) = (pair.0.into(), pair.1.map(Into::into));
        let new = Pair { name, value, ref_count: 1, all: Sinks::Empty, any: Sinks::Empty };
        let id = self.pairs.insert(new);
        let rehash = |id: &u32| {
            let pair = self.pairs.get(*id);
            self.hasher.hash_one((&*pair.name, pair.value.as_deref()))
        };
        self.ids.insert_unique(self.hasher.hash_one(pair), id, rehash);
        id
    }

    fn release(&mut self, id: u32) {
        let pair = self.pairs.get_mut(id);
        pair.ref_count -= 1;
        if pair.ref_count > 0 {
            return;
        }
        assert!(pair.all.is_empty() && pair.any.is_empty(), "an unused pair must have no bindings");
        let hash = self.hasher.hash_one((&*pair.name, pair.value.as_deref()));
        let entry = self.ids.find_entry(hash, |other| *other == id);
        entry.expect("every pair is in the id table").remove();
        self.pairs.remove(id);
    }

    /// Returns the sizes of the internal collections, for tests: headers, header IDs and bindings.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.pairs.len(), self.ids.len(), self.matchers.len())
    }
}

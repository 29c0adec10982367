//! A trie of all patterns of one topic exchange, with one node per pattern word.
//!
//! A key is matched against all patterns at once, word by word, like an NFA whose states are the
//! trie nodes. Each node is visited at most once per word, so matching is never exponential: the
//! worst case is the number of key words times the number of nodes reached.

use std::num::NonZeroU32;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::pattern::{Pattern, Token, words};
use crate::sinks::{Sink, Sinks};
use crate::slab::Slab;
use crate::visited::VisitedSet;
use crate::words::WordInterner;

const ROOT: u32 = 0;

/// The label of the edge from a node's parent.
#[derive(Debug, Clone, Copy)]
enum Edge {
    Root,
    Word(u32),
    One,
    Any,
}

#[derive(Debug, Clone)]
struct Node {
    parent: u32,
    edge: Edge,
    /// Number of children that are reached by a literal word rather than a wildcard.
    branches: u32,
    /// A Bloom filter of the words (and `*`) for which this node has a child. Bits of removed words
    /// may stay set until no child for a literal word remains.
    edge_mask: u64,
    /// The child node for the `*` wildcard. Its ID is never 0, which is the root's ID.
    one: Option<NonZeroU32>,
    /// The child for `#`.
    any: Option<NonZeroU32>,
    /// The bindings whose pattern ends here.
    sinks: Sinks,
}

impl Node {
    fn new(parent: u32, edge: Edge) -> Self {
        Self { parent, edge, branches: 0, edge_mask: 0, one: None, any: None, sinks: Sinks::Empty }
    }

    fn is_unused(&self) -> bool {
        self.sinks.is_empty() && self.branches == 0 && self.one.is_none() && self.any.is_none()
    }
}

/// The bit of a trie node's `edge_mask` that indicates an outgoing `*` edge.
const STAR_BIT: u64 = 1 << 63;

/// Returns a bitmask for `word`. A trie node can have a child that matches the word only if its
/// `edge_mask` shares a bit with it, which avoids most hash lookups.
fn word_mask(word: Option<u32>) -> u64 {
    STAR_BIT | word.map_or(0, |word| 1 << (word % 63))
}

/// Scratch buffers for matching a routing key against topic patterns, reused between messages.
#[derive(Debug, Clone, Default)]
pub(crate) struct TrieScratch {
    words: Vec<Option<u32>>,
    /// The trie nodes that match the routing key up to the current word. `#` nodes are kept in
    /// `sticky` instead.
    active: Vec<u32>,
    next: Vec<u32>,
    /// The `#` wildcard nodes reached so far, each with its `edge_mask`. They are tested against
    /// every remaining word of the routing key, because `#` matches any number of words.
    sticky: Vec<(u32, u64)>,
    is_sticky: VisitedSet,
}

/// The patterns of a topic exchange with their bindings.
#[derive(Debug, Clone)]
pub(crate) struct Trie {
    nodes: Slab<Node>,
    words: WordInterner,
    branches: HashMap<(u32, u32), u32, FixedState>,
}

impl Trie {
    pub(crate) fn new(hasher: FixedState) -> Self {
        let mut nodes = Slab::new();
        let root = nodes.insert(Node::new(ROOT, Edge::Root));
        assert_eq!(root, ROOT, "the first node must be the root");
        let branches = HashMap::with_hasher(hasher);
        Self { nodes, words: WordInterner::new(hasher), branches }
    }

    /// Adds a binding's destination under `pattern`. Returns the ID of the trie node where the
    /// pattern ends, and the index in that node's list of destinations.
    pub(crate) fn insert(&mut self, pattern: &Pattern, sink: Sink) -> (u32, u32) {
        let mut at = ROOT;
        for token in pattern.tokens() {
            at = match token {
                Token::Word(word) => self.branch(at, word),
                Token::One => {
                    let child = self.nodes.get(at).one;
                    child.map_or_else(|| self.add_child(at, Edge::One), NonZeroU32::get)
                }
                Token::Any => {
                    let child = self.nodes.get(at).any;
                    child.map_or_else(|| self.add_child(at, Edge::Any), NonZeroU32::get)
                }
            };
        }
        (at, self.nodes.get_mut(at).sinks.push(sink))
    }

    fn branch(&mut self, at: u32, word: &str) -> u32 {
        if let Some(id) = self.words.find(word)
            && let Some(child) = self.branches.get(&(at, id))
        {
            return *child;
        }
        let id = self.words.acquire(word);
        self.add_child(at, Edge::Word(id))
    }

    fn add_child(&mut self, parent: u32, edge: Edge) -> u32 {
        let child = self.nodes.insert(Node::new(parent, edge));
        let link = NonZeroU32::new(child);
        assert!(link.is_some(), "a child must not have the root's id");
        let node = self.nodes.get_mut(parent);
        match edge {
            Edge::Root => {}
            Edge::Word(word) => {
                node.branches += 1;
                node.edge_mask |= word_mask(Some(word)) & !STAR_BIT;
                self.branches.insert((parent, word), child);
            }
            Edge::One => {
                node.one = link;
                node.edge_mask |= STAR_BIT;
            }
            Edge::Any => node.any = link,
        }
        child
    }

    /// Removes the destination of binding `owner`, at index `position` in trie node `at`. If
    /// another binding's destination is moved to fill the gap, returns that binding's id.
    pub(crate) fn remove(&mut self, at: u32, position: u32, owner: u32) -> Option<u32> {
        let moved = self.nodes.get_mut(at).sinks.remove(position, owner);
        self.prune(at);
        moved
    }

    /// Removes trie node `at` if it has no children and no bindings, then does the same for its
    /// ancestors.
    fn prune(&mut self, mut at: u32) {
        while at != ROOT && self.nodes.get(at).is_unused() {
            let Node { parent, edge, .. } = self.nodes.remove(at);
            let node = self.nodes.get_mut(parent);
            match edge {
                Edge::Root => {}
                Edge::Word(word) => {
                    node.branches -= 1;
                    if node.branches == 0 {
                        node.edge_mask &= STAR_BIT;
                    }
                    let removed = self.branches.remove(&(parent, word));
                    assert_eq!(removed, Some(at), "the parent's edge must point to this child");
                    self.words.release(word);
                }
                Edge::One => {
                    node.one = None;
                    node.edge_mask &= !STAR_BIT;
                }
                Edge::Any => node.any = None,
            }
            at = parent;
        }
    }

    /// Calls `found` with the destinations of each pattern that matches `key`.
    pub(crate) fn route(
        &self,
        key: &str,
        scratch: &mut TrieScratch,
        mut found: impl FnMut(&[Sink]),
    ) {
        let TrieScratch { words: word_ids, active, next, sticky, is_sticky } = scratch;
        word_ids.clear();
        word_ids.extend(words(key).map(|word| self.words.find(word)));
        is_sticky.clear(self.nodes.bound());
        sticky.clear();
        active.clear();
        active.push(ROOT);
        self.activate_hash_nodes(ROOT, sticky, is_sticky);
        for word in word_ids.iter() {
            next.clear();
            for node in active.iter() {
                self.step(*node, *word, next);
            }
            let bits = word_mask(*word);
            for (node, _) in sticky.iter().filter(|(_, edge_mask)| edge_mask & bits != 0) {
                self.step(*node, *word, next);
            }
            for node in next.iter() {
                self.activate_hash_nodes(*node, sticky, is_sticky);
            }
            std::mem::swap(active, next);
            if active.is_empty() && sticky.is_empty() {
                return;
            }
        }
        for node in active.iter().chain(sticky.iter().map(|(node, _)| node)) {
            let sinks = &self.nodes.get(*node).sinks;
            if !sinks.is_empty() {
                found(sinks.as_slice());
            }
        }
    }

    /// Appends to `next` the children of trie node `at` that match `word`, literally or by `*`. No
    /// child is added twice, because each has only one parent.
    fn step(&self, at: u32, word: Option<u32>, next: &mut Vec<u32>) {
        let node = self.nodes.get(at);
        if let Some(word) = word
            && node.edge_mask & word_mask(Some(word)) & !STAR_BIT != 0
            && let Some(child) = self.branches.get(&(at, word))
        {
            next.push(*child);
        }
        next.extend(node.one.map(NonZeroU32::get));
    }

    /// Adds to `sticky` the `#` wildcard nodes that directly follow trie node `at`. They are
    /// reached immediately, because `#` can match zero words.
    fn activate_hash_nodes(
        &self,
        mut at: u32,
        sticky: &mut Vec<(u32, u64)>,
        is_sticky: &mut VisitedSet,
    ) {
        while let Some(any) = self.nodes.get(at).any {
            at = any.get();
            if !is_sticky.mark(at) {
                return;
            }
            sticky.push((at, self.nodes.get(at).edge_mask));
        }
    }

    /// Returns the numbers of nodes (excluding the root), interned words and word edges.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.nodes.len() - 1, self.words.len(), self.branches.len())
    }
}

//! A trie of all patterns of one topic exchange, with one node per pattern word.
//!
//! A key is matched against all patterns at once, word by word, like an NFA whose states are the
//! trie nodes. Each node is visited at most once per word, so matching is never exponential: the
//! worst case is the number of key words times the number of nodes reached.

use std::num::NonZeroU32;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::marks::Marks;
use crate::pattern::{Pattern, Token, words};
use crate::sinks::{Sink, Sinks};
use crate::slab::Slab;
use crate::words::Words;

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
    /// Number of outgoing edges labeled with a literal word.
    branches: u32,
    /// Bloom-style bitmask of the outgoing word edges and the `*` edge. Bits of removed words may
    /// stay set until the last word edge is removed.
    leads: u64,
    /// The child for `*`. It is nonzero because ID 0 is the root, which is never a child.
    one: Option<NonZeroU32>,
    /// The child for `#`.
    any: Option<NonZeroU32>,
    /// The bindings whose pattern ends here.
    sinks: Sinks,
}

impl Node {
    fn new(parent: u32, edge: Edge) -> Self {
        Self { parent, edge, branches: 0, leads: 0, one: None, any: None, sinks: Sinks::Empty }
    }

    fn is_bare(&self) -> bool {
        self.sinks.is_empty() && self.branches == 0 && self.one.is_none() && self.any.is_none()
    }
}

/// The bit of a node's edge mask that indicates an outgoing `*` edge.
const ONE: u64 = 1 << 63;

/// Returns the edge mask bits for a key word: a node can match the word only if it has one of them.
/// This rules out most nodes without a hash lookup.
fn bits(word: Option<u32>) -> u64 {
    ONE | word.map_or(0, |word| 1 << (word % 63))
}

/// Scratch buffers for matching a key, reused between messages.
#[derive(Debug, Clone, Default)]
pub(crate) struct Walk {
    words: Vec<Option<u32>>,
    /// The nodes reached at the current word, except `#` nodes.
    active: Vec<u32>,
    next: Vec<u32>,
    /// The `#` nodes reached so far, each with its edge mask. They stay active for the rest of the
    /// key, because `#` matches any word.
    lasting: Vec<(u32, u64)>,
    is_lasting: Marks,
}

/// The patterns of a topic exchange with their bindings.
#[derive(Debug, Clone)]
pub(crate) struct Trie {
    nodes: Slab<Node>,
    words: Words,
    branches: HashMap<(u32, u32), u32, FixedState>,
}

impl Trie {
    pub(crate) fn new(hasher: FixedState) -> Self {
        let mut nodes = Slab::new();
        let root = nodes.insert(Node::new(ROOT, Edge::Root));
        assert_eq!(root, ROOT, "the first node must be the root");
        let branches = HashMap::with_hasher(hasher);
        Self { nodes, words: Words::new(hasher), branches }
    }

    /// Adds a sink for `pattern`. Returns the pattern's node ID and the sink's position in that
    /// node.
    pub(crate) fn insert(&mut self, pattern: &Pattern, sink: Sink) -> (u32, u32) {
        let mut at = ROOT;
        for token in pattern.tokens() {
            at = match token {
                Token::Word(word) => self.branch(at, word),
                Token::One => {
                    let child = self.nodes.get(at).one;
                    child.map_or_else(|| self.grow(at, Edge::One), NonZeroU32::get)
                }
                Token::Any => {
                    let child = self.nodes.get(at).any;
                    child.map_or_else(|| self.grow(at, Edge::Any), NonZeroU32::get)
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
        let id = self.words.take(word);
        self.grow(at, Edge::Word(id))
    }

    fn grow(&mut self, parent: u32, edge: Edge) -> u32 {
        let child = self.nodes.insert(Node::new(parent, edge));
        let link = NonZeroU32::new(child);
        assert!(link.is_some(), "a child must not have the root's ID");
        let node = self.nodes.get_mut(parent);
        match edge {
            Edge::Root => {}
            Edge::Word(word) => {
                node.branches += 1;
                node.leads |= bits(Some(word)) & !ONE;
                self.branches.insert((parent, word), child);
            }
            Edge::One => {
                node.one = link;
                node.leads |= ONE;
            }
            Edge::Any => node.any = link,
        }
        child
    }

    /// Removes the sink of `owner` at `position` of node `at`. Returns the owner of the sink that
    /// was moved into that position, if any.
    pub(crate) fn remove(&mut self, at: u32, position: u32, owner: u32) -> Option<u32> {
        let moved = self.nodes.get_mut(at).sinks.remove(position, owner);
        self.prune(at);
        moved
    }

    /// Removes node `at` if it has no children and no sinks, then does the same for its ancestors.
    fn prune(&mut self, mut at: u32) {
        while at != ROOT && self.nodes.get(at).is_bare() {
            let Node { parent, edge, .. } = self.nodes.remove(at);
            let node = self.nodes.get_mut(parent);
            match edge {
                Edge::Root => {}
                Edge::Word(word) => {
                    node.branches -= 1;
                    if node.branches == 0 {
                        node.leads &= ONE;
                    }
                    let gone = self.branches.remove(&(parent, word));
                    assert_eq!(gone, Some(at), "the parent's edge must point to this child");
                    self.words.give_back(word);
                }
                Edge::One => {
                    node.one = None;
                    node.leads &= !ONE;
                }
                Edge::Any => node.any = None,
            }
            at = parent;
        }
    }

    /// Calls `found` with the sinks of each pattern that matches `key`.
    pub(crate) fn route(&self, key: &str, walk: &mut Walk, mut found: impl FnMut(&[Sink])) {
        let Walk { words: numbers, active, next, lasting, is_lasting } = walk;
        numbers.clear();
        numbers.extend(words(key).map(|word| self.words.find(word)));
        is_lasting.clear(self.nodes.bound());
        lasting.clear();
        active.clear();
        active.push(ROOT);
        self.open(ROOT, lasting, is_lasting);
        for word in numbers.iter() {
            next.clear();
            for node in active.iter() {
                self.step(*node, *word, next);
            }
            let bits = bits(*word);
            for (node, _) in lasting.iter().filter(|(_, leads)| leads & bits != 0) {
                self.step(*node, *word, next);
            }
            for node in next.iter() {
                self.open(*node, lasting, is_lasting);
            }
            std::mem::swap(active, next);
            if active.is_empty() && lasting.is_empty() {
                return;
            }
        }
        for node in active.iter().chain(lasting.iter().map(|(node, _)| node)) {
            let sinks = &self.nodes.get(*node).sinks;
            if !sinks.is_empty() {
                found(sinks.as_slice());
            }
        }
    }

    /// Adds the children of node `at` that match `word` to `next`. They need no deduplication: a
    /// node other than `#` has one incoming edge and is reached at most once per word.
    fn step(&self, at: u32, word: Option<u32>, next: &mut Vec<u32>) {
        let node = self.nodes.get(at);
        if let Some(word) = word
            && node.leads & bits(Some(word)) & !ONE != 0
            && let Some(child) = self.branches.get(&(at, word))
        {
            next.push(*child);
        }
        next.extend(node.one.map(NonZeroU32::get));
    }

    /// Activates the chain of `#` nodes below node `at`, which are reachable without consuming a
    /// word.
    fn open(&self, mut at: u32, lasting: &mut Vec<(u32, u64)>, is_lasting: &mut Marks) {
        while let Some(any) = self.nodes.get(at).any {
            at = any.get();
            if !is_lasting.mark(at) {
                return;
            }
            lasting.push((at, self.nodes.get(at).leads));
        }
    }

    /// Returns the numbers of nodes (excluding the root), interned words and word edges.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.nodes.len() - 1, self.words.len(), self.branches.len())
    }
}

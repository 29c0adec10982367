//! A linearizability checker for any sequential model: the Wing and Gong search with Lowe's
//! memoization. It looks for an order of the operations that explains every response.
//!
//! An operation takes effect at one instant between its invocation and its return. An operation
//! with an unknown outcome takes effect at any instant after its invocation, or never.

pub mod log;
pub mod register;

use std::collections::HashSet;
use std::hash::Hash;
use std::rc::Rc;

use super::Ms;

/// The sequential specification of an object.
pub trait Model {
    /// The object's state between two operations.
    type State: Clone + Eq + Hash;
    /// An operation with its response, if it had one.
    type Op;

    /// Returns the initial state.
    fn initial(&self) -> Self::State;

    /// Returns the state after the operation, or `None` if its response is impossible in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// Whether the operation never changes the state. The search can place such an operation as
    /// early as its response allows, without trying other orders.
    fn is_read_only(&self, _op: &Self::Op) -> bool {
        false
    }
}

/// An operation with its invocation and return times.
#[derive(Debug, Clone)]
pub struct Entry<O> {
    /// The operation and its response.
    pub op: O,
    /// Invocation time.
    pub invoked: Ms,
    /// Time by which the operation had taken effect; `None` if it may take effect at any later
    /// time, or never.
    pub returned: Option<Ms>,
}

/// The result of the linearizability search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict<S> {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    NotLinearizable(DeadEnd<S>),
    /// The search exceeded its state limit.
    Undecided,
}

/// The furthest point that the search reached: a valid sequence of operations that cannot be
/// extended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadEnd<S> {
    /// The model state after the longest valid sequence of operations.
    pub state: S,
    /// Indexes of the operations that could have come next in time, but whose responses contradict
    /// `state`.
    pub next: Vec<usize>,
}

/// Searches for a linearization of the operations. Times have millisecond resolution, so operations
/// that overlap in one millisecond count as concurrent. Gives up after `limit` distinct search
/// states.
pub fn check<M: Model>(model: &M, entries: &[Entry<M::Op>], limit: usize) -> Verdict<M::State> {
    let mut by_time: Vec<usize> = (0..entries.len()).collect();
    by_time.sort_by_key(|index| entries[*index].invoked);
    let search = Search { model, entries, by_time };
    let done = vec![0; entries.len().div_ceil(64)];
    let first = Rc::new(Node { state: model.initial(), done, certain: 0 });
    let (mut seen, mut stack) = (HashSet::from([Rc::clone(&first)]), vec![Rc::clone(&first)]);
    let mut best = first;
    while let Some(node) = stack.pop() {
        let candidates = search.candidates(&node);
        if candidates.iter().all(|index| entries[*index].returned.is_none()) {
            return Verdict::Linearizable;
        }
        if node.certain > best.certain {
            best = Rc::clone(&node);
        }
        // Push in reverse, so that the first candidate is popped first.
        for next in search.successors(&node, &candidates).into_iter().rev() {
            let next = Rc::new(next);
            if seen.insert(Rc::clone(&next)) {
                stack.push(next);
            }
        }
        if seen.len() > limit {
            return Verdict::Undecided;
        }
    }
    Verdict::NotLinearizable(DeadEnd { next: search.candidates(&best), state: best.state.clone() })
}

/// A prefix of an order: the applied operations and the resulting state.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Node<S> {
    state: S,
    /// A bitset of the operations that have been applied.
    done: Vec<u64>,
    /// Number of operations in `done` that got a response, and so certainly took effect.
    certain: usize,
}

impl<S: Clone> Node<S> {
    fn has(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    fn with(&self, index: usize, certain: bool, state: S) -> Self {
        let mut done = self.done.clone();
        done[index / 64] |= 1 << (index % 64);
        Self { state, done, certain: self.certain + usize::from(certain) }
    }
}

struct Search<'a, M: Model> {
    model: &'a M,
    entries: &'a [Entry<M::Op>],
    /// Indexes of the operations, sorted by invocation time.
    by_time: Vec<usize>,
}

impl<M: Model> Search<'_, M> {
    /// Returns the operations that may come next in the order: an operation qualifies unless
    /// another remaining one returned before it was invoked. Sorted by return time; those without a
    /// response come last.
    fn candidates(&self, node: &Node<M::State>) -> Vec<usize> {
        let (mut found, mut bound) = (Vec::new(), Ms::MAX);
        for index in &self.by_time {
            let entry = &self.entries[*index];
            if entry.invoked > bound {
                break;
            }
            if !node.has(*index) {
                bound = bound.min(entry.returned.unwrap_or(Ms::MAX));
                found.push(*index);
            }
        }
        found.retain(|index| self.entries[*index].invoked <= bound);
        found.sort_by_key(|index| self.entries[*index].returned.unwrap_or(Ms::MAX));
        found
    }

    fn successors(&self, node: &Node<M::State>, candidates: &[usize]) -> Vec<Node<M::State>> {
        let mut found = Vec::new();
        for index in candidates {
            let entry = &self.entries[*index];
            let Some(state) = self.model.step(&node.state, &entry.op) else { continue };
            let (same, certain) = (state == node.state, entry.returned.is_some());
            if same && !certain {
                // Skip an operation that has no response and would not change the state: it may
                // never have run.
                continue;
            }
            let next = node.with(*index, certain, state);
            if same && self.model.is_read_only(&entry.op) {
                return vec![next];
            }
            found.push(next);
        }
        found
    }
}

#[cfg(test)]
mod tests;

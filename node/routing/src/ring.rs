//! The hash ring of a consistent-hash exchange. Each destination has points on the ring, and a key
//! belongs to the first point at or after its hash. Adding a destination moves only the keys that
//! its own points take over.

use std::collections::BTreeSet;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::hash::xxh64;

/// Ring points per unit of weight. More points distribute keys more evenly but use more memory:
/// with `n` points, a destination's share deviates by about `1 / sqrt(n)`.
pub(crate) const POINTS_PER_WEIGHT: u64 = 16;

#[derive(Debug, Clone)]
struct Member {
    /// Stable hash of the destination, from which its points are computed. It is the same on every
    /// node and in every release.
    identity: u64,
    /// The weights of all bindings to this destination. The largest one applies.
    weights: Vec<u16>,
}

impl Member {
    fn points(&self) -> u64 {
        u64::from(self.weights.iter().copied().max().unwrap_or(0)) * POINTS_PER_WEIGHT
    }

    fn point(&self, index: u64) -> u64 {
        xxh64(&self.identity.to_le_bytes(), index)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Ring {
    /// Each point's hash and target ID. If two destinations have the same point (a chance of 1 in
    /// 2^64), the lower ID wins.
    points: BTreeSet<(u64, u32)>,
    members: HashMap<u32, Member, FixedState>,
}

impl Ring {
    pub(crate) fn new(hasher: FixedState) -> Self {
        Self { points: BTreeSet::new(), members: HashMap::with_hasher(hasher) }
    }

    /// Adds a binding to `target` with the given weight.
    pub(crate) fn insert(&mut self, target: u32, identity: u64, weight: u16) {
        let member = self.members.entry(target);
        let member = member.or_insert_with(|| Member { identity, weights: Vec::new() });
        assert_eq!(member.identity, identity, "the identity of a destination must not change");
        let before = member.points();
        member.weights.push(weight);
        for index in before..member.points() {
            self.points.insert((member.point(index), target));
        }
    }

    /// Removes a binding to `target` with the given weight.
    pub(crate) fn remove(&mut self, target: u32, weight: u16) {
        let member = self.members.get_mut(&target).expect("the target was inserted before");
        let before = member.points();
        let at = member.weights.iter().position(|other| *other == weight);
        member.weights.swap_remove(at.expect("the target was inserted with this weight"));
        for index in member.points()..before {
            self.points.remove(&(member.point(index), target));
        }
        if member.weights.is_empty() {
            self.members.remove(&target);
        }
    }

    /// Returns the ID of the destination that `value` hashes to. `value` is a routing key or a
    /// header value.
    pub(crate) fn route(&self, value: &[u8]) -> Option<u32> {
        let hash = xxh64(value, 0);
        let next = self.points.range((hash, 0)..).next();
        next.or_else(|| self.points.first()).map(|(_, target)| *target)
    }

    /// Returns the number of points on the hash ring and the number of destinations.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.points.len(), self.members.len())
    }
}

/// Returns the stable hash that determines a queue's positions on a consistent-hash ring.
pub(crate) fn queue_identity(queue: u64) -> u64 {
    let mut bytes = [b'q'; 9];
    bytes[1..].copy_from_slice(&queue.to_le_bytes());
    xxh64(&bytes, 0)
}

/// Returns the stable hash that places a binding on a consistent-hash ring, for a binding to
/// `exchange` that has a condition. `gate` is the binding's id.
pub(crate) fn gate_identity(gate: u64, exchange: &str) -> u64 {
    let mut bytes = vec![b'g'];
    bytes.extend_from_slice(&gate.to_le_bytes());
    bytes.extend_from_slice(exchange.as_bytes());
    xxh64(&bytes, 0)
}

/// Returns the stable hash that determines an exchange's positions on a consistent-hash ring.
pub(crate) fn exchange_identity(name: &str) -> u64 {
    let mut bytes = vec![b'e'];
    bytes.extend_from_slice(name.as_bytes());
    xxh64(&bytes, 0)
}

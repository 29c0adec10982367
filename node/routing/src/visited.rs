//! A set of small integer IDs that is cleared in constant time. It tracks the targets or trie nodes
//! visited while one message is routed.

/// A set of IDs, stored as an array indexed by ID.
#[derive(Debug, Clone, Default)]
pub(crate) struct VisitedSet {
    /// For each ID, the value of `round` when it was last added. An ID is in the set if that is the
    /// current value; clearing increments `round`.
    rounds: Vec<u32>,
    round: u32,
}

impl VisitedSet {
    /// Clears the set and grows it to hold IDs below `bound`.
    pub(crate) fn clear(&mut self, bound: usize) {
        self.round = self.round.wrapping_add(1);
        if self.round == 0 {
            // The counter of clears has wrapped around. Erase old entries, which could otherwise
            // appear to be in the set.
            self.rounds.fill(0);
            self.round = 1;
        }
        if self.rounds.len() < bound {
            self.rounds.resize(bound, 0);
        }
    }

    /// Whether the ID is in the set.
    pub(crate) fn is_marked(&self, id: u32) -> bool {
        self.rounds[id as usize] == self.round
    }

    /// Adds an ID to the set. Returns false if it was already present.
    pub(crate) fn mark(&mut self, id: u32) -> bool {
        let round = &mut self.rounds[id as usize];
        let is_new = *round != self.round;
        *round = self.round;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clear_empties_the_set_even_when_the_round_counter_wraps() {
        let mut visited = VisitedSet::default();
        visited.clear(2);
        assert!(visited.mark(1));
        assert!(!visited.mark(1));
        visited.clear(2);
        assert!(visited.mark(1));
        visited.round = u32::MAX;
        visited.rounds[0] = 1;
        visited.clear(3);
        assert!(visited.mark(0), "an entry from 2^32 rounds ago must be cleared");
        assert!(visited.mark(2));
    }
}

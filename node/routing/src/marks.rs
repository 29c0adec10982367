//! A set of small integer IDs that is cleared in constant time. It tracks the targets or trie nodes
//! visited while one message is routed.

/// A set of IDs, stored as an array indexed by ID.
#[derive(Debug, Clone, Default)]
pub(crate) struct Marks {
    /// For each ID, the round in which it was last marked. Clearing the set starts a new round.
    rounds: Vec<u32>,
    round: u32,
}

impl Marks {
    /// Clears the set and grows it to hold IDs below `bound`.
    pub(crate) fn clear(&mut self, bound: usize) {
        self.round = self.round.wrapping_add(1);
        if self.round == 0 {
            // The round counter wrapped around, so stale entries could match it again.
            self.rounds.fill(0);
            self.round = 1;
        }
        if self.rounds.len() < bound {
            self.rounds.resize(bound, 0);
        }
    }

    /// Whether the ID is in the set.
    pub(crate) fn is_marked(&self, number: u32) -> bool {
        self.rounds[number as usize] == self.round
    }

    /// Adds an ID to the set. Returns false if it was already present.
    pub(crate) fn mark(&mut self, number: u32) -> bool {
        let round = &mut self.rounds[number as usize];
        let is_new = *round != self.round;
        *round = self.round;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_forgets_the_one_before_even_when_rounds_start_over() {
        let mut marks = Marks::default();
        marks.clear(2);
        assert!(marks.mark(1));
        assert!(!marks.mark(1));
        marks.clear(2);
        assert!(marks.mark(1));
        marks.round = u32::MAX;
        marks.rounds[0] = 1;
        marks.clear(3);
        assert!(marks.mark(0), "an entry from 2^32 rounds ago must be cleared");
        assert!(marks.mark(2));
    }
}

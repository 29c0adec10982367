//! Destination selection for random and modulus-hash exchanges.

/// The stable hash and node-local ID of each binding's destination. Sorted by hash, so that every
/// node selects the same destination whatever the order in which bindings were added.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selector(Vec<(u64, u32)>);

impl Selector {
    pub(crate) fn insert(&mut self, target: u32, identity: u64) {
        let at = self.0.partition_point(|(other, _)| *other < identity);
        self.0.insert(at, (identity, target));
    }

    pub(crate) fn remove(&mut self, target: u32) {
        let at = self.0.iter().position(|(_, other)| *other == target);
        self.0.remove(at.expect("the target was inserted before"));
    }

    pub(crate) fn route(&self, number: u64) -> Option<u32> {
        let at = usize::try_from(number.checked_rem(self.0.len() as u64)?).ok()?;
        Some(self.0[at].1)
    }
}

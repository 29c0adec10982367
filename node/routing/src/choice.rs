//! The destinations of an exchange that chooses one of them by a number.

/// Identity and number of the destination of each binding. Sorted, so that every node chooses the
/// same, in whatever order it has heard of the bindings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Choice(Vec<(u64, u32)>);

impl Choice {
    pub(crate) fn insert(&mut self, target: u32, identity: u64) {
        let at = self.0.partition_point(|(other, _)| *other < identity);
        self.0.insert(at, (identity, target));
    }

    pub(crate) fn remove(&mut self, target: u32) {
        let at = self.0.iter().position(|(_, other)| *other == target);
        self.0.remove(at.expect("it was inserted"));
    }

    pub(crate) fn route(&self, number: u64) -> Option<u32> {
        let at = usize::try_from(number.checked_rem(self.0.len() as u64)?).ok()?;
        Some(self.0[at].1)
    }
}

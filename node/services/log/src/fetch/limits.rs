//! Divides the byte limit of a fetch among its partitions.

/// The number of bytes that a fetch may return from one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteAllowance {
    /// Limit on the total size of the batches.
    pub bytes: u64,
    /// Maximum size of the first batch, which may be larger than `bytes`.
    pub first: u64,
}

impl ByteAllowance {
    /// No limit.
    pub const UNLIMITED: Self = Self { bytes: u64::MAX, first: u64::MAX };

    /// Whether a batch of `more` bytes fits after `taken` bytes.
    pub fn fits(self, taken: u64, more: u64) -> bool {
        let limit = if taken == 0 { self.first.max(self.bytes) } else { self.bytes };
        taken.saturating_add(more) <= limit
    }

    /// Returns how many leading batches fit, given their sizes.
    pub fn count(self, sizes: impl IntoIterator<Item = u64>) -> usize {
        let mut taken = 0;
        let fits = |size: &u64| {
            let fits = self.fits(taken, *size);
            taken += size;
            fits
        };
        sizes.into_iter().take_while(fits).count()
    }
}

/// Divides a fetch's byte limit equally among the partitions that have records. Bytes that one
/// partition does not use go to the others. The very first batch is allowed regardless of its size.
#[derive(Debug)]
pub struct ByteBudget {
    left: u64,
    taken: u64,
    wanted: Vec<u32>,
    /// Number of partitions with records that have yet to receive their share of the byte limit.
    unvisited: u64,
    first_index: usize,
    at: usize,
}

impl ByteBudget {
    /// Creates a budget of `total` bytes. `wanted` holds each partition's byte limit, or 0 if it
    /// has no records. `turn` selects the partition that is served first.
    pub fn new(total: u64, wanted: Vec<u32>, turn: usize) -> Self {
        let unvisited = wanted.iter().filter(|wanted| **wanted > 0).count() as u64;
        let first_index = turn.checked_rem(wanted.len()).unwrap_or(0);
        Self { left: total, taken: 0, wanted, unvisited, first_index, at: 0 }
    }

    /// Subtracts the bytes that were read from the budget.
    pub fn consume(&mut self, bytes: u64) {
        self.taken += bytes;
        self.left = self.left.saturating_sub(bytes);
    }
}

impl Iterator for ByteBudget {
    type Item = (usize, ByteAllowance);

    /// Returns the index of the next partition, and how many bytes the fetch may read from it.
    fn next(&mut self) -> Option<Self::Item> {
        let index = (self.at < self.wanted.len())
            .then(|| (self.first_index + self.at) % self.wanted.len())?;
        self.at += 1;
        let wanted = u64::from(self.wanted[index]);
        if wanted == 0 || self.left == 0 {
            return Some((index, ByteAllowance { bytes: 0, first: 0 }));
        }
        let share = self.left.div_ceil(self.unvisited.max(1));
        self.unvisited = self.unvisited.saturating_sub(1);
        let first = if self.taken == 0 { u64::MAX } else { self.left };
        Some((index, ByteAllowance { bytes: wanted.min(share), first }))
    }
}

#[cfg(test)]
mod tests;

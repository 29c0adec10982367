//! How what one read may take is divided.

/// What may be taken of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowed {
    /// Bytes of batches.
    pub bytes: u64,
    /// What the first batch may be in any case.
    pub first: u64,
}

impl Allowed {
    /// Everything.
    pub const ALL: Self = Self { bytes: u64::MAX, first: u64::MAX };

    /// Whether `more` may be taken after `taken`.
    #[must_use]
    pub fn fits(self, taken: u64, more: u64) -> bool {
        let limit = if taken == 0 { self.first.max(self.bytes) } else { self.bytes };
        taken.saturating_add(more) <= limit
    }

    /// How many of the first batches may be taken, by their sizes.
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

/// Divides what a read may take among partitions that have something: equally, and what one
/// leaves goes to the others. The first batch of all is taken whatever its size.
#[derive(Debug)]
pub struct Shares {
    left: u64,
    taken: u64,
    wanted: Vec<u32>,
    /// Partitions that want something and have had no turn.
    others: u64,
    begin: usize,
    at: usize,
}

impl Shares {
    /// `wanted`: at most so much of each partition, 0 where there is nothing; `turn` decides which
    /// of them is the first.
    pub fn new(total: u64, wanted: Vec<u32>, turn: usize) -> Self {
        let others = wanted.iter().filter(|wanted| **wanted > 0).count() as u64;
        let begin = turn.checked_rem(wanted.len()).unwrap_or(0);
        Self { left: total, taken: 0, wanted, others, begin, at: 0 }
    }

    /// So much was taken.
    pub fn took(&mut self, bytes: u64) {
        self.taken += bytes;
        self.left = self.left.saturating_sub(bytes);
    }
}

impl Iterator for Shares {
    type Item = (usize, Allowed);

    /// The next partition, by its place, and what may be taken of it.
    fn next(&mut self) -> Option<Self::Item> {
        let place =
            (self.at < self.wanted.len()).then(|| (self.begin + self.at) % self.wanted.len())?;
        self.at += 1;
        let wanted = u64::from(self.wanted[place]);
        if wanted == 0 || self.left == 0 {
            return Some((place, Allowed { bytes: 0, first: 0 }));
        }
        let share = self.left.div_ceil(self.others.max(1));
        self.others = self.others.saturating_sub(1);
        let first = if self.taken == 0 { u64::MAX } else { self.left };
        Some((place, Allowed { bytes: wanted.min(share), first }))
    }
}

#[cfg(test)]
#[path = "limits_test.rs"]
mod tests;

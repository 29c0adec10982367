//! A byte budget for in-flight client data.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Limits the number of bytes that are reserved at the same time.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    limit: usize,
}

impl Budget {
    /// Creates a budget of `limit` bytes with nothing reserved.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), limit })
    }

    /// Returns the number of reserved bytes.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns the limit in bytes.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Whether at most half of the limit is reserved.
    pub fn is_half_free(&self) -> bool {
        self.used() <= self.limit / 2
    }

    /// Reserves bytes until the returned value is dropped; `None` if that exceeds the limit. If
    /// nothing is reserved yet, any size is granted.
    #[must_use]
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Share> {
        let before = self.used.fetch_add(bytes, Ordering::AcqRel);
        let share = Share { budget: Arc::clone(self), bytes };
        (before == 0 || before + bytes <= self.limit).then_some(share)
    }
}

/// Bytes reserved from a budget; released on drop.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Share {
    /// Raises the reservation to `bytes` if it is smaller. Returns `false` and changes nothing if
    /// that exceeds the limit. The budget's only reservation may have any size.
    pub fn try_grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let before = self.budget.used.fetch_add(more, Ordering::AcqRel);
        let fits = more == 0 || before == self.bytes || before + more <= self.budget.limit;
        if fits {
            self.bytes += more;
        } else {
            self.budget.used.fetch_sub(more, Ordering::AcqRel);
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

//! Decides a race between starting an operation and canceling it: exactly one side wins. A caller
//! that wins the cancellation knows that the operation has not run and never will.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A one-time flag shared by the side that starts an operation and the side that cancels it.
#[derive(Debug, Clone, Default)]
pub struct Claim(Arc<AtomicBool>);

impl Claim {
    /// Tries to win the race to start or cancel the operation. Returns `true` only for the first
    /// caller.
    pub fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    /// Undoes a successful [`take`](Self::take), because the write is known not to be applied.
    pub fn release(&self) {
        self.0.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_take_succeeds() {
        let claim = Claim::default();
        let other = claim.clone();
        assert!(claim.take());
        assert!(!other.take() && !claim.take());
    }
}

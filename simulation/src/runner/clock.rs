//! Wall-clock time, for timeouts, speed measurements and random seeds.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::report::trace::Fnv;

/// Measures wall-clock time.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts the stopwatch.
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// Random seeds have at most twelve digits: enough to make repeats unlikely, and still easy to
/// read.
const FRESH_SEED_MAX: u64 = 1_000_000_000_000;

/// Returns a random first seed, derived from the current time and the process ID.
pub fn fresh_seed() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut hash = Fnv::default();
    hash.add(&since.as_nanos().to_be_bytes());
    hash.add(&std::process::id().to_be_bytes());
    hash.0 % FRESH_SEED_MAX
}

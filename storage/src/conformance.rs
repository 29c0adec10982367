//! Conformance test suites that every engine and every payload store must pass.
//!
//! A suite takes a factory that creates an empty store and returns a function to open it. The suite
//! opens a store again only after dropping all earlier handles. A store that can simulate the loss
//! of unsynced writes should do so at that point.

mod engine;
mod payloads;

use std::sync::{Arc, LazyLock};

use kontiki_encryption::Key;

pub use self::engine::engine;
pub use self::payloads::payloads;
use crate::engine::Engine;
use crate::payload::Payloads;

/// Opens or reopens one engine under test.
pub type OpenEngine = Box<dyn Fn() -> Arc<dyn Engine>>;

/// Opens or reopens one payload store under test. Its segments must be at most 8 KiB.
pub type OpenPayloads = Box<dyn Fn() -> Arc<dyn Payloads>>;

/// Returns the key of the stores in this process's tests. They are encrypted if the environment
/// variable `TEST_ENCRYPTED` is set.
pub fn test_key() -> Option<Key> {
    static KEY: LazyLock<Key> = LazyLock::new(Key::generate);
    std::env::var_os("TEST_ENCRYPTED").map(|_| KEY.clone())
}

/// A deterministic pseudo-random number generator.
struct SeededRng(u64);

impl SeededRng {
    /// Returns the next number, which is less than `bound`.
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

#[cfg(test)]
mod tests;

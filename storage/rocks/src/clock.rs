//! The real clock, for threads outside of Tokio. The simulation never runs this crate.

pub use std::time::Instant;

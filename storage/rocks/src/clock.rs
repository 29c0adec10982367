//! The real clock, for threads outside of Tokio. It is safe to use here, because the deterministic
//! simulation does not use RocksDB.

pub use std::time::Instant;

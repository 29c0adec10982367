//! The storage engine on RocksDB.
//!
//! # What survives a crash
//! Every write goes to RocksDB's write-ahead log, whose buffer is handed to the system by
//! [`sync`](kontiki_storage::Engine::sync) and not by each write. Recovery replays that log up to
//! the first record that is damaged or missing (`PointInTime`), because a power cut may leave the
//! pages of an unfinished sync in any order: stricter modes would refuse such a store, on all
//! nodes at once where they share the power. That alone would also drop damaged writes that had
//! been synced, so a [mark](mark) beside the log says up to which sequence all was durable: a
//! store that comes back with less is reported as corrupt. The mark is at most
//! [`mark_interval_ms`](Options::mark_interval_ms) of syncs behind: damage to writes that were
//! synced after it can't be told from a torn tail, and is not noticed.
//!
//! A sync of a few bytes makes a copy of them durable instead of the log, in a
//! [journal](Options::journal_bytes). It is written back into the log before RocksDB opens it.
//!
//! # When the disk is full
//! The engine refuses no write because of low disk space: callers do so before anything is
//! committed, and what is committed may use the [reserve](Options::free_bytes_min). When that is
//! used up as well, writes wait until there is space, while reads go on. RocksDB recovers by itself
//! from a flush without space. If the write-ahead log can't be written, the process ends, as after
//! any failed write or sync; the next one opens with all that was durable.

pub mod mark;

mod engine;
mod full;
mod journal;
mod options;
mod reserve;
mod tuning;
mod view;
mod wal;

pub use engine::RocksEngine;
pub use options::{InvalidOption, Options};

#[cfg(test)]
mod engine_test;
#[cfg(test)]
mod power_cut_test;

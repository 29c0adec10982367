//! The storage engine on RocksDB.
//!
//! # What survives a crash
//! Every write goes to RocksDB's write-ahead log, whose buffer is handed to the system by
//! [`sync`](kontiki_storage::Engine::sync) and not by each write. Recovery replays that log up to
//! the first record that is damaged or missing (`PointInTime`), because a power cut may leave the
//! pages of an unfinished sync in any order: stricter modes would refuse such a store, on all
//! nodes at once where they share the power. That alone would also drop damaged writes that had
//! been synced. So each write carries a marker of the sequence that was durable before it, and a
//! [mark](mark) beside the log has the newest one: a store that comes back with less is reported as
//! corrupt. So is one whose journal or MANIFEST doesn't match its inventory.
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

mod clock;
mod continuity;
mod engine;
mod error;
mod full;
mod inventory;
mod journal;
mod kept;
mod options;
mod ranges;
mod reclaim;
mod recovery;
mod reserve;
mod suspect;
mod sync_marker;
mod tuning;
mod view;
mod wal;

pub use engine::RocksEngine;
pub use options::{InvalidOption, Options};

#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod engine_test;
#[cfg(test)]
mod power_cut_test;
#[cfg(test)]
mod space_test;

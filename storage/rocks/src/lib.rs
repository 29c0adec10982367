//! The storage engine on RocksDB.
//!
//! # Crash recovery
//! Every write goes to RocksDB's write-ahead log (WAL), whose buffer is flushed to the kernel by
//! [`sync`](kontiki_storage::Engine::sync), not by each write. Recovery replays the WAL up to the
//! first corrupt or missing record (`PointInTime`), because a power cut may persist the pages of an
//! unfinished sync in any order. Stricter modes would reject such a store, on all nodes at once if
//! they share a power supply.
//!
//! That recovery mode would also silently drop synced writes that were corrupted later. To detect
//! this, each write, and a [separate file](mark), record the last synced sequence number. A store
//! that recovers less than that is reported as corrupt. So is a store whose journal or MANIFEST
//! doesn't match the recorded list of its files.
//!
//! A small sync copies the new WAL bytes to a [journal](Options::journal_bytes) and syncs that file
//! instead of the WAL. The journal is written back into the WAL before RocksDB opens it.
//!
//! # Damaged SST files
//! Each SST file gets a parity file, from which a failed read repairs it in place. After more
//! damage, a [`Salvage`] copies the readable rows to a new store.
//!
//! # Encryption
//! With a key, RocksDB encrypts all its files. The journal and the parity files are computed from
//! those, so they hold only ciphertext too.
//!
//! # Full disk
//! The engine never rejects a write because of low disk space. Callers do that before anything is
//! committed, and committed writes may use the [reserve](Options::free_bytes_min). When the reserve
//! is exhausted too, writes block until space is free, while reads continue. RocksDB recovers by
//! itself from a flush that ran out of space. If the WAL can't be written, the process exits, as
//! after any failed write or sync; the next start recovers all durable writes.

pub mod mark;

mod cached;
mod clock;
mod continuity;
mod corruption_flag;
mod disk_full;
mod encryption;
mod engine;
mod error;
mod inventory;
mod journal;
mod low_space;
mod manifest;
mod options;
mod overlay;
mod parity;
mod property;
mod range_delete;
mod reclaim;
mod recovery;
mod reserve;
mod salvage;
mod sync_marker;
mod tuning;
mod view;
mod wal;
mod wal_links;

pub use engine::RocksEngine;
pub use options::Options;
pub use overlay::Overlay;
pub use salvage::{Salvage, salvage_if_requested};

#[cfg(test)]
mod tests;

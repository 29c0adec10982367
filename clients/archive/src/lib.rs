//! Backups of whole clusters, stored in a directory or an S3-compatible object store.
//!
//! | module | purpose |
//! |---|---|
//! | `target`, `directory` | a directory or a bucket: puts, gets, lists and deletes objects |
//! | `bucket`, `variables`, `connector` | configure the S3 client from a URL and `AWS_` variables |
//! | `name`, `contents` | the order and sets of backups, and marks of damage and restores |
//! | `retry` | repeats requests while the store throttles or is unreachable |
//! | `manifest` | lists a backup's files; written last, so it marks the backup as complete |
//! | `file` | parts of a shard in one file, compressed and encrypted, with its checksum |
//! | `index` | the key range and digest of each part, which the next incremental backup compares |
//! | `base` | selects the backup that an incremental one builds on, and checks its files |
//! | `layout` | the files that have the rows of each part, and which of them are merged |
//! | `cut`, `copy` | take a point-in-time copy of the cluster, and read its changed parts |
//! | `writer`, `hashes` | store the rows of those parts that are in no file yet |
//! | `reader`, `parts` | authenticate a backup, and read its files and parts |
//! | `progress` | counters for a progress display |
//! | `draft` | a backup that is being written: completes it, or deletes it after a failure |
//! | `listing` | lists the backups in a target and selects the newest |
//! | `create`, `verify`, `restore`, `prune` | the operations on backups |
//! | [`standby`], `changes` | apply each backup's changed ranges to a second cluster |
//! | [`users`] | names the restored users whose origin is unknown |
//! | [`floor`] | refuses a cluster whose feature level is too low |
//! | `assemble` | writes a backup from rows that were read without a cluster |
//!
//! ```text
//! TARGET/20261224T180000Z-0a1b2c3d/manifest.json
//!                                 /shard-0/000000.zst, 000001.zst, ...
//!                                 /shard-1/...
//!                                 /hashes-1/...
//!                                 /index/000001.zst, ...
//! TARGET/20261224T190000Z-4e5f6a7b-from-0a1b2c3d/...    an incremental backup
//! ```
//!
//! Nodes export and import rows through `kontiki.v1.Backup`. They are opaque to this crate, except
//! that `hashes` skips the location of a payload.

mod assemble;
mod base;
mod bucket;
mod changes;
mod connector;
mod contents;
mod copy;
mod create;
mod cut;
mod directory;
mod draft;
mod error;
mod file;
pub mod floor;
pub mod grace;
mod hashes;
mod index;
mod layout;
mod listing;
mod manifest;
mod name;
mod parts;
mod progress;
mod prune;
mod reader;
mod restore;
mod restore_mark;
mod retry;
pub mod standby;
mod target;
pub mod users;
mod variables;
mod verify;
mod writer;

pub use self::assemble::assemble;
pub use self::create::{CreatedBackup, create, create_incremental, encrypted_members, record};
pub use self::error::Error;
pub use self::listing::{BackupState, ListedBackup, NewestBackup, list, newest, newest_to_restore};
pub use self::manifest::Manifest;
pub use self::progress::Progress;
pub use self::prune::{PruneOptions, PruneReport, prune, prune_store};
pub use self::restore::restore;
pub use self::restore_mark::while_restoring;
pub use self::target::Target;
pub use self::verify::verify;

/// Number of shards that are copied, verified or restored concurrently.
const SHARD_CONCURRENCY: usize = 4;

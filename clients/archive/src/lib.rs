//! Backups of whole clusters, stored in a directory or an S3-compatible object store.
//!
//! | module | purpose |
//! |---|---|
//! | `target` | a directory or a bucket: puts, gets, lists and deletes objects |
//! | `bucket`, `variables` | configure the S3 client from a URL and the `AWS_` variables |
//! | `retry` | repeats requests while the store throttles or is unreachable |
//! | `manifest` | lists a backup's files; written last, so it marks the backup as complete |
//! | `file` | parts of a shard in one file, compressed, with its checksum |
//! | `draft` | a backup that is being written: completes it, or deletes it after a failure |
//! | `listing` | lists the backups in a target and selects the newest |
//! | `create`, `verify`, `restore`, `prune` | the operations on backups |
//! | `assemble` | writes a backup from rows that were read without a cluster |
//!
//! ```text
//! TARGET/20261224T180000Z-0a1b2c3d/manifest.json
//!                                 /shard-0/000000.zst, 000001.zst, ...
//!                                 /shard-1/...
//! ```
//!
//! Rows are opaque to this crate: nodes export and import them through `kontiki.v1.Backup`.

mod assemble;
mod bucket;
mod create;
mod draft;
mod error;
mod file;
mod listing;
mod manifest;
mod prune;
mod restore;
mod retry;
mod target;
mod variables;
mod verify;

pub use self::assemble::assemble;
pub use self::create::{CreatedBackup, create, record};
pub use self::error::Error;
pub use self::listing::{BackupState, ListedBackup, NewestBackup, list, newest};
pub use self::manifest::Manifest;
pub use self::prune::{PruneReport, prune};
pub use self::restore::restore;
pub use self::target::Target;
pub use self::verify::verify;

/// Number of shards that are copied, verified or restored concurrently.
const SHARD_CONCURRENCY: usize = 4;

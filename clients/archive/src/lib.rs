//! Backups of whole clusters, in a folder or an S3-compatible store.
//!
//! | module | what it does |
//! |---|---|
//! | `target` | a folder or a bucket: puts, gets and lists objects |
//! | `manifest` | what a backup consists of; written last, and without it there is no backup |
//! | `file` | parts of a shard in one file, compressed, with its checksum |
//! | `listing` | the backups in a target, and which one is the newest |
//! | `create`, `verify`, `restore` | what is done with backups |
//!
//! ```text
//! TARGET/20261224T180000Z-0a1b2c3d/manifest.json
//!                                 /shard-0/000000.zst, 000001.zst, ...
//!                                 /shard-1/...
//! ```
//!
//! What rows mean is the nodes' own affair: `kontiki.v1.Backup` gives and takes them.

mod create;
mod error;
mod file;
mod listing;
mod manifest;
mod restore;
mod target;
mod verify;

pub use self::create::{Created, create};
pub use self::error::Error;
pub use self::listing::{Listed, Newest, State, list, newest};
pub use self::manifest::Manifest;
pub use self::restore::restore;
pub use self::target::Target;
pub use self::verify::verify;

/// Shards that are copied, verified or restored at once.
const SHARDS_AT_ONCE: usize = 4;

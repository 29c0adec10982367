//! The server side of backup and restore: point-in-time copies of all shards, and loading their
//! rows into a new cluster. The client decides where a backup is stored.
//!
//! * `begin`: briefly pauses all shards to copy them; runs on the node that got the request
//! * `copies`: each node's copies of the shards that it leads
//! * `read`: streams the rows of a copy from the node that has it
//! * `parts`: reads a copy, and skips the ranges that an earlier backup has
//! * `record`: stores the time of the last complete backup
//! * `restore`: writes rows into the shards of a new cluster
//! * `standby`: moves an unfinished restore on to newer backups
//! * `switch`: fences a primary, and lets its standby accept or refuse a planned switch

mod begin;
mod copies;
mod grace;
mod parts;
mod read;
mod record;
mod restore;
mod standby;
mod status;
mod switch;
mod target;

use std::sync::Arc;

pub use kontiki_proto::node::KnownRange;
pub use kontiki_proto::node::snapshot_part::Row;
use kontiki_shards::Node;
pub use kontiki_state::restore::{BackupId, Progress, RestoreStatus, Standby};

pub use self::begin::BackupInfo;
use self::copies::Copies;
pub use self::read::{BackupPart, BackupPartStream, part_to_wire};
pub use self::restore::BackupContents;
pub use self::status::BackupStatus;
pub use self::switch::{Switch, SwitchStatus, SwitchStep};

/// The backup and restore service of a node.
pub struct Backups {
    node: Arc<Node>,
    copies: Arc<Copies>,
}

impl Backups {
    /// Creates the service.
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), copies: Arc::new(Copies::new(node)) }
    }
}

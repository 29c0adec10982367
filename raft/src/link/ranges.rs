//! Range copy between replicas: a follower whose missing entries were purged compares its rows with
//! a snapshot of the leader, removes those that differ, and fetches only those that it lacks. See
//! [`kontiki_storage::range`].
//!
//! The follower changes its state in place, so it needs no space for a second copy. From its first
//! change until the snapshot is installed, it is *incomplete*, which its `applied` row records. It
//! then votes, but accepts no entries and applies, serves and leads nothing. Its log lacks the
//! snapshot's last entry, which is committed, so an election never depends on it as the winner.
//!
//! An interrupted copy starts again with a new snapshot, and keeps the rows that it has fetched.

mod missing;
mod source;
mod store;
mod target;
#[cfg(test)]
mod tests;

use kontiki_proto::node::{self as wire, RangeDigest};
use kontiki_storage::engine::KeyRange;
use kontiki_storage::range::Summary;

pub(super) use self::source::serve;
pub(crate) use self::store::{CopyError, change_rows, store_rows};
pub(super) use self::target::receive;

/// The error text with which an incomplete replica rejects entries. Leaders recognize it, and send
/// a range copy.
pub(super) const INCOMPLETE_ERROR: &str = "the replica is incomplete";

pub(crate) fn encode_range(KeyRange { start, end }: KeyRange) -> wire::KeyRange {
    wire::KeyRange { start, end }
}

pub(crate) fn decode_range(wire::KeyRange { start, end }: wire::KeyRange) -> KeyRange {
    KeyRange { start, end }
}

fn encode_summary(Summary { key, digest, rows, bytes }: Summary) -> RangeDigest {
    RangeDigest { key, digest, rows, bytes }
}

fn decode_summary(RangeDigest { key, digest, rows, bytes }: RangeDigest) -> Summary {
    Summary { key, digest, rows, bytes }
}

//! Counts and limits the permanent groups of a shard: those that have a
//! [permanent](CommittedOffset::is_permanent) offset, and therefore never expire.
//!
//! A group's summary says whether it is counted, so that an ordinary commit reads no other offsets.

use kontiki_storage::key::{Space, group as keys};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::apply::any_committed;
use super::{CommittedOffset, GroupSummary, VERSION};
use crate::apply::ApplyError;
use crate::level::FeatureLevel;
use crate::rejection::Rejection;
use crate::{codec, overlay};

/// The effect of a write on a group's permanent offsets. The greatest effect of its parts is that
/// of the whole write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PermanentChange {
    None,
    /// A permanent offset may have been deleted, or replaced by one that expires.
    Removed,
    /// A permanent offset was stored.
    Stored,
}

impl PermanentChange {
    /// Returns the effect of replacing `old` with `new`.
    pub(super) fn between(old: Option<&CommittedOffset>, new: &CommittedOffset) -> Self {
        match (old.is_some_and(|old| old.is_permanent), new.is_permanent) {
            (_, true) => Self::Stored,
            (true, false) => Self::Removed,
            (false, false) => Self::None,
        }
    }
}

/// Returns the number of permanent groups in a shard.
pub fn permanent_count(view: &dyn View, space: Space) -> Result<u32, Error> {
    count(view, &WriteBatch::new(), space)
}

fn count(view: &dyn View, batch: &WriteBatch, space: Space) -> Result<u32, Error> {
    let row = overlay::get(view, batch, &keys::permanent_count(space))?;
    row.map_or(Ok(0), |row| decode_count(space, &row))
}

pub(super) fn decode_count(space: Space, row: &[u8]) -> Result<u32, Error> {
    codec::decode(VERSION, row)
        .map_err(|error| Error::corrupt_row(space.shard, "group count", error.to_string()))
}

/// Adds `change` to the number of permanent groups.
pub(super) fn add_to_count(
    view: &dyn View,
    batch: &mut WriteBatch,
    space: Space,
    change: i32,
) -> Result<(), Error> {
    let row_key = keys::permanent_count(space);
    match count(view, batch, space)?.saturating_add_signed(change) {
        0 => batch.delete(Family::State, row_key),
        total => batch.put(Family::State, row_key, codec::encode(VERSION, &total)),
    }
    Ok(())
}

/// Checks that a group may store permanent offsets, if a write asks for that with `permanent_max`.
pub(super) fn check_limit(
    view: &dyn View,
    batch: &WriteBatch,
    (space, group): (Space, &str),
    head: &GroupSummary,
    permanent_max: Option<u32>,
) -> Result<(), ApplyError> {
    let Some(limit) = permanent_max.filter(|_| !head.is_counted) else { return Ok(()) };
    // A group whose offsets were marked at an earlier feature level is permanent but not counted.
    if count(view, batch, space)? < limit || is_permanent(view, batch, space, group)? {
        return Ok(());
    }
    Err(Rejection::PermanentGroupsLimit(limit).into())
}

/// Updates the number of permanent groups after a write to a group's committed offsets.
pub(super) fn recount(
    view: &dyn View,
    batch: &mut WriteBatch,
    (space, group): (Space, &str),
    level: FeatureLevel,
    head: GroupSummary,
    change: PermanentChange,
) -> Result<(), Error> {
    let is_counted = match change {
        PermanentChange::None => head.is_counted,
        PermanentChange::Removed => head.is_counted && is_permanent(view, batch, space, group)?,
        PermanentChange::Stored => level >= FeatureLevel::PERMANENT_GROUPS,
    };
    if is_counted == head.is_counted {
        return Ok(());
    }
    let head = GroupSummary { is_counted, ..head };
    batch.put(Family::State, keys::group(space, group), head.encode());
    add_to_count(view, batch, space, if is_counted { 1 } else { -1 })
}

fn is_permanent(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
    group: &str,
) -> Result<bool, Error> {
    any_committed(view, batch, space, group, |offset| offset.is_permanent)
}

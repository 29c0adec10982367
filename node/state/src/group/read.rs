//! Reads consumer groups and their offsets directly from rows.

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::key::{Space, group as keys};
use kontiki_storage::{Error, Family, View};

use super::{CommittedOffset, GroupSummary, TopicPartition};

/// Maximum number of rows and bytes that one storage scan returns.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };

/// Returns a group's summary and encoded membership, or `None` if it does not exist.
pub fn group(
    view: &dyn View,
    space: Space,
    name: &str,
) -> Result<Option<(GroupSummary, Bytes)>, Error> {
    let Some(head) = view.get(Family::State, &keys::group(space, name))? else { return Ok(None) };
    let state = view.get(Family::State, &keys::state(space, name))?;
    let missing = || Error::corrupt_row(space.shard, "group", "its membership row is missing");
    Ok(Some((GroupSummary::decode(space.shard, &head)?, state.ok_or_else(missing)?)))
}

/// Returns a group's [version](GroupSummary::version); 0 if it does not exist.
pub fn version(view: &dyn View, space: Space, name: &str) -> Result<u64, Error> {
    let row = view.get(Family::State, &keys::group(space, name))?;
    row.map_or(Ok(0), |row| Ok(GroupSummary::decode(space.shard, &row)?.version))
}

/// Returns at most `limit` groups with names after `after`, in key order.
pub fn groups(
    view: &dyn View,
    space: Space,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, GroupSummary)>, Error> {
    scan_groups(view, space, after, ScanLimit::rows(limit))
}

/// Like [`groups`], but returns fewer if their names are long; see [`is_full_listing`].
pub fn listing(
    view: &dyn View,
    space: Space,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, GroupSummary)>, Error> {
    // The other half is for the rest of the rows.
    scan_groups(view, space, after, ScanLimit { rows: limit, bytes: LISTING_NAME_BYTES * 2 })
}

/// Whether more groups may follow those of a [`listing`] with this limit.
pub fn is_full_listing(groups: &[(String, GroupSummary)], limit: usize) -> bool {
    let name_bytes: usize = groups.iter().map(|(name, _)| name.len()).sum();
    groups.len() >= limit || name_bytes >= LISTING_NAME_BYTES
}

/// A listing ends early only after this many bytes of names.
const LISTING_NAME_BYTES: usize = 4 << 20;

fn scan_groups(
    view: &dyn View,
    space: Space,
    after: &str,
    limit: ScanLimit,
) -> Result<Vec<(String, GroupSummary)>, Error> {
    let mut range = keys::groups(space);
    if !after.is_empty() {
        range = range.after(&keys::group(space, after));
    }
    let rows = view.scan(Family::State, range, Order::Forward, limit)?;
    let no_name = || Error::corrupt_row(space.shard, "group", "invalid group name");
    let decode = |(row_key, value): &Row| {
        let name = keys::name_of(row_key).ok_or_else(no_name)?.to_owned();
        Ok((name, GroupSummary::decode(space.shard, value)?))
    };
    rows.iter().map(decode).collect()
}

/// Returns a group's committed offset for each of `partitions`; `None` if there is no commit.
pub fn committed(
    view: &dyn View,
    space: Space,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Vec<Option<CommittedOffset>>, Error> {
    let keys = keys::OffsetKeys::new(space, group);
    let read_one = |at: &TopicPartition| {
        let row_key = keys.committed(at.topic, at.partition);
        let row = view.get(Family::State, &row_key)?;
        row.map(|row| CommittedOffset::decode(space.shard, &row)).transpose()
    };
    partitions.iter().map(read_one).collect()
}

/// Returns all committed offsets of a group.
pub fn all_committed(
    view: &dyn View,
    space: Space,
    group: &str,
) -> Result<Vec<(TopicPartition, CommittedOffset)>, Error> {
    let range = keys::all_committed(space, group);
    scan_offsets(view, space, range, |at, row| Ok((at, CommittedOffset::decode(space.shard, row)?)))
}

/// Returns the partitions in which a transaction has a pending offset of a group: those among
/// `wanted`, or all if it is `None`.
pub fn pending(
    view: &dyn View,
    space: Space,
    group: &str,
    wanted: Option<&[TopicPartition]>,
) -> Result<Vec<TopicPartition>, Error> {
    let Some(wanted) = wanted else {
        return scan_offsets(view, space, keys::all_pending(space, group), |at, _| Ok(at));
    };
    let (keys, mut found) = (keys::OffsetKeys::new(space, group), Vec::new());
    for at in wanted {
        let row_key = keys.pending(at.topic, at.partition);
        if view.get(Family::State, &row_key)?.is_some() {
            found.push(*at);
        }
    }
    Ok(found)
}

fn scan_offsets<T>(
    view: &dyn View,
    space: Space,
    mut range: KeyRange,
    decode: impl Fn(TopicPartition, &[u8]) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let mut found = Vec::new();
    loop {
        let rows = view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT)?;
        let Some((last, _)) = rows.last() else { return Ok(found) };
        range = range.after(last);
        for (row_key, value) in &rows {
            let no_partition = || Error::corrupt_row(space.shard, "group offset", "invalid key");
            let (topic, partition) = keys::partition_of(row_key).ok_or_else(no_partition)?;
            found.push(decode(TopicPartition { topic, partition }, value)?);
        }
    }
}

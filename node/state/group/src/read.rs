//! Reads consumer groups and committed offsets directly from rows.

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::key::Space;
use kontiki_storage::key::group as keys;
use kontiki_storage::{Error, Family, View};

use super::{CommittedOffset, GroupSummary, TopicPartition};

/// Maximum number of rows and bytes that one storage scan returns.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };

/// Returns a group's summary and encoded membership, or `None` if it does not exist.
///
/// # Errors
/// Fails on a storage error.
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

/// Returns at most `limit` groups with names after `after`, in key order.
///
/// # Errors
/// Fails on a storage error.
pub fn groups(
    view: &dyn View,
    space: Space,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, GroupSummary)>, Error> {
    let mut range = keys::groups(space);
    if !after.is_empty() {
        range = range.after(&keys::group(space, after));
    }
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let no_name = || Error::corrupt_row(space.shard, "group", "invalid group name");
    let decode = |(row_key, value): &Row| {
        let name = keys::name_of(row_key).ok_or_else(no_name)?.to_owned();
        Ok((name, GroupSummary::decode(space.shard, value)?))
    };
    rows.iter().map(decode).collect()
}

/// Returns a group's committed offset for each of `partitions`; `None` if there is no commit.
///
/// # Errors
/// Fails on a storage error.
pub fn committed(
    view: &dyn View,
    space: Space,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Vec<Option<CommittedOffset>>, Error> {
    let read_one = |at: &TopicPartition| {
        let row_key = keys::committed(space, group, at.topic, at.partition);
        let row = view.get(Family::State, &row_key)?;
        row.map(|row| CommittedOffset::decode(space.shard, &row)).transpose()
    };
    partitions.iter().map(read_one).collect()
}

/// Returns all committed offsets of a group.
///
/// # Errors
/// Fails on a storage error.
pub fn all_committed(
    view: &dyn View,
    space: Space,
    group: &str,
) -> Result<Vec<(TopicPartition, CommittedOffset)>, Error> {
    let mut range: KeyRange = keys::all_committed(space, group);
    let mut found = Vec::new();
    loop {
        let rows = view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT)?;
        let Some((last, _)) = rows.last() else { return Ok(found) };
        range = range.after(last);
        for (row_key, value) in &rows {
            let no_partition =
                || Error::corrupt_row(space.shard, "committed offset", "invalid key");
            let (topic, partition) = keys::partition_of(row_key).ok_or_else(no_partition)?;
            let at = TopicPartition { topic, partition };
            found.push((at, CommittedOffset::decode(space.shard, value)?));
        }
    }
}

//! Applies consumer group commands. Each command is validated before it writes anything.

use bytes::Bytes;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::key::{Space, group as keys};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::permanent::{self, PermanentChange};
use super::{
    Command, CommittedOffset, GroupSummary, NAME_BYTES_MAX, OFFSETS_MAX, PartitionCommit, Reply,
    SaveGroup,
};
use crate::apply::{ApplyError, Context, outcome};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::overlay;
use crate::rejection::Rejection;

/// Maximum number of a deleted group's offsets that are deleted row by row.
const POINT_DELETES_MAX: usize = 1_024;
/// Number of committed offsets that are read at a time.
const SCAN_ROWS: usize = 1_024;

/// Applies one committed command.
pub fn apply(
    space: Space,
    level: FeatureLevel,
    context: Context<'_>,
    command: &Command,
) -> Result<Result<Reply, Rejection>, Error> {
    outcome(execute(space, level, context, command))
}

fn execute(
    space: Space,
    level: FeatureLevel,
    context: Context<'_>,
    command: &Command,
) -> Result<Reply, ApplyError> {
    let Context { view, stamp, batch, .. } = context;
    let (group, expected) = command.group_and_version();
    validate(group, command)?;
    let current = summary(view, batch, space, group)?;
    let version = expected.unwrap_or(current.version.max(1));
    if current.version != version {
        return Ok(Reply::VersionConflict { version: current.version });
    }
    let change = match command {
        Command::Save(save) => {
            let version = save_group(space, batch, save, &current, stamp.time_ms);
            return Ok(Reply::Done { version });
        }
        Command::Commit { offsets, permanent_max, .. } => {
            let limit = permanent_max.filter(|_| !offsets.is_empty());
            permanent::check_limit(view, batch, (space, group), &current, limit)?;
            let rows = commit_rows((space, group), offsets, stamp.time_ms, limit.is_some());
            store_commits(view, batch, space, level, rows)?
        }
        Command::Copy { copied_ms, offsets, permanent_max, .. } => {
            let limit = permanent_max.filter(|_| !offsets.is_empty());
            permanent::check_limit(view, batch, (space, group), &current, limit)?;
            let times = (*copied_ms, stamp.time_ms);
            copy_offsets(view, batch, (space, group), times, offsets, limit.is_some())?
        }
        Command::DeleteOffsets { partitions, .. } => {
            let keys = keys::OffsetKeys::new(space, group);
            for at in partitions {
                batch.delete(Family::State, keys.committed(at.topic, at.partition));
                batch.delete(Family::State, keys.pending(at.topic, at.partition));
            }
            PermanentChange::Removed
        }
        Command::Expire { used_ms, .. } if is_used_after(view, batch, space, group, *used_ms)? => {
            PermanentChange::None
        }
        Command::Delete { .. } | Command::Expire { .. } => {
            if current.is_counted {
                permanent::add_to_count(view, batch, space, -1)?;
            }
            batch.delete(Family::State, keys::group(space, group));
            batch.delete(Family::State, keys::state(space, group));
            delete_offsets(view, batch, keys::all_committed(space, group))?;
            delete_offsets(view, batch, keys::all_pending(space, group))?;
            return Ok(Reply::Done { version: 0 });
        }
    };
    permanent::recount(view, batch, (space, group), level, current, change)?;
    Ok(Reply::Done { version })
}

fn commit_rows(
    (space, group): (Space, &str),
    offsets: &[PartitionCommit],
    committed_ms: i64,
    is_permanent: bool,
) -> Vec<(Bytes, CommittedOffset)> {
    let (keys, mut rows) = (keys::OffsetKeys::new(space, group), Vec::new());
    for PartitionCommit { topic_partition: at, offset, leader_epoch, metadata } in offsets {
        if mutant::is(Mutant::GroupLosesCommit) && offset % 3 == 2 {
            continue;
        }
        let row = CommittedOffset {
            offset: offset + u64::from(mutant::is(Mutant::GroupCommitsAhead)),
            leader_epoch: *leader_epoch,
            metadata: metadata.clone(),
            committed_ms,
            is_permanent,
            ..CommittedOffset::default()
        };
        rows.push((keys.committed(at.topic, at.partition), row));
    }
    rows
}

/// Replaces committed offsets. One that does not move back keeps its
/// [`since_ms`](CommittedOffset::since_ms).
pub(super) fn store_commits(
    view: &dyn View,
    batch: &mut WriteBatch,
    space: Space,
    level: FeatureLevel,
    mut rows: Vec<(Bytes, CommittedOffset)>,
) -> Result<PermanentChange, Error> {
    let mut change = PermanentChange::None;
    if level >= FeatureLevel::AWAITED_RECORDS {
        for (row_key, new) in &mut rows {
            let old = committed(view, batch, space, row_key)?;
            change = change.max(PermanentChange::between(old.as_ref(), new));
            let Some(old) = old else { continue };
            // A group at offset 0 has read no value yet, so earlier tombstones do not concern it.
            new.first_ms = (1..=new.offset).contains(&old.offset).then(|| old.since_ms());
        }
    }
    // Written last, because each read takes time linear in the size of the batch.
    rows.into_iter().for_each(|(row_key, new)| batch.put(Family::State, row_key, new.encode()));
    Ok(change)
}

fn copy_offsets(
    view: &dyn View,
    batch: &mut WriteBatch,
    (space, group): (Space, &str),
    (copied_ms, now_ms): (i64, i64),
    offsets: &[PartitionCommit],
    is_permanent: bool,
) -> Result<PermanentChange, Error> {
    let (keys, mut rows) = (keys::OffsetKeys::new(space, group), Vec::new());
    let mut change = PermanentChange::None;
    for PartitionCommit { topic_partition: at, offset, metadata, .. } in offsets {
        let row_key = keys.committed(at.topic, at.partition);
        let old = committed(view, batch, space, &row_key)?;
        if old.as_ref().is_none_or(|it| it.copied_ms.is_some_and(|earlier| earlier <= copied_ms)) {
            let new = CommittedOffset {
                offset: *offset,
                metadata: metadata.clone(),
                committed_ms: now_ms,
                is_permanent,
                copied_ms: Some(copied_ms),
                ..CommittedOffset::default()
            };
            change = change.max(PermanentChange::between(old.as_ref(), &new));
            rows.push((row_key, new.encode()));
        }
    }
    // Written last, because each read takes time linear in the size of the batch.
    rows.into_iter().for_each(|(row_key, row)| batch.put(Family::State, row_key, row));
    Ok(change)
}

/// Returns the committed offset that is stored under `row_key`.
pub(super) fn committed(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
    row_key: &[u8],
) -> Result<Option<CommittedOffset>, Error> {
    let row = overlay::get(view, batch, row_key)?;
    row.map(|row| CommittedOffset::decode(space.shard, &row)).transpose()
}

/// Returns a group's summary; its version is 0 if the group does not exist.
pub(crate) fn summary(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
    group: &str,
) -> Result<GroupSummary, Error> {
    let row = overlay::get(view, batch, &keys::group(space, group))?;
    Ok(row.map(|row| GroupSummary::decode(space.shard, &row)).transpose()?.unwrap_or_default())
}

/// Whether a group has pending or permanent offsets, or has committed after `used_ms`.
fn is_used_after(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
    group: &str,
    used_ms: i64,
) -> Result<bool, Error> {
    if !overlay::scan(view, batch, keys::all_pending(space, group), 1)?.is_empty() {
        return Ok(true);
    }
    any_committed(view, batch, space, group, |it| it.is_permanent || it.committed_ms > used_ms)
}

/// Whether one of a group's committed offsets satisfies `condition`.
pub(super) fn any_committed(
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
    group: &str,
    condition: impl Fn(&CommittedOffset) -> bool,
) -> Result<bool, Error> {
    let mut rest = keys::all_committed(space, group);
    loop {
        let rows = overlay::scan(view, batch, rest.clone(), SCAN_ROWS)?;
        let Some((last, _)) = rows.last() else { return Ok(false) };
        rest = rest.after(last);
        for (_, row) in &rows {
            if condition(&CommittedOffset::decode(space.shard, row)?) {
                return Ok(true);
            }
        }
    }
}

/// Deletes a range of a group's offsets. It deletes them one by one if there are few, because range
/// tombstones slow down later reads, and thousands of groups may expire.
fn delete_offsets(view: &dyn View, batch: &mut WriteBatch, range: KeyRange) -> Result<(), Error> {
    let (mut rest, mut left) = (range, POINT_DELETES_MAX);
    while left > 0 {
        let rows = overlay::scan(view, batch, rest.clone(), left)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        rest = rest.after(last);
        left -= rows.len();
        for (row_key, _) in rows {
            batch.delete(Family::State, row_key);
        }
    }
    batch.delete_range(Family::State, rest);
    Ok(())
}

fn validate(group: &str, command: &Command) -> Result<(), Rejection> {
    let offsets = match command {
        Command::Commit { offsets, .. } | Command::Copy { offsets, .. } => offsets.len(),
        Command::DeleteOffsets { partitions, .. } => partitions.len(),
        Command::Save(_) | Command::Delete { .. } | Command::Expire { .. } => 0,
    };
    check_limits(group, offsets)
}

/// Checks the length of a group's name and the number of offsets in one write. The proposer checks
/// the feature level for a long name: no release has ever proposed one below that level.
pub(crate) fn check_limits(group: &str, offsets: usize) -> Result<(), Rejection> {
    if group.is_empty() || group.len() > NAME_BYTES_MAX {
        let expected = format!("1 to {NAME_BYTES_MAX} bytes");
        return Err(Rejection::invalid("the group name", group, &expected));
    }
    if offsets > OFFSETS_MAX {
        let expected = format!("at most {OFFSETS_MAX}");
        return Err(Rejection::invalid("the number of offsets", offsets, &expected));
    }
    Ok(())
}

fn save_group(
    space: Space,
    batch: &mut WriteBatch,
    save: &SaveGroup,
    current: &GroupSummary,
    saved_ms: i64,
) -> u64 {
    let SaveGroup { group, version, kind, members, protocol, state, .. } = save;
    let (version, protocol) = (version + 1, protocol.clone());
    let (epoch, is_counted) = (save.epoch.max(current.epoch), current.is_counted);
    let head = GroupSummary {
        version,
        kind: *kind,
        epoch,
        members: *members,
        protocol,
        saved_ms,
        is_counted,
    };
    batch.put(Family::State, keys::group(space, group), head.encode());
    batch.put(Family::State, keys::state(space, group), state.clone());
    version
}

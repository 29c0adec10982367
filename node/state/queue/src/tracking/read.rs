//! Reads histories and aliases from storage. Safe to use while the state machine applies commands.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View};

use super::alias::Alias;
use super::page::{self, Entry, PAGES_MAX, Page};
use super::step::Track;
use crate::partition::read as partitions;

fn pages(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
) -> Result<Vec<Page>, Error> {
    let range = keys::track_pages(space, queue, page::bucket_of(offset));
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(PAGES_MAX))?;
    rows.iter().map(|(_, row)| Page::decode(space.shard, row)).collect()
}

/// Returns a message's history. `None` if the queue is not tracked, nothing was recorded, or the
/// message left the queue at least `track_ms` before `now_ms`.
///
/// # Errors
/// Fails on a storage error.
pub fn track(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
    now_ms: i64,
) -> Result<Option<Track>, Error> {
    let partition = partitions::partition(view, space, queue)?;
    let track_ms = partition.and_then(|state| Some(state.kind.queue()?.track_ms));
    let Some(track_ms) = track_ms.filter(|track_ms| *track_ms > 0) else { return Ok(None) };
    let (pages, bit) = (pages(view, space, queue, offset)?, page::bit_of(offset));
    if pages.iter().any(|page| page.removed_by(now_ms.saturating_sub(track_ms)) & bit != 0) {
        return Ok(None);
    }
    let entries = pages.into_iter().flat_map(|page| page.entries);
    let mut entries: Vec<Entry> = entries.filter(|entry| entry.messages & bit != 0).collect();
    entries.sort_by_key(|entry| entry.position);
    let positions = entries.iter().map(|entry| entry.position);
    let deliveries = positions.filter(|position| (1..page::MOVED).contains(position));
    let (kept, last) = deliveries.fold((0, 0), |(kept, _), position| (kept + 1, position));
    let omitted = u32::saturating_sub(last, kept);
    let steps: Vec<_> = entries.into_iter().map(|entry| entry.step).collect();
    Ok((!steps.is_empty()).then_some(Track { steps, omitted }))
}

/// Returns the offsets of at most `limit` messages with this alias, newest first. An alias is
/// deleted a little after its message's [`track`] has ended.
///
/// # Errors
/// Fails on a storage error.
pub fn find_alias(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    alias: &Alias,
    limit: usize,
) -> Result<Vec<Offset>, Error> {
    if limit == 0 {
        return Ok(Vec::new());
    }
    let range = keys::alias_offsets(space, queue, alias.0);
    let rows = view.scan(Family::State, range, Order::Reverse, ScanLimit::rows(limit))?;
    Ok(rows.iter().filter_map(|(row_key, _)| keys::offset_of(row_key)).collect())
}

/// Returns the aliases of each of the messages, in the order in which they were given.
///
/// # Errors
/// Fails on a storage error.
pub fn aliases(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offsets: impl IntoIterator<Item = Offset>,
) -> Result<Vec<Vec<Alias>>, Error> {
    let (mut bucket, mut listed, mut found) = (None, Vec::new(), Vec::new());
    for offset in offsets {
        if bucket != Some(page::bucket_of(offset)) {
            bucket = Some(page::bucket_of(offset));
            listed.clear();
            for page in pages(view, space, queue, offset)? {
                listed.extend(page.aliases);
            }
        }
        let own = listed.iter().filter(|(of, _)| *of == offset.0);
        found.push(own.map(|(_, alias)| *alias).collect());
    }
    Ok(found)
}

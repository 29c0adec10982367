//! Reads histories and aliases from storage. Safe to use while the state machine applies commands.

use std::collections::BTreeMap;

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View};

use super::alias::Alias;
use super::page::{self, Entry, PAGES_MAX, Page};
use super::step::Track;
use crate::grace::Limit;
use crate::partition::read as partitions;

/// Number of pages per scan when reading aliases.
const PAGES_PER_SCAN: usize = 16;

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
pub fn track(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
    now_ms: i64,
) -> Result<Option<Track>, Error> {
    let partition = partitions::partition(view, space, queue)?;
    let is_spared = partition.as_ref().is_some_and(|it| it.spares(Limit::History, offset, now_ms));
    let track_ms = partition.and_then(|state| Some(state.kind.queue()?.track_ms));
    let Some(track_ms) = track_ms.filter(|track_ms| *track_ms > 0) else { return Ok(None) };
    let (pages, bit) = (pages(view, space, queue, offset)?, page::bit_of(offset));
    if !is_spared
        && pages.iter().any(|page| page.removed_by(now_ms.saturating_sub(track_ms)) & bit != 0)
    {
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

/// Messages whose aliases are read together.
#[derive(Debug, Clone, Copy)]
pub struct Bucket {
    first: Offset,
    messages: u64,
}

impl Bucket {
    /// Returns the bucket with only this message.
    pub fn of(offset: Offset) -> Self {
        Self { first: page::bucket_of(offset), messages: page::bit_of(offset) }
    }

    /// Groups messages by bucket.
    pub fn group(offsets: impl IntoIterator<Item = Offset>) -> Vec<Self> {
        let mut masks: BTreeMap<Offset, u64> = BTreeMap::new();
        for offset in offsets {
            *masks.entry(page::bucket_of(offset)).or_default() |= page::bit_of(offset);
        }
        masks.into_iter().map(|(first, messages)| Self { first, messages }).collect()
    }
}

/// Returns the aliases of each of a bucket's messages, in the order in which they were given.
pub fn aliases(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    bucket: Bucket,
) -> Result<BTreeMap<Offset, Vec<Alias>>, Error> {
    let (mut found, mut missing) = (BTreeMap::<Offset, Vec<Alias>>::new(), bucket.messages);
    // A message's aliases are on the first shared page that mentions it.
    let mut range = keys::track_pages(space, queue, bucket.first);
    range.start = keys::track_page(space, queue, bucket.first, page::FIRST_SHARED_PAGE);
    loop {
        let limit = ScanLimit::rows(PAGES_PER_SCAN);
        let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        for (_, row) in &rows {
            let page = Page::decode(space.shard, row)?;
            for &(offset, alias) in &page.aliases {
                if page::bit_of(Offset(offset)) & missing != 0 {
                    found.entry(Offset(offset)).or_default().push(alias);
                }
            }
            missing &= !page.messages();
            if missing == 0 {
                return Ok(found);
            }
        }
        let Some((last, _)) = rows.get(PAGES_PER_SCAN - 1) else { return Ok(found) };
        range = range.after(last);
    }
}

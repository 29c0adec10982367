//! Scans of a topic for operators: backward from the newest record, forward, or live.
//!
//! A scan consists of bounded parts, and the node keeps nothing between them. It ends at the
//! offsets that the partitions had when it started to read them. It commits no offset, and its
//! reads do not count as the topic's traffic.
//!
//! * `request`: the request and its result; `cursor`: the state between parts
//! * `step`: one part in each direction; `read`: fetches and selects records

mod cursor;
mod read;
mod request;
mod step;

use std::sync::Arc;
use std::time::Duration;

pub use kontiki_base::ScanFilter;
pub use kontiki_base::filters::{YieldBudget, verdict};
use kontiki_base::{Error, NameFilter};
pub use kontiki_filter::Meta;
use kontiki_shards::{Routing, boxed};
use kontiki_state::partition::Jumps;
use tokio::time::Instant;

pub use self::cursor::PARTITIONS_MAX;
use self::cursor::{Cursor, Range};
use self::read::Reader;
pub use self::request::{Browse, BrowsePage, FoundRecord, Omitted, Origin};
use self::step::Step;
use crate::Log;
use crate::offsets::{FoundOffset, OffsetSpec, Query};

/// Maximum number of records in one part.
pub const RECORDS_MAX: usize = 100;
/// Maximum number of parts that a node reads at once; others wait. Each can hold over a quarter of
/// the default `broker.fetch.response_bytes_max`, which consumers need too.
pub(crate) const CONCURRENT_MAX: usize = 2;
/// A partition whose leader does not report its offsets in this time is unavailable.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(2);

impl Log {
    /// Returns the next part of a scan. Its criteria see values decoded with the schemas of
    /// `subjects`.
    ///
    /// # Errors
    /// The request is invalid, the topic or partition does not exist, or no partition is available.
    #[boxed]
    pub async fn browse(
        self: &Arc<Self>,
        browse: &Browse,
        subjects: NameFilter,
    ) -> Result<BrowsePage, Error> {
        if !(1..=RECORDS_MAX).contains(&browse.max) {
            return Err(Error::invalid("max", browse.max, &format!("1 to {RECORDS_MAX}")));
        }
        let (filter, search) = (browse.filter.as_ref(), browse.search.as_deref());
        let filter =
            ScanFilter::new(self.node.validator(), &browse.topic, filter, search, subjects)?;
        let reader = Reader::new(browse, filter);
        let mut cursor = Cursor::parse(&browse.cursor)?;
        let (first, end) = self.browsed_partitions(browse)?;
        let (is_starting, is_live) = (cursor.ranges.is_empty(), browse.origin == Origin::Live);
        if is_starting {
            start(&mut cursor, browse.origin, first, end);
        } else if is_live {
            // All records of a partition that was added meanwhile are new.
            cursor.add_partitions(end.min(first.saturating_add(PARTITIONS_MAX)), 0);
            cursor.omitted = Omitted { unavailable: 0, withheld: 0, ..cursor.omitted };
        }
        self.clamp(browse, &mut cursor, is_starting).await?;
        let jumps = &self.jumps(&browse.topic).await?;
        // This cannot fail, because the semaphore is never closed.
        let _permit = self.browsing.acquire().await;
        let before = cursor.remaining(jumps);
        let (step, ranges) = (Step { log: self, browse, reader, jumps }, &mut cursor.ranges);
        let mut page = match browse.origin {
            Origin::Oldest | Origin::Offset(_) | Origin::Time(_) => step.forward(ranges).await?,
            Origin::Newest => step.backward(ranges).await?,
            Origin::Live => step.live(ranges).await?,
        };
        page.scanned = before - cursor.remaining(jumps);
        page.omitted = cursor.omitted;
        if is_live {
            return Ok(BrowsePage { next: Some(cursor.encode()), ..page });
        }
        cursor.ranges.retain(|range| range.length() > 0);
        let has_started_all = cursor.next_partition >= end;
        page.remaining = has_started_all.then(|| cursor.remaining(jumps));
        page.next = (!has_started_all || !cursor.ranges.is_empty()).then(|| cursor.encode());
        Ok(page)
    }

    /// Returns the offsets that a topic has skipped. Only an event store has any.
    #[boxed]
    async fn jumps(self: &Arc<Self>, topic: &str) -> Result<Jumps, Error> {
        let store = self.node.catalog.read(|catalog| {
            let topic = catalog.topic_named(topic).filter(|it| it.settings().event_store)?;
            topic.partitions.first().map(|at| (at.shard, vec![(at.partition, ())]))
        });
        let Some(store) = store else { return Ok(Jumps::default()) };
        let mut sizes = self.sizes(&[store].into(), Instant::now() + OFFSETS_TIMEOUT).await;
        sizes.pop_first().map_or_else(|| Ok(Jumps::default()), |(_, size)| Ok(size?.jumps))
    }

    /// Returns the first partition of a scan, and the one after its last.
    fn browsed_partitions(&self, browse: &Browse) -> Result<(u32, u32), Error> {
        let name = &browse.topic;
        let count = self.node.catalog.read(|catalog| {
            let topic = catalog.topic_named(name)?;
            topic.queue.is_none().then_some(topic.partitions.len())
        });
        let count = count.ok_or_else(|| Error::unknown_topic(name))?;
        match browse.partition {
            Some(one) if one as usize >= count => Err(Error::unknown_partition(name, one, count)),
            Some(one) => Ok((one, one + 1)),
            None => Ok((0, u32::try_from(count).expect("partition numbers are u32"))),
        }
    }

    /// Limits the ranges to the offsets that can be read now, because retention may have removed
    /// some. Empties the ranges of unavailable partitions, and counts the omitted data.
    async fn clamp(
        &self,
        browse: &Browse,
        cursor: &mut Cursor,
        is_starting: bool,
    ) -> Result<(), Error> {
        let Cursor { ranges, omitted, .. } = cursor;
        if ranges.is_empty() {
            return Ok(());
        }
        let low = match browse.origin {
            Origin::Time(time_ms) if is_starting => OffsetSpec::Timestamp(time_ms),
            Origin::Newest
            | Origin::Oldest
            | Origin::Offset(_)
            | Origin::Time(_)
            | Origin::Live => OffsetSpec::Earliest,
        };
        let mut queries = Vec::with_capacity(2 * ranges.len());
        for &Range { partition, .. } in &*ranges {
            queries.extend([low, OffsetSpec::Latest].map(|at| Query {
                topic: browse.topic.clone(),
                partition,
                at,
            }));
        }
        let deadline = Instant::now() + OFFSETS_TIMEOUT;
        let found = Box::pin(self.list_offsets_until(queries, Routing::Forward, deadline)).await?;
        if let Some(Err(error)) = found.first().filter(|_| found.iter().all(Result::is_err)) {
            return Err(error.clone());
        }
        let offset = |found: &FoundOffset| found.offset.map(|(offset, _)| offset);
        let is_live = browse.origin == Origin::Live;
        for (range, pair) in ranges.iter_mut().zip(found.chunks(2)) {
            let [Ok(low), Ok(high)] = pair else {
                range.to = range.from;
                omitted.unavailable = omitted.unavailable.saturating_add(1);
                continue;
            };
            let latest = offset(high).unwrap_or(0);
            let end = high.last_stable_offset.filter(|_| !browse.is_uncommitted).unwrap_or(latest);
            range.to = if is_live { end } else { range.to.min(end) };
            let from = range.from.max(offset(low).unwrap_or(end)).min(range.to);
            if is_starting || is_live {
                omitted.withheld = omitted.withheld.saturating_add(latest.saturating_sub(end));
            }
            if !is_starting {
                omitted.deleted = omitted.deleted.saturating_add(from.saturating_sub(range.from));
            }
            range.from = from;
        }
        Ok(())
    }
}

/// Adds the next of the partitions `first..end` to a cursor.
fn start(cursor: &mut Cursor, origin: Origin, first: u32, end: u32) {
    let from = match origin {
        Origin::Newest | Origin::Oldest | Origin::Time(_) => 0,
        Origin::Offset(offset) => offset,
        Origin::Live => u64::MAX,
    };
    let first = cursor.next_partition.max(first);
    cursor.next_partition = first;
    cursor.add_partitions(first.saturating_add(PARTITIONS_MAX).min(end), from);
}

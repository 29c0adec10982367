//! Measures whether a queue's consumers make progress. The broker decides what needs attention.

use std::collections::BTreeMap;

pub use kontiki_proto::node::activity_part::Progress as Outcomes;
use kontiki_raft::Shard;
use kontiki_shards::wire::QueueCounts;
use kontiki_state::partition::PartitionState;
use kontiki_state::queue::read as rows;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use crate::state::Queues;
use crate::statistics::marks::{MINUTE_MS, RECENT_MS};
use crate::statistics::trend::{Series, Trend};

/// The period over which the growth of a backlog is measured.
const GROWTH_MS: i64 = 5 * MINUTE_MS;
/// Number of rows in which a queue's oldest leases and retries are sought.
const OLDEST_ROWS: usize = 128;
/// Number of pages, each of up to 16 messages, in which leases are counted by consumer.
const HOLDER_ROWS: usize = 8_192;

/// The leases of one consumer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holder {
    /// Number of leases.
    pub leased: u64,
    /// The start of the oldest, in milliseconds since 1970.
    pub since_ms: Option<i64>,
}

fn elapsed(since_ms: i64, now_ms: i64) -> u64 {
    u64::try_from(now_ms - since_ms).unwrap_or(0)
}

impl Queues {
    /// Returns the outcomes of a queue that this node leads, and whose `counts` were just read.
    /// Reads rows only if a message is over a minute old.
    pub fn outcomes(
        &self,
        shard: &Shard,
        (queue, partition): (PartitionId, &PartitionState),
        counts: &QueueCounts,
    ) -> Result<Outcomes, Error> {
        let (at, now_ms) = ((shard.id(), queue), shard.time_ms());
        let Some(marks) = self.trends.marks(at, now_ms) else { return Ok(Outcomes::default()) };
        let waited = |since_ms| if marks.latest.has_work { elapsed(since_ms, now_ms) } else { 0 };
        let mut outcomes = Outcomes {
            acknowledged: marks.latest.acknowledged,
            processing_ms: marks.processing_ms,
            stalled_ms: waited(marks.progress_ms),
            unattended_ms: marks.latest.was_consumed.then(|| waited(marks.attended_ms)),
            failures: marks.failures.recent(now_ms),
            failing_ms: elapsed(marks.failures.first_ms, marks.failures.last_ms),
            dropped: marks.drops.recent(now_ms),
            ..Outcomes::default()
        };
        if counts.oldest_ms == 0 || now_ms - counts.oldest_ms < MINUTE_MS {
            return Ok(outcomes);
        }
        if now_ms - counts.oldest_ms >= GROWTH_MS {
            outcomes.growth = growth(&Trend(self.trends.samples(at, now_ms, counts)));
        }
        let has_retries = now_ms - marks.failures.last_ms < RECENT_MS;
        if counts.leased == 0 && !has_retries {
            return Ok(outcomes);
        }
        let (view, space) = shard.view();
        let offsets = || partition.first_base_offset..partition.log_end_offset;
        let mut oldest = rows::in_flight(view.as_ref(), space, queue, offsets(), OLDEST_ROWS)?;
        let since_ms = oldest.iter().filter_map(|it| it.lease?.1).min();
        outcomes.held_ms = since_ms.map_or(0, |since_ms| elapsed(since_ms, now_ms));
        if has_retries {
            oldest.extend(rows::retrying(view.as_ref(), space, queue, offsets(), OLDEST_ROWS)?);
            let is_old = |first_ms| now_ms - first_ms >= MINUTE_MS;
            oldest.retain(|it| it.message.first_acquired_ms.is_some_and(is_old));
            if let Some(most) = oldest.iter().rev().max_by_key(|it| it.message.acquired) {
                outcomes.attempts = most.message.acquired;
                outcomes.retried_id = self.ids(queue).message_id(most.offset);
            }
        }
        Ok(outcomes)
    }

    /// Returns a queue's leases by consumer key, if this node leads it and can read them.
    pub fn holders(&self, name: &str) -> Option<BTreeMap<u64, Holder>> {
        let (location, _) = self.queue(name).ok()?;
        let shard = self.node.raft.shard(location.shard).filter(kontiki_shards::is_ready_leader)?;
        let ((view, space), queue) = (shard.view(), location.partition);
        let partition = kontiki_state::partition::read::partition(view.as_ref(), space, queue);
        let offsets = partition.ok()??.first_base_offset..Offset(u64::MAX);
        let found = rows::in_flight(view.as_ref(), space, queue, offsets, HOLDER_ROWS).ok()?;
        let mut holders: BTreeMap<u64, Holder> = BTreeMap::new();
        for (key, since_ms) in found.into_iter().filter_map(|it| it.lease) {
            let holder = holders.entry(key).or_default();
            holder.leased += 1;
            holder.since_ms = holder.since_ms.into_iter().chain(since_ms).min();
        }
        Some(holders)
    }
}

/// Returns the increase of a backlog that grew in both halves of [`GROWTH_MS`], and that takes its
/// consumers more than a minute. A single burst does not count.
fn growth(trend: &Trend) -> u64 {
    let ago = |series, ms| trend.at(series, trend.time_ms() - ms);
    let [first, middle, last] = [GROWTH_MS, GROWTH_MS / 2, 0].map(|ms| ago(Series::Available, ms));
    let [earlier, acknowledged] = [MINUTE_MS, 0].map(|ms| ago(Series::Acknowledged, ms));
    let is_growing = first < middle && middle < last && last > acknowledged.saturating_sub(earlier);
    if is_growing { last - first } else { 0 }
}

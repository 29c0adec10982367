//! Measures whether a queue's consumers make progress. The broker decides what needs attention.
//!
//! Every replica notes the times of acknowledgements, failures and drops as it applies commands, so
//! a new leader continues with the same figures. A replica that restarts begins again.

use std::collections::BTreeMap;

use kontiki_raft::Shard;
use kontiki_shards::wire::QueueCounts;
use kontiki_state::partition::PartitionState;
use kontiki_state::queue::{QueueState, read as rows};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use crate::state::Queues;
use crate::trend::{Series, Trend};

const MINUTE_MS: i64 = 60_000;
/// A series of failures or drops ends after this long without another one.
const RECENT_MS: i64 = 15 * MINUTE_MS;
/// The period over which the growth of a backlog is measured.
const GROWTH_MS: i64 = 5 * MINUTE_MS;
/// The weight of the earlier mean processing time, in acknowledgements.
const MEAN_WEIGHT: u64 = 32;
/// Number of rows in which a queue's oldest leases and retries are sought.
const OLDEST_ROWS: usize = 128;
/// Number of pages, each of up to 16 messages, in which leases are counted by consumer.
const HOLDER_ROWS: usize = 8_192;

/// The recent outcomes of a queue's deliveries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Messages acknowledged since the queue was created.
    pub acknowledged: u64,
    /// The mean time from a delivery to its acknowledgement, weighted toward recent ones.
    pub processing_ms: u64,
    /// For how long consumers have had messages to process, and acknowledged none.
    pub stalled_ms: u64,
    /// For how long messages have waited without a consumer; `None` if there never was one.
    pub unattended_ms: Option<u64>,
    /// Recent deliveries that failed or were released, with no acknowledgement since.
    pub failures: u64,
    /// The time from the first of `failures` to the last.
    pub failing_ms: u64,
    /// Messages dropped recently.
    pub dropped: u64,
    /// The age of the oldest lease; may be 0 if that is below a minute.
    pub held_ms: u64,
    /// The most deliveries of a message that was first delivered over a minute ago.
    pub attempts: u32,
    /// The id of that message.
    pub retried_id: String,
    /// The increase of a backlog that is five minutes old, and still grows.
    pub growth: u64,
}

/// The leases of one consumer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holder {
    /// Number of leases.
    pub leased: u64,
    /// The start of the oldest, in milliseconds since 1970.
    pub since_ms: Option<i64>,
}

/// Events that are less than [`RECENT_MS`] apart.
#[derive(Debug, Clone, Copy, Default)]
struct Streak {
    count: u64,
    first_ms: i64,
    last_ms: i64,
}

impl Streak {
    fn add(&mut self, now_ms: i64, count: u64) {
        if count == 0 {
            return;
        }
        if self.recent(now_ms) == 0 {
            (self.count, self.first_ms) = (0, now_ms);
        }
        (self.count, self.last_ms) = (self.count + count, now_ms);
    }

    fn recent(&self, now_ms: i64) -> u64 {
        if now_ms - self.last_ms < RECENT_MS { self.count } else { 0 }
    }
}

/// The part of a queue's state whose changes are noted.
#[derive(Debug, Clone, Copy, Default)]
struct Observed {
    acknowledged: u64,
    returned: u64,
    processing_ms: u64,
    timed: u64,
    dropped: u64,
    has_work: bool,
    has_leases: bool,
    has_consumers: bool,
    was_consumed: bool,
}

impl Observed {
    fn of(state: &QueueState) -> Self {
        let (totals, counts) = (&state.totals, state.counts());
        Self {
            acknowledged: totals.acknowledged,
            processing_ms: totals.processing_ms,
            timed: totals.timed,
            returned: totals.failed + totals.released,
            dropped: totals.dropped,
            has_work: counts.available + counts.leased > 0,
            has_leases: counts.leased > 0,
            has_consumers: state.consumers.count > 0,
            was_consumed: totals.acquired > 0 || state.consumers.attached > 0,
        }
    }
}

/// The times of a queue's latest outcomes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Marks {
    latest: Observed,
    /// The time from which an acknowledgement is due; 0 until [`start`](Self::start).
    progress_ms: i64,
    /// The last time at which the queue had a consumer, or nothing to deliver.
    attended_ms: i64,
    processing_ms: u64,
    failures: Streak,
    drops: Streak,
}

impl Marks {
    pub(crate) fn of(state: &QueueState) -> Self {
        let processing_ms = state.totals.processing_ms / state.totals.timed.max(1);
        Self { latest: Observed::of(state), processing_ms, ..Self::default() }
    }

    /// Starts the timers, unless they run. Loading a shard's state provides no time.
    pub(crate) fn start(&mut self, now_ms: i64) {
        if self.progress_ms == 0 {
            (self.progress_ms, self.attended_ms) = (now_ms, now_ms);
        }
    }

    pub(crate) fn record(&mut self, now_ms: i64, state: &QueueState) {
        self.start(now_ms);
        let now = Observed::of(state);
        let before = std::mem::replace(&mut self.latest, now);
        let has_acknowledged = now.acknowledged > before.acknowledged;
        if now.timed > before.timed {
            let weight = before.timed.min(MEAN_WEIGHT);
            let added_ms = now.processing_ms.saturating_sub(before.processing_ms);
            self.processing_ms =
                (self.processing_ms * weight + added_ms) / (weight + now.timed - before.timed);
        }
        self.drops.add(now_ms, now.dropped.saturating_sub(before.dropped));
        self.failures.add(now_ms, now.returned.saturating_sub(before.returned));
        if has_acknowledged || state.unsettled == 0 {
            self.failures.count = 0;
        }
        // A consumer that finds an old backlog gets the full time, unless it only restarted.
        let has_begun = (now.has_leases && !before.has_leases
            || now.has_consumers && !before.has_consumers)
            && (self.failures.count == 0 || now_ms - self.attended_ms >= MINUTE_MS);
        if has_acknowledged || has_begun || !before.has_work {
            self.progress_ms = now_ms;
        }
        if has_acknowledged || before.has_leases || before.has_consumers || !before.has_work {
            self.attended_ms = now_ms;
        }
    }
}

fn elapsed(since_ms: i64, now_ms: i64) -> u64 {
    u64::try_from(now_ms - since_ms).unwrap_or(0)
}

impl Queues {
    /// Returns the outcomes of a queue that this node leads, and whose `counts` were just read.
    /// Reads rows only if a message is over a minute old.
    ///
    /// # Errors
    /// A storage error.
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
    #[must_use]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_backlog_does_not_inflate_the_processing_time() {
        let mut state = QueueState::default();
        (state.totals.timed, state.totals.processing_ms) = (1_000_000, 600_000_000_000);
        let mut marks = Marks::of(&state);
        assert_eq!(marks.processing_ms, 600_000);
        for now_ms in 1..300 {
            state.totals.timed += 1;
            state.totals.processing_ms += 100;
            marks.record(now_ms, &state);
        }
        assert!(marks.processing_ms < 200, "{marks:?}");
    }
}

//! Recent values of each queue's counters, from which message rates are computed.
//!
//! Every replica records them as it applies commands, with the commands' timestamps. Rates are
//! therefore known before anyone asks and after a change of leader, and no task has to sample idle
//! queues.
//!
//! Memory: about 250 bytes per queue on each of its replicas, plus at most 32 samples of 48 bytes
//! if it has changed recently.

use std::collections::BTreeMap;

use kontiki_lock::Mutex;
use kontiki_shards::wire::QueueCounts;
use kontiki_state::queue::QueueState;
use kontiki_storage::id::{PartitionId, ShardId};

use crate::statistics::marks::Marks;

const SECOND_MS: i64 = 1_000;
/// Rates are averaged over this time, plus the current second.
const RATE_WINDOW_MS: i64 = 5_000;
/// Maximum ages of samples, each with the interval at which samples of that age are kept.
const RETENTION_MS: [(i64, i64); 3] = [(6_000, SECOND_MS), (65_000, 5_000), (660_000, 60_000)];

/// A value of a queue that a [`Trend`] follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Series {
    /// Total of stored messages.
    Sent,
    /// Total of deliveries.
    Delivered,
    /// Total of acknowledged messages.
    Acknowledged,
    /// Messages that can be received.
    Available,
    /// Messages leased to consumers.
    Leased,
}

/// One value for each [`Series`].
type Values = [u64; 5];
/// A time in milliseconds since 1970, and the values at that time.
type Sample = (i64, Values);

/// A queue's counters over the last ten minutes. The last sample has the current values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trend(pub(crate) Vec<Sample>);

impl Trend {
    /// Returns a trend whose only value is an unchanging number of available messages.
    pub fn constant(available: u64) -> Self {
        Self(vec![(0, [0, 0, 0, available, 0])])
    }

    pub(crate) fn of(counts: &QueueCounts) -> Self {
        Self(counts.samples.clone())
    }

    /// Returns the time of the current values, in milliseconds since 1970; 0 if unknown.
    pub fn time_ms(&self) -> i64 {
        self.0.last().map_or(0, |(time_ms, _)| *time_ms)
    }

    /// Returns the current value.
    pub fn current(&self, series: Series) -> u64 {
        self.at(series, i64::MAX)
    }

    /// Returns the value at a past time. It is exact at multiples of 5 seconds within the last
    /// minute, and at whole minutes within the last ten.
    pub fn at(&self, series: Series, time_ms: i64) -> u64 {
        // Each change is preceded by a sample, so nothing changed between this time and the next
        // sample.
        let next = self.0.iter().find(|(sampled_ms, _)| *sampled_ms >= time_ms);
        next.or(self.0.last()).map_or(0, |(_, values)| values[series as usize])
    }

    /// Returns the change per second over the last five to six seconds.
    pub fn rate(&self, series: Series) -> f64 {
        let now_ms = self.time_ms();
        let start_ms = round_down(now_ms, SECOND_MS) - RATE_WINDOW_MS;
        let change = self.current(series) as f64 - self.at(series, start_ms) as f64;
        change * 1e3 / (now_ms - start_ms) as f64
    }
}

#[derive(Debug, Default)]
struct Recording {
    latest: Values,
    /// The values at the start of the seconds in which they changed, oldest first.
    samples: Vec<Sample>,
    marks: Marks,
}

impl Recording {
    fn record(&mut self, now_ms: i64, values: Values) {
        let (before, second_ms) =
            (std::mem::replace(&mut self.latest, values), round_down(now_ms, SECOND_MS));
        if before == values || self.samples.last().is_some_and(|last| last.0 >= second_ms) {
            return;
        }
        let mut previous_ms = i64::MIN;
        self.samples.retain(|(time_ms, _)| {
            let previous_ms = std::mem::replace(&mut previous_ms, *time_ms);
            let kept = RETENTION_MS.iter().find(|(age_ms, _)| second_ms - time_ms < *age_ms);
            // The first sample of an interval has the values at the start of that interval.
            kept.is_some_and(|(_, interval_ms)| previous_ms < round_down(*time_ms, *interval_ms))
        });
        self.samples.push((second_ms, before));
    }
}

#[derive(Debug, Default)]
struct ShardRecordings {
    queues: BTreeMap<PartitionId, Recording>,
    /// When the samples of idle queues were last freed.
    swept_ms: i64,
    /// Whether a partition has moved since the last update.
    has_move: bool,
}

impl ShardRecordings {
    /// Frees the expired samples of idle queues, which record nothing that would replace them.
    fn sweep(&mut self, now_ms: i64) {
        let [.., (age_max_ms, _)] = RETENTION_MS;
        if now_ms - self.swept_ms < age_max_ms {
            return;
        }
        self.swept_ms = now_ms;
        for Recording { samples, .. } in self.queues.values_mut() {
            if samples.last().is_some_and(|(time_ms, _)| now_ms - time_ms >= age_max_ms) {
                *samples = Vec::new();
            }
        }
    }
}

type Recordings = BTreeMap<ShardId, ShardRecordings>;

/// The samples of the queues that this node has replicas of.
#[derive(Debug, Default)]
pub(crate) struct Trends(Mutex<Recordings>);

impl Trends {
    /// Discards a shard's samples, and starts from the values of `queues`.
    pub(crate) fn replace<'a>(
        &self,
        shard: ShardId,
        queues: impl Iterator<Item = (PartitionId, &'a QueueState)>,
    ) {
        let start = |state| Recording {
            latest: applied(state),
            samples: Vec::new(),
            marks: Marks::of(state),
        };
        let all = queues.map(|(queue, state)| (queue, start(state))).collect();
        self.0.lock().insert(shard, ShardRecordings { queues: all, ..ShardRecordings::default() });
    }

    /// Notes that the next update may include a queue that has moved here.
    pub(crate) fn note_move(&self, shard: ShardId) {
        self.0.lock().entry(shard).or_default().has_move = true;
    }

    /// Records the states of changed queues. A deleted queue has no state.
    pub(crate) fn update<'a>(
        &self,
        shard: ShardId,
        time_ms: i64,
        queues: impl Iterator<Item = (PartitionId, Option<&'a QueueState>)>,
    ) {
        let mut shards = self.0.lock();
        let recordings = shards.entry(shard).or_default();
        recordings.sweep(time_ms);
        let has_move = std::mem::take(&mut recordings.has_move);
        let all = &mut recordings.queues;
        for (queue, state) in queues {
            match state {
                Some(state) => {
                    // A queue that has moved here brings totals that are not recent. Those of a
                    // new queue are: its first commands may already have dropped messages.
                    let marks = || if has_move { Marks::of(state) } else { Marks::default() };
                    let start = || Recording { marks: marks(), ..Recording::default() };
                    let recording = all.entry(queue).or_insert_with(start);
                    recording.record(time_ms, applied(state));
                    recording.marks.record(time_ms, state);
                }
                None => drop(all.remove(&queue)),
            }
        }
    }

    /// Returns the times of a queue's latest outcomes.
    pub(crate) fn marks(
        &self,
        (shard, queue): (ShardId, PartitionId),
        now_ms: i64,
    ) -> Option<Marks> {
        let mut shards = self.0.lock();
        let marks = &mut shards.get_mut(&shard)?.queues.get_mut(&queue)?.marks;
        marks.start(now_ms);
        Some(*marks)
    }

    /// Returns a queue's samples, followed by its current `counts`.
    pub(crate) fn samples(
        &self,
        (shard, queue): (ShardId, PartitionId),
        now_ms: i64,
        counts: &QueueCounts,
    ) -> Vec<Sample> {
        let shards = self.0.lock();
        let recording = shards.get(&shard).and_then(|all| all.queues.get(&queue));
        let samples = recording.into_iter().flat_map(|recording| &recording.samples).copied();
        let [.., (age_max_ms, _)] = RETENTION_MS;
        let recent = samples.filter(|(time_ms, _)| now_ms - time_ms < age_max_ms);
        recent.chain([(now_ms, reported(counts))]).collect()
    }
}

fn applied(state: &QueueState) -> Values {
    let (totals, counts) = (&state.totals, state.counts());
    [totals.enqueued, totals.acquired, totals.acknowledged, counts.available, counts.leased]
}

fn reported(counts: &QueueCounts) -> Values {
    let [sent, delivered, acknowledged, ..] = counts.totals;
    [sent, delivered, acknowledged, counts.available, counts.leased]
}

fn round_down(time_ms: i64, interval_ms: i64) -> i64 {
    time_ms - time_ms.rem_euclid(interval_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trend(recording: &Recording, now_ms: i64) -> Trend {
        Trend(recording.samples.iter().copied().chain([(now_ms, recording.latest)]).collect())
    }

    #[test]
    fn a_steady_rate_is_exact_and_its_samples_are_bounded() {
        let mut recording = Recording::default();
        for sent in 1..=36_000_u32 {
            recording.record(i64::from(sent) * 100 - 50, [u64::from(sent), 0, 0, 0, 0]);
            assert!(recording.samples.len() <= 32);
        }
        let trend = trend(&recording, 3_600_000);
        assert_eq!(trend.rate(Series::Sent), 10.0);
        for age_s in [5_u32, 10, 55, 60, 120, 600] {
            let expected = 36_000 - age_s * 10;
            let time_ms = i64::from(expected) * 100;
            assert_eq!(trend.at(Series::Sent, time_ms), u64::from(expected), "{age_s}");
        }
    }

    #[test]
    fn only_the_samples_of_idle_queues_are_freed() {
        let mut shard = ShardRecordings::default();
        for (queue, time_ms) in [(1, 1_000), (2, 600_000)] {
            shard.queues.entry(PartitionId(queue)).or_default().record(time_ms, [1; 5]);
        }
        shard.sweep(700_000);
        let kept = shard.queues.values().map(|it| (it.samples.capacity() > 0, it.latest));
        assert_eq!(kept.collect::<Vec<_>>(), [(false, [1; 5]), (true, [1; 5])]);
    }

    #[test]
    fn a_burst_counts_only_while_it_is_within_the_window() {
        let mut recording = Recording { latest: [700, 0, 0, 700, 0], ..Recording::default() };
        recording.record(60_500, [800, 0, 0, 650, 0]);
        let rates = |now_ms| {
            [Series::Sent, Series::Available].map(|series| trend(&recording, now_ms).rate(series))
        };
        assert_eq!([61_000, 65_000, 66_000].map(rates), [[20.0, -10.0], [20.0, -10.0], [0.0; 2]]);
    }
}

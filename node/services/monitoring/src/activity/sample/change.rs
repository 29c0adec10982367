//! Rates for the history. Unlike the live rates, they are unknown whenever a counter has no
//! reliable baseline.

use super::Sample;

/// The change of the counters between two samples.
pub(in crate::activity) struct Change<'a> {
    before: &'a Sample,
    now: &'a Sample,
    seconds: f64,
}

impl Sample {
    pub(in crate::activity) fn since<'a>(&'a self, before: &'a Self) -> Change<'a> {
        let seconds = self.at.saturating_duration_since(before.at).as_secs_f64().max(0.001);
        Change { before, now: self, seconds }
    }
}

impl Change<'_> {
    /// Returns the rates of records and bytes in, and of records and bytes out. `None` if a node is
    /// in only one of the samples, or if its counters were reset.
    pub(in crate::activity) fn traffic(&self, topic: u64) -> Option<[f64; 4]> {
        if !self.now.reports.keys().eq(self.before.reports.keys()) {
            return None;
        }
        let mut rates = [0.0; 4];
        for (now, before) in self.now.reports.values().zip(self.before.reports.values()) {
            let [now, before] =
                [now, before].map(|report| report.traffic.get(&topic).copied().unwrap_or_default());
            for (at, rate) in rates.iter_mut().enumerate() {
                *rate += now[at].checked_sub(before[at])? as f64 / self.seconds;
            }
        }
        Some(rates)
    }

    /// Returns the rates of a queue's sent and delivered messages. These counters are replicated,
    /// so they survive a leader change. Those of a new queue start from 0.
    pub(in crate::activity) fn messages(&self, queue: u64, is_new: bool) -> Option<[f64; 2]> {
        let counters =
            |sample: &Sample| sample.queue(queue).map(|(it, _)| (it.stored, it.delivered));
        let now = counters(self.now)?;
        let before = counters(self.before).or(is_new.then_some((0, 0)))?;
        // A delivery that never reached its consumer is subtracted again.
        let counts = [now.0.checked_sub(before.0)?, now.1.saturating_sub(before.1)];
        Some(counts.map(|count| count as f64 / self.seconds))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kontiki_proto::node::activity_part::Queue;
    use tokio::time::Instant;

    use super::super::NodeReport;
    use super::*;

    /// Builds a sample in which each node reports one counter, for topic 1 and for queue 2.
    fn sample(at: Instant, counters: &[(u32, u64)]) -> Sample {
        let report = |&(node, stored): &(u32, u64)| {
            let mut report = NodeReport::default();
            report.traffic.insert(1, [stored, 0, 0, 0]);
            report.queues.insert(2, (Queue { stored, ..Queue::default() }, 0));
            (node, report)
        };
        Sample { at, reports: counters.iter().map(report).collect(), ..Sample::empty() }
    }

    #[test]
    fn a_counter_without_a_baseline_has_no_rate() {
        let start = Instant::now();
        let later = |counters: &[(u32, u64)]| sample(start + Duration::from_secs(10), counters);
        let before = sample(start, &[(1, 100), (2, 100)]);
        let rate = |now: Sample| now.since(&before).traffic(1).map(|rates| rates[0]);
        assert_eq!(rate(later(&[(1, 150), (2, 120)])), Some(7.0));
        assert_eq!(rate(later(&[(1, 150), (2, 5)])), None, "node 2 restarted");
        assert_eq!(rate(later(&[(1, 150)])), None, "node 2 did not respond");

        let (new_leader, empty) = (later(&[(3, 150)]), sample(start, &[]));
        assert_eq!(new_leader.since(&before).messages(2, false), Some([5.0, 0.0]));
        assert_eq!(new_leader.since(&empty).messages(2, false), None);
        assert_eq!(new_leader.since(&empty).messages(2, true), Some([15.0, 0.0]));
    }
}

//! Turns measurements of slowness into a demotion that neither a burst starts nor a pause ends.

use std::time::Duration;

use kontiki_proto::node::fitness::Slowness;

/// A node is demoted once it has been slow for this much longer than it has been fast.
const SUSTAINED: Duration = Duration::from_secs(5);
/// Each further demotion lasts twice as long as the one before, up to this many doublings.
const DOUBLINGS_MAX: u32 = 5;
/// Earlier demotions no longer count after this time without slowness.
const HISTORY_TTL: Duration = Duration::from_secs(900);

#[derive(Default)]
pub(super) struct Demotion {
    slowness: Option<Slowness>,
    /// The time with slowness, less the time without; at most [`SUSTAINED`].
    slow: Duration,
    /// The time since the last measurement of slowness.
    fast: Duration,
    /// The number of recent demotions that have ended.
    ended: u32,
}

impl Demotion {
    /// Returns the reason for the current demotion.
    pub(super) fn slowness(&self) -> Option<Slowness> {
        self.slowness
    }

    /// Records a measurement. The first demotion ends after `hold` without slowness.
    pub(super) fn record(
        &mut self,
        measured: Option<Slowness>,
        elapsed: Duration,
        hold: Duration,
        now_ms: i64,
    ) {
        if let Some(measured) = measured {
            (self.slow, self.fast) = ((self.slow + elapsed).min(SUSTAINED), Duration::ZERO);
            let began = (self.slow == SUSTAINED).then_some(now_ms);
            let since_ms = self.slowness.map(|it| it.since_ms).or(began);
            self.slowness = since_ms.map(|since_ms| Slowness { since_ms, ..measured });
            return;
        }
        (self.slow, self.fast) = (self.slow.saturating_sub(elapsed), self.fast + elapsed);
        let hold = hold.saturating_mul(1 << self.ended.min(DOUBLINGS_MAX));
        if self.slowness.take_if(|_| self.fast >= hold).is_some() {
            (self.slow, self.ended) = (Duration::ZERO, self.ended + 1);
        }
        if self.fast >= HISTORY_TTL {
            self.ended = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds after which the demotion starts or ends; `None` if not within `limit`.
    fn changes_after(demotion: &mut Demotion, is_slow: bool, limit: u64) -> Option<u64> {
        let (second, was_demoted) = (Duration::from_secs(1), demotion.slowness().is_some());
        (1..=limit).find(|_| {
            demotion.record(is_slow.then(Slowness::default), second, second * 10, 0);
            demotion.slowness().is_some() != was_demoted
        })
    }

    #[test]
    fn a_burst_starts_no_demotion_and_a_pause_ends_none() {
        let mut demotion = Demotion::default();
        let steps = [(true, 4), (false, 4), (true, 9), (false, 9), (true, 1), (false, 99)];
        let changes = steps.map(|(is_slow, limit)| changes_after(&mut demotion, is_slow, limit));
        assert_eq!(changes, [None, None, Some(5), None, None, Some(10)]);
    }

    #[test]
    fn repeated_demotions_last_longer_until_the_node_stays_fast() {
        let mut demotion = Demotion::default();
        let cycle = |demotion: &mut Demotion| {
            changes_after(demotion, true, 9).and_then(|_| changes_after(demotion, false, 999))
        };
        let holds = [(); 7].map(|()| cycle(&mut demotion).unwrap());
        assert_eq!(holds, [10, 20, 40, 80, 160, 320, 320]);
        assert_eq!(changes_after(&mut demotion, false, 900), None);
        assert_eq!(cycle(&mut demotion), Some(10));
    }
}

//! Computes the cluster time from the clock readings of several nodes. Pure functions.

/// Limits how fast the time is corrected: by at most 1 ms for every `SLEW` ms that pass.
pub(crate) const SLEW: i64 = 8;

/// An estimate of a clock's current value, with its measurement uncertainty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    /// Milliseconds since the Unix epoch.
    pub(crate) at_ms: i64,
    /// Uncertainty in either direction: half the round-trip time.
    pub(crate) uncertainty_ms: i64,
}

/// This node's current readings of all clocks in the cluster.
#[derive(Debug, Default)]
pub(crate) struct ClockSamples {
    /// The number of nodes that form a majority.
    pub(crate) quorum: usize,
    /// Recent readings of the nodes' wall clocks, including this node's.
    pub(crate) walls: Vec<Reading>,
    /// The estimates of the cluster-wide time that peers have reported. A peer that has none yet is
    /// omitted.
    pub(crate) times: Vec<Reading>,
    /// The maximum difference between two clocks that count as agreeing.
    pub(crate) apart_ms_max: i64,
}

impl Reading {
    /// Creates a reading without uncertainty, for a local clock.
    pub(crate) fn exact(at_ms: i64) -> Self {
        Self { at_ms, uncertainty_ms: 0 }
    }

    pub(crate) fn earliest_ms(self) -> i64 {
        self.at_ms.saturating_sub(self.uncertainty_ms)
    }

    pub(crate) fn latest_ms(self) -> i64 {
        self.at_ms.saturating_add(self.uncertainty_ms)
    }

    /// Returns this clock reading moved by `ms` milliseconds, with the same uncertainty.
    pub(crate) fn shifted(self, ms: i64) -> Self {
        Self { at_ms: self.at_ms.saturating_add(ms), ..self }
    }

    /// Returns `ms` if the clock could be showing that time, given the reading's uncertainty.
    /// Otherwise returns the earliest time it could be showing.
    fn or_earliest(self, ms: i64) -> i64 {
        let possible = self.earliest_ms()..=self.latest_ms();
        if possible.contains(&ms) { ms } else { self.earliest_ms() }
    }
}

/// Finds the largest group of clocks that agree, and returns the middle of their readings. Returns
/// `None` if fewer than `quorum` clocks agree.
pub(crate) fn quorum_reading(
    readings: &[Reading],
    quorum: usize,
    apart_ms_max: i64,
) -> Option<Reading> {
    let mut sorted = readings.to_vec();
    sorted.sort_unstable_by_key(|reading| reading.at_ms);
    let sizes = (quorum.max(1)..=sorted.len()).rev();
    sizes.flat_map(|size| sorted.windows(size)).find_map(|group| {
        let earliest = group.iter().map(|reading| reading.latest_ms()).min()?;
        let latest = group.iter().map(|reading| reading.earliest_ms()).max()?;
        // The gap between the earliest and the latest clock, allowing for measurement error.
        // Negative if all readings overlap.
        let apart = latest.saturating_sub(earliest);
        let at_ms = earliest.saturating_add(apart / 2);
        // If the readings overlap, the overlap is the uncertainty. Otherwise treat the midpoint as
        // exact, so that all nodes converge on it.
        let uncertainty_ms = (-apart / 2).max(0);
        (apart <= apart_ms_max).then_some(Reading { at_ms, uncertainty_ms })
    })
}

/// Returns the latest time that at least `quorum` of the clocks have certainly reached.
pub(super) fn quorum_lower_bound(readings: &[Reading], quorum: usize) -> Option<i64> {
    let mut earliest: Vec<i64> = readings.iter().map(|reading| reading.earliest_ms()).collect();
    earliest.sort_unstable_by(|one, other| other.cmp(one));
    earliest.get(quorum.checked_sub(1)?).copied()
}

/// Returns this node's new estimate of the cluster time. `time` is the previous estimate, `wall`
/// the local wall clock, and `elapsed_ms` the time since the last correction.
///
/// A starting node takes the time from the running nodes or, if there are none, from a quorum of
/// agreeing wall clocks. After that, wall clocks correct the time only gradually.
pub(crate) fn corrected_time(
    time: Option<i64>,
    wall: i64,
    samples: &ClockSamples,
    elapsed_ms: i64,
) -> Option<i64> {
    let agreed = quorum_reading(&samples.walls, samples.quorum, samples.apart_ms_max);
    let Some(time) = time else {
        let mut running = samples.times.clone();
        running.sort_unstable_by_key(|reading| reading.at_ms);
        let middle = running.get(running.len().saturating_sub(1) / 2).copied();
        return middle.or(agreed).map(|reading| reading.or_earliest(wall));
    };
    // If this node fell behind, for example in a paused VM, jump to the time that a quorum has
    // reached.
    let mut times = samples.times.clone();
    times.push(Reading::exact(time));
    let time = quorum_lower_bound(&times, samples.quorum).map_or(time, |others| others.max(time));
    let Some(agreed) = agreed else { return Some(time) };
    let off = agreed.at_ms.saturating_sub(time);
    if off.saturating_abs() <= agreed.uncertainty_ms {
        return Some(time);
    }
    let slew = elapsed_ms / SLEW;
    Some(time.saturating_add(off.clamp(-slew, slew)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 24 * HOUR;
    /// The correct current time in these tests, against which clock errors are measured.
    const NOW: i64 = 20_000 * DAY;

    fn samples(members: usize, off: &[i64], running: &[i64]) -> ClockSamples {
        // Clock 0 is this node's own, so its reading is exact. Peers' readings are uncertain by 3
        // ms.
        let within = |number: usize| if number == 0 { 0 } else { 3 };
        let wall = |(number, off): (usize, &i64)| Reading {
            at_ms: NOW + off,
            uncertainty_ms: within(number),
        };
        let time = |off: &i64| Reading { at_ms: NOW + off, uncertainty_ms: 3 };
        ClockSamples {
            quorum: members / 2 + 1,
            walls: off.iter().enumerate().map(wall).collect(),
            times: running.iter().map(time).collect(),
            apart_ms_max: 1_000,
        }
    }

    /// Returns how far a starting node's cluster time is from the true time, in milliseconds.
    fn error_at_start(members: usize, off: &[i64], running: &[i64]) -> Option<i64> {
        let found = corrected_time(None, NOW + off[0], &samples(members, off, running), 0);
        found.map(|time| time - NOW)
    }

    #[test]
    fn starting_cluster_adopts_the_time_of_an_agreeing_quorum() {
        let cases: [(usize, &[i64], Option<i64>); 14] = [
            (1, &[5 * DAY], Some(5 * DAY)), // single node
            (3, &[0], None),                // no peer readings
            (3, &[0, 0], Some(0)),
            (3, &[8 * DAY, 0], None), // two clocks disagree, no majority
            (3, &[8 * DAY, 0, 0], Some(-3)),
            (3, &[0, 8 * DAY, 0], Some(0)),
            (3, &[0, -NOW, 0], Some(0)), // a peer's clock was reset to the epoch
            (3, &[-NOW, 0, 0], Some(-3)),
            (3, &[0, HOUR, 8 * DAY], None), // two clocks are wrong by different amounts
            (3, &[0, 900, 0], Some(0)),
            (2, &[0, HOUR], None),
            (5, &[0, 0, 0], Some(0)),
            (5, &[HOUR, 2 * HOUR, 0, 0, 0], Some(-3)),
            (5, &[0, HOUR, 0], None),
        ];
        for (members, off, expected) in cases {
            let found = error_at_start(members, off, &[]);
            let near = match (found, expected) {
                (Some(found), Some(expected)) => (found - expected).abs() <= 500,
                (found, expected) => found == expected,
            };
            assert!(near, "{members} nodes, {off:?}: got {found:?}, expected {expected:?}");
        }
    }

    #[test]
    fn starting_node_adopts_the_time_of_running_nodes() {
        assert_eq!(error_at_start(3, &[8 * DAY, 8 * DAY], &[0]), Some(-3));
        assert_eq!(error_at_start(3, &[8 * DAY, 8 * DAY, 8 * DAY], &[0, 0]), Some(-3));
        // One of the two running peers is a day behind. The starting node takes the earlier time,
        // because only that has been reached by a quorum.
        assert_eq!(error_at_start(3, &[0, 0, 0], &[-DAY, 0]), Some(-DAY - 3));
        assert_eq!(error_at_start(3, &[1, 0, 0], &[0, 0]), Some(1));
    }

    #[test]
    fn wall_clocks_only_slew_the_time() {
        let next = |off: &[i64], running: &[i64]| {
            let samples = samples(3, off, running);
            corrected_time(Some(NOW), NOW + off[0], &samples, 1_000)
                .expect("the time was already established")
                - NOW
        };
        assert_eq!(next(&[0, 0, 0], &[0, 0]), 0);
        assert_eq!(next(&[8 * DAY, 0, 0], &[0, 0]), 0);
        // All wall clocks jump by the same amount, as with a wrong NTP server. The cluster time
        // follows only slowly.
        assert_eq!(next(&[8 * DAY, 8 * DAY, 8 * DAY], &[0, 0]), 125);
        assert_eq!(next(&[-HOUR, -HOUR, 0], &[0, 0]), -125);
        // The three wall clocks all disagree, so the cluster time is not adjusted.
        assert_eq!(next(&[HOUR, 0, 8 * DAY], &[0, 0]), 0);
        assert_eq!(next(&[40, 40, 40], &[0, 0]), 40);
    }

    #[test]
    fn suspended_node_catches_up_with_the_quorum() {
        let samples = samples(3, &[0, 0, 0], &[0, 0]);
        assert_eq!(corrected_time(Some(NOW - DAY), NOW, &samples, 1_000), Some(NOW));
    }

    #[test]
    fn minority_of_wrong_clocks_does_not_affect_the_time() {
        for members in 1..=7_usize {
            let wrong_max = members - (members / 2 + 1);
            for wrong in 0..=wrong_max {
                for far in [HOUR, 8 * DAY, -HOUR, -NOW] {
                    for own_is_wrong in [false, true] {
                        let mut off = vec![0; members];
                        let first = usize::from(!own_is_wrong).min(members - 1);
                        off[first..].iter_mut().take(wrong).for_each(|off| *off = far);
                        let found = error_at_start(members, &off, &[]);
                        let found = found.expect("a quorum agrees");
                        assert!(found.abs() <= 6, "{members} nodes, {off:?}: {found}");
                    }
                }
            }
        }
    }
}

//! Logs wrong clocks: once when a clock becomes wrong, and once when it recovers.

use std::collections::BTreeSet;

use kontiki_storage::id::NodeId;

use super::ClockOffset;

/// The clock problems that have already been logged.
#[derive(Debug, Default)]
pub(super) struct ClockReporter {
    wrong: BTreeSet<NodeId>,
    no_quorum: bool,
}

/// A change in clock health that must be logged.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ClockEvent {
    /// A node's clock differs too much from the cluster time.
    Wrong(ClockOffset),
    /// A node's clock agrees with the cluster time again.
    Recovered(ClockOffset),
    /// No quorum of clocks agrees, so the cluster time is unknown. The offsets are relative to this
    /// node's clock.
    NoQuorum(Vec<ClockOffset>),
}

impl ClockReporter {
    /// Returns the clock problems that began or ended since the last call. `known` tells whether a
    /// quorum of clocks agrees on the time. If so, `offsets` are relative to that time, otherwise
    /// to this node's clock.
    pub(super) fn check(
        &mut self,
        offsets: &[ClockOffset],
        known: bool,
        quorum: usize,
        apart_ms_max: i64,
    ) -> Vec<ClockEvent> {
        if !known {
            // Report that the clocks disagree only once the clocks of enough nodes have been read.
            let no_quorum = offsets.len() >= quorum.max(2);
            let before = std::mem::replace(&mut self.no_quorum, no_quorum);
            let new = no_quorum && !before;
            return new.then(|| ClockEvent::NoQuorum(offsets.to_vec())).into_iter().collect();
        }
        self.no_quorum = false;
        let check = |offset: &ClockOffset| {
            let off = offset.offset_ms.saturating_abs();
            if off.saturating_sub(offset.uncertainty_ms) > apart_ms_max {
                self.wrong.insert(offset.node).then_some(ClockEvent::Wrong(*offset))
            } else if off <= apart_ms_max / 2 {
                self.wrong.remove(&offset.node).then_some(ClockEvent::Recovered(*offset))
            } else {
                None
            }
        };
        offsets.iter().filter_map(check).collect()
    }
}

impl ClockEvent {
    pub(super) fn log(&self) {
        match self {
            Self::Wrong(offset) => tracing::warn!(
                node = %offset.node,
                offset_ms = offset.offset_ms,
                "clock of node {} is {} and is ignored; correct that clock (check its NTP service)",
                offset.node,
                describe_offset(offset.offset_ms),
            ),
            Self::Recovered(offset) => {
                tracing::info!(node = %offset.node, "clock of node {} recovered", offset.node);
            }
            Self::NoQuorum(offsets) => {
                let clocks = offsets.iter().map(|clock| {
                    format!("node {}: {:+.3} s", clock.node, seconds(clock.offset_ms))
                });
                let clocks = clocks.collect::<Vec<_>>().join(", ");
                tracing::warn!(
                    %clocks,
                    "no quorum of node clocks agrees; each shard continues from the time of its \
                     last command; correct the wrong clocks (offsets from this node: {clocks})",
                );
            }
        }
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1_000.0
}

fn describe_offset(offset_ms: i64) -> String {
    let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
    format!("{:.3} s {direction} the cluster time", seconds(offset_ms.saturating_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(node: u32, offset_ms: i64) -> ClockOffset {
        ClockOffset { node: NodeId(node), offset_ms, uncertainty_ms: 10 }
    }

    #[test]
    fn wrong_clock_is_logged_once_until_it_recovers() {
        let mut reporter = ClockReporter::default();
        let mut check = |off: i64| reporter.check(&[clock(1, 3), clock(2, off)], true, 2, 1_000);
        assert!(check(1_005).is_empty());
        assert_eq!(check(3_600_000), [ClockEvent::Wrong(clock(2, 3_600_000))]);
        assert!(check(3_600_100).is_empty());
        assert!(check(-900).is_empty());
        assert_eq!(check(20), [ClockEvent::Recovered(clock(2, 20))]);
        assert_eq!(check(-2_000), [ClockEvent::Wrong(clock(2, -2_000))]);
    }

    #[test]
    fn disagreeing_clocks_are_all_logged() {
        let mut reporter = ClockReporter::default();
        let mut check = |offsets: &[ClockOffset], known| reporter.check(offsets, known, 2, 1_000);
        assert!(check(&[clock(1, 0)], false).is_empty());
        let both = [clock(1, 0), clock(2, 3_600_000)];
        assert_eq!(check(&both, false), [ClockEvent::NoQuorum(both.to_vec())]);
        assert!(check(&both, false).is_empty());
        assert!(check(&[clock(1, 0), clock(2, 0)], true).is_empty());
        assert_eq!(check(&both, false).len(), 1);
    }

    #[test]
    fn offset_is_described_as_ahead_or_behind() {
        assert_eq!(describe_offset(691_200_000), "691200.000 s ahead of the cluster time");
        assert_eq!(describe_offset(-1_500), "1.500 s behind the cluster time");
    }
}

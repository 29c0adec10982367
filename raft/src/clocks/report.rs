//! Logs wrong clocks: once when a clock becomes wrong, and once when it recovers.

use std::collections::BTreeSet;

use kontiki_storage::id::NodeId;

use super::ClockOffset;

/// The clock problems that have already been logged.
#[derive(Debug, Default)]
pub(super) struct Told {
    wrong: BTreeSet<NodeId>,
    undecided: bool,
}

/// A change in clock health that must be logged.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// A node's clock differs too much from the cluster time.
    Wrong(ClockOffset),
    /// A node's clock agrees with the cluster time again.
    Right(ClockOffset),
    /// No quorum of clocks agrees, so the cluster time is unknown. The offsets are relative to this
    /// node's clock.
    Undecided(Vec<ClockOffset>),
}

impl Told {
    /// Returns the changes since the last call. `offsets` are relative to the cluster time if it is
    /// `known`, otherwise to this node's clock.
    pub(super) fn look(
        &mut self,
        offsets: &[ClockOffset],
        known: bool,
        quorum: usize,
        apart_ms_max: i64,
    ) -> Vec<Line> {
        if !known {
            // With too few readings, the node has not reached its peers yet: no disagreement.
            let undecided = offsets.len() >= quorum.max(2);
            let before = std::mem::replace(&mut self.undecided, undecided);
            let new = undecided && !before;
            return new.then(|| Line::Undecided(offsets.to_vec())).into_iter().collect();
        }
        self.undecided = false;
        let look = |offset: &ClockOffset| {
            let off = offset.offset_ms.saturating_abs();
            if off.saturating_sub(offset.within_ms) > apart_ms_max {
                self.wrong.insert(offset.node).then_some(Line::Wrong(*offset))
            } else if off <= apart_ms_max / 2 {
                self.wrong.remove(&offset.node).then_some(Line::Right(*offset))
            } else {
                None
            }
        };
        offsets.iter().filter_map(look).collect()
    }
}

impl Line {
    pub(super) fn log(&self) {
        match self {
            Self::Wrong(offset) => tracing::warn!(
                node = %offset.node,
                offset_ms = offset.offset_ms,
                "clock of node {} is {} and is ignored; correct that clock (check its NTP service)",
                offset.node,
                said(offset.offset_ms),
            ),
            Self::Right(offset) => {
                tracing::info!(node = %offset.node, "clock of node {} recovered", offset.node);
            }
            Self::Undecided(offsets) => {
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

fn said(offset_ms: i64) -> String {
    let way = if offset_ms > 0 { "ahead of" } else { "behind" };
    format!("{:.3} s {way} the cluster time", seconds(offset_ms.saturating_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(node: u32, offset_ms: i64) -> ClockOffset {
        ClockOffset { node: NodeId(node), offset_ms, within_ms: 10 }
    }

    #[test]
    fn a_wrong_clock_is_named_once_until_it_is_right() {
        let mut told = Told::default();
        let mut look = |off: i64| told.look(&[clock(1, 3), clock(2, off)], true, 2, 1_000);
        assert!(look(1_005).is_empty());
        assert_eq!(look(3_600_000), [Line::Wrong(clock(2, 3_600_000))]);
        assert!(look(3_600_100).is_empty());
        assert!(look(-900).is_empty());
        assert_eq!(look(20), [Line::Right(clock(2, 20))]);
        assert_eq!(look(-2_000), [Line::Wrong(clock(2, -2_000))]);
    }

    #[test]
    fn clocks_that_do_not_agree_are_all_named() {
        let mut told = Told::default();
        let mut look = |offsets: &[ClockOffset], known| told.look(offsets, known, 2, 1_000);
        assert!(look(&[clock(1, 0)], false).is_empty());
        let both = [clock(1, 0), clock(2, 3_600_000)];
        assert_eq!(look(&both, false), [Line::Undecided(both.to_vec())]);
        assert!(look(&both, false).is_empty());
        assert!(look(&[clock(1, 0), clock(2, 0)], true).is_empty());
        assert_eq!(look(&both, false).len(), 1);
    }

    #[test]
    fn the_offset_is_said_in_words() {
        assert_eq!(said(691_200_000), "691200.000 s ahead of the cluster time");
        assert_eq!(said(-1_500), "1.500 s behind the cluster time");
    }
}

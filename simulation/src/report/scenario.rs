//! The report of a run of a scenario file.

use kontiki_checks::check::ALL;
use serde::{Deserialize, Serialize};

pub use super::describe::time;

/// The failure of a cluster that did not start, for which its scenario file has a possible cause.
pub const NOT_STARTED: &str = "not-started";

/// The main checks that the clients of a scenario exercise.
const GUARANTEES: &str = "one_leader_per_term same_state_at_same_index acknowledged_not_lost \
    no_duplicates producer_order nothing_uncommitted_read one_lease_at_a_time \
    settled_stays_settled messages_not_lost sent_once liveness";

/// The measurements of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScenarioReport {
    /// The simulated time at which the schedule began.
    pub begin_ms: u64,
    /// The longest time in which some shard acknowledged no write through any node.
    pub write_pause_ms: u64,
    /// Whether the faults left some shard without a majority.
    pub has_lost_majority: bool,
    /// Faults, elections and pauses, each with its time since the schedule began.
    pub timeline: Vec<(u64, String)>,
}

impl ScenarioReport {
    /// Formats the report. It lists the guarantees only if all of them `have_held`.
    pub fn text(&self, have_held: bool) -> String {
        let mut lines = vec![format!("Timeline, from {} of simulated time:", time(self.begin_ms))];
        lines.extend(self.timeline.iter().map(|(at, text)| format!("{:>11}  {text}", time(*at))));
        if have_held {
            lines.push("\nAll guarantees held, including:".to_owned());
            let listed = ALL.iter().filter(|it| GUARANTEES.split(' ').any(|name| name == it.name));
            lines.extend(listed.map(|check| format!("  {}: {}", check.name, check.guarantee)));
        }
        lines.push(format!("\nLongest pause of writes: {}", time(self.write_pause_ms)));
        if self.has_lost_majority {
            let note = "The faults left shards without a majority. By design, those accept no \
                        writes until it returns.";
            lines.push(note.to_owned());
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_guarantee_is_a_check() {
        for name in GUARANTEES.split(' ') {
            assert!(ALL.iter().any(|check| check.name == name), "{name}");
        }
    }
}

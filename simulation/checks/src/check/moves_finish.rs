//! Every move of a partition ends, and leaves exactly one copy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::views::violation;
use super::{Check, Evidence, Violation};
use crate::history::{Ms, PartitionName};

/// Checks the catalog and the shards after the last move was requested.
pub const MOVES_FINISH: Check = Check {
    name: "moves_finish",
    guarantee: "within a time limit after the last fault, every move of a partition has finished, \
                the shard that the catalog names has a live copy, and no other shard has its data; \
                no election restarts or cancels a move",
    run,
};

/// A decided move, whether it was committed or canceled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRecord {
    /// The partition.
    pub at: PartitionName,
    /// A time shortly before the decision.
    pub from: Ms,
    /// A time by which the surviving copy was open.
    pub until: Ms,
    /// The reason, if the move was canceled.
    pub cancellation: Option<String>,
    /// Whether the target was seen to have discarded a copy and begun another.
    pub has_restarted: bool,
}

/// Parts of the reasons with which a shard refuses a wrongly resumed copy. The move is then
/// canceled, which hides the bug from all other checks.
const RESUMPTION_FAILURES: [&str; 5] = [
    "the copy differs",
    "a part of the copy is missing",
    "a copied row is invalid",
    "the attempt is outdated",
    "the leader changed during the switch",
];

/// The final state of a partition that has had a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedPartition {
    /// The partition's name in reports.
    pub name: String,
    /// A description of the last move, if it has not finished.
    pub unfinished: Option<String>,
    /// The shard and the base of the leader epoch in the catalog; `None` if the topic is deleted.
    pub placement: Option<(u32, u64)>,
    /// The shards that have more than a marker of the partition.
    pub copies: BTreeMap<u32, PartitionCopy>,
}

/// The data that a shard has of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionCopy {
    /// A copy that serves clients, and takes part in no move.
    Live {
        /// The base of its leader epochs.
        epoch_base: u64,
    },
    /// Any other copy, or rows without a copy, with a description.
    Other(String),
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for record in &evidence.moves {
        let reason = record.cancellation.as_deref().unwrap_or_default();
        if record.has_restarted || RESUMPTION_FAILURES.iter().any(|it| reason.contains(it)) {
            let text = format!("a move has lost its progress: {record:?}");
            return Err(violation(MOVES_FINISH.name, text, record.from, &[]));
        }
    }
    for MovedPartition { name, unfinished, placement, copies } in &evidence.end.moved {
        let live = placement.map(|(shard, epoch_base)| (shard, PartitionCopy::Live { epoch_base }));
        let expected = BTreeMap::from_iter(live);
        let text = match unfinished {
            Some(last) => {
                format!("the move of {name} has not finished: {last}; copies: {copies:?}")
            }
            None if *copies == expected => continue,
            None => format!("the copies of {name} by shard are {copies:?}, expected {expected:?}"),
        };
        return Err(violation(MOVES_FINISH.name, text, evidence.end.calm_since, &[]));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: PartitionCopy = PartitionCopy::Live { epoch_base: 9 };

    fn passes(change: impl FnOnce(&mut MovedPartition)) -> bool {
        let (name, copies) = ("t/0".to_owned(), BTreeMap::from([(2, LIVE)]));
        let mut moved = MovedPartition { name, unfinished: None, placement: Some((2, 9)), copies };
        change(&mut moved);
        let mut evidence = Evidence::default();
        evidence.end.moved.push(moved);
        run(&evidence).is_ok()
    }

    #[test]
    fn only_the_catalogs_shard_has_a_copy() {
        let rows = || PartitionCopy::Other("a row".to_owned());
        assert!(passes(|_| {}));
        assert!(!passes(|it| it.unfinished = Some("copying".to_owned())));
        assert!(!passes(|it| it.copies.clear()));
        assert!(!passes(|it| it.copies.extend([(1, LIVE)])));
        assert!(!passes(|it| it.copies.extend([(1, rows())])));
        assert!(!passes(|it| it.copies.extend([(2, rows())])));
        assert!(!passes(|it| it.placement = Some((1, 9))));
        assert!(!passes(|it| it.placement = Some((2, 0))));
    }

    #[test]
    fn a_move_keeps_its_progress() {
        let passes = |reason: Option<&str>, has_restarted| {
            let (mut evidence, cancellation) = (Evidence::default(), reason.map(str::to_owned));
            let at = PartitionName { topic: "t".to_owned(), partition: 0 };
            evidence.moves.push(MoveRecord { at, from: 1, until: 2, cancellation, has_restarted });
            run(&evidence).is_ok()
        };
        assert!(passes(None, false) && passes(Some("an operator requested it"), false));
        assert!(!passes(None, true));
        assert!(!passes(Some("partition 1 on shard 2: the copy differs from the source"), false));
    }

    #[test]
    fn a_deleted_partition_has_no_copy() {
        assert!(!passes(|it| it.placement = None));
        assert!(passes(|it| (it.placement, it.copies) = (None, BTreeMap::new())));
    }
}

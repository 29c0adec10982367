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
                the shard that the catalog names has a live copy, and no other shard has its data",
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
}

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
    fn a_deleted_partition_has_no_copy() {
        assert!(!passes(|it| it.placement = None));
        assert!(passes(|it| (it.placement, it.copies) = (None, BTreeMap::new())));
    }
}

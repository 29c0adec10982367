//! The reason why a shard has no quorum, for errors.

use std::collections::BTreeSet;
use std::fmt;

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

/// The reachable, unreachable and halted voters of a shard that has no quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumShortfall {
    /// The shard.
    pub shard: ShardId,
    reachable: Vec<NodeId>,
    unreachable: Vec<NodeId>,
    /// The nodes whose replicas have halted after a panic.
    pub halted: Vec<NodeId>,
}

impl QuorumShortfall {
    /// Splits a shard's voters into reachable, unreachable and halted ones; `None` if a majority is
    /// reachable.
    pub fn of(
        shard: ShardId,
        voters: &[ReplicaId],
        unreachable: &BTreeSet<NodeId>,
        halted: &BTreeSet<(ShardId, ReplicaId)>,
    ) -> Option<Self> {
        let mut of =
            Self { shard, reachable: Vec::new(), unreachable: Vec::new(), halted: Vec::new() };
        for voter in voters {
            if halted.contains(&(shard, *voter)) {
                of.halted.push(voter.node());
            } else if unreachable.contains(&voter.node()) {
                of.unreachable.push(voter.node());
            } else {
                of.reachable.push(voter.node());
            }
        }
        (!voters.is_empty() && of.reachable.len() * 2 <= voters.len()).then_some(of)
    }

    /// Whether the halted replicas alone prevent a quorum, so that waiting cannot help.
    pub fn is_halted(&self) -> bool {
        self.halted.len() >= self.reachable.len() + self.unreachable.len()
    }
}

impl fmt::Display for QuorumShortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, reachable, unreachable, halted } = self;
        let list = |nodes: &[NodeId]| {
            nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
        };
        if self.is_halted() {
            let nodes = list(halted);
            return write!(f, "shard {shard} has halted on {nodes}, because of a bug in Kontiki");
        }
        let all = reachable.len() + unreachable.len() + halted.len();
        let needed = all / 2 + 1;
        write!(
            f,
            "shard {shard} has no quorum: {} of its {all} nodes reachable, {needed} needed; no \
             response from {}",
            reachable.len(),
            list(unreachable)
        )?;
        if halted.is_empty() { Ok(()) } else { write!(f, "; halted on {}", list(halted)) }
    }
}

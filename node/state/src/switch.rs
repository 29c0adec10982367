//! A planned switch from a primary to its standby.
//!
//! The primary numbers its switches. Its [`Fence`] is a command in every shard's log, so each write
//! is either applied before it or refused. The standby's [`Decision`] is final: only an accepted
//! switch may promote the standby, and only a refused one may lift the fence.

use minicbor::{Decode, Encode};

use crate::rejection::Rejection;

/// A step of a switch. Each is idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum SwitchCommand {
    /// Advances the fence of one of the primary's shards.
    #[n(0)]
    Fence(#[n(0)] Fence),
    /// Stores a decision in the standby's catalog.
    #[n(1)]
    Decide(#[n(0)] Decision),
    /// Like `Fence`, for the catalog's first step, with the wall-clock time. The command's own time
    /// stays ahead after a wrong clock, so it cannot be compared with another cluster's.
    #[n(2)]
    Begin(#[n(0)] Fence, #[n(1)] i64),
}

/// The last switch of a primary. It stays stored after it is lifted, to refuse delayed commands.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Fence {
    /// The number of the switch, starting at 1.
    #[n(0)]
    pub number: u64,
    /// The progress of the fence.
    #[n(1)]
    pub phase: Phase,
    /// The cluster id of the only standby that may decide the switch.
    #[n(2)]
    pub standby: String,
}

/// The phases of a fence, in their order. Data shards know only `Fenced` and `Lifted`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Phase {
    /// Some data shards may still accept writes.
    #[n(0)]
    Fencing,
    /// No shard accepts writes, so a backup whose catalog has this phase has all of them.
    #[n(1)]
    Fenced,
    /// The standby is promoted, so the fence is permanent.
    #[n(4)]
    Finished,
    /// Some data shards may still refuse writes.
    #[n(2)]
    Lifting,
    /// All shards accept writes again.
    #[n(3)]
    Lifted,
}

/// A standby's decision on a switch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Decision {
    /// The number of the switch. A refusal includes all earlier ones.
    #[n(0)]
    pub number: u64,
    /// Whether the standby takes over.
    #[n(1)]
    pub is_accepted: bool,
}

impl Fence {
    /// Whether the shard refuses writes.
    pub fn is_active(&self) -> bool {
        self.phase != Phase::Lifted
    }

    /// Whether this fence replaces `current`, instead of repeating one of its steps.
    pub(crate) fn advances(&self, current: Option<&Self>) -> Result<bool, Rejection> {
        let Some(current) = current else { return Ok(true) };
        let Self { number, phase, standby } = current;
        let is_same = *number == self.number;
        let problem = if *standby != self.standby && (is_same || current.is_active()) {
            format!("switch {number} is to cluster {standby}: use the link of that standby")
        } else if *number > self.number {
            format!("switch {number} has replaced switch {}: repeat the command", self.number)
        } else if is_same && *phase >= Phase::Lifting && self.phase < Phase::Lifting {
            format!("switch {number} was undone")
        } else if *phase == Phase::Finished && (!is_same || self.phase > *phase) {
            format!("cluster {standby} has taken over, so this cluster must stay fenced")
        } else {
            return Ok(!is_same || self.phase > *phase);
        };
        Err(Rejection::SwitchConflict(problem))
    }
}

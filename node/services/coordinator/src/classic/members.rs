//! Members of a classic group, and the selection of the group's protocol.

use crate::ask::{Join, Refusal};
use crate::classic::Classic;
use crate::context::{Context, Token};
use crate::stored::StoredPeer;

/// A member: its stored row and the state that exists only in the coordinator's memory.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: StoredPeer,
    /// Whether the member belongs to the last completed generation.
    pub(super) takes_part: bool,
    /// Whether this is a static member that missed the last rebalance and is expected to return.
    pub(super) is_away: bool,
    /// The member's pending join request, which waits for the other members.
    pub(super) joining: Option<Token>,
    /// The member's pending sync request, which waits for the leader's assignments.
    pub(super) syncing: Option<Token>,
    heard_until: u64,
}

impl Member {
    pub(super) fn new(join: Join, token: Token, now: u64) -> Self {
        let Join { about, session_ms, rebalance_ms, protocols, .. } = join;
        let assignment = Vec::new();
        let row = StoredPeer { about, session_ms, rebalance_ms, protocols, assignment };
        let mut member = Self::load(row, now);
        (member.takes_part, member.joining) = (false, Some(token));
        member
    }

    pub(super) fn load(row: StoredPeer, now: u64) -> Self {
        let heard_until = now + u64::from(row.session_ms);
        let (takes_part, is_away) = (true, false);
        Self { row, takes_part, is_away, joining: None, syncing: None, heard_until }
    }

    pub(super) fn update(&mut self, join: Join, now: u64) {
        let Join { about, session_ms, rebalance_ms, protocols, .. } = join;
        let assignment = std::mem::take(&mut self.row.assignment);
        self.row = StoredPeer { about, session_ms, rebalance_ms, protocols, assignment };
        self.hear(now);
    }

    pub(super) fn hear(&mut self, now: u64) {
        self.heard_until = now + u64::from(self.row.session_ms);
    }

    /// Returns the time at which the session expires; `None` while a join or sync is pending.
    pub(super) fn silent_at(&self) -> Option<u64> {
        let waits = self.joining.is_some() || self.syncing.is_some();
        (!waits).then_some(self.heard_until)
    }

    pub(super) fn is_silent(&self, now: u64) -> bool {
        self.silent_at().is_some_and(|at| at <= now)
    }

    /// Returns the member's metadata for `protocol`.
    pub(super) fn says_to(&self, protocol: &str) -> Vec<u8> {
        let known = self.row.protocols.iter().find(|one| one.name == protocol);
        known.map(|one| one.metadata.clone()).unwrap_or_default()
    }

    fn knows(&self, protocol: &str) -> bool {
        self.row.protocols.iter().any(|one| one.name == protocol)
    }
}

impl Classic {
    /// Whether a joining member has the group's protocol type and at least one protocol that all
    /// other members support.
    pub(super) fn understands(&self, join: &Join) -> bool {
        let others = || self.members.iter().filter(|(id, _)| **id != join.member);
        let is_common = |protocol: &str| others().all(|(_, member)| member.knows(protocol));
        let same_type = others().next().is_none() || join.protocol_type == self.protocol_type;
        !join.protocol_type.is_empty()
            && same_type
            && join.protocols.iter().any(|protocol| is_common(&protocol.name))
    }

    /// Returns the protocol that most members prefer, among those that all members support.
    pub(super) fn agreed(&self) -> String {
        let is_common = |name: &str| self.members.values().all(|member| member.knows(name));
        let mut votes: Vec<(&str, usize)> = Vec::new();
        for member in self.members.values() {
            let Some(best) = member.row.protocols.iter().find(|one| is_common(&one.name)) else {
                continue;
            };
            match votes.iter_mut().find(|(name, _)| *name == best.name) {
                Some((_, count)) => *count += 1,
                None => votes.push((&best.name, 1)),
            }
        }
        // On a tie, the first protocol wins.
        let best = votes.iter().rev().max_by_key(|(_, count)| *count);
        best.map(|(name, _)| (*name).to_owned()).unwrap_or_default()
    }

    pub(super) fn of_instance(&self, name: &str) -> Option<String> {
        let has = |instance: &Option<String>| instance.as_deref() == Some(name);
        let mut found = self.members.iter().filter(|(_, member)| has(&member.row.about.instance));
        found.next().map(|(id, _)| id.clone())
    }

    /// Checks that `id` is a member and that no newer member has taken its instance id.
    pub(super) fn check(&self, id: &str, instance: Option<&str>) -> Result<(), Refusal> {
        if let Some(other) = instance.and_then(|name| self.of_instance(name))
            && other != id
        {
            return Err(Refusal::InstanceFenced);
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(Refusal::UnknownMember) }
    }

    pub(super) fn check_size(&self, context: &Context<'_>) -> Result<(), Refusal> {
        if self.members.len() < context.limits.members_max {
            return Ok(());
        }
        Err(Refusal::Full)
    }

    /// Returns the longest rebalance timeout of any member.
    pub(super) fn rebalance_ms(&self) -> u64 {
        self.members.values().map(|member| u64::from(member.row.rebalance_ms)).max().unwrap_or(0)
    }
}

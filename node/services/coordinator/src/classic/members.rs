//! Members of a classic group, and the selection of the group's protocol.

use crate::classic::ClassicGroup;
use crate::context::{Context, Token};
use crate::messages::{GroupRejection, JoinRequest};
use crate::stored::StoredClassicMember;

/// A member: its stored row and the state that exists only in the coordinator's memory.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: StoredClassicMember,
    /// Whether the member belongs to the last completed generation.
    pub(super) in_generation: bool,
    /// Whether this is a static member that missed the last rebalance and is expected to return.
    pub(super) is_absent: bool,
    /// The member's pending join request, which waits for the other members.
    pub(super) joining: Option<Token>,
    /// The member's pending sync request, which waits for the leader's assignments.
    pub(super) syncing: Option<Token>,
    session_deadline: u64,
}

impl Member {
    pub(super) fn new(join: JoinRequest, token: Token, now: u64) -> Self {
        let JoinRequest { info, session_ms, rebalance_ms, protocols, .. } = join;
        let assignment = Vec::new();
        let row = StoredClassicMember { info, session_ms, rebalance_ms, protocols, assignment };
        let mut member = Self::load(row, now);
        (member.in_generation, member.joining) = (false, Some(token));
        member
    }

    pub(super) fn load(row: StoredClassicMember, now: u64) -> Self {
        let session_deadline = now + u64::from(row.session_ms);
        let (in_generation, is_absent) = (true, false);
        Self { row, in_generation, is_absent, joining: None, syncing: None, session_deadline }
    }

    pub(super) fn update(&mut self, join: JoinRequest, now: u64) {
        let JoinRequest { info, session_ms, rebalance_ms, protocols, .. } = join;
        let assignment = std::mem::take(&mut self.row.assignment);
        self.row = StoredClassicMember { info, session_ms, rebalance_ms, protocols, assignment };
        self.renew_session(now);
    }

    pub(super) fn renew_session(&mut self, now: u64) {
        self.session_deadline = now + u64::from(self.row.session_ms);
    }

    /// Returns the time at which the session expires; `None` while a join or sync is pending.
    pub(super) fn expires_at(&self) -> Option<u64> {
        let waits = self.joining.is_some() || self.syncing.is_some();
        (!waits).then_some(self.session_deadline)
    }

    pub(super) fn is_expired(&self, now: u64) -> bool {
        self.expires_at().is_some_and(|at| at <= now)
    }

    /// Returns the member's metadata for `protocol`.
    pub(super) fn metadata_for(&self, protocol: &str) -> Vec<u8> {
        let known = self.row.protocols.iter().find(|one| one.name == protocol);
        known.map(|one| one.metadata.clone()).unwrap_or_default()
    }

    fn supports(&self, protocol: &str) -> bool {
        self.row.protocols.iter().any(|one| one.name == protocol)
    }
}

impl ClassicGroup {
    /// Whether a joining member has the group's protocol type and at least one protocol that all
    /// other members support.
    pub(super) fn is_compatible(&self, join: &JoinRequest) -> bool {
        let others = || self.members.iter().filter(|(id, _)| **id != join.member);
        let is_common = |protocol: &str| others().all(|(_, member)| member.supports(protocol));
        let same_type = others().next().is_none() || join.protocol_type == self.protocol_type;
        !join.protocol_type.is_empty()
            && same_type
            && join.protocols.iter().any(|protocol| is_common(&protocol.name))
    }

    /// Returns the protocol that most members prefer, among those that all members support.
    pub(super) fn select_protocol(&self) -> String {
        let is_common = |name: &str| self.members.values().all(|member| member.supports(name));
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

    pub(super) fn find_instance(&self, name: &str) -> Option<String> {
        let has = |instance: &Option<String>| instance.as_deref() == Some(name);
        let mut found = self.members.iter().filter(|(_, member)| has(&member.row.info.instance));
        found.next().map(|(id, _)| id.clone())
    }

    /// Checks that `id` is a member and that no newer member has taken its instance id.
    pub(crate) fn check_member(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupRejection> {
        if let Some(other) = instance.and_then(|name| self.find_instance(name))
            && other != id
        {
            return Err(GroupRejection::InstanceFenced);
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(GroupRejection::UnknownMember) }
    }

    pub(super) fn check_size(&self, context: &Context<'_>) -> Result<(), GroupRejection> {
        if self.members.len() < context.limits.members_max {
            return Ok(());
        }
        Err(GroupRejection::Full)
    }

    /// Returns the longest rebalance timeout of any member.
    pub(super) fn rebalance_ms(&self) -> u64 {
        self.members.values().map(|member| u64::from(member.row.rebalance_ms)).max().unwrap_or(0)
    }
}

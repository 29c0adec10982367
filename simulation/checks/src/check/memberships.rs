//! Consumer group memberships and partition ownership, reconstructed from each member's history.

use std::collections::BTreeMap;

use super::Evidence;
use super::views::{RunningMaxima, running_maxima};
use crate::history::{
    Assignment, Call, ClientId, GroupCall, GroupResponse, Ms, Op, OpResponse, PartitionName,
};

/// One client's membership in a group, starting at its join. May span several connections.
pub(super) struct Membership<'e> {
    pub(super) group: &'e str,
    pub(super) session_ms: Ms,
    /// All assignments that the member received.
    pub(super) assignments: Vec<(&'e Op, &'e Assignment)>,
    pub(super) ownerships: Vec<Ownership<'e>>,
    /// The accepted commits.
    pub(super) commits: Vec<Commit<'e>>,
    /// When the member sent its last request that the coordinator accepted. Its session timeout
    /// cannot have started earlier.
    pub(super) last_active: Ms,
    /// Set if the client was notified that it is no longer a member.
    pub(super) eviction: Option<Eviction<'e>>,
    /// The member's fetch operations.
    reads: Vec<&'e Op>,
    /// Whether an earlier reconnect request may still be in flight. If it arrives late, it can
    /// displace the member's newer connection.
    has_pending_resume: bool,
}

/// A member's ownership of a partition, from its assignment until its release.
pub(super) struct Ownership<'e> {
    pub(super) at: &'e PartitionName,
    /// The operation that assigned the partition to the member.
    pub(super) op: &'e Op,
    pub(super) assigned_at: Ms,
    pub(super) epoch: i32,
    pub(super) member: &'e str,
    /// The group's committed offset at the time of the assignment.
    pub(super) offset: Option<u64>,
    /// Whether the coordinator has revoked the partition.
    is_revoked: bool,
    /// Time at which the member released the partition; `Ms::MAX` if it has not.
    pub(super) released_at: Ms,
}

/// A committed offset.
#[derive(Clone, Copy)]
pub(super) struct Commit<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) at: &'e PartitionName,
    pub(super) offset: u64,
    /// Epoch in which the member was assigned the partition.
    pub(super) epoch: i32,
}

/// A notification that a client is no longer a group member.
pub(super) struct Eviction<'e> {
    pub(super) op: &'e Op,
    pub(super) at: Ms,
    /// Whether the eviction had a valid cause: the member failed to release a revoked partition, or
    /// its own delayed reconnect may have displaced its connection.
    pub(super) is_justified: bool,
}

/// Reconstructs all memberships of a run.
pub(super) fn memberships(evidence: &Evidence) -> Vec<Membership<'_>> {
    let mut all: Vec<Membership<'_>> = Vec::new();
    let mut last: BTreeMap<ClientId, usize> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Group { group, call: GroupCall::Join { session_ms } } = &op.call {
            last.insert(op.client, all.len());
            all.push(Membership::new(group, *session_ms));
        }
        let Some(index) = last.get(&op.client) else { continue };
        if let Call::Group { call, .. } = &op.call {
            all[*index].add(op, call);
        } else if matches!(op.call, Call::Fetch { .. }) {
            all[*index].reads.push(op);
        }
    }
    all
}

impl<'e> Membership<'e> {
    fn new(group: &'e str, session_ms: Ms) -> Self {
        Self {
            group,
            session_ms,
            assignments: Vec::new(),
            ownerships: Vec::new(),
            commits: Vec::new(),
            last_active: 0,
            eviction: None,
            reads: Vec::new(),
            has_pending_resume: false,
        }
    }

    fn add(&mut self, op: &'e Op, call: &'e GroupCall) {
        match call {
            GroupCall::GiveUp(partitions) => {
                let released = self.owned().filter(|ownership| partitions.contains(ownership.at));
                released.for_each(|ownership| ownership.released_at = op.invoked);
            }
            GroupCall::Leave => {
                self.owned().for_each(|ownership| ownership.released_at = op.invoked)
            }
            GroupCall::Commit(offsets) => self.commit(op, offsets),
            GroupCall::Join { .. } | GroupCall::Resume | GroupCall::Poll => {
                self.add_assignment(op, call)
            }
            GroupCall::Describe | GroupCall::Gather => {}
        }
    }

    fn owned(&mut self) -> impl Iterator<Item = &mut Ownership<'e>> {
        self.ownerships.iter_mut().filter(|ownership| ownership.released_at == Ms::MAX)
    }

    fn add_assignment(&mut self, op: &'e Op, call: &GroupCall) {
        let Some((returned, response)) = op.response() else {
            let is_evicted = *call == GroupCall::Poll && !op.may_take_effect();
            if is_evicted && let Some((at, _)) = op.returned {
                let is_justified =
                    self.has_pending_resume || self.owned().any(|ownership| ownership.is_revoked);
                self.eviction = Some(Eviction { op, at, is_justified });
            }
            self.has_pending_resume |= *call == GroupCall::Resume && op.may_take_effect();
            return;
        };
        let OpResponse::Group(GroupResponse::Assigned(assignment)) = response else { return };
        if *call != GroupCall::Poll {
            self.last_active = self.last_active.max(op.invoked);
        }
        self.assignments.push((op, assignment));
        for ownership in self.owned() {
            ownership.is_revoked = assignment.partitions.iter().all(|(at, _)| at != ownership.at);
        }
        for (at, offset) in &assignment.partitions {
            if self.owned().any(|ownership| ownership.at == at) {
                continue;
            }
            self.ownerships.push(Ownership {
                at,
                op,
                assigned_at: returned,
                epoch: assignment.epoch,
                member: &assignment.member,
                offset: *offset,
                is_revoked: false,
                released_at: Ms::MAX,
            });
        }
    }

    fn commit(&mut self, op: &'e Op, offsets: &'e [(PartitionName, u64)]) {
        let Some((returned, OpResponse::Group(GroupResponse::Committed { refused }))) =
            op.response()
        else {
            return;
        };
        for (at, offset) in offsets.iter().filter(|(at, _)| !refused.contains(at)) {
            let ownership =
                self.owned().find(|ownership| ownership.at == at).map(|ownership| ownership.epoch);
            if let Some(epoch) = ownership {
                self.last_active = self.last_active.max(op.invoked);
                self.commits.push(Commit { op, returned, at, offset: *offset, epoch });
            }
        }
    }

    /// Returns the member's fetch operations with their partitions.
    pub(super) fn reads(&self) -> impl Iterator<Item = (&'e PartitionName, &'e Op)> {
        self.reads.iter().filter_map(|op| {
            let Call::Fetch { at, .. } = &op.call else { return None };
            Some((at, *op))
        })
    }
}

/// Groups the memberships by group name.
pub(super) fn by_group<'e>(
    all: &'e [Membership<'e>],
) -> BTreeMap<&'e str, Vec<&'e Membership<'e>>> {
    let mut groups: BTreeMap<&str, Vec<&Membership<'_>>> = BTreeMap::new();
    for membership in all {
        groups.entry(membership.group).or_default().push(membership);
    }
    groups
}

/// For each partition, returns how far `members` had read at each point in time.
pub(super) fn delivered<'e>(members: &[&Membership<'e>]) -> RunningMaxima<'e> {
    running_maxima(members.iter().flat_map(|membership| membership.reads()).filter_map(
        |(at, op)| {
            let Some((returned, OpResponse::Fetched { next, .. })) = op.response() else {
                return None;
            };
            Some((at, returned, *next, op))
        },
    ))
}

/// A response that lists a group's committed offsets.
pub(super) struct OffsetsResponse<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) offsets: &'e [(PartitionName, u64)],
}

/// Returns all responses that list the committed offsets of one group.
pub(super) fn offsets_responses<'e>(
    evidence: &'e Evidence,
    group_name: &str,
) -> Vec<OffsetsResponse<'e>> {
    let responses = evidence.history.ops.iter().filter_map(|op| match (&op.call, op.response()) {
        (
            Call::Group { group, .. },
            Some((returned, OpResponse::Group(GroupResponse::Offsets(offsets)))),
        ) if group == group_name => Some(OffsetsResponse { op, returned, offsets }),
        _ => None,
    });
    responses.collect()
}

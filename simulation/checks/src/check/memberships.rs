//! Consumer group memberships and partition ownership, reconstructed from each member's history.

use std::collections::BTreeMap;

use super::Evidence;
use super::views::{Floors, floors};
use crate::history::{Answer, Assignment, Call, ClientId, GroupAnswer, GroupCall, Ms, Op, Part};

/// One client's membership in a group, starting at its join. May span several connections.
pub(super) struct Membership<'e> {
    pub(super) group: &'e str,
    pub(super) session_ms: Ms,
    /// All assignments that the member received.
    pub(super) told: Vec<(&'e Op, &'e Assignment)>,
    pub(super) tenures: Vec<Tenure<'e>>,
    /// The accepted commits.
    pub(super) commits: Vec<Commit<'e>>,
    /// Invocation time of the last request that a coordinator accepted. The session was renewed at
    /// this time or later.
    pub(super) heard: Ms,
    /// Set if the client was notified that it is no longer a member.
    pub(super) lost: Option<Lost<'e>>,
    /// The member's fetch operations.
    reads: Vec<&'e Op>,
    /// Whether a resume with an unknown outcome may still displace the member's next connection.
    competes: bool,
}

/// A member's ownership of a partition, from its assignment until its release.
pub(super) struct Tenure<'e> {
    pub(super) at: &'e Part,
    /// The operation that returned the assignment; `begun` is its return time.
    pub(super) op: &'e Op,
    pub(super) begun: Ms,
    pub(super) epoch: i32,
    pub(super) member: &'e str,
    /// The group's committed offset at the time of the assignment.
    pub(super) offset: Option<u64>,
    /// Whether the coordinator has revoked the partition.
    is_taken: bool,
    /// Time at which the member released the partition; `Ms::MAX` if it has not.
    pub(super) ended: Ms,
}

/// A committed offset.
#[derive(Clone, Copy)]
pub(super) struct Commit<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) at: &'e Part,
    pub(super) offset: u64,
    /// Epoch in which the member was assigned the partition.
    pub(super) epoch: i32,
}

/// A notification that a client is no longer a group member.
pub(super) struct Lost<'e> {
    pub(super) op: &'e Op,
    pub(super) at: Ms,
    /// Whether the eviction was justified: the member had not released a revoked partition, or one
    /// of its own connections may have displaced this one.
    pub(super) is_excused: bool,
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
        let Some(place) = last.get(&op.client) else { continue };
        if let Call::Group { call, .. } = &op.call {
            all[*place].add(op, call);
        } else if matches!(op.call, Call::Fetch { .. }) {
            all[*place].reads.push(op);
        }
    }
    all
}

impl<'e> Membership<'e> {
    fn new(group: &'e str, session_ms: Ms) -> Self {
        Self {
            group,
            session_ms,
            told: Vec::new(),
            tenures: Vec::new(),
            commits: Vec::new(),
            heard: 0,
            lost: None,
            reads: Vec::new(),
            competes: false,
        }
    }

    fn add(&mut self, op: &'e Op, call: &'e GroupCall) {
        match call {
            GroupCall::GiveUp(partitions) => {
                let given_up = self.open().filter(|tenure| partitions.contains(tenure.at));
                given_up.for_each(|tenure| tenure.ended = op.invoked);
            }
            GroupCall::Leave => self.open().for_each(|tenure| tenure.ended = op.invoked),
            GroupCall::Commit(offsets) => self.commit(op, offsets),
            GroupCall::Join { .. } | GroupCall::Resume | GroupCall::Hear => self.hear(op, call),
            GroupCall::Describe | GroupCall::Gather => {}
        }
    }

    fn open(&mut self) -> impl Iterator<Item = &mut Tenure<'e>> {
        self.tenures.iter_mut().filter(|tenure| tenure.ended == Ms::MAX)
    }

    fn hear(&mut self, op: &'e Op, call: &GroupCall) {
        let Some((returned, answer)) = op.answer() else {
            let is_lost = *call == GroupCall::Hear && !op.may_be_done();
            if is_lost && let Some((at, _)) = op.returned {
                let is_excused = self.competes || self.open().any(|tenure| tenure.is_taken);
                self.lost = Some(Lost { op, at, is_excused });
            }
            self.competes |= *call == GroupCall::Resume && op.may_be_done();
            return;
        };
        let Answer::Group(GroupAnswer::Assigned(told)) = answer else { return };
        if *call != GroupCall::Hear {
            self.heard = self.heard.max(op.invoked);
        }
        self.told.push((op, told));
        for tenure in self.open() {
            tenure.is_taken = told.partitions.iter().all(|(at, _)| at != tenure.at);
        }
        for (at, offset) in &told.partitions {
            if self.open().any(|tenure| tenure.at == at) {
                continue;
            }
            self.tenures.push(Tenure {
                at,
                op,
                begun: returned,
                epoch: told.epoch,
                member: &told.member,
                offset: *offset,
                is_taken: false,
                ended: Ms::MAX,
            });
        }
    }

    fn commit(&mut self, op: &'e Op, offsets: &'e [(Part, u64)]) {
        let Some((returned, Answer::Group(GroupAnswer::Committed { refused }))) = op.answer()
        else {
            return;
        };
        for (at, offset) in offsets.iter().filter(|(at, _)| !refused.contains(at)) {
            let tenure = self.open().find(|tenure| tenure.at == at).map(|tenure| tenure.epoch);
            if let Some(epoch) = tenure {
                self.heard = self.heard.max(op.invoked);
                self.commits.push(Commit { op, returned, at, offset: *offset, epoch });
            }
        }
    }

    /// Returns the member's fetch operations with their partitions.
    pub(super) fn reads(&self) -> impl Iterator<Item = (&'e Part, &'e Op)> {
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

/// Returns, per partition, the highest offset delivered to any of `members` over time.
pub(super) fn delivered<'e>(members: &[&Membership<'e>]) -> Floors<'e> {
    floors(members.iter().flat_map(|membership| membership.reads()).filter_map(|(at, op)| {
        let Some((returned, Answer::Fetched { next, .. })) = op.answer() else { return None };
        Some((at, returned, *next, op))
    }))
}

/// A response that lists a group's committed offsets.
pub(super) struct Looked<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) offsets: &'e [(Part, u64)],
}

/// Returns all responses that list the committed offsets of one group.
pub(super) fn looked<'e>(evidence: &'e Evidence, of: &str) -> Vec<Looked<'e>> {
    let answers = evidence.history.ops.iter().filter_map(|op| match (&op.call, op.answer()) {
        (
            Call::Group { group, .. },
            Some((returned, Answer::Group(GroupAnswer::Offsets(offsets)))),
        ) if group == of => Some(Looked { op, returned, offsets }),
        _ => None,
    });
    answers.collect()
}

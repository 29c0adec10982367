//! Members of a group with server-side assignment: sessions, subscriptions and epoch checks.

use std::collections::BTreeMap;

use kontiki_state::group::TopicPartition;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::TopicId;

use super::Consumer;
use crate::ask::{Committer, Heartbeat, Refusal, Unchanged};
use crate::assign::Assignor;
use crate::context::{Context, Token, Topics};
use crate::partitions::Partitions;
use crate::stored::StoredReader;

/// A member: its stored row and the state that exists only in the coordinator's memory.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: StoredReader,
    heard_until: u64,
    /// Deadline by which the member must acknowledge its pending revocations.
    pub(super) revoke_until: Option<u64>,
    pub(super) waiting: Option<Waiting>,
    /// Recently assigned partitions, each with the time until which the member's heartbeats may
    /// still omit it.
    pub(super) fresh: BTreeMap<TopicPartition, u64>,
}

/// A heartbeat whose response is deferred until the member's epoch or assignment changes.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) token: Token,
    pub(super) until: u64,
    /// The epoch that the member already has.
    pub(super) epoch: i32,
    /// The assignment that the member already has.
    pub(super) assignment: Partitions,
}

impl Member {
    pub(super) fn load(row: StoredReader, now: u64) -> Self {
        let heard_until = now + u64::from(row.session_ms);
        let revokes = !row.revoked.0.is_empty();
        let revoke_until = revokes.then(|| now + u64::from(row.rebalance_ms));
        Self { row, heard_until, revoke_until, waiting: None, fresh: BTreeMap::new() }
    }

    pub(super) fn heard(&mut self, now: u64) {
        let endless = mutant::is(Mutant::GroupKeepsSilent);
        self.heard_until = now + u64::from(if endless { u32::MAX } else { self.row.session_ms });
    }

    /// Whether the session has timed out, or the member did not revoke partitions in time.
    pub(super) fn is_gone(&self, now: u64) -> bool {
        let silent = self.waiting.is_none() && self.heard_until <= now;
        silent || self.revoke_until.is_some_and(|until| until <= now)
    }

    pub(super) fn due_ms(&self) -> u64 {
        let heard = self.waiting.as_ref().map_or(self.heard_until, |waiting| waiting.until);
        self.revoke_until.map_or(heard, |until| until.min(heard))
    }

    pub(super) fn assignor(&self) -> Assignor {
        self.row.assignor.as_deref().and_then(Assignor::named).unwrap_or_default()
    }

    /// Rejects a request from a connection that a newer one of the same member has replaced.
    pub(super) fn check_line(&self, line: Option<u32>) -> Result<(), Refusal> {
        let is_former = line.is_some_and(|line| line != 0 && line != self.row.line);
        if is_former { Err(Refusal::InstanceFenced) } else { Ok(()) }
    }

    /// Validates a heartbeat's epoch. It must be the current one, or an earlier one if the member
    /// missed a response.
    pub(super) fn check(&self, beat: &Heartbeat) -> Result<(), Refusal> {
        self.check_line(beat.line)?;
        let StoredReader { epoch, former_epoch, held, revoked, away, .. } = &self.row;
        if *away {
            return Err(Refusal::UnknownMember);
        }
        let said = u32::try_from(beat.epoch).unwrap_or(0);
        let knows_less = || {
            let owned = beat.owned.as_ref()?;
            let its_own = |at| held.0.contains_key(at) || revoked.0.contains_key(at);
            // If another node forwards the heartbeats, several responses in a row may be lost.
            let was_its = said == *former_epoch || beat.line.is_some() && said < *epoch;
            (was_its && owned.0.iter().all(its_own)).then_some(())
        };
        if said == *epoch || knows_less().is_some() {
            return Ok(());
        }
        Err(Refusal::EpochFenced)
    }

    /// Applies a heartbeat's settings. Returns whether the group needs a new assignment.
    pub(super) fn update(&mut self, context: &mut Context<'_>, beat: Heartbeat) -> bool {
        let row = &mut self.row;
        row.session_ms = beat.session_ms.unwrap_or(row.session_ms);
        row.rebalance_ms = beat.rebalance_ms.unwrap_or(row.rebalance_ms);
        if beat.line == Some(0) {
            row.line += 1;
            *context.changed = true;
        }
        let mut news = false;
        if let Some(mut subscription) = beat.subscription {
            match beat.unchanged {
                Some(Unchanged::Topics) => subscription.topics.clone_from(&row.subscription.topics),
                Some(Unchanged::Pattern) => {
                    subscription.pattern.clone_from(&row.subscription.pattern)
                }
                None => {}
            }
            news |= row.subscription != subscription;
            row.subscription = subscription;
        }
        if let Some(assignor) = beat.assignor {
            news |= row.assignor.as_ref() != Some(&assignor);
            row.assignor = Some(assignor);
        }
        self.heard(context.now());
        news
    }

    /// Returns the member's subscribed topics and their partition counts.
    pub(super) fn resolve(&self, topics: &dyn Topics) -> Result<BTreeMap<TopicId, u32>, Refusal> {
        let subscription = &self.row.subscription;
        let named = subscription.topics.iter().filter_map(|name| topics.named(name));
        let mut found: BTreeMap<TopicId, u32> = named.collect();
        if let Some(pattern) = &subscription.pattern {
            found.extend(topics.matching(pattern).ok_or(Refusal::InvalidPattern)?);
        }
        Ok(found)
    }

    /// Checks a commit's epoch. An older epoch is accepted for partitions that the member has owned
    /// continuously since that epoch.
    pub(super) fn may_commit(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), Refusal> {
        self.check_line(by.line)?;
        let epoch = by.epoch.unwrap_or(0);
        let StoredReader { epoch: now, held, revoked, .. } = &self.row;
        if epoch > *now {
            return Err(Refusal::EpochFenced);
        }
        let since = |at| held.0.get(at).or_else(|| revoked.0.get(at)).copied();
        let had = partitions.0.iter().all(|at| since(at).is_some_and(|since| since <= epoch));
        if epoch == *now || had { Ok(()) } else { Err(Refusal::EpochStale) }
    }
}

impl Consumer {
    /// Adds a member that joins or rejoins, and returns its id. The member starts without
    /// partitions.
    pub(super) fn enter(
        &mut self,
        context: &mut Context<'_>,
        beat: &Heartbeat,
    ) -> Result<String, Refusal> {
        let former = beat.about.instance.as_deref().and_then(|name| self.of_instance(name));
        let id = match beat.member.as_str() {
            "" => context.new_id(&beat.about),
            id => id.to_owned(),
        };
        if let Some(former) = former.filter(|former| *former != id) {
            if !self.members[&former].row.away {
                return Err(Refusal::InstanceInUse);
            }
            let member = self.members.remove(&former).expect("the id comes from the member map");
            self.members.insert(id.clone(), member);
        }
        if !self.members.contains_key(&id) {
            if self.members.len() >= context.limits.members_max {
                return Err(Refusal::Full);
            }
            let row = StoredReader {
                session_ms: context.limits.session_ms,
                rebalance_ms: context.limits.rebalance_ms,
                ..StoredReader::default()
            };
            self.members.insert(id.clone(), Member::load(row, context.now()));
        }
        let member = self.members.get_mut(&id).expect("the member was just inserted");
        member.row.about = beat.about.clone();
        member.row.away = false;
        member.row.revoked.0.clear();
        member.row.held.0.clear();
        member.fresh.clear();
        member.revoke_until = None;
        Ok(id)
    }
}

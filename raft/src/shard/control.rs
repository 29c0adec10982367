//! Membership changes, elections, and leadership transfers of a shard.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::ReplicaId;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::EmptyNode;
use openraft::{ChangeMembers, Precondition};

use super::Shard;
use crate::error::ControlError;
use crate::types::{Types, VoteRequest, VoteResponse};

impl Shard {
    /// Starts an election. The other replicas grant their votes only after the leader lease has
    /// expired, and only if this replica's log is up to date.
    pub(crate) async fn campaign(&self) {
        if self.is_withdrawn() || self.0.promise.is_some_and(|promise| !promise.is_expired()) {
            return;
        }
        // This fails only if the replica has stopped, which another task reports.
        let _ = self.0.raft.trigger().elect(true).await;
    }

    /// Handles a RequestVote request or, with `pre`, a pre-vote request.
    pub(crate) async fn vote(
        &self,
        request: VoteRequest,
        pre: bool,
    ) -> Result<VoteResponse, RaftError<Types>> {
        if let Some(promise) = self.0.promise.filter(|promise| promise.forbids(&request)) {
            // This replica must not vote until the leader's lease expires. Wait for that, because a
            // rejection would cost the candidate a full election timeout.
            promise.wait_expired().await;
        }
        let raft = &self.0.raft;
        if pre { raft.pre_vote(request).await } else { raft.vote(request).await }
    }

    /// Adds a replica as a learner without waiting for it to catch up; it need not exist yet.
    ///
    /// # Errors
    /// This replica is not the leader, or another membership change is in progress.
    pub async fn add_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::AddNodes(BTreeMap::from([(replica.0, EmptyNode::default())]));
        let unchanged = self.membership_precondition()?;
        let added = self.0.raft.change_membership_if(change, true, [unchanged]).await;
        added.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Replaces the set of voters. New voters should be learners that have caught up. Removed
    /// voters leave the group, or stay as learners if `retain` is set. They also stay as learners
    /// if an earlier change to a different set is unfinished; the caller must then remove them.
    ///
    /// # Errors
    /// This replica is not the leader, or another membership change is in progress.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<ReplicaId>,
        retain: bool,
    ) -> Result<(), ControlError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|replica| replica.0).collect();
        let unchanged = self.membership_precondition()?;
        let retain = retain || self.is_outside_joint_config(&voters);
        let change = ChangeMembers::ReplaceAllVoters(voters);
        let changed = self.0.raft.change_membership_if(change, retain, [unchanged]).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Removes a learner.
    ///
    /// # Errors
    /// This replica is not the leader, or another membership change is in progress.
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([replica.0]));
        let unchanged = self.membership_precondition()?;
        let changed = self.0.raft.change_membership_if(change, false, [unchanged]).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Returns a precondition that makes a membership change fail if another one comes first.
    /// Returns an error if this replica was removed: it may still be leading, but openraft would
    /// panic if it changed the membership.
    fn membership_precondition(&self) -> Result<Precondition<Types>, ControlError> {
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let members = &metrics.membership_config;
        if members.membership().get_node(&metrics.id).is_none() {
            return Err(ControlError::NotLeader { leader: None });
        }
        Ok(Precondition::LastMembershipLogId { last_membership_log_id: *members.log_id() })
    }

    /// Whether a joint-consensus change is in progress, and `voters` is neither its old nor its new
    /// set. openraft reaches such a set in two steps, and panics if the first removes the leader.
    fn is_outside_joint_config(&self, voters: &BTreeSet<u64>) -> bool {
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let sets = metrics.membership_config.membership().get_joint_config();
        sets.len() > 1 && !sets.contains(voters)
    }

    /// Starts a leadership transfer to another voter and returns without waiting for it; watch the
    /// role for the result. Succeeds if `to` is this replica and already the leader.
    ///
    /// # Errors
    /// This replica is not the leader or has stopped, or `to` is not a voter.
    pub async fn transfer_leader(&self, to: ReplicaId) -> Result<(), ControlError> {
        let status = self.status();
        if !self.role().leads {
            return Err(ControlError::NotLeader { leader: status.leader });
        }
        if to == status.replica {
            return Ok(());
        }
        if !status.voters.contains(&to) {
            let text = format!("replica {to} is not a voter of shard {}", status.shard);
            return Err(ControlError::Rejected(text));
        }
        let triggered = self.0.raft.trigger().transfer_leader(to.0).await;
        triggered.map_err(|_| ControlError::Stopped)
    }
}

pub(crate) fn control_error(error: &RaftError<Types, ClientWriteError<Types>>) -> ControlError {
    match error {
        RaftError::Fatal(_) => ControlError::Stopped,
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ControlError::NotLeader { leader: forward.leader_id.map(ReplicaId) }
        }
        RaftError::APIError(
            other @ (ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)),
        ) => ControlError::Rejected(other.to_string()),
    }
}

#[cfg(test)]
mod tests;

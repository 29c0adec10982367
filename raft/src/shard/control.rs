//! Changes of a shard's members and of its leadership.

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
    /// Stands for election: the others vote once their leases have run out, and if they would
    /// rather have this one.
    pub(crate) async fn stand(&self) {
        if self.is_withdrawn() || self.0.promise.is_some_and(|promise| !promise.is_over()) {
            return;
        }
        // A replica that has ended is reported elsewhere.
        let _ = self.0.raft.trigger().elect(true).await;
    }

    /// Answers a replica that wants to lead or, with `pre`, asks whether it could.
    pub(crate) async fn vote(
        &self,
        request: VoteRequest,
        pre: bool,
    ) -> Result<VoteResponse, RaftError<Types>> {
        if let Some(promise) = self.0.promise.filter(|promise| promise.forbids(&request)) {
            // Not refused: whoever is refused asks again an election timeout later.
            promise.over().await;
        }
        let raft = &self.0.raft;
        if pre { raft.pre_vote(request).await } else { raft.vote(request).await }
    }

    /// Makes a replica a learner, and doesn't wait for it: it may not even be made yet.
    ///
    /// # Errors
    /// Not the leader, or another change is under way.
    pub async fn admit_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::AddNodes(BTreeMap::from([(replica.0, EmptyNode::default())]));
        let unchanged = self.still_member()?;
        let added = self.0.raft.change_membership_if(change, true, [unchanged]).await;
        added.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Makes exactly these replicas the voters. Those that were voters and aren't listed leave, or
    /// stay as learners where `retain` says so. New ones should be learners that have caught up.
    /// Where an earlier change to other voters was left halfway, all stay as learners: let go of
    /// them afterwards.
    ///
    /// # Errors
    /// Not the leader, or another change is under way.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<ReplicaId>,
        retain: bool,
    ) -> Result<(), ControlError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|replica| replica.0).collect();
        let unchanged = self.still_member()?;
        let retain = retain || self.is_third(&voters);
        let change = ChangeMembers::ReplaceAllVoters(voters);
        let changed = self.0.raft.change_membership_if(change, retain, [unchanged]).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Lets a learner go.
    ///
    /// # Errors
    /// Not the leader, or another change is under way.
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([replica.0]));
        let unchanged = self.still_member()?;
        let changed = self.0.raft.change_membership_if(change, false, [unchanged]).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// A leader that was removed leads until another one does. openraft takes further changes of
    /// members from it, and then fails an assertion. The result makes a change conditional on the
    /// members that were looked at.
    fn still_member(&self) -> Result<Precondition<Types>, ControlError> {
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let members = &metrics.membership_config;
        if members.membership().get_node(&metrics.id).is_none() {
            return Err(ControlError::NotLeader { leader: None });
        }
        Ok(Precondition::LastMembershipLogId { last_membership_log_id: *members.log_id() })
    }

    /// Whether a change from some voters to others was left halfway, and these are neither. Then
    /// openraft goes on from the second set to this one, in two steps: a leader that is in none of
    /// the two sets would be removed by the first step, and fail an assertion in the other.
    fn is_third(&self, voters: &BTreeSet<u64>) -> bool {
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let sets = metrics.membership_config.membership().get_joint_config();
        sets.len() > 1 && !sets.contains(voters)
    }

    /// Asks another voter to take over. Returns when it has been asked: watch the role. It is no
    /// error where the leader is to be this replica, which leads already.
    ///
    /// # Errors
    /// Not the leader, not a voter, or stopped.
    pub async fn transfer_leader(&self, to: ReplicaId) -> Result<(), ControlError> {
        let status = self.status();
        if !self.role().leads {
            return Err(ControlError::NotLeader { leader: status.leader });
        }
        if to == status.replica {
            return Ok(());
        }
        if !status.voters.contains(&to) {
            let text = format!("replica {to} is no voter of shard {}", status.shard);
            return Err(ControlError::Refused(text));
        }
        let asked = self.0.raft.trigger().transfer_leader(to.0).await;
        asked.map_err(|_| ControlError::Stopped)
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
        ) => ControlError::Refused(other.to_string()),
    }
}

#[cfg(test)]
#[path = "control_test.rs"]
mod tests;

//! Membership changes, elections, heartbeats, and leadership transfers of a shard.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_storage::id::ReplicaId;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::impls::EmptyNode;
use openraft::{AsyncRuntime as _, ChangeMembers, Precondition};
use tokio::time::{Instant, timeout_at};

use super::Shard;
use crate::error::ControlError;
use crate::supervisor::Runtime;
use crate::types::{
    AppendRequest, AppendResult, CommittedLeaderId, Types, Vote, VoteRequest, VoteResponse,
};
use crate::{failover, reversion};

/// A transfer on a full link is given up if its target lacks entries for this long.
const TRANSFER_DRAIN_MAX: Duration = Duration::from_secs(10);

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
        // After a restart, openraft refuses pre-votes even to the former leader.
        if let Some(promise) = self.0.promise.filter(|promise| pre || promise.forbids(&request)) {
            // This replica must not vote until the leader's lease expires. Wait for that, because a
            // rejection would cost the candidate a full election timeout.
            promise.wait_expired().await;
        }
        let (raft, election) = (&self.0.raft, &self.0.progress.election);
        if !pre {
            let _sync = election.store_vote();
            raft.vote(request).await
        } else if election.may_support() {
            let mut response = raft.pre_vote(request.clone()).await?;
            let late_leader = election.late_leader(&request, self.0.links.load.patience());
            response.vote_granted &= late_leader.is_none() && !self.keeps_leading();
            if response.vote_granted && request.vote.leader_id.voted_for < self.replica().0 {
                election.record_rival(&request);
            }
            if request.last_log_id < self.0.log.last_id() && failover::has_lost_leader(self) {
                // The candidate was probably a spare. The next one's turn would begin later.
                self.campaign().await;
            }
            Ok(response)
        } else {
            Ok(VoteResponse::new(Vote::new(0, self.replica().0), None, false))
        }
    }

    /// Whether this replica leads, and its quorum is at most late. This is no lease.
    pub(crate) fn keeps_leading(&self) -> bool {
        let role = self.role();
        let silence = self.quorum_silence().or_else(|| self.term_age());
        role.leads
            && !self.0.progress.is_lease_revoked(role.term)
            && silence.is_some_and(|silence| silence < self.0.links.load.patience())
    }

    /// Handles an AppendEntries request. It reaches openraft when the future is first polled.
    pub(crate) async fn append(
        &self,
        request: AppendRequest,
    ) -> Result<AppendResult, RaftError<Types>> {
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let named = entries.chain(request.prev_log_id).chain(request.leader_commit);
        if reversion::halt_if_leader_reverted(self, request.vote, named) {
            return Err(RaftError::Fatal(Fatal::Stopped));
        }
        let is_new_leader = self.0.log.vote() != Some(request.vote);
        let _sync = is_new_leader.then(|| self.0.progress.election.store_vote());
        self.0.raft.append_entries(request).await
    }

    /// Whether a change of the voters is between its two steps. Its quorum then needs a majority of
    /// each set, and only [`change_voters`](Self::change_voters) ends that.
    pub fn is_joint(&self) -> bool {
        let receiver = self.0.raft.metrics();
        receiver.borrow_watched().membership_config.membership().get_joint_config().len() > 1
    }

    /// Adds a replica as a learner without waiting for it to catch up; it need not exist yet.
    ///
    /// # Errors
    /// This replica is not a ready leader, or another membership change is in progress.
    pub async fn add_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::AddNodes(BTreeMap::from([(replica.0, EmptyNode::default())]));
        let preconditions = self.membership_preconditions()?;
        let added = self.0.raft.change_membership_if(change, true, preconditions).await;
        added.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Replaces the set of voters. New voters should be learners that have caught up. Removed
    /// voters leave the group, or stay as learners if `retain` is set.
    ///
    /// Adding or removing one voter takes one entry; other changes use joint consensus.
    ///
    /// # Errors
    /// This replica is not a ready leader, or another membership change is in progress.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<ReplicaId>,
        retain: bool,
    ) -> Result<(), ControlError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|replica| replica.0).collect();
        let preconditions = self.membership_preconditions()?;
        let change = ChangeMembers::ReplaceAllVoters(voters);
        let changed = self.0.raft.change_membership_if(change, retain, preconditions).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Removes a learner.
    ///
    /// # Errors
    /// This replica is not a ready leader, or another membership change is in progress.
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), ControlError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([replica.0]));
        let preconditions = self.membership_preconditions()?;
        let changed = self.0.raft.change_membership_if(change, false, preconditions).await;
        changed.map(|_| ()).map_err(|error| control_error(&error))
    }

    /// Returns the preconditions that make a membership change fail if another change or another
    /// term comes first.
    ///
    /// A leader must have committed in its term. Until then, another replica may still win with a
    /// different, uncommitted change, whose quorums need not overlap with those of this one.
    fn membership_preconditions(&self) -> Result<[Precondition<Types>; 2], ControlError> {
        let role = self.role();
        if !role.leads {
            return Err(ControlError::NotLeader { leader: role.leader });
        }
        if !role.ready {
            let text = format!(
                "the new leader of shard {} has not committed an entry yet: retry when a majority \
                 of its replicas is reachable",
                self.id()
            );
            return Err(ControlError::Rejected(text));
        }
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let members = &metrics.membership_config;
        // A removed replica may still be leading, but is about to step down.
        if members.membership().get_node(&metrics.id).is_none() {
            return Err(ControlError::NotLeader { leader: None });
        }
        let committed_leader_id = CommittedLeaderId::new(role.term);
        Ok([
            Precondition::CommittedLeaderId { committed_leader_id },
            Precondition::LastMembershipLogId { last_membership_log_id: *members.log_id() },
        ])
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
        if self.0.links.load.send_delay() > self.0.submitter.lease() {
            Runtime::spawn(Box::pin(self.clone().drain_and_transfer(to)));
            return Ok(());
        }
        let triggered = self.0.raft.trigger().transfer_leader(to.0).await;
        triggered.map_err(|_| ControlError::Stopped)
    }

    /// Pauses proposals until `to` has the whole log, and only then transfers the leadership. A
    /// transfer ends the heartbeats, so on a full link the shard would have no leader meanwhile.
    async fn drain_and_transfer(self, to: ReplicaId) {
        let (term, until) = (self.role().term, Instant::now() + TRANSFER_DRAIN_MAX);
        let Some(hold) = self.0.submitter.hold(until).await else { return };
        let mut metrics = self.0.raft.metrics();
        while self.role().term == term && Instant::now() < until {
            let status = self.status();
            if status.matched.contains(&(to, status.last)) {
                // This fails only if the replica has stopped, which another task reports.
                let _ = self.0.raft.trigger().transfer_leader(to.0).await;
                break;
            }
            if !matches!(timeout_at(until, metrics.changed()).await, Ok(Ok(()))) {
                break;
            }
        }
        self.0.submitter.end_hold(hold);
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

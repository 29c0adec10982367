//! Withholds pre-votes while a leader is only late, or while an election waits for a disk.
//!
//! A follower is *patient* while the connection on which its leader's last heartbeat arrived is
//! open, for up to `raft.leader_patience_ms` after that heartbeat. It then grants no pre-vote, and
//! asks only the leader, whose response tells whether it still leads.
//!
//! An election needs four syncs in sequence: the candidate's vote, the voters' votes, and then the
//! result on the leader and on its followers. openraft's election timer keeps running meanwhile, so
//! each sync would start another election. Every such election begins with a pre-vote, which
//! changes no state. So a replica withholds pre-votes while an election is making progress:
//!
//! - A candidate asks for none while it awaits a vote from a replica that granted its pre-vote. A
//!   silent replica, such as the failed leader, delays nothing.
//! - A replica neither asks for nor grants one while it stores another replica's vote, and for
//!   twice as long afterwards, because the other disks may be as slow as its own.
//! - Of two replicas that ask at the same time, the one with the higher id yields, once per term.
//!   Their timers keep their phases, so they would split the vote again after every sync.
//! - A leader asks for none while the target of its transfer may still win. openraft would take the
//!   leadership back after one election timeout.
//!
//! On fast disks, these pauses last a few milliseconds. They only delay votes, so leases stay safe.

use std::sync::Weak;
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_storage::id::ReplicaId;
use tokio::time::Instant;

use crate::types::VoteRequest;

/// The timeout of a vote request, as a multiple of `raft.append_timeout_ms`. The vote may be queued
/// behind a write of other shards, and each write may need two syncs.
pub(crate) const VOTE_TIMEOUT_FACTOR: u32 = 2;

/// Upper limit of the pause after a vote was stored.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Tracks the election in which one replica takes part.
#[derive(Default)]
pub(crate) struct Election(Mutex<State>);

#[derive(Default)]
struct State {
    /// The replicas that have granted a pre-vote for `supported_term`.
    supporters: Vec<ReplicaId>,
    supported_term: u64,
    /// Number of this replica's vote requests whose responses are worth waiting for.
    awaited: usize,
    /// Number of received requests that may be waiting for the sync of a vote.
    storing: usize,
    paused_until: Option<Instant>,
    /// The latest term for which a replica with a lower id got a pre-vote, and when it first did.
    rival: Option<(u64, Instant)>,
    /// The term for which the target of this replica's transfer campaigns, and its deadline.
    successor: Option<(u64, Instant)>,
    contact: Option<Contact>,
}

/// The last heartbeat that a follower has received.
struct Contact {
    leader: ReplicaId,
    term: u64,
    at: Instant,
    /// Has a strong reference while the heartbeat's connection is open.
    connection: Weak<()>,
}

impl Election {
    /// Records a heartbeat of the leader of `term`.
    pub(crate) fn record_contact(&self, leader: ReplicaId, term: u64, connection: Weak<()>) {
        let contact = &mut self.0.lock().contact;
        if contact.as_ref().is_none_or(|known| known.term <= term) {
            *contact = Some(Contact { leader, term, at: Instant::now(), connection });
        }
    }

    /// Returns the leader that the pre-vote `request` would depose, if this replica is still
    /// patient with it.
    pub(crate) fn late_leader(
        &self,
        request: &VoteRequest,
        patience: Duration,
    ) -> Option<ReplicaId> {
        let (state, candidate) = (self.0.lock(), request.vote.leader_id);
        let Contact { leader, term, at, connection } = state.contact.as_ref()?;
        let is_deposed = candidate.term > term + 1 || candidate.voted_for == leader.0;
        (!is_deposed && connection.strong_count() > 0 && at.elapsed() < patience).then_some(*leader)
    }

    /// Returns the time since the leader's last heartbeat.
    pub(crate) fn silence(&self) -> Option<Duration> {
        self.0.lock().contact.as_ref().map(|contact| contact.at.elapsed())
    }

    /// Ends the patience with the leader, unless it has sent a heartbeat `since`.
    pub(crate) fn end_patience(&self, since: Instant) {
        self.0.lock().contact.take_if(|contact| contact.at < since);
    }

    /// Whether this replica may grant a pre-vote.
    pub(crate) fn may_support(&self) -> bool {
        let state = self.0.lock();
        state.storing == 0 && state.paused_until.is_none_or(|until| Instant::now() >= until)
    }

    /// Whether this replica may ask for pre-votes, and act on them.
    pub(crate) fn may_start(&self) -> bool {
        self.may_support() && self.0.lock().awaited == 0
    }

    /// Records that `voter` has granted the pre-vote `request`.
    pub(crate) fn record_support(&self, voter: ReplicaId, request: &VoteRequest) {
        let mut state = self.0.lock();
        let term = request.vote.leader_id.term;
        let is_same_term = std::mem::replace(&mut state.supported_term, term) == term;
        state.supporters.retain(|supporter| is_same_term && *supporter != voter);
        state.supporters.push(voter);
    }

    /// Records that this replica has granted the pre-vote `request` of one with a lower id.
    pub(crate) fn record_rival(&self, request: &VoteRequest) {
        let (term, rival) = (request.vote.leader_id.term, &mut self.0.lock().rival);
        if rival.is_none_or(|(known, _)| known != term) {
            *rival = Some((term, Instant::now()));
        }
    }

    /// Whether a rival has asked for the same term since this replica sent the pre-vote `request`.
    pub(crate) fn has_rival(&self, request: &VoteRequest, sent_at: Instant) -> bool {
        self.0
            .lock()
            .rival
            .is_some_and(|(term, at)| term == request.vote.leader_id.term && at >= sent_at)
    }

    /// Leaves `term` to the target of this leader's transfer for `duration`.
    pub(crate) fn await_successor(&self, term: u64, duration: Duration) {
        self.0.lock().successor = Some((term, Instant::now() + duration));
    }

    /// Whether the pre-vote `request` would compete with the target of this leader's transfer.
    pub(crate) fn has_successor(&self, request: &VoteRequest) -> bool {
        let (successor, wanted) = (self.0.lock().successor, request.vote.leader_id.term);
        successor.is_some_and(|(term, until)| term == wanted && Instant::now() < until)
    }

    /// Returns a guard to hold while `request` is in flight, if `voter` is expected to respond.
    pub(crate) fn await_vote(
        &self,
        voter: ReplicaId,
        request: &VoteRequest,
    ) -> Option<AwaitedVote<'_>> {
        let mut state = self.0.lock();
        let is_supporter = state.supported_term == request.vote.leader_id.term
            && state.supporters.contains(&voter);
        // A leadership transfer has no pre-vote.
        (is_supporter || request.leadership_transfer_from.is_some()).then(|| {
            state.awaited += 1;
            AwaitedVote(self)
        })
    }

    /// Returns a guard to hold while a request that may change the stored vote is handled.
    pub(crate) fn store_vote(&self) -> VoteSync<'_> {
        self.0.lock().storing += 1;
        VoteSync { election: self, started: Instant::now() }
    }
}

/// See [`Election::await_vote`].
pub(crate) struct AwaitedVote<'a>(&'a Election);

impl Drop for AwaitedVote<'_> {
    fn drop(&mut self) {
        self.0.0.lock().awaited -= 1;
    }
}

/// See [`Election::store_vote`].
pub(crate) struct VoteSync<'a> {
    election: &'a Election,
    started: Instant,
}

impl Drop for VoteSync<'_> {
    fn drop(&mut self) {
        let until = Instant::now() + (self.started.elapsed() * 2).min(PAUSE_MAX);
        let mut state = self.election.0.lock();
        state.storing -= 1;
        state.paused_until = state.paused_until.max(Some(until));
    }
}

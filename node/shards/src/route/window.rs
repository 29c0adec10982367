//! The unfinished proposals of one pipeline, and the rules for their order, without I/O.
//!
//! Proposals are sent in *rounds*. A round goes to one leader, and each of its commands names the
//! previous one, so the shard applies a prefix of the round. The next round begins only when every
//! proposal of this one is finished or waits to be resent. Its first command names no predecessor,
//! and once that is applied, the shard skips whatever still arrives from earlier rounds.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Error, Kind, Share, WriteSlot, WriteWindow};
use kontiki_raft::OVERLOAD_BYTES_MIN;
use kontiki_state::shard::Envelope;
use kontiki_storage::id::ShardId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Admission, Request, Retries};

/// As much as Raft proposes without waiting for a commit.
const INITIAL_BYTES: usize = 4 << 20;
/// Keeps one stall from dropping writes that have plenty of time.
const WRITE_TIME_MAX: Duration = Duration::from_secs(8);

/// A proposal and its caller.
pub(super) struct Proposal {
    /// Increases in the order of the calls.
    pub(super) id: u64,
    /// The shard's term at the time of the call.
    pub(super) term: u64,
    pub(super) request: Request,
    pub(super) responder: oneshot::Sender<Result<Bytes, Error>>,
    /// Its reservations within the limits on waiting, held or forwarded proposals.
    pub(super) shares: [Option<Share>; 2],
    /// Set while it is sent or unsent.
    pub(super) slot: Option<WriteSlot>,
}

impl Proposal {
    fn is_unsafe(&self) -> bool {
        self.request.options.retries == Retries::Unsafe
    }

    fn finish(self, shard: ShardId, result: Result<Bytes, Error>) {
        drop((self.shares, self.slot));
        // The caller may have stopped waiting.
        let _ = self.responder.send(self.request.final_result(shard, result));
    }
}

pub(super) struct Window {
    shard: ShardId,
    /// The envelope of the next command.
    next: Envelope,
    /// The number of the round's first command.
    round: u64,
    /// Whether the round's commands have envelopes.
    pub(super) is_checked: bool,
    /// Whether the round takes further proposals.
    is_open: bool,
    /// The round's proposals that may have reached the leader, by the number of their command.
    sent: BTreeMap<u64, Proposal>,
    /// The sent commands whose leader does not know their outcome, and since when. That usually
    /// means a leader change, whose fence can still tell.
    lost: BTreeMap<u64, Instant>,
    /// The round's proposals that wait for the connection.
    pub(super) unsent: VecDeque<Proposal>,
    /// The round's writes that wait for room in `writes`.
    pub(super) held: VecDeque<Proposal>,
    /// Limits the bytes of the sent and unsent proposals.
    writes: WriteWindow,
    /// The proposals for the next round, by id.
    pub(super) waiting: BTreeMap<u64, Proposal>,
    /// The time of the round's start or last response.
    pub(super) active_at: Instant,
    /// The error for which a proposal must be resent.
    pub(super) refusal: Option<Error>,
}

impl Window {
    pub(super) fn new(shard: ShardId, sender: u64) -> Self {
        Self {
            shard,
            next: Envelope { sender, number: 1, predecessor: 0 },
            round: 0,
            is_checked: false,
            is_open: false,
            sent: BTreeMap::new(),
            lost: BTreeMap::new(),
            unsent: VecDeque::new(),
            held: VecDeque::new(),
            writes: WriteWindow::new(INITIAL_BYTES),
            waiting: BTreeMap::new(),
            active_at: Instant::now(),
            refusal: None,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    pub(super) fn is_round_empty(&self) -> bool {
        self.sent.is_empty() && self.unsent.is_empty() && self.held.is_empty()
    }

    /// Whether a further write must be held.
    pub(super) fn is_full(&self) -> bool {
        !self.held.is_empty() || !self.writes.is_open()
    }

    pub(super) fn must_hold(&self, proposal: &Proposal) -> bool {
        proposal.request.options.admission != Admission::Immediate && self.is_full()
    }

    pub(super) fn is_congested(&self) -> bool {
        self.is_open && (!self.held.is_empty() || self.writes.is_slow())
    }

    /// Returns the error for a proposal whose deadline has passed while it waited for a leader
    /// that has not changed, if an overload explains that.
    pub(super) fn overload_error(&self, admission: Admission) -> Option<Error> {
        // An unsent write is no backlog: the leader may not even have accepted the stream.
        let sent_bytes = || self.sent.values().map(|it| it.request.bytes()).sum::<usize>();
        (admission == Admission::Expiring && sent_bytes() >= OVERLOAD_BYTES_MIN)
            .then(|| Error::expired(self.shard))
    }

    /// Returns the time that a write needs once it is no longer held, with a margin.
    pub(super) fn write_time(&self) -> Duration {
        let silence = if self.held.is_empty() { Duration::ZERO } else { self.active_at.elapsed() };
        (self.writes.loaded_latency().max(silence) * 3 / 2).min(WRITE_TIME_MAX)
    }

    /// Whether [`Self::next_held`] has a write.
    pub(super) fn can_release(&self) -> bool {
        !self.held.is_empty() && self.writes.is_open()
    }

    pub(super) fn next_held(&mut self) -> Option<Proposal> {
        self.held.pop_front_if(|_| self.writes.is_open())
    }

    /// Counts a proposal that is about to be sent.
    pub(super) fn admit(&mut self, proposal: &mut Proposal) {
        proposal.shares = [None, None];
        proposal.slot = Some(self.writes.start(proposal.request.bytes()));
    }

    /// Fails the held writes that can no longer finish in time, or gives them more if they never
    /// expire.
    pub(super) fn drop_late(&mut self, now: Instant) {
        for options in self.held.iter_mut().map(|it| &mut it.request.options) {
            if options.admission == Admission::Queued {
                options.deadline = options.deadline.max(now + WRITE_TIME_MAX);
            }
        }
        let finish = now + self.write_time();
        let is_late = |it: &Proposal| {
            let options = &it.request.options;
            options.admission == Admission::Expiring && options.deadline <= finish
        };
        if self.held.iter().any(is_late) {
            let (late, kept): (VecDeque<_>, _) = self.held.drain(..).partition(is_late);
            self.held = kept;
            late.into_iter().for_each(|it| it.finish(self.shard, Err(Error::expired(self.shard))));
        }
    }

    pub(super) fn round_commands(&self) -> usize {
        self.sent.len() + self.unsent.len()
    }

    pub(super) fn round_bytes(&self) -> usize {
        self.sent.values().chain(&self.unsent).map(|it| it.request.bytes()).sum()
    }

    /// Whether a lost response would leave a caller with an unknown outcome.
    pub(super) fn needs_responses(&self) -> bool {
        self.sent.iter().any(|(number, it)| it.is_unsafe() && !self.lost.contains_key(number))
    }

    /// Returns the round for a leader's check of commands without envelopes, and otherwise 0.
    pub(super) fn unchecked_round(&self) -> u64 {
        if self.is_checked { 0 } else { self.round }
    }

    /// Begins a round, and returns the proposals with which it must start.
    pub(super) fn begin_round(&mut self, is_checked: bool) -> BTreeMap<u64, Proposal> {
        assert!(self.is_round_empty(), "no proposal is resent after a later one");
        (self.is_open, self.is_checked) = (true, is_checked);
        (self.round, self.next.predecessor) = (self.next.number, 0);
        (self.active_at, self.refusal) = (Instant::now(), None);
        self.lost.clear();
        std::mem::take(&mut self.waiting)
    }

    /// Sends nothing more in this round.
    pub(super) fn close_round(&mut self) {
        self.is_open = false;
        let unsent = self.unsent.drain(..).chain(self.held.drain(..));
        self.waiting.extend(unsent.map(|it| (it.id, Proposal { slot: None, ..it })));
    }

    /// Keeps a proposal, and therefore all later ones, for the next round.
    pub(super) fn defer(&mut self, proposal: Proposal) {
        self.close_round();
        self.waiting.insert(proposal.id, Proposal { slot: None, ..proposal });
    }

    /// Takes the next proposal to send, and fails the overdue ones before it.
    pub(super) fn next_unsent(&mut self, now: Instant) -> Option<Proposal> {
        loop {
            let proposal = self.unsent.pop_front()?;
            if now < proposal.request.options.deadline {
                return Some(proposal);
            }
            let error = self.overload_error(proposal.request.options.admission);
            let error =
                error.unwrap_or_else(|| Error::leader_timeout(&format!("shard {}", self.shard)));
            proposal.finish(self.shard, Err(error));
        }
    }

    /// Returns the number and the bytes with which to send a command next.
    pub(super) fn encode(&self, command: &Bytes) -> (u64, Bytes) {
        (self.next.number, if self.is_checked { self.next.wrap(command) } else { command.clone() })
    }

    /// Records that the result of [`Self::encode`] was sent.
    pub(super) fn record_sent(&mut self, proposal: Proposal) {
        self.sent.insert(self.next.number, proposal);
        self.next.predecessor = self.next.number;
        self.next.number += 1;
    }

    /// Handles the response to a command, unless the command was given up.
    pub(super) fn complete(&mut self, number: u64, result: Result<Bytes, Error>) {
        let Some(mut proposal) = self.sent.remove(&number) else { return };
        if let Some(slot) = proposal.slot.take().filter(|_| result.is_ok()) {
            self.writes.finish(slot);
        }
        self.active_at = Instant::now();
        let is_lost = result.as_ref().is_err_and(|error| error.kind == Kind::Unknown);
        if is_lost && self.is_checked && proposal.is_unsafe() {
            self.lost.insert(number, self.active_at);
            self.sent.insert(number, proposal);
        } else {
            self.resolve(proposal, result);
        }
    }

    /// Finishes a proposal, or keeps it for the next round.
    pub(super) fn resolve(&mut self, mut proposal: Proposal, result: Result<Bytes, Error>) {
        if proposal.request.should_retry(&result) {
            self.refusal = self.refusal.take().or(result.err());
            self.defer(proposal);
        } else {
            proposal.finish(self.shard, result);
        }
    }

    /// Closes the round, and returns a *fence*: an empty command after which the shard applies no
    /// command of this round. `None` if there is nothing to fence, or no envelope to do it with.
    pub(super) fn fence(&mut self) -> Option<Bytes> {
        self.close_round();
        let envelope = Envelope { predecessor: 0, ..self.next };
        self.next.number += 1;
        (self.is_checked && !self.sent.is_empty()).then(|| envelope.wrap(&[]))
    }

    /// Handles the reply to the round's only fence: the commands after `last` were not applied.
    pub(super) fn fenced(&mut self, last: u64) {
        self.sent.split_off(&(last + 1)).into_values().for_each(|it| self.defer(it));
    }

    /// Stops waiting for the round's responses. `unknown` is the result of the sent proposals.
    pub(super) fn abandon(&mut self, unknown: &Error) {
        self.close_round();
        for proposal in std::mem::take(&mut self.sent).into_values() {
            self.resolve(proposal, Err(unknown.clone()));
        }
    }

    /// Like [`Self::cancel`], but keeps a held write that never expires.
    pub(super) fn time_out(&mut self, id: u64, error: Error) {
        let held = self.held.binary_search_by_key(&id, |it| it.id).map(|at| &self.held[at]);
        if !held.is_ok_and(|it| it.request.options.admission == Admission::Queued) {
            self.cancel(id, error);
        }
    }

    /// Fails a proposal, unless it is sent or finished.
    pub(super) fn cancel(&mut self, id: u64, error: Error) {
        let held = || self.held.remove(self.held.binary_search_by_key(&id, |it| it.id).ok()?);
        let unsent = || self.unsent.remove(self.unsent.iter().position(|it| it.id == id)?);
        if let Some(proposal) = self.waiting.remove(&id).or_else(held).or_else(unsent) {
            proposal.finish(self.shard, Err(error));
        }
    }

    /// Fails the waiting, unsent and held proposals for which `error` returns one.
    pub(super) fn fail_unsent(&mut self, error: impl Fn(&Proposal) -> Option<Error>) {
        let all = self.waiting.values().chain(&self.unsent).chain(&self.held);
        let failed = all.filter_map(|it| Some((it.id, error(it)?)));
        Vec::from_iter(failed).into_iter().for_each(|(id, error)| self.cancel(id, error));
    }

    /// Gives up the sent proposals whose deadline has passed, or that have been lost for `grace`.
    pub(super) fn expire_sent(&mut self, grace: Duration, unknown: impl Fn() -> Error) {
        let now = Instant::now();
        for (number, _) in self.lost.extract_if(.., |_, since| *since + grace <= now) {
            if let Some(proposal) = self.sent.remove(&number) {
                proposal.finish(self.shard, Err(unknown()));
            }
        }
        for (_, proposal) in self.sent.extract_if(.., |_, it| it.request.options.deadline <= now) {
            proposal.finish(self.shard, Err(unknown()));
        }
    }
}

#[cfg(test)]
mod tests;

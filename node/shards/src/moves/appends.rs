//! Keeps the order of this node's appends to a partition across a move.
//!
//! Each append carries the number of the partition's last decided move. Once a shard has refused a
//! number, it refuses all later appends with it, so none can overtake a refused one. An append is
//! sent with a newer number only after its predecessor was.
//!
//! Memory: 24 bytes per append in flight. The caller's write budget covers the batches.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Error, spawn_for_request, task_output};
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_state::Rejection;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::{Append, Command};
use kontiki_state::shard::{self, Outcome, decode_outcome};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{Node, ProposalFuture, ProposeOptions};

/// The number of locks that the partitions are spread over.
const STRIPES: usize = 16;
/// How long an append waits for the reply to its predecessor. The connection of a client that reads
/// no responses may never look at that reply, and must not block other clients.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(5);

/// The unfinished appends of this node, by partition.
#[derive(Debug, Default)]
pub(crate) struct AppendOrder {
    stripes: [Mutex<Stripe>; STRIPES],
}

#[derive(Debug, Default)]
struct Stripe {
    next: u64,
    partitions: HashMap<PartitionId, VecDeque<Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// Increases in the order of the calls.
    sequence: u64,
    /// The move number with which the append is in flight; `None` while it is held.
    sent_with: Option<u64>,
    /// Wakes a held append when its predecessor has changed.
    turn: Option<Arc<Notify>>,
}

/// A batch to append to a topic's partition.
#[derive(Debug)]
pub struct AppendRequest {
    /// The partition and the batch's header.
    pub append: Append,
    /// The batch.
    pub payload: Bytes,
    /// Whether a producer without state may continue with any sequence.
    pub resumes: bool,
    /// The partition's shard, for when the catalog no longer lists the partition.
    pub shard: ShardId,
    /// The options of the proposal.
    pub options: ProposeOptions,
}

/// An append whose order is fixed. It may be applied even if this is dropped.
pub struct PendingAppend(State);

#[allow(clippy::large_enum_variant, reason = "boxing would allocate for each append")]
enum State {
    Sent(Ticket, ProposalFuture, u64),
    /// A task holds the append, so that it does not depend on when its caller polls.
    Held(JoinHandle<Result<Outcome, Error>>),
}

/// An append's place in the order, which it leaves when this is dropped.
struct Ticket {
    node: Arc<Node>,
    request: AppendRequest,
    sequence: u64,
}

/// The shard of a partition, and the number of its last decided move.
#[derive(Clone, Copy)]
struct Route {
    shard: ShardId,
    moves: u64,
}

impl AppendOrder {
    fn stripe(&self, partition: PartitionId) -> MutexGuard<'_, Stripe> {
        let stripe = &self.stripes[(partition.0 % STRIPES as u64) as usize];
        stripe.lock()
    }
}

impl Node {
    /// Proposes an append. Appends reach a partition in the order of the calls, even if it moves.
    pub fn append(self: &Arc<Self>, request: AppendRequest) -> PendingAppend {
        let (partition, route) = (request.append.partition, self.route(&request));
        let mut stripe = self.appends.stripe(partition);
        stripe.next += 1;
        let sequence = stripe.next;
        let entries = stripe.partitions.entry(partition).or_default();
        let is_turn = entries.back().is_none_or(|last| last.sent_with == Some(route.moves))
            || mutant::is(Mutant::MoveReordersWrites);
        entries.push_back(Entry {
            sequence,
            sent_with: is_turn.then_some(route.moves),
            turn: None,
        });
        let proposal = is_turn.then(|| self.propose_append(&request, route));
        drop(stripe);
        let ticket = Ticket { node: Arc::clone(self), request, sequence };
        PendingAppend(match proposal {
            Some(proposal) => State::Sent(ticket, proposal, route.moves),
            None => State::Held(spawn_for_request(ticket.hold(0))),
        })
    }

    fn route(&self, request: &AppendRequest) -> Route {
        let partition = request.append.partition;
        self.catalog.read(|catalog| match catalog.partition_move(partition) {
            Some(last) => Route { shard: last.host(), moves: last.decided() },
            None => Route { shard: request.shard, moves: 0 },
        })
    }

    fn propose_append(&self, request: &AppendRequest, route: Route) -> ProposalFuture {
        let (append, resumes) = (request.append, request.resumes);
        let command = match route.moves {
            0 if resumes => Command::AppendResuming { append, wall_ms: self.append_wall_ms() },
            0 => self.append_command(append),
            moves => {
                Command::AppendMoved { append, wall_ms: self.append_wall_ms(), resumes, moves }
            }
        };
        let (command, payloads) = (shard::Command::from(command), vec![request.payload.clone()]);
        self.router.propose(route.shard, command.encode(), payloads, request.options)
    }
}

impl PendingAppend {
    /// Returns the result of the append.
    pub async fn outcome(self) -> Result<Outcome, Error> {
        let held = match self.0 {
            State::Held(held) => held,
            State::Sent(ticket, proposal, moves) => match ticket.reply(proposal).await? {
                Err(Rejection::PartitionMoved { .. }) => spawn_for_request(ticket.hold(moves + 1)),
                outcome => return Ok(outcome),
            },
        };
        task_output(held.await).unwrap_or_else(|| Err(Error::stopping()))
    }
}

/// The result of trying to send a held append.
enum Attempt {
    Sent(ProposalFuture, u64),
    /// The catalog has no usable decision yet, or the predecessor is held too.
    Held,
    /// The predecessor, with this sequence, is in flight with another number.
    Behind(u64),
    /// Later appends no longer wait for this one, so it must not be repeated.
    Skipped,
}

impl Ticket {
    async fn reply(&self, mut proposal: ProposalFuture) -> Result<Outcome, Error> {
        let reply = timeout_at(self.request.options.deadline, &mut proposal).await;
        let reply = reply.unwrap_or_else(|_| Err(proposal.timeout_error()))?;
        Ok(decode_outcome(&reply)?)
    }

    /// Sends the append in its turn, with a number of at least `moves_min`, until it is admitted.
    async fn hold(self, mut moves_min: u64) -> Result<Outcome, Error> {
        let (turn, deadline) = (Arc::new(Notify::new()), self.request.options.deadline);
        let mut waiting: Option<(u64, Instant)> = None;
        loop {
            let mut versions = self.node.catalog.watch();
            let until = match self.try_send(moves_min, &turn) {
                Attempt::Sent(proposal, moves) => match self.reply(proposal).await? {
                    Err(Rejection::PartitionMoved { .. }) => {
                        moves_min = moves + 1;
                        continue;
                    }
                    outcome => return Ok(outcome),
                },
                Attempt::Skipped => return Err(Error::moved()),
                Attempt::Held => deadline,
                Attempt::Behind(predecessor) => {
                    waiting.take_if(|(known, _)| *known != predecessor);
                    let timeout = (predecessor, Instant::now() + PREDECESSOR_TIMEOUT);
                    let (_, until) = *waiting.get_or_insert(timeout);
                    if until <= Instant::now() {
                        self.skip_predecessors();
                        continue;
                    }
                    until.min(deadline)
                }
            };
            tokio::select! {
                biased;
                () = sleep_until(until) => {}
                () = turn.notified() => {}
                _ = versions.changed() => {}
                () = self.node.stopped() => return Err(Error::stopping()),
            }
            if Instant::now() >= deadline {
                return Err(Error::moved());
            }
        }
    }

    /// Calls `access` with the partition's entries and this append's index, if it still has one.
    fn with_entries<T>(&self, access: impl FnOnce(&mut VecDeque<Entry>, usize) -> T) -> Option<T> {
        let partition = self.request.append.partition;
        let mut stripe = self.node.appends.stripe(partition);
        let entries = stripe.partitions.get_mut(&partition)?;
        let index = entries.binary_search_by_key(&self.sequence, |it| it.sequence).ok()?;
        let result = access(entries, index);
        if entries.is_empty() {
            stripe.partitions.remove(&partition);
        }
        Some(result)
    }

    fn try_send(&self, moves_min: u64, turn: &Arc<Notify>) -> Attempt {
        let route = self.node.route(&self.request);
        let attempt = self.with_entries(|entries, index| {
            let own = &mut entries[index];
            (own.sent_with, own.turn) = (None, Some(Arc::clone(turn)));
            let before = index.checked_sub(1).filter(|_| !mutant::is(Mutant::MoveReordersWrites));
            match before.map(|before| (entries[before].sequence, entries[before].sent_with)) {
                _ if route.moves < moves_min => return Attempt::Held,
                Some((_, None)) => return Attempt::Held,
                Some((sequence, Some(moves))) if moves != route.moves => {
                    return Attempt::Behind(sequence);
                }
                Some(_) | None => {}
            }
            entries[index].sent_with = Some(route.moves);
            wake(entries, index + 1);
            Attempt::Sent(self.node.propose_append(&self.request, route), route.moves)
        });
        attempt.unwrap_or(Attempt::Skipped)
    }

    /// Stops waiting for the earlier appends that are in flight.
    fn skip_predecessors(&self) {
        self.with_entries(|entries, _| {
            entries.retain(|it| it.sequence >= self.sequence || it.sent_with.is_none());
            wake(entries, 0);
        });
    }
}

fn wake(entries: &VecDeque<Entry>, index: usize) {
    if let Some(turn) = entries.get(index).and_then(|entry| entry.turn.as_ref()) {
        turn.notify_one();
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.with_entries(|entries, index| {
            entries.remove(index);
            wake(entries, index);
        });
    }
}

//! The task that decides the appends of one store on its leader.
//!
//! It decides against the stored rows and its own commands in flight, so many commands can be in
//! flight at once. Each command names its predecessor, and is refused unless that was the store's
//! last one. After a failure, all later commands therefore fail too, and the task starts again from
//! the stored rows. No answer, not even a conflict, is given before its basis is committed.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use kontiki_base::{Code, Error, Kind, WriteWindow};
use kontiki_lock::Mutex;
use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Admission, Node, ProposeOptions, Routing};
use kontiki_state::catalog::Catalog;
use kontiki_state::partition::events::AppendEvents;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::{self, read};
use kontiki_state::shard;
use kontiki_state::transaction::{self, Step, TransactionId};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_storage::key::index::IndexKeys;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::decide::{Decider, Decision, Failure};
use super::errors::{interrupted, is_unchecked, postponed, unchecked};
use super::pending::Pending;
use super::turn::{Chain, Turn};
use crate::Events;
use crate::event::NewEvent;
use crate::metrics::Metrics;
use crate::request::{Append, AppendOutcome};

/// The size at which a batch is closed. A stream's read loads one batch for each event.
const BATCH_BYTES: usize = 16 << 10;
/// Maximum number of requests that wait for an appender.
const QUEUED_MAX: usize = 1_024;
/// No further request is decided while this many commands and answers are outstanding.
const IN_FLIGHT_MAX: usize = 512;
/// Maximum number of requests that are decided before the task handles replies again.
const ROUND_REQUESTS_MAX: usize = 256;
/// Number of tag rows after which a round ends. The rest of a request is then repeated later, so
/// that costly conditions do not delay other requests and tasks for long.
const ROUND_ROWS_MAX: usize = 10_000;
/// The time without requests after which the task ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The rejection of a command that was decided in another term, or for another state.
const STALE: Code = Code(108);

/// One result for each append of a request.
pub(crate) type Results = Vec<Decision>;

/// Independent appends to one store.
#[derive(Clone)]
pub(super) struct Appends {
    pub(super) partition: PartitionId,
    pub(super) list: Arc<[Append]>,
    /// The unit of work to commit together with the only append.
    pub(super) unit: Option<TransactionId>,
}

pub(super) struct Job {
    /// See [`Chain::is_broken`].
    is_broken: Arc<AtomicBool>,
    appends: Appends,
    deadline: Instant,
    answer: oneshot::Sender<Results>,
}

/// The appenders of the stores that this node leads. It can lead both shards of a move.
#[derive(Default)]
pub(crate) struct Appenders(Mutex<BTreeMap<(ShardId, PartitionId), mpsc::Sender<Job>>>);

impl Appenders {
    /// Passes appends to the store's appender, and waits for their results.
    pub(super) async fn submit(
        &self,
        service: &Events,
        replica: &Shard,
        appends: Appends,
        turn: &mut Turn,
        deadline: Instant,
    ) -> Results {
        let (count, partition) = (appends.list.len(), appends.partition);
        let chain = turn.chain.take().filter(|chain| chain.partition == partition);
        let chain = chain.unwrap_or_else(|| Chain {
            partition,
            appender: self.sender(service, replica, partition),
            is_broken: Arc::default(),
        });
        let (answer, answered) = oneshot::channel();
        let subject = || format!("shard {}", replica.id());
        let job = Job { is_broken: Arc::clone(&chain.is_broken), appends, deadline, answer };
        let queued = timeout_at(deadline, chain.appender.send(job)).await;
        if matches!(queued, Ok(Ok(()))) {
            turn.pass_on(chain);
        }
        let error = match queued {
            Err(_) => service.node.router.unsent_error(replica.id(), Admission::Expiring),
            Ok(Err(_)) => interrupted(),
            Ok(Ok(())) => match timeout_at(deadline, answered).await {
                Ok(Ok(results)) => return results,
                Ok(Err(_)) | Err(_) => Error::outcome_unknown(&subject()),
            },
        };
        vec![Err(error); count]
    }

    fn sender(
        &self,
        service: &Events,
        replica: &Shard,
        partition: PartitionId,
    ) -> mpsc::Sender<Job> {
        let mut senders = self.0.lock();
        let key = (replica.id(), partition);
        if let Some(sender) = senders.get(&key).filter(|sender| !sender.is_closed()) {
            return sender.clone();
        }
        senders.retain(|_, sender| !sender.is_closed());
        let (sender, jobs) = mpsc::channel(QUEUED_MAX);
        let (node, metrics) = (Arc::clone(&service.node), service.metrics.clone());
        let target = Target { node, replica: replica.clone(), partition, metrics };
        service.node.spawn("event appender", run(target, jobs));
        senders.insert(key, sender.clone());
        sender
    }
}

/// The store that an appender writes to.
struct Target {
    node: Arc<Node>,
    replica: Shard,
    partition: PartitionId,
    metrics: Metrics,
}

impl Target {
    fn propose(&self, command: Bytes, payloads: Vec<Bytes>) -> Reply {
        let options = ProposeOptions::applied_by(self.node.default_deadline()).fail_fast();
        // A decided append is the basis of later decisions, so only undecided ones are dropped.
        let (routing, admission) = (Routing::LeaderOnly, Admission::Queued);
        let options = ProposeOptions { routing, admission, ..options };
        Box::pin(self.node.call(self.replica.id(), command, payloads, options))
    }

    fn reading(&self) -> ReadContext<'_> {
        let (deadline, started) = (self.node.default_deadline(), Instant::now());
        ReadContext { node: &self.node, replica: &self.replica, deadline, started }
    }

    /// Returns the lowest offset that a new event may have.
    async fn offset_min(&self) -> Result<Offset, Error> {
        let reading = self.reading();
        let restore = reading.read_rows(shard::restore_progress);
        let era = reading.check_corruption(restore).await?.and_then(|it| it.era);
        let lineage = |catalog: &Catalog| catalog.cluster()?.lineage.clone();
        // A catalog copy from before the restore lacks the minimum. A barrier for every appender
        // would stop appends while the catalog has no leader.
        let is_current = self.node.catalog.read(|catalog| {
            catalog.partition(self.partition).is_some() && lineage(catalog).map(|it| it.era) >= era
        });
        if !is_current {
            self.node.catalog_barrier(reading.deadline).await?;
        }
        let offset_min = self.node.catalog.read(lineage).and_then(|it| it.event_offset_min);
        Ok(Offset(offset_min.unwrap_or(0)))
    }
}

/// Runs an appender until it is idle or fails. The next request then starts a new one.
async fn run(target: Target, mut jobs: mpsc::Receiver<Job>) {
    let error = match Box::pin(Appender::start(&target)).await {
        Ok(appender) => Box::pin(appender.run(&mut jobs)).await,
        Err(error) => error,
    };
    jobs.close();
    while let Some(Job { appends, answer, .. }) = jobs.recv().await {
        // The caller may have timed out.
        drop(answer.send(vec![Err(error.clone()); appends.list.len()]));
    }
}

type Reply = BoxFuture<'static, Result<shard::Reply, Error>>;

/// A proposed command.
struct Proposal {
    command: AppendEvents,
    /// The offset after its events.
    end: u64,
    bytes: usize,
    reply: Reply,
}

/// The decided appends of a request.
struct Answer {
    /// Each decision, with the number of commands that were proposed before it.
    decisions: Vec<(u64, Decision)>,
    sender: oneshot::Sender<Results>,
}

struct Appender<'a> {
    target: &'a Target,
    term: u64,
    pending: Pending,
    proposals: VecDeque<Proposal>,
    /// The size of the proposals' batches.
    bytes: usize,
    answers: VecDeque<Answer>,
    /// The number of commands that were proposed, and of those that are applied.
    proposed: u64,
    applied: u64,
    /// The token of the store's last applied command.
    token: Option<u64>,
}

impl<'a> Appender<'a> {
    async fn start(target: &'a Target) -> Result<Self, Error> {
        let term = target.replica.role().term;
        // Appends are repeated throughout a move, and each attempt would propose a barrier.
        target.reading().check_hosted([target.partition]).await?;
        // Commands of an earlier appender may still be applied after their timeout. They precede
        // this one, so no conflict is reported for an append that is stored afterwards.
        let barrier = partition::Command::RaiseLevel { level: target.node.feature_level() };
        let barrier = target.propose(shard::Command::from(barrier).encode(), Vec::new()).await;
        barrier.map_err(|error| if error.kind == Kind::Unknown { interrupted() } else { error })?;
        let state = target.reading().states(&[target.partition.0]).await?.pop();
        let state = state.unwrap_or_else(|| Err(interrupted()))?;
        let offset_min = Box::pin(target.offset_min()).await?;
        let [first_token @ .., _, _, _, _, _, _, _, _] = target.node.random();
        let first_token = u64::from_be_bytes(first_token);
        Ok(Self {
            target,
            term,
            pending: Pending::new(target.partition, &state, offset_min, first_token),
            proposals: VecDeque::new(),
            bytes: 0,
            answers: VecDeque::new(),
            proposed: 0,
            applied: 0,
            token: state.event_token,
        })
    }

    /// Returns the error for the requests that are still queued when the appender ends.
    async fn run(mut self, jobs: &mut mpsc::Receiver<Job>) -> Error {
        let node = &self.target.node;
        loop {
            let has_room =
                self.proposals.len() + self.answers.len() < IN_FLIGHT_MAX && !self.is_held();
            let is_idle = self.proposals.is_empty();
            let oldest = self.proposals.front_mut().map(|proposal| &mut proposal.reply);
            let step = tokio::select! {
                biased;
                Some(reply) = OptionFuture::from(oldest) => self.complete(reply),
                Some(job) = jobs.recv(), if has_room => self.decide_round(job, jobs).await,
                _ = timeout(IDLE_TIMEOUT, node.stopped()), if is_idle => return interrupted(),
            };
            let step = match step {
                Ok(()) => self.answer().await,
                failed => failed,
            };
            if let Err(error) = step {
                self.fail(&error);
                return interrupted();
            }
        }
    }

    /// Whether the shard is overloaded, and this store has its share of the backlog.
    fn is_held(&self) -> bool {
        self.bytes >= WriteWindow::BYTES_MIN
            && self.target.node.router.holds_writes(self.target.replica.id())
    }

    /// Decides the queued requests, and proposes their events.
    async fn decide_round(
        &mut self,
        first: Job,
        jobs: &mut mpsc::Receiver<Job>,
    ) -> Result<(), Error> {
        // After a pause, the rows may be those of an incomplete copy. Otherwise the refusal of a
        // command in flight ends the appender first.
        if self.proposals.is_empty()
            && self.target.node.has_moves()
            && let Err(error) = self.target.reading().check_hosted([self.target.partition]).await
        {
            self.send(first.answer, vec![Err(error.clone()); first.appends.list.len()]);
            return Err(error);
        }
        let more = std::iter::from_fn(|| jobs.try_recv().ok()).take(ROUND_REQUESTS_MAX);
        let (mut round, mut decided) = (std::iter::once(first).chain(more), Ok(()));
        let (mut rows, finish) =
            (0, self.target.node.router.earliest_finish(self.target.replica.id()));
        // The first request is always decided, because the caller has checked for room.
        while decided.is_ok() && self.proposals.len() < IN_FLIGHT_MAX && rows < ROUND_ROWS_MAX {
            let Some(job) = round.next() else { break };
            decided = self.decide(job, finish, &mut rows);
            if self.is_held() {
                break;
            }
        }
        if rows >= ROUND_ROWS_MAX {
            tokio::task::yield_now().await;
        }
        match decided.and_then(|()| Ok(self.propose(None)?)) {
            Ok(()) => Ok(()),
            Err(failure) => {
                let error = match failure {
                    Failure::Other(error) => Err(error),
                    Failure::Storage(error) => {
                        self.target.reading().check_corruption(Err(error)).await
                    }
                };
                // The commands in flight may still be applied.
                error.map_err(|error| self.unknown_if_in_flight(error))
            }
        }
    }

    /// Decides a request, unless its deadline is before the expected `finish` of its commit.
    fn decide(&mut self, job: Job, finish: Instant, rows: &mut usize) -> Result<(), Failure> {
        let Job { is_broken, appends, deadline, answer } = job;
        let is_late = deadline <= finish;
        if is_late || answer.is_closed() || is_broken.load(Ordering::Relaxed) {
            is_broken.store(true, Ordering::Relaxed);
            let error =
                if is_late { Error::expired(self.target.replica.id()) } else { interrupted() };
            self.send(answer, vec![Err(error); appends.list.len()]);
            return Ok(());
        }
        let (view, space) = self.target.replica.view();
        let keys = IndexKeys { space, partition: self.target.partition };
        let (index, now_ms) = (EventIndex { view: &*view, keys }, self.target.node.time_ms());
        let mut decisions: Vec<(u64, Decision)> = Vec::with_capacity(appends.list.len());
        for append in &*appends.list {
            // Later appends must not overtake one that its node repeats.
            if decisions.last().is_some_and(|(_, decision)| is_unchecked(decision)) {
                decisions.push((self.proposed, Err(unchecked())));
                continue;
            }
            if *rows >= ROUND_ROWS_MAX {
                decisions.push((self.proposed, Err(postponed())));
                continue;
            }
            let bytes: usize = append.events.iter().map(NewEvent::record_bytes).sum();
            if appends.unit.is_some() || self.pending.open_bytes() + bytes > BATCH_BYTES {
                self.propose(None)?;
            }
            let decision =
                Decider { pending: &mut self.pending, index, now_ms, rows }.decide(append)?;
            decisions.push((self.proposed, decision));
            if appends.unit.is_some() {
                self.propose(appends.unit)?;
            }
        }
        // A protocol can also repeat a refused or duplicate append, with other rules for ids.
        let is_final = |(_, decision): &(u64, Decision)| match decision {
            Ok(AppendOutcome::Appended(appended)) => !appended.is_duplicate,
            Ok(AppendOutcome::Conflict(_)) => true,
            Err(_) => false,
        };
        is_broken.store(!decisions.iter().all(is_final), Ordering::Relaxed);
        self.answers.push_back(Answer { decisions, sender: answer });
        Ok(())
    }

    /// Proposes the open batch, if there is one.
    fn propose(&mut self, unit: Option<TransactionId>) -> Result<(), Error> {
        if self.pending.open_bytes() == 0 {
            return Ok(());
        }
        let (command, payload) = self.pending.finish(self.term)?;
        let (encoded, command) = encode(command, unit);
        let bytes = payload.len();
        let reply = self.target.propose(encoded, vec![payload]);
        self.proposals.push_back(Proposal { command, end: self.pending.end, bytes, reply });
        (self.proposed, self.bytes) = (self.proposed + 1, self.bytes + bytes);
        Ok(())
    }

    /// Handles the reply to the oldest command.
    fn complete(&mut self, reply: Result<shard::Reply, Error>) -> Result<(), Error> {
        if let shard::Reply::Transaction(transaction::Reply { refusal: Some(refusal), .. }) = reply?
        {
            return Err(refusal.rejection.into());
        }
        let Some(Proposal { command, end, bytes, .. }) = self.proposals.pop_front() else {
            return Ok(());
        };
        self.bytes -= bytes;
        self.pending.release(&command, end);
        self.target.metrics.appended.inc_by(command.events.len() as u64);
        (self.applied, self.token) = (self.applied + 1, Some(command.token));
        Ok(())
    }

    /// Sends the answers that are certain. An applied command confirms all decisions that preceded
    /// it. If none follows a decision, the leader must confirm that the store has not changed.
    async fn answer(&mut self) -> Result<(), Error> {
        let mut confirmed = self.applied;
        let is_certain = |answer: &Answer, confirmed| {
            answer.decisions.last().is_none_or(|(before, _)| *before < confirmed)
        };
        if self.proposals.is_empty()
            && self.answers.back().is_some_and(|it| !is_certain(it, confirmed))
        {
            let (reading, partition) = (self.target.reading(), self.target.partition);
            let state =
                reading.read_confirmed(|view, space| read::partition(view, space, partition));
            if !state.await?.is_some_and(|it| it.is_live() && it.event_token == self.token) {
                return Err(interrupted());
            }
            confirmed += 1;
        }
        while self.answers.front().is_some_and(|answer| is_certain(answer, confirmed)) {
            let Some(Answer { decisions, sender, .. }) = self.answers.pop_front() else { break };
            self.send(sender, decisions.into_iter().map(|(_, decision)| decision).collect());
        }
        Ok(())
    }

    /// Answers all requests after the oldest command, or a confirmation, has failed.
    fn fail(&mut self, error: &Error) {
        let is_unknown = matches!(error.kind, Kind::Unknown | Kind::Internal);
        let is_stale = error.code == STALE;
        for Answer { decisions, sender } in take(&mut self.answers) {
            let result = |(before, decision): (u64, Decision)| {
                if before < self.applied {
                    return decision;
                }
                // A permanent refusal concerns only the appends of the refused command.
                let is_own = before == self.applied
                    && matches!(&decision, Ok(AppendOutcome::Appended(it)) if !it.is_duplicate);
                let applies = is_unknown || error.is_retryable() || (is_own && !is_stale);
                Err(if applies { error.clone() } else { interrupted() })
            };
            let results = decisions.into_iter().map(result).collect();
            self.send(sender, results);
        }
    }

    fn unknown_if_in_flight(&self, error: Error) -> Error {
        if self.proposals.is_empty() {
            return error;
        }
        Error::outcome_unknown(&format!("shard {}", self.target.replica.id()))
    }

    fn send(&self, sender: oneshot::Sender<Results>, results: Results) {
        let Metrics { conflicts, duplicates, .. } = &self.target.metrics;
        for outcome in results.iter().flatten() {
            match outcome {
                AppendOutcome::Appended(appended) if appended.is_duplicate => duplicates.inc(),
                AppendOutcome::Appended(_) => 0,
                AppendOutcome::Conflict(_) => conflicts.inc(),
            };
        }
        // The caller may have timed out.
        drop(sender.send(results));
    }
}

/// Encodes a command without copying it.
fn encode(events: AppendEvents, unit: Option<TransactionId>) -> (Bytes, AppendEvents) {
    if let Some(id) = unit {
        let steps = vec![Step::CommitWithEvents { id, events: events.clone() }];
        return (shard::Command::from(transaction::Command { steps }).encode(), events);
    }
    let command = shard::Command::from(partition::Command::AppendEvents(events));
    let encoded = command.encode();
    let shard::Command::Partition(partition::Command::AppendEvents(events)) = command else {
        unreachable!("the command was built above");
    };
    (encoded, events)
}

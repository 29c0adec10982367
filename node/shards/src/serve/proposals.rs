//! Submits the proposals of other nodes to the local replicas. They are never forwarded again: two
//! nodes that each name the other as leader would loop forever.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Fuse, Stream, StreamExt as _};
use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::{Failure, ProposeRequest, ProposeResponse, propose_request};
use kontiki_raft::batching::batch;
use kontiki_raft::{Expiry, ProposeError, Sequence, Timing};
use kontiki_state::queue::{self, ConsumerWakeup};
use kontiki_state::shard::{self, Envelope};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

use crate::boxed;
use crate::node::Node;

/// The shard and the round of a proposal.
type Round = (u32, u64);

/// The result of a proposal.
struct Completion {
    round: Round,
    correlation_id: u64,
    result: Result<Bytes, Error>,
}

impl Node {
    /// Serves a single forwarded proposal.
    #[boxed]
    pub async fn serve_proposal(&self, request: ProposeRequest) -> ProposeResponse {
        let (round, correlation_id) = ((request.shard, request.round), request.correlation_id);
        let within = Duration::from_millis(request.timeout_ms.into());
        let (sender, mut completions) = mpsc::channel(1);
        let error = match submit(self, request, sender) {
            Ok(()) => match timeout(within, completions.recv()).await {
                Ok(Some(completion)) => return response(self, completion),
                Ok(None) | Err(_) => {
                    Error::outcome_unknown(&format!("the leader of shard {}", round.0))
                }
            },
            Err(error) => error,
        };
        response(self, Completion { round, correlation_id, result: Err(error) })
    }

    /// Serves a stream of forwarded proposals. Polling the responses submits the requests.
    pub fn serve_proposal_stream(
        self: &Arc<Self>,
        requests: Streaming<ProposeRequest>,
    ) -> BoxStream<'static, Result<ProposeResponse, Status>> {
        let mut proposals = ProposalStream::new(requests, self.options.route.forward_requests_max);
        let node = Arc::clone(self);
        let responses = stream::poll_fn(move |context| {
            let polled = batch(|| proposals.poll_next(context, |it, to| submit(&node, it, to)));
            Poll::Ready(ready!(polled).map(|completion| response(&node, completion)))
        });
        let node = Arc::clone(self);
        Box::pin(AssertUnwindSafe(responses).catch_unwind().map(move |response| {
            response.map_err(|panic| {
                // The stream serves many requests, so its panic stops the node.
                node.spawn("forwarded proposals", async move { resume_unwind(panic) });
                Status::internal("a proposal panicked")
            })
        }))
    }
}

/// Submits the proposals of a stream in order, and yields their results in any order.
///
/// It needs no timers: the other node gives up a proposal at its deadline, and Raft reports an
/// outcome for every command. `FuturesUnordered` would wake its own task for each proposal, and
/// with it a second worker.
struct ProposalStream<R> {
    requests: Fuse<R>,
    /// Has room for all proposals in flight.
    sender: mpsc::Sender<Completion>,
    completions: mpsc::Receiver<Completion>,
    in_flight: usize,
    refused: RefusedRounds,
}

impl<R: Stream<Item = Result<ProposeRequest, Status>> + Unpin> ProposalStream<R> {
    fn new(requests: R, in_flight_max: usize) -> Self {
        let (sender, completions) = mpsc::channel(in_flight_max);
        let (requests, refused) = (requests.fuse(), RefusedRounds::default());
        Self { requests, sender, completions, in_flight: 0, refused }
    }

    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        mut submit: impl FnMut(ProposeRequest, mpsc::Sender<Completion>) -> Result<(), Error>,
    ) -> Poll<Option<Completion>> {
        let completion = loop {
            if let Poll::Ready(Some(completion)) = self.completions.poll_recv(context) {
                self.in_flight -= 1;
                break completion;
            }
            // A refusal must be recorded before the next proposal is read, even if the task has
            // used up its budget.
            if !self.completions.is_empty() || self.in_flight == self.sender.max_capacity() {
                return Poll::Pending;
            }
            let request = match ready!(self.requests.poll_next_unpin(context)) {
                Some(Ok(request)) => request,
                None if self.in_flight > 0 => return Poll::Pending,
                None | Some(Err(_)) => return Poll::Ready(None),
            };
            let (round, correlation_id) = ((request.shard, request.round), request.correlation_id);
            let submitted = if self.refused.contains(round) {
                Err(Error::not_leader(&format!("shard {}", request.shard), None))
            } else {
                submit(request, self.sender.clone())
            };
            match submitted {
                Ok(()) => self.in_flight += 1,
                Err(error) => break Completion { round, correlation_id, result: Err(error) },
            }
        };
        self.refused.record(completion.round, &completion.result);
        Poll::Ready(Some(completion))
    }
}

/// The last round of each shard in which a stream's proposal was refused, and will be retried.
/// Proposals with an [`Envelope`] have no round.
#[derive(Default)]
struct RefusedRounds(BTreeMap<u32, u64>);

impl RefusedRounds {
    fn record(&mut self, (shard, round): Round, result: &Result<Bytes, Error>) {
        if result.as_ref().is_err_and(Error::is_failover) {
            let refused = self.0.entry(shard).or_default();
            *refused = round.max(*refused);
        }
    }

    fn contains(&self, (shard, round): Round) -> bool {
        round > 0 && self.0.get(&shard) == Some(&round)
    }
}

fn response(node: &Node, completion: Completion) -> ProposeResponse {
    let Completion { round: (shard, _), correlation_id, result } = completion;
    match result {
        Ok(reply) => {
            let replica = node.raft.shard(ShardId(shard));
            let commit_time = replica.map(|replica| replica.commit_time()).unwrap_or_default();
            ProposeResponse {
                correlation_id,
                failure: None,
                reply,
                has_short_commits: commit_time.is_short,
                commit_us: commit_time.duration.as_micros().try_into().unwrap_or(u32::MAX),
            }
        }
        Err(error) => {
            let failure = Some(Failure::from(&error));
            ProposeResponse { correlation_id, failure, ..Default::default() }
        }
    }
}

/// Queues a proposal at its replica, which later sends the result to `completions`.
fn submit(
    node: &Node,
    request: ProposeRequest,
    completions: mpsc::Sender<Completion>,
) -> Result<(), Error> {
    let (round, correlation_id) = ((request.shard, request.round), request.correlation_id);
    let shard = ShardId(request.shard);
    let replica = node.raft.shard(shard);
    let replica = replica.ok_or_else(|| Error::not_leader(&format!("shard {shard}"), None))?;
    if let Some(shortfall) = node.router.shortfall(shard) {
        return Err(Error::no_quorum(&shortfall));
    }
    let (envelope, command) = Envelope::split(&request.command);
    if matches!(request.brings, Some(propose_request::Brings::Messages(_))) {
        check_source(command, |source| node.catalog.read(|catalog| catalog.is_purged(source)))?;
    }
    let expiry = envelope.filter(|_| request.expiry_ms > 0).map(|_| Expiry {
        at: Instant::now() + Duration::from_millis(request.expiry_ms.into()),
        kept_bytes: request.command.len() - command.len(),
    });
    let deferral = (request.defer_ms > 0).then(|| Duration::from_millis(request.defer_ms.into()));
    let timing = Timing { expiry, deferred_until: deferral.map(|it| Instant::now() + it) };
    let sequence = &mut Sequence::default();
    let queued =
        replica.submit_in(sequence, request.command, request.payloads, timing, move |result| {
            let result = result.map_err(|error| Error::propose(shard, &error));
            let result = result.map(|applied| applied.reply);
            // The stream may have ended.
            drop(completions.try_send(Completion { round, correlation_id, result }));
        });
    if let (Some(envelope), Err(ProposeError::Overloaded { .. })) = (envelope, &queued) {
        // Otherwise its successors would be replicated, skipped and resent, which adds to the load.
        drop(replica.submit(envelope.wrap(&[]), Vec::new()));
    }
    if let Some(brings) = request.brings {
        let brings = match brings {
            propose_request::Brings::Messages(queue) => {
                ConsumerWakeup::Messages(PartitionId(queue), request.message_count.max(1))
            }
            propose_request::Brings::Turns(queue) => ConsumerWakeup::Unblocked(PartitionId(queue)),
        };
        node.queues.submitted(&replica, brings);
    }
    queued.map_err(|error| Error::propose(shard, &error))
}

/// Rejects moved messages whose source queue has been deleted and fully removed, because duplicates
/// could no longer be detected. Nothing is lost: a queue is removed only after all its moves have
/// finished or were discarded.
fn check_source(command: &[u8], is_purged: impl Fn(PartitionId) -> bool) -> Result<(), Error> {
    let Ok(shard::Command::Queue(queue::Command::Enqueue(enqueue))) =
        shard::Command::decode(command)
    else {
        return Ok(());
    };
    let Some(origin) = enqueue.origin.filter(|origin| is_purged(origin.queue)) else {
        return Ok(());
    };
    let detail = format!("source queue {} was deleted: do not retry the transfer", origin.queue);
    // Use `Conflict`, because `Invalid` or `NotFound` could make the sender discard its messages.
    Err(Error::new(Kind::Conflict, Code::UNKNOWN_PARTITION, detail))
}

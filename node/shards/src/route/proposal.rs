//! The future of a proposal that is queued or in flight.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_raft::{Pending, ProposeError};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::sync::oneshot;

use super::pipeline::Pipeline;
use super::{Request, Router};
use crate::error::{Code, Error};

/// A pending proposal. Resolves to the encoded reply, which is empty with `Ack::Accepted`. The
/// command may be applied even if this is dropped.
pub struct ProposalFuture {
    shard: ShardId,
    state: State,
}

enum State {
    Failed(Option<Error>),
    InFlight(InFlight),
    /// Waiting on this node until the shard has a leader.
    Queued(Queued),
}

/// A proposal that had to wait on this node for its shard to have a leader. It may have been sent
/// by now.
pub(super) struct Queued {
    pub(super) router: Router,
    pub(super) pipeline: Arc<Pipeline>,
    pub(super) number: u64,
    pub(super) response: oneshot::Receiver<Result<Bytes, Error>>,
}

/// A proposal that was sent directly to a leader.
pub(super) struct InFlight {
    pub(super) router: Router,
    pub(super) pipeline: Arc<Pipeline>,
    pub(super) position: PipelinePosition,
    pub(super) leader: NodeId,
    pub(super) request: Option<Request>,
    pub(super) receiver: Option<ResponseReceiver>,
}

/// The position of a proposal in the order in which this node sends proposals to a shard.
#[derive(Debug, Clone, Copy)]
pub(super) struct PipelinePosition {
    pub(super) number: u64,
    pub(super) round: u64,
}

/// The channel or future that delivers a proposal's response, from the local replica or from
/// another node.
pub(super) enum ResponseReceiver {
    Local(Pending),
    Accepted(BoxFuture<'static, Result<(), ProposeError>>),
    Remote(oneshot::Receiver<Result<Bytes, Error>>),
}

impl ResponseReceiver {
    pub(super) fn poll(
        &mut self,
        shard: ShardId,
        context: &mut Context<'_>,
    ) -> Poll<Result<Bytes, Error>> {
        let failed = |error: ProposeError| Error::propose(shard, &error);
        Poll::Ready(match self {
            Self::Local(pending) => {
                ready!(pending.poll_unpin(context)).map(|done| done.reply).map_err(failed)
            }
            Self::Accepted(pending) => {
                ready!(pending.poll_unpin(context)).map(|()| Bytes::new()).map_err(failed)
            }
            Self::Remote(response) => match ready!(response.poll_unpin(context)) {
                Ok(response) => response,
                // The stream's task has ended because the process is exiting.
                Err(_) => Err(unknown(shard)),
            },
        })
    }
}

/// Whether the proposal was certainly not accepted, so that it can be sent to another leader.
pub(super) fn is_reroutable(error: &Error) -> bool {
    // Do not retry after `NO_LEADER`: the proposal has already waited for a leader and timed out.
    error.is_failover() && error.code != Code::NO_LEADER
}

impl ProposalFuture {
    pub(super) fn failed(shard: ShardId, error: Error) -> Self {
        Self { shard, state: State::Failed(Some(error)) }
    }

    pub(super) fn sent(shard: ShardId, sent: InFlight) -> Self {
        Self { shard, state: State::InFlight(sent) }
    }

    pub(super) fn queued(shard: ShardId, queued: Queued) -> Self {
        Self { shard, state: State::Queued(queued) }
    }

    /// Returns the error for a proposal whose deadline has passed. A proposal that still waits for
    /// a leader is canceled, so it will never be applied.
    pub fn timeout_error(self) -> Error {
        let shard = self.shard;
        match &self.state {
            State::Failed(error) => error.clone().unwrap_or_else(|| unknown(shard)),
            State::InFlight(sent) => sent.router.outcome_unknown(shard),
            State::Queued(Queued { router, pipeline, number, .. }) => {
                let waited = pipeline.cancel(router, *number);
                let result =
                    waited.map(|request| request.final_result(shard, Err(router.no_leader(shard))));
                result.and_then(Result::err).unwrap_or_else(|| router.outcome_unknown(shard))
            }
        }
    }
}

fn unknown(shard: ShardId) -> Error {
    Error::outcome_unknown(&format!("the leader of shard {shard}"))
}

impl Future for ProposalFuture {
    type Output = Result<Bytes, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let shard = self.shard;
        loop {
            let next = match &mut self.state {
                State::Failed(error) => {
                    return Poll::Ready(Err(error.take().expect("not polled after completion")));
                }
                State::Queued(queued) => {
                    let response = ready!(queued.response.poll_unpin(context));
                    return Poll::Ready(response.unwrap_or_else(|_| Err(Error::stopping())));
                }
                State::InFlight(sent) => {
                    let receiver = sent
                        .receiver
                        .as_mut()
                        .expect("the receiver is kept until the response arrives");
                    let response = ready!(receiver.poll(shard, context));
                    match sent.complete(response) {
                        Ok(response) => return Poll::Ready(response),
                        Err(queued) => State::Queued(queued),
                    }
                }
            };
            self.state = next;
        }
    }
}

impl InFlight {
    /// Returns the final result of a proposal, or `Err` with the requeued proposal if it must be
    /// retried.
    fn complete(&mut self, response: Result<Bytes, Error>) -> Result<Result<Bytes, Error>, Queued> {
        self.receiver = None;
        let mut request =
            self.request.take().expect("the request is kept until the response arrives");
        let shard = self.pipeline.shard();
        if !request.should_retry(&response) {
            self.pipeline.completed(self.position);
            return Ok(request.final_result(shard, response));
        }
        if let Err(error) = response {
            self.router.record_rejection(shard, self.leader, &error);
        }
        let (sender, response) = oneshot::channel();
        self.pipeline.requeue(&self.router, self.position, self.leader, request, sender);
        let (router, pipeline) = (self.router.clone(), Arc::clone(&self.pipeline));
        Err(Queued { router, pipeline, number: self.position.number, response })
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if self.receiver.is_some() {
            self.pipeline.completed(self.position);
        }
    }
}

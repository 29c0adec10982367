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

use super::lane::Lane;
use super::{Request, Router};
use crate::error::{Code, Error};

/// A pending proposal. Resolves to the encoded reply, which is empty with `Ack::Accepted`. The
/// command may be applied even if this is dropped.
pub struct Proposed {
    shard: ShardId,
    state: State,
}

enum State {
    Failed(Option<Error>),
    Sent(Sent),
    /// Queued in the pipeline until there is a leader.
    Waits(Waits),
}

/// A proposal that was queued in its pipeline; it may have been sent since.
pub(super) struct Waits {
    pub(super) router: Router,
    pub(super) lane: Arc<Lane>,
    pub(super) number: u64,
    pub(super) answer: oneshot::Receiver<Result<Bytes, Error>>,
}

/// A proposal that was sent directly to a leader.
pub(super) struct Sent {
    pub(super) router: Router,
    pub(super) lane: Arc<Lane>,
    pub(super) place: Place,
    pub(super) leader: NodeId,
    pub(super) request: Option<Request>,
    pub(super) carrier: Option<Carrier>,
}

/// The position of a proposal in its pipeline.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    pub(super) number: u64,
    pub(super) round: u64,
}

/// The source of a proposal's response: the local replica, or the stream to another node.
pub(super) enum Carrier {
    Here(Pending),
    Accepted(BoxFuture<'static, Result<(), ProposeError>>),
    There(oneshot::Receiver<Result<Bytes, Error>>),
}

impl Carrier {
    pub(super) fn poll(
        &mut self,
        shard: ShardId,
        context: &mut Context<'_>,
    ) -> Poll<Result<Bytes, Error>> {
        let failed = |error: ProposeError| Error::propose(shard, &error);
        Poll::Ready(match self {
            Self::Here(pending) => {
                ready!(pending.poll_unpin(context)).map(|done| done.reply).map_err(failed)
            }
            Self::Accepted(pending) => {
                ready!(pending.poll_unpin(context)).map(|()| Bytes::new()).map_err(failed)
            }
            Self::There(answer) => match ready!(answer.poll_unpin(context)) {
                Ok(answer) => answer,
                // The stream's task has ended because the process is exiting.
                Err(_) => Err(unknown(shard)),
            },
        })
    }
}

/// Whether the leader has definitely not accepted the proposal, and another leader might.
pub(super) fn is_refusal(error: &Error) -> bool {
    // `NO_LEADER` means that the wait for a leader has already timed out.
    error.is_failover() && error.code != Code::NO_LEADER
}

impl Proposed {
    pub(super) fn failed(shard: ShardId, error: Error) -> Self {
        Self { shard, state: State::Failed(Some(error)) }
    }

    pub(super) fn sent(shard: ShardId, sent: Sent) -> Self {
        Self { shard, state: State::Sent(sent) }
    }

    pub(super) fn waits(shard: ShardId, waits: Waits) -> Self {
        Self { shard, state: State::Waits(waits) }
    }

    /// Returns the error for a proposal whose deadline has passed. A proposal that still waits for
    /// a leader is canceled, so it will never be applied.
    pub fn late(self) -> Error {
        let shard = self.shard;
        match &self.state {
            State::Failed(error) => error.clone().unwrap_or_else(|| unknown(shard)),
            State::Sent(sent) => sent.router.unknown(shard),
            State::Waits(Waits { router, lane, number, .. }) => {
                let waited = lane.take_back(router, *number);
                let told = waited.map(|request| request.told(shard, Err(router.no_leader(shard))));
                told.and_then(Result::err).unwrap_or_else(|| router.unknown(shard))
            }
        }
    }
}

fn unknown(shard: ShardId) -> Error {
    Error::outcome_unknown(&format!("the leader of shard {shard}"))
}

impl Future for Proposed {
    type Output = Result<Bytes, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let shard = self.shard;
        loop {
            let next = match &mut self.state {
                State::Failed(error) => {
                    return Poll::Ready(Err(error.take().expect("not polled after completion")));
                }
                State::Waits(waits) => {
                    let answer = ready!(waits.answer.poll_unpin(context));
                    return Poll::Ready(answer.unwrap_or_else(|_| Err(Error::stopping())));
                }
                State::Sent(sent) => {
                    let carrier = sent
                        .carrier
                        .as_mut()
                        .expect("the receiver is kept until the response arrives");
                    let answer = ready!(carrier.poll(shard, context));
                    match sent.answered(answer) {
                        Ok(answer) => return Poll::Ready(answer),
                        Err(waits) => State::Waits(waits),
                    }
                }
            };
            self.state = next;
        }
    }
}

impl Sent {
    /// Handles the response: returns it, or queues the proposal again for a retry.
    fn answered(&mut self, answer: Result<Bytes, Error>) -> Result<Result<Bytes, Error>, Waits> {
        self.carrier = None;
        let mut request =
            self.request.take().expect("the request is kept until the response arrives");
        let shard = self.lane.shard();
        if !request.goes_back(&answer) {
            self.lane.completed(self.place);
            return Ok(request.told(shard, answer));
        }
        if let Err(error) = answer {
            self.router.refused(shard, self.leader, &error);
        }
        let (sender, answer) = oneshot::channel();
        self.lane.requeue(&self.router, self.place, self.leader, request, sender);
        let (router, lane) = (self.router.clone(), Arc::clone(&self.lane));
        Err(Waits { router, lane, number: self.place.number, answer })
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        if self.carrier.is_some() {
            self.lane.completed(self.place);
        }
    }
}

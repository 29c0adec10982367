//! Sends read requests to the leader of a shard, on whichever node.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use kontiki_base::Error;
use kontiki_raft::Shard;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::boxed;
use crate::catalog::PartitionLocation;
use crate::node::Node;
use crate::route::{ProposeOptions, Retries, Routing};
use crate::standing::Inbox;
use crate::wire::{PeerRequest, Receive, Request, Response};

/// Serves reads of the shards that this node leads, by dispatching them to the services.
pub trait ReadHandler: Send + Sync {
    /// Serves a read, provided that `replica` is the leader.
    fn serve(
        self: Arc<Self>,
        replica: Shard,
        request: Request,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<ReadOutput, Error>>;
}

/// The response to a read, with its payloads.
#[derive(Debug)]
pub struct ReadOutput {
    /// The response message.
    pub response: Response,
    /// Record batches that the response refers to.
    pub payloads: Vec<Bytes>,
}

impl From<Response> for ReadOutput {
    fn from(response: Response) -> Self {
        Self { response, payloads: Vec::new() }
    }
}

impl Node {
    /// Reads from the leader of a shard. The returned batches count against this node's read
    /// budget; a page of events counts only as client memory.
    ///
    /// # Errors
    /// Fails if the leader rejects the request or does not respond in time, or if this node has no
    /// memory left for reads.
    pub async fn read_shard<R: PeerRequest>(
        &self,
        shard: ShardId,
        request: R,
        deadline: Instant,
    ) -> Result<(R::Response, Vec<Bytes>), Error> {
        let (response, payloads) =
            self.read_untyped(shard, request.into_message(), deadline, Routing::Forward).await?;
        Ok((R::parse(response)?, payloads?))
    }

    /// Like [`read_shard`](Self::read_shard), but returns the response even if its batches exceed
    /// the read budget.
    ///
    /// # Errors
    /// Fails if the leader rejects the request or does not respond in time.
    pub async fn read<R: PeerRequest>(
        &self,
        shard: ShardId,
        request: R,
        deadline: Instant,
        routing: Routing,
    ) -> Result<(R::Response, Result<Vec<Bytes>, Error>), Error> {
        let (response, payloads) =
            self.read_untyped(shard, request.into_message(), deadline, routing).await?;
        Ok((R::parse(response)?, payloads))
    }

    /// The part of [`read`](Self::read) that is not compiled for each request type. Pass the
    /// response to [`PeerRequest::parse`].
    #[boxed]
    pub async fn read_untyped(
        &self,
        shard: ShardId,
        request: Request,
        deadline: Instant,
        routing: Routing,
    ) -> Result<(Response, Result<Vec<Bytes>, Error>), Error> {
        // During shutdown, allow only consumer requests, so that departing queue consumers can be
        // reported and replaced.
        if self.is_stopping() && !matches!(request, Request::Consumer(_)) {
            return Err(Error::stopping());
        }
        let handler = self.read_handler();
        let serve_here = |replica: Shard, request: Request| match &handler {
            Some(handler) => Arc::clone(handler).serve(replica, request, deadline),
            None => ready(Err(Error::stopping())).boxed(),
        };
        // Do not retry a receive: if its response was lost, the messages that it leased stay
        // unavailable until their leases expire.
        let retries = if request.is_repeatable() { Retries::Safe } else { Retries::Unsafe };
        // A long poll waits for a lost quorum to return, but no longer than it would wait for data.
        let wait = Duration::from_millis(request.wait_ms().into());
        let quorum_deadline = deadline.min(Instant::now() + wait);
        let options = ProposeOptions {
            routing,
            quorum_deadline,
            ..ProposeOptions::applied_by(deadline).with_retries(retries)
        };
        let read = pin!(self.router.read(shard, request, options, serve_here));
        let timed_out = |_| match retries {
            Retries::Safe => self.router.no_leader(shard),
            Retries::Unsafe => self.router.outcome_unknown(shard),
        };
        let (output, here) = tokio::select! {
            biased;
            read = tokio::time::timeout_at(deadline, read) => read.map_err(timed_out)??,
            error = self.polls_interrupted(), if !wait.is_zero() => return Err(match retries {
                Retries::Safe => error,
                Retries::Unsafe => self.router.outcome_unknown(shard),
            }),
        };
        let ReadOutput { response, payloads } = output;
        // A page of events can wait for a stalled subscriber indefinitely.
        let is_lasting = matches!(response, Response::Events(_));
        let payloads = if here { Ok(payloads) } else { self.charge_payloads(payloads, is_lasting) };
        Ok((response, payloads))
    }

    /// Starts a [standing receive](crate::standing) with the credit that `request` reports.
    pub fn open_receive(
        self: &Arc<Self>,
        location: PartitionLocation,
        request: Receive,
        deadline: Instant,
    ) -> Inbox {
        let limit = request.credit.unwrap_or(request.max).into();
        let (node, charging) = (Arc::clone(self), Arc::clone(self));
        let (inbox, sender) =
            Inbox::new(limit, Arc::new(move |it| charging.charge_payloads(it, false)));
        let request = Request::Receive(Receive { deliveries: Some(sender.clone()), ..request });
        self.spawn("standing receive", async move {
            sender.report(pin!(node.read_following(location, request, deadline))).await;
        });
        inbox
    }

    /// Counts payloads received from another node against this node's memory budget for reads.
    fn charge_payloads(&self, payloads: Vec<Bytes>, is_lasting: bool) -> Result<Vec<Bytes>, Error> {
        if payloads.is_empty() {
            return Ok(payloads);
        }
        let share =
            self.reads.reserve(payloads.iter().map(|payload| payload.len() as u64).sum())?;
        if is_lasting {
            return Ok(payloads.into_iter().map(|it| self.reads.attach_memory(it)).collect());
        }
        Ok(payloads.into_iter().map(|payload| share.attach(payload)).collect())
    }

    /// Returns the error for a response whose number of parts does not match the request.
    pub fn wrong_part_count(shard: ShardId) -> Error {
        Error::internal(format!("the response from shard {shard} has the wrong number of parts"))
    }
}

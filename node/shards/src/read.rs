//! Reads: asked of the leader of a shard, wherever it is.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use kontiki_raft::Shard;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::error::Error;
use crate::node::Node;
use crate::route::{ProposeOptions, Retries, Routing};
use crate::wire::{Request, Response};

/// Those that answer reads of the shards that this node leads: each use case its own.
pub trait Reads: Send + Sync {
    /// Answers, if the replica leads.
    fn serve(
        self: Arc<Self>,
        replica: Shard,
        request: Request,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Answer, Error>>;
}

/// The answer to a read.
#[derive(Debug)]
pub struct Answer {
    /// What it says.
    pub response: Response,
    /// Record batches that the response refers to.
    pub payloads: Vec<Bytes>,
}

impl From<Response> for Answer {
    fn from(response: Response) -> Self {
        Self { response, payloads: Vec::new() }
    }
}

impl Node {
    /// Asks the leader of a shard; the record batches of the answer count as read here.
    ///
    /// # Errors
    /// It refuses, can't be asked in time, or there is no room for its answer.
    pub async fn read_shard(
        &self,
        shard: ShardId,
        request: Request,
        deadline: Instant,
    ) -> Result<(Response, Vec<Bytes>), Error> {
        let (response, payloads) = self.read(shard, request, deadline, Routing::Forward).await?;
        Ok((response, payloads?))
    }

    /// The same for those who have to know the answer also where there is no room for its batches.
    ///
    /// # Errors
    /// It refuses, or can't be asked in time.
    pub async fn read(
        &self,
        shard: ShardId,
        request: Request,
        deadline: Instant,
        routing: Routing,
    ) -> Result<(Response, Result<Vec<Bytes>, Error>), Error> {
        // Consumers that end with the node make way for others.
        if self.is_stopping() && !matches!(request, Request::Consumer(_)) {
            return Err(Error::stopping());
        }
        let rooms = self.rooms();
        let serve_here = |replica: Shard, request: Request| match &rooms {
            Some(rooms) => Arc::clone(rooms).serve(replica, request, deadline),
            None => ready(Err(Error::stopping())).boxed(),
        };
        // What it has leased, nobody else gets.
        let retries = if request.is_once() { Retries::Unsafe } else { Retries::Safe };
        // Whoever asks wants to wait for so long anyway: not longer for a shard without a quorum.
        let wait = Duration::from_millis(request.wait_ms().into());
        let patience = deadline.min(Instant::now() + wait);
        let options = ProposeOptions {
            routing,
            patience,
            ..ProposeOptions::applied_by(deadline).of(retries)
        };
        let read = Box::pin(self.router.read(shard, request, options, serve_here));
        let late = |_| match retries {
            Retries::Safe => self.router.no_leader(shard),
            Retries::Unsafe => self.router.unknown(shard),
        };
        let (answer, here) = tokio::time::timeout_at(deadline, read).await.map_err(late)??;
        let Answer { response, payloads } = answer;
        Ok((response, if here { Ok(payloads) } else { self.hold(payloads) }))
    }

    /// What another node has sent counts as read here.
    fn hold(&self, payloads: Vec<Bytes>) -> Result<Vec<Bytes>, Error> {
        if payloads.is_empty() {
            return Ok(payloads);
        }
        let share = self.reads.take(payloads.iter().map(|payload| payload.len() as u64).sum())?;
        Ok(payloads.into_iter().map(|payload| share.hold(payload)).collect())
    }

    /// The answer to a question is that to another one.
    #[must_use]
    pub fn misunderstood(shard: ShardId) -> Error {
        Error::internal(format!("the answer of shard {shard} doesn't fit the question"))
    }
}

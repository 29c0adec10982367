//! Routes reads to the leader of a shard.
//!
//! A read on an unresponsive node is abandoned as soon as another node leads. Reads without side
//! effects are retried on the new leader.

use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_proto::node::{ReadRequest, ReadResponse};
use kontiki_raft::Shard;
use kontiki_state::catalog::FeatureLevel;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;
use tonic::Status;

use super::connections::Traffic;
use super::{ProposeOptions, Retries, Router, Routing};
use crate::read::ReadOutput;
use crate::wire::{Request, Response};

/// A failed read attempt.
struct FailedAttempt {
    /// The node that was tried, if any.
    tried: Option<NodeId>,
    error: Error,
}

impl FailedAttempt {
    fn no_candidate(shard: ShardId) -> Self {
        Self { tried: None, error: Error::not_leader(&format!("shard {shard}"), None) }
    }
}

impl Router {
    /// Reads from the leader of a shard: locally with `serve`, or on the leader's node. Also
    /// returns whether the read was local. A non-idempotent read that may have been served fails
    /// with [`Kind::Unknown`].
    pub async fn read<S, F>(
        &self,
        shard: ShardId,
        mut request: Request,
        options: ProposeOptions,
        serve: S,
    ) -> Result<(ReadOutput, bool), Error>
    where
        S: Fn(Shard, Request) -> F,
        F: Future<Output = Result<ReadOutput, Error>>,
    {
        self.refusal(shard).map_or(Ok(()), Err)?;
        let (mut round, mut skip_backoff) = (0, false);
        loop {
            if round > 0 {
                let left = options.quorum_deadline.saturating_duration_since(Instant::now());
                request.set_wait_ms(u32::try_from(left.as_millis()).unwrap_or(u32::MAX));
            }
            let attempt = self.attempt(shard, round, request.clone(), options, &serve);
            let quorum_lost = async {
                let shortfall = self.quorum_timeout(shard, options.quorum_deadline).await;
                if options.retries == Retries::Unsafe {
                    // The read is unsafe to retry, so give the leader more time to respond.
                    tokio::time::sleep(self.failover_grace()).await;
                }
                shortfall
            };
            let failed = tokio::select! {
                biased;
                outcome = attempt => match outcome {
                    Ok(output) => return Ok(output),
                    Err(failed) => failed,
                },
                shortfall = quorum_lost => return Err(match options.retries {
                    Retries::Safe => Error::no_quorum(&shortfall),
                    Retries::Unsafe => self.outcome_unknown(shard),
                }),
            };
            // Do not retry on a stopping node: returning the error makes the client move to another
            // node.
            let retry = failed.error.is_failover() && failed.error.code != Code::STOPPING;
            if !retry || options.routing == Routing::LeaderOnly {
                return Err(failed.error);
            }
            let FailedAttempt { tried, error } = failed;
            if Instant::now() >= options.deadline {
                let is_leaderless = error.kind == Kind::NotLeader;
                return Err(if is_leaderless { self.no_leader(shard) } else { error });
            }
            if let Some(node) = tried {
                self.record_rejection(shard, node, &error);
            }
            round += 1;
            // If the leader has changed, retry without backoff. Never do so twice in a row, because
            // two nodes may each name the other as leader.
            let next = self.leader(shard);
            skip_backoff = !skip_backoff && tried.is_some() && next.is_some() && next != tried;
            if skip_backoff {
                continue;
            }
            // No attempt is in flight here, so a timeout means that the read was not served.
            tokio::select! {
                () = self.wait_for_leader(shard) => {}
                () = tokio::time::sleep_until(options.deadline) => {}
                shortfall = self.quorum_timeout(shard, options.quorum_deadline) => {
                    return Err(Error::no_quorum(&shortfall));
                }
            }
        }
    }

    async fn attempt<S, F>(
        &self,
        shard: ShardId,
        round: usize,
        request: Request,
        options: ProposeOptions,
        serve: &S,
    ) -> Result<(ReadOutput, bool), FailedAttempt>
    where
        S: Fn(Shard, Request) -> F,
        F: Future<Output = Result<ReadOutput, Error>>,
    {
        let node =
            self.candidate(shard, round).ok_or_else(|| FailedAttempt::no_candidate(shard))?;
        let failed = |error| FailedAttempt { tried: Some(node), error };
        if node == self.0.node {
            let replica =
                self.0.raft.shard(shard).ok_or_else(|| FailedAttempt::no_candidate(shard))?;
            return serve(replica, request).await.map(|output| (output, true)).map_err(failed);
        }
        if options.routing == Routing::LeaderOnly {
            return Err(failed(Error::not_leader(&format!("shard {shard}"), Some(node))));
        }
        // If the node is unreachable and the shard has no quorum, fail a non-idempotent read
        // without sending it. The caller then knows that it had no effect.
        let is_unreachable = !self.0.raft.reachable(node) && self.shortfall(shard).is_some();
        if options.retries == Retries::Unsafe && is_unreachable {
            return Err(failed(Error::unreachable(node, "the connection is down")));
        }
        let read = self.read_from(node, shard, &request, options).await;
        read.map(|output| (output, false)).map_err(failed)
    }

    async fn read_from(
        &self,
        node: NodeId,
        shard: ShardId,
        request: &Request,
        options: ProposeOptions,
    ) -> Result<ReadOutput, Error> {
        let address = self.peer_address(node);
        let address = address.ok_or_else(|| Error::unreachable(node, "its address is unknown"))?;
        let stream = self.0.connections.reserve(node, &address, Traffic::of(request))?;
        let has_window = self.0.catalog.feature_level() >= FeatureLevel::READ_WINDOWS;
        let is_streamed = request.deliveries().is_some() || has_window && request.reads_records();
        let (deliveries, request) = (request.deliveries().cloned(), request.encode());
        let left = options.deadline.saturating_duration_since(Instant::now());
        let left = left.max(Duration::from_millis(1));
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        let read = ReadRequest { shard: shard.0, request, timeout_ms };
        let mut client = self.dedicated_client(node, &stream.connection);
        let call = async {
            if !is_streamed {
                let mut message = tonic::Request::new(read);
                message.set_timeout(left);
                return client.read(message).await;
            }
            let shared = self.0.consume_streams.get(node, &stream.connection, client, &self.0);
            shared.read(read, deliveries).await.map(tonic::Response::new)
        };
        let moved = async {
            let leader = self.redirection(shard, node).await;
            if options.retries == Retries::Unsafe {
                // Give a live former leader time to respond with its result or "not leader".
                tokio::time::sleep(self.failover_grace()).await;
            }
            leader
        };
        let output = tokio::select! {
            biased;
            output = tokio::time::timeout(left, call) => output,
            leader = moved => {
                tracing::debug!(%shard, %node, %leader, "abandoning unresponsive leader");
                return Err(match options.retries {
                    Retries::Safe => Error::not_leader(&format!("shard {shard}"), Some(leader)),
                    Retries::Unsafe => self.outcome_unknown(shard),
                });
            }
        };
        self.decode_response(node, shard, options.retries, output.ok())
    }

    /// Converts a response, a transport error or a timeout (`None`) into the read's result.
    fn decode_response(
        &self,
        node: NodeId,
        shard: ShardId,
        retries: Retries,
        output: Option<Result<tonic::Response<ReadResponse>, Status>>,
    ) -> Result<ReadOutput, Error> {
        let output = match output {
            Some(Ok(output)) => output.into_inner(),
            Some(Err(status)) if retries == Retries::Unsafe && may_have_arrived(&status) => {
                tracing::debug!(%shard, %node, %status, "read response lost");
                return Err(self.outcome_unknown(shard));
            }
            Some(Err(status)) => return Err(Error::unreachable(node, status.message())),
            None if retries == Retries::Unsafe => return Err(self.outcome_unknown(shard)),
            None => return Err(Error::unreachable(node, "request timed out")),
        };
        match output.failure {
            Some(failure) => Err(failure.into()),
            None => {
                let response = Response::decode(&output.response)?;
                Ok(ReadOutput { response, payloads: output.payloads })
            }
        }
    }

    /// The time that a former leader gets to respond to its in-flight requests.
    pub(super) fn failover_grace(&self) -> Duration {
        Duration::from_millis(self.0.options.settle_ms)
    }
}

/// Whether a failed call may have reached the other node.
fn may_have_arrived(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return false;
        }
        source = error.source();
    }
    !kontiki_raft::is_misdirected(status)
}

#[cfg(test)]
mod tests;

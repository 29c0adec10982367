//! Reads, by the leader of a shard.
//!
//! A node that is asked and falls silent is left as soon as another one leads: what changes nothing
//! is asked there.

use std::time::Duration;

use kontiki_proto::node::{ReadRequest, ReadResponse};
use kontiki_raft::Shard;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;
use tonic::Status;

use super::connections::Traffic;
use super::{ProposeOptions, Retries, Router, Routing};
use crate::error::{Code, Error, Kind};
use crate::read::Answer;
use crate::wire::{Request, Response};

/// Where a read ended that wasn't answered, and why.
struct Failed {
    /// Who was asked, if anybody was.
    asked: Option<NodeId>,
    why: Error,
}

impl Failed {
    fn nobody(shard: ShardId) -> Self {
        Self { asked: None, why: Error::not_leader(&format!("shard {shard}"), None) }
    }
}

impl Router {
    /// Reads from the leader of a shard: here with `serve`, or on the node that leads. Says whether
    /// that was here. What is served once, and may have been, ends with [`Kind::Unknown`].
    pub async fn read<S, F>(
        &self,
        shard: ShardId,
        mut request: Request,
        options: ProposeOptions,
        serve: S,
    ) -> Result<(Answer, bool), Error>
    where
        S: Fn(Shard, Request) -> F,
        F: Future<Output = Result<Answer, Error>>,
    {
        let mut turn = 0;
        let mut hurried = false;
        loop {
            if turn > 0 {
                let left = options.patience.saturating_duration_since(Instant::now());
                request.set_wait_ms(u32::try_from(left.as_millis()).unwrap_or(u32::MAX));
            }
            let attempt = self.attempt(shard, turn, request.clone(), options, &serve);
            let given_up = async {
                let missing = self.given_up(shard, options.patience).await;
                if options.retries == Retries::Unsafe {
                    // The leader knows more, if it can tell.
                    tokio::time::sleep(self.settle()).await;
                }
                missing
            };
            let failed = tokio::select! {
                biased;
                outcome = attempt => match outcome {
                    Ok(answer) => return Ok(answer),
                    Err(failed) => failed,
                },
                missing = given_up => return Err(match options.retries {
                    Retries::Safe => Error::no_quorum(&missing),
                    Retries::Unsafe => self.unknown(shard),
                }),
            };
            // A stopping node returns the error, so that its client moves to another node.
            let retry = failed.why.is_failover() && failed.why.code != Code::STOPPING;
            if !retry || options.routing == Routing::LeaderOnly {
                return Err(failed.why);
            }
            let Failed { asked, why } = failed;
            if Instant::now() >= options.deadline {
                return Err(if why.kind == Kind::NotLeader { self.no_leader(shard) } else { why });
            }
            if let Some(node) = asked {
                self.refused(shard, node, &why);
            }
            turn += 1;
            // Two that take each other for the leader aren't asked by turns without a pause.
            let next = self.leader(shard);
            hurried = !hurried && asked.is_some() && next.is_some() && next != asked;
            if hurried {
                continue;
            }
            // Time is up while nothing is asked: then it is known that nothing was done.
            tokio::select! {
                () = self.wait_for_leader(shard) => {}
                () = tokio::time::sleep_until(options.deadline) => {}
                missing = self.given_up(shard, options.patience) => {
                    return Err(Error::no_quorum(&missing));
                }
            }
        }
    }

    async fn attempt<S, F>(
        &self,
        shard: ShardId,
        turn: usize,
        request: Request,
        options: ProposeOptions,
        serve: &S,
    ) -> Result<(Answer, bool), Failed>
    where
        S: Fn(Shard, Request) -> F,
        F: Future<Output = Result<Answer, Error>>,
    {
        let node = self.candidate(shard, turn).ok_or_else(|| Failed::nobody(shard))?;
        let failed = |why| Failed { asked: Some(node), why };
        if node == self.0.node {
            let replica = self.0.raft.shard(shard).ok_or_else(|| Failed::nobody(shard))?;
            return serve(replica, request).await.map(|answer| (answer, true)).map_err(failed);
        }
        if options.routing == Routing::LeaderOnly {
            return Err(failed(Error::not_leader(&format!("shard {shard}"), Some(node))));
        }
        // A silent node could never say what it has done. It isn't asked while the shard has no
        // quorum.
        let is_silent = !self.0.raft.reachable(node) && self.missing(shard).is_some();
        if options.retries == Retries::Unsafe && is_silent {
            return Err(failed(Error::unreachable(node, "its link is down")));
        }
        let read = self.read_from(node, shard, &request, options).await;
        read.map(|answer| (answer, false)).map_err(failed)
    }

    async fn read_from(
        &self,
        node: NodeId,
        shard: ShardId,
        request: &Request,
        options: ProposeOptions,
    ) -> Result<Answer, Error> {
        let address = self.peer_address(node);
        let address = address.ok_or_else(|| Error::unreachable(node, "its address is unknown"))?;
        let stream = self.0.connections.reserve(node, &address, Traffic::of(request))?;
        let request = request.encode();
        let left = options.deadline.saturating_duration_since(Instant::now());
        let left = left.max(Duration::from_millis(1));
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        let mut message = tonic::Request::new(ReadRequest { shard: shard.0, request, timeout_ms });
        message.set_timeout(left);
        let mut client = self.dedicated_client(node, &stream.connection);
        let moved = async {
            let leader = self.successor(shard, node).await;
            if options.retries == Retries::Unsafe {
                // One that is there says what it has done, or that it doesn't lead any more.
                tokio::time::sleep(self.settle()).await;
            }
            leader
        };
        let answer = tokio::select! {
            biased;
            answer = tokio::time::timeout(left, client.read(message)) => answer,
            leader = moved => {
                tracing::debug!(%shard, %node, %leader, "a silent leader is left");
                return Err(match options.retries {
                    Retries::Safe => Error::not_leader(&format!("shard {shard}"), Some(leader)),
                    Retries::Unsafe => self.unknown(shard),
                });
            }
        };
        self.answered(node, shard, options.retries, answer.ok())
    }

    /// What an answer says, or its absence.
    fn answered(
        &self,
        node: NodeId,
        shard: ShardId,
        retries: Retries,
        answer: Option<Result<tonic::Response<ReadResponse>, Status>>,
    ) -> Result<Answer, Error> {
        let answer = match answer {
            Some(Ok(answer)) => answer.into_inner(),
            Some(Err(status)) if retries == Retries::Unsafe && may_have_arrived(&status) => {
                tracing::debug!(%shard, %node, %status, "an answer is lost");
                return Err(self.unknown(shard));
            }
            Some(Err(status)) => return Err(Error::unreachable(node, status.message())),
            None if retries == Retries::Unsafe => return Err(self.unknown(shard)),
            None => return Err(Error::unreachable(node, "no answer in time")),
        };
        match answer.failure {
            Some(failure) => Err(failure.into()),
            None => {
                let response = Response::decode(&answer.response)?;
                Ok(Answer { response, payloads: answer.payloads })
            }
        }
    }

    /// How long a former leader has to say what became of what it was asked.
    pub(super) fn settle(&self) -> Duration {
        Duration::from_millis(self.0.options.settle_ms)
    }
}

/// Whether a call may have reached the other node, for all that is known.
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
#[path = "read_test.rs"]
mod tests;

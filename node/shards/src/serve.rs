//! Handles the requests of other nodes to the local replicas: proposals, reads and read barriers.

mod reads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_proto::node::{
    BarrierRequest, BarrierResponse, Failure, ProposeRequest, ProposeResponse, propose_request,
};
use kontiki_raft::{Expiry, Timing};
use kontiki_state::queue::{self, ConsumerWakeup};
use kontiki_state::shard::{self, Envelope};
use kontiki_storage::id::{NodeId, PartitionId, ShardId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use crate::boxed;
use crate::error::{Code, Error, Kind};
use crate::node::Node;

impl Node {
    /// Submits a forwarded proposal to the local replica, or rejects it. It is never forwarded
    /// again: two nodes that each name the other as leader would loop forever.
    pub fn serve_proposal(&self, request: ProposeRequest) -> BoxFuture<'static, ProposeResponse> {
        submit(self, request)
    }

    /// Handles a stream of forwarded proposals, submitting them in order.
    #[boxed]
    pub async fn serve_proposals(
        self: Arc<Self>,
        mut requests: Streaming<ProposeRequest>,
        responses: mpsc::Sender<Result<ProposeResponse, Status>>,
    ) {
        let limit = self.options.route.forward_requests_max;
        let mut in_flight = FuturesUnordered::new();
        let (mut open, mut refused) = (true, RefusedRounds::default());
        while open || !in_flight.is_empty() {
            tokio::select! {
                // A refusal must be recorded before the next proposal is read.
                biased;
                Some((round, response)) = in_flight.next(), if !in_flight.is_empty() => {
                    refused.record(round, &response);
                    if responses.send(Ok(response)).await.is_err() {
                        return;
                    }
                }
                request = requests.message(), if open && in_flight.len() < limit => match request {
                    // Submit each proposal before reading the next one, to preserve their order.
                    Ok(Some(it)) => in_flight.push(submit_in_order(&self, &refused, it)),
                    Ok(None) => open = false,
                    Err(_) => return,
                },
            }
        }
    }

    /// Confirms that the local replica leads the shard, and returns an index that the caller must
    /// apply to have every acknowledged change.
    #[boxed]
    pub async fn serve_barrier(&self, request: BarrierRequest) -> BarrierResponse {
        match self.barrier(request).await {
            Ok(applied_index) => BarrierResponse { failure: None, applied_index },
            Err(error) => {
                BarrierResponse { failure: Some(Failure::from(&error)), applied_index: 0 }
            }
        }
    }

    async fn barrier(&self, request: BarrierRequest) -> Result<u64, Error> {
        let BarrierRequest { shard, timeout_ms, lease, wait_for_leases } = request;
        let shard = ShardId(shard);
        let not_leader = || Error::not_leader(&format!("shard {shard}"), None);
        let replica = self.raft.shard(shard).ok_or_else(not_leader)?;
        if let Some(lease) = lease.filter(|it| !it.released) {
            self.leases.grant(lease);
        }
        let within = Duration::from_millis(timeout_ms.into());
        // Only the list of lease holders is read from this replica. Other requests, such as lease
        // renewals, must not wait for this node's disk.
        let index = async {
            if wait_for_leases { replica.read_barrier().await } else { replica.read_index().await }
        };
        let index = tokio::time::timeout(within, index).await;
        let index = index.map_err(|_| Error::leader_timeout(&format!("shard {shard}")))?;
        let index = index.map_err(|error| Error::read(shard, &error))?.0;
        let role = replica.role();
        if shard == ShardId::CATALOG && role.ready {
            self.leases.observe_term(role.term);
            if let Some(lease) = lease.filter(|it| it.released) {
                self.leases.release(lease);
            }
        } else if wait_for_leases || lease.is_some_and(|it| it.released) {
            return Err(not_leader());
        }
        if wait_for_leases {
            let nodes: Vec<NodeId> =
                self.catalog.read(|catalog| catalog.nodes().map(|node| node.spec.node).collect());
            self.leases.wait_for_holders(&nodes, index).await;
        }
        Ok(index)
    }
}

/// The last round of each shard in which a stream's proposal was refused, and will be retried.
/// Proposals with an [`Envelope`] have no round.
#[derive(Default)]
struct RefusedRounds(BTreeMap<u32, u64>);

/// The shard and the round of a proposal.
type Round = (u32, u64);

impl RefusedRounds {
    fn record(&mut self, (shard, round): Round, response: &ProposeResponse) {
        if response.failure.clone().is_some_and(|failure| Error::from(failure).is_failover()) {
            let refused = self.0.entry(shard).or_default();
            *refused = round.max(*refused);
        }
    }

    fn contains(&self, (shard, round): Round) -> bool {
        round > 0 && self.0.get(&shard) == Some(&round)
    }
}

fn submit_in_order(
    node: &Node,
    refused: &RefusedRounds,
    request: ProposeRequest,
) -> impl Future<Output = (Round, ProposeResponse)> + use<> {
    let round = (request.shard, request.round);
    let response = if refused.contains(round) {
        let error = Error::not_leader(&format!("shard {}", request.shard), None);
        Box::pin(std::future::ready(rejection(request.correlation_id, &error)))
    } else {
        submit(node, request)
    };
    async move { (round, response.await) }
}

fn rejection(correlation_id: u64, error: &Error) -> ProposeResponse {
    ProposeResponse { correlation_id, failure: Some(Failure::from(error)), ..Default::default() }
}

fn submit(node: &Node, request: ProposeRequest) -> BoxFuture<'static, ProposeResponse> {
    let shard = ShardId(request.shard);
    let correlation_id = request.correlation_id;
    let rejected = |error: &Error| rejection(correlation_id, error);
    let Some(replica) = node.raft.shard(shard) else {
        let response = rejected(&Error::not_leader(&format!("shard {shard}"), None));
        return Box::pin(std::future::ready(response));
    };
    if let Some(shortfall) = node.router.shortfall(shard) {
        return Box::pin(std::future::ready(rejected(&Error::no_quorum(&shortfall))));
    }
    let (envelope, command) = Envelope::split(&request.command);
    if matches!(request.brings, Some(propose_request::Brings::Messages(_))) {
        let is_purged = |source| node.catalog.read(|catalog| catalog.is_purged(source));
        if let Err(error) = check_source(command, is_purged) {
            return Box::pin(std::future::ready(rejected(&error)));
        }
    }
    let expiry = envelope.filter(|_| request.expiry_ms > 0).map(|_| Expiry {
        at: Instant::now() + Duration::from_millis(request.expiry_ms.into()),
        kept_bytes: request.command.len() - command.len(),
    });
    let deferral = (request.defer_ms > 0).then(|| Duration::from_millis(request.defer_ms.into()));
    let timing = Timing { expiry, deferred_until: deferral.map(|it| Instant::now() + it) };
    let pending = replica.submit_timed(request.command, request.payloads, timing);
    if let Some(envelope) = envelope.filter(|_| pending.is_throttled()) {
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
    let within = Duration::from_millis(request.timeout_ms.into());
    Box::pin(async move {
        let failure = match tokio::time::timeout(within, pending).await {
            Ok(Ok(done)) => {
                let commit_time = replica.commit_time();
                return ProposeResponse {
                    correlation_id,
                    failure: None,
                    reply: done.reply,
                    has_short_commits: commit_time.is_short,
                    commit_us: commit_time.duration.as_micros().try_into().unwrap_or(u32::MAX),
                };
            }
            Ok(Err(error)) => Error::propose(shard, &error),
            Err(_) => Error::outcome_unknown(&format!("the leader of shard {shard}")),
        };
        rejection(correlation_id, &failure)
    })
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

#[cfg(test)]
mod tests {
    use kontiki_state::queue::{Enqueue, Origin};

    use super::*;
    use crate::batch::{self, Record};

    #[test]
    fn a_refusal_that_will_be_retried_ends_its_round() {
        let (mut refused, not_leader) =
            (RefusedRounds::default(), Error::not_leader("shard", None));
        refused.record((1, 4), &ProposeResponse::default());
        refused.record((1, 4), &rejection(0, &Error::outcome_unknown("the leader")));
        assert!(!refused.contains((1, 4)));
        // A proposal with an envelope has round 0.
        for round in [(1, 4), (1, 3), (2, 0)] {
            refused.record(round, &rejection(0, &not_leader));
        }
        let found = [(1, 4), (1, 5), (2, 4), (2, 0)].map(|round| refused.contains(round));
        assert_eq!(found, [true, false, false, false]);
    }

    #[test]
    fn only_a_transfer_from_a_purged_queue_is_rejected() {
        let records = [Record { key: None, value: None, headers: Vec::new(), timestamp_ms: 1 }];
        let (header, _) = batch::build_for_transfer(records.iter()).unwrap();
        let rejection = |source: Option<u64>| {
            let origin = source.map(PartitionId).map(|queue| Origin {
                queue,
                first_sequence: 0,
                shared: None,
                gapped: None,
                is_redrive: false,
            });
            let (queue, attributes, sizes) = (PartitionId(1), Vec::new(), Vec::new());
            let enqueue =
                Enqueue { queue, payload: 0, header, attributes, origin, sizes, aliases: None };
            let command = shard::Command::from(queue::Command::Enqueue(enqueue)).encode();
            check_source(&command, |id| id == PartitionId(3)).err().map(|error| error.kind)
        };
        assert_eq!([None, Some(2), Some(3)].map(rejection), [None, None, Some(Kind::Conflict)]);
    }
}

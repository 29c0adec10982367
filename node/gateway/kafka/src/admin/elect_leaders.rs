//! `ElectLeaders`: transfers leadership to the preferred leaders. All partitions of a shard have
//! the same leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ApiKey, ElectLeadersRequest, ElectLeadersResponse};
use kontiki_broker::metadata::{PartitionInfo, TopicSelector};
use kontiki_broker::{ReplicaOrders, Session};
use kontiki_storage::id::{NodeId, ShardId};

use super::{AdminError, authorize_cluster_change, error_fields};
use crate::api::{Api, RequestContext};
use crate::brokers::ordered_replicas;
use crate::groups::text;

/// The unclean election type, which may elect a replica that lacks acknowledged records.
const UNCLEAN: i8 = 1;

pub(crate) struct ElectLeaders;

impl Api for ElectLeaders {
    const KEY: ApiKey = ApiKey::ElectLeaders;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = ElectLeadersRequest;
    type Response = ElectLeadersResponse;

    async fn handle(call: RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse {
        let response = ElectLeadersResponse::default().with_throttle_time_ms(call.throttle_ms);
        let is_unclean = call.version >= 1 && request.election_type == UNCLEAN;
        let partitions = match find(&call.session, &request) {
            Ok(found) => found,
            // Version 0 has no top-level error code.
            Err(rejection) if call.version >= 1 => {
                return response.with_error_code(rejection.code.code());
            }
            Err(_) => return response,
        };
        let orders = call.session.replica_orders();
        let mut elections = Elections { session: &call.session, orders, outcomes: BTreeMap::new() };
        let mut results: Vec<ReplicaElectionResult> = Vec::new();
        for (topic, number, partition) in partitions {
            let outcome = match partition {
                Some((id, partition)) => elections.elect(id, &partition, is_unclean).await,
                None => {
                    let code = ResponseError::UnknownTopicOrPartition;
                    Err(AdminError::new(code, "partition does not exist"))
                }
            };
            let not_needed =
                |rejection: &AdminError| rejection.code == ResponseError::ElectionNotNeeded;
            if request.topic_partitions.is_none() && outcome.as_ref().is_err_and(not_needed) {
                continue;
            }
            let (code, reason) = error_fields(&outcome);
            let result = PartitionResult::default()
                .with_partition_id(number)
                .with_error_code(code)
                .with_error_message(reason);
            match results.last_mut() {
                Some(last) if *last.topic.0 == topic => last.partition_result.push(result),
                _ => results.push(
                    ReplicaElectionResult::default()
                        .with_topic(text(topic).into())
                        .with_partition_result(vec![result]),
                ),
            }
        }
        response.with_replica_election_results(results)
    }
}

/// A requested partition: topic, partition number, and the topic id and metadata if it exists.
type RequestedPartition = (String, i32, Option<(u64, PartitionInfo)>);

fn find(
    session: &Session,
    request: &ElectLeadersRequest,
) -> Result<Vec<RequestedPartition>, AdminError> {
    authorize_cluster_change(session, "transfer_leadership")?;
    let Some(topics) = &request.topic_partitions else {
        let all = session.metadata(TopicSelector::WithoutQueues).map_err(AdminError::of_cluster)?;
        let all = all.topics.into_iter().flat_map(|topic| {
            let (id, partitions) = topic.outcome.unwrap_or_default();
            let name = topic.topic;
            partitions
                .into_iter()
                .map(move |one| (name.clone(), one.partition.cast_signed(), Some((id, one))))
        });
        return Ok(all.collect());
    };
    let names = topics.iter().map(|topic| topic.topic.to_string()).collect();
    let found =
        session.metadata(TopicSelector::ByName(names)).map_err(AdminError::of_cluster)?.topics;
    let requested = topics.iter().zip(found).flat_map(|(topic, found)| {
        let (id, known) = found.outcome.unwrap_or_default();
        topic.partitions.iter().map(move |number| {
            let partition = usize::try_from(*number).ok().and_then(|number| known.get(number));
            (found.topic.clone(), *number, partition.map(|it| (id, it.clone())))
        })
    });
    Ok(requested.collect())
}

/// The elections of one request: at most one per shard.
struct Elections<'a> {
    session: &'a Session,
    orders: Arc<ReplicaOrders>,
    outcomes: BTreeMap<u32, Result<(), AdminError>>,
}

impl Elections<'_> {
    async fn elect(
        &mut self,
        topic: u64,
        partition: &PartitionInfo,
        is_unclean: bool,
    ) -> Result<(), AdminError> {
        let not_needed = || {
            let reason = "leader election is not needed for this partition";
            Err(AdminError::new(ResponseError::ElectionNotNeeded, reason))
        };
        if is_unclean {
            if partition.leader.is_some() {
                return not_needed();
            }
            let reason = "unclean leader election is not supported: start the nodes that are down";
            return Err(AdminError::new(ResponseError::EligibleLeadersNotAvailable, reason));
        }
        let shard = partition.shard;
        let first = ordered_replicas(&self.orders, topic, partition).first().copied();
        let Some(to) = first.filter(|it| partition.leader != Some(it.0)) else {
            return not_needed();
        };
        if self.orders.preferred(ShardId(shard)) != Some(to) {
            return Err(unavailable(format!(
                "node {to} is not the preferred leader of shard {shard}, whose partitions have one \
                 leader: reassign them with the same first replica, or run `kontiki cluster \
                 rebalance`"
            )));
        }
        if !self.outcomes.contains_key(&shard) {
            let done = transfer(self.session, ShardId(shard), to).await;
            self.outcomes.insert(shard, done);
        }
        self.outcomes[&shard].clone()
    }
}

async fn transfer(session: &Session, shard: ShardId, to: NodeId) -> Result<(), AdminError> {
    // Otherwise each shard would wait for the node to catch up.
    if !session.is_reachable(to.0) {
        return Err(unavailable(format!("the preferred leader, node {to}, is unreachable")));
    }
    session.transfer_leadership(shard, to).await.map_err(|error| unavailable(error.to_string()))
}

fn unavailable(reason: String) -> AdminError {
    AdminError::new(ResponseError::PreferredLeaderNotAvailable, reason)
}

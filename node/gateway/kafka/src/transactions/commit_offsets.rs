//! `TxnOffsetCommit`: stages offsets of a group, which the transaction's commit makes current.

use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use kontiki_broker::Error;
use kontiki_broker::groups::offsets::Offset;

use super::error::{code_with_group, partition_code};
use super::identity;
use crate::api::{Api, RequestContext};
use crate::groups::{check_name_bytes, committer, offset};

/// The first version that needs no earlier `AddOffsetsToTxn` (KIP-890).
const ADDS_GROUP_SINCE: i16 = 5;

pub(crate) struct TxnOffsetCommit;

impl Api for TxnOffsetCommit {
    const KEY: ApiKey = ApiKey::TxnOffsetCommit;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = TxnOffsetCommitRequest;
    type Response = TxnOffsetCommitResponse;

    async fn handle(
        call: RequestContext,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let (name, group) = (request.transactional_id.as_str(), request.group_id.as_str());
        let producer = identity(request.producer_id.0, request.producer_epoch);
        let by = committer(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id_or_member_epoch,
        );
        let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        let staged = async {
            check_name_bytes(request.topics.iter().map(|it| (it.name.len(), it.partitions.len())))?;
            let offsets: Vec<Offset> = request.topics.iter().flat_map(offsets).collect();
            let (session, begins) = (&call.session, call.version >= ADDS_GROUP_SINCE);
            session.commit_transactional_offsets(name, producer, begins, group, by, offsets).await
        };
        let codes = match Box::pin(staged).await {
            Ok(outcomes) => outcomes.into_iter().map(outcome_code).collect(),
            Err(error) => vec![code_with_group(&error, Self::KEY, &call, name).code(); count],
        };
        let mut codes = codes.into_iter();
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(codes.next().unwrap_or(-1))
            });
            let partitions = partitions.collect();
            TxnOffsetCommitResponseTopic::default()
                .with_name(topic.name)
                .with_partitions(partitions)
        });
        TxnOffsetCommitResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_topics(topics.collect())
    }
}

fn offsets(topic: &TxnOffsetCommitRequestTopic) -> impl Iterator<Item = Offset> {
    topic.partitions.iter().map(|it| {
        let position = (it.committed_offset, it.committed_leader_epoch);
        offset(&topic.name, it.partition_index, position, &it.committed_metadata)
    })
}

fn outcome_code(outcome: Result<(), Error>) -> i16 {
    outcome.err().map_or(0, |error| partition_code(&error, ApiKey::TxnOffsetCommit).code())
}

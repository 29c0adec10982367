//! `DescribeProducers`: the idempotent producer state of partitions. Clients query the leader.

use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    ApiKey, DescribeProducersRequest, DescribeProducersResponse, ProducerId,
};
use kontiki_broker::ProducerInfo;

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct DescribeProducers;

impl Api for DescribeProducers {
    const KEY: ApiKey = ApiKey::DescribeProducers;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = DescribeProducersRequest;
    type Response = DescribeProducersResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for number in topic.partition_indexes {
                let found = call.session.describe_producers(&topic.name, number.cast_unsigned());
                let found =
                    found.await.map_err(|it| AdminError::of_topic(it).for_name(&topic.name));
                let (code, reason) = error_fields(&found);
                let producers = found.unwrap_or_default().into_iter().map(producer);
                let partition = PartitionResponse::default()
                    .with_partition_index(number)
                    .with_error_code(code)
                    .with_error_message(reason);
                partitions.push(partition.with_active_producers(producers.collect()));
            }
            topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
        }
        DescribeProducersResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_topics(topics)
    }
}

/// Converts a producer's state.
fn producer(producer: ProducerInfo) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer.id.cast_signed()))
        .with_producer_epoch(producer.epoch.into())
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_append_ms)
        .with_coordinator_epoch(-1)
        .with_current_txn_start_offset(
            producer.transaction_start_offset.map_or(-1, u64::cast_signed),
        )
}

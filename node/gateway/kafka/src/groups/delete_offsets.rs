//! `OffsetDelete`: deletes committed offsets of an empty group.

use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{ApiKey, OffsetDeleteRequest, OffsetDeleteResponse};
use kontiki_broker::access::Kind as Thing;

use super::error::code;
use crate::api::{Api, Call};
use crate::error;

pub(crate) struct OffsetDelete;

impl Api for OffsetDelete {
    const KEY: ApiKey = ApiKey::OffsetDelete;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = OffsetDeleteRequest;
    type Answer = OffsetDeleteResponse;

    async fn call(call: Call, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
        let answer = OffsetDeleteResponse::default().with_throttle_time_ms(call.throttle_ms);
        let partitions = request.topics.iter().flat_map(|topic| {
            let number = |number: i32| (topic.name.to_string(), number.cast_unsigned());
            topic.partitions.iter().map(move |partition| number(partition.partition_index))
        });
        let partitions = partitions.collect();
        let done = call
            .session
            .forget_offsets(&request.group_id.0, partitions, call.session.routing())
            .await;
        let mut outcomes = match done {
            Ok(outcomes) => outcomes.into_iter(),
            Err(error) => return answer.with_error_code(code(&error).code()),
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let failure = outcomes.next().and_then(Result::err);
                let told = failure.map_or(0, |error| error::code(&error, Thing::Topic).code());
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(told)
            });
            let partitions = partitions.collect();
            OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        });
        answer.with_topics(topics.collect())
    }
}

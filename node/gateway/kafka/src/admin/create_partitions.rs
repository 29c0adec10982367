//! `CreatePartitions`: adds partitions to existing topics.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{ApiKey, CreatePartitionsRequest, CreatePartitionsResponse};
use kontiki_broker::Code;

use super::placing::Placing;
use super::{Refusal, told};
use crate::api::{Api, Call};

pub(crate) struct CreatePartitions;

impl Api for CreatePartitions {
    const KEY: ApiKey = ApiKey::CreatePartitions;
    const VERSIONS: (i16, i16) = (0, 3);
    type Request = CreatePartitionsRequest;
    type Answer = CreatePartitionsResponse;

    async fn call(call: Call, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
        let mut results = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let (code, why) = told(&add(&call, &topic, request.validate_only).await);
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            results.push(result.with_error_code(code).with_error_message(why));
        }
        CreatePartitionsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_results(results)
    }
}

async fn add(call: &Call, topic: &CreatePartitionsTopic, only: bool) -> Result<u32, Refusal> {
    if let Some(assignments) = &topic.assignments {
        let placing = Placing::of(&call.session)?;
        assignments.iter().try_for_each(|one| placing.check_nodes(&one.broker_ids))?;
    }
    let total = u32::try_from(topic.count).unwrap_or(0);
    let added = call.session.add_partitions(&topic.name, total, only).await;
    added.map_err(|error| match error.code {
        // The requested count does not add any partitions.
        Code::INVALID_FIELD => Refusal::new(ResponseError::InvalidPartitions, error.to_string()),
        _ => Refusal::of_topic(error),
    })
}

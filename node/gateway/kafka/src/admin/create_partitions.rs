//! `CreatePartitions`: adds partitions to existing topics.

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{ApiKey, CreatePartitionsRequest, CreatePartitionsResponse};
use kontiki_broker::Code;
use kontiki_broker::metadata::TopicSelector;

use super::placement::Placement;
use super::{AdminError, CONCURRENCY_MAX, distinct, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct CreatePartitions;

impl Api for CreatePartitions {
    const KEY: ApiKey = ApiKey::CreatePartitions;
    const VERSIONS: (i16, i16) = (0, 3);
    type Request = CreatePartitionsRequest;
    type Response = CreatePartitionsResponse;

    async fn handle(
        call: RequestContext,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let (call, validate_only) = (&call, request.validate_only);
        let topics = distinct(request.topics, |topic| topic.name.clone());
        let results = stream::iter(topics).map(|(topic, is_repeated)| async move {
            let added = if is_repeated {
                Err(AdminError::duplicate_topic())
            } else {
                add(call, &topic, validate_only).await
            };
            let (code, reason) = error_fields(&added);
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            result.with_error_code(code).with_error_message(reason)
        });
        let results: Vec<_> = results.buffered(CONCURRENCY_MAX).collect().await;
        CreatePartitionsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_results(results)
    }
}

async fn add(
    call: &RequestContext,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<u32, AdminError> {
    let total = u32::try_from(topic.count).unwrap_or(0);
    if let Some(assignments) = &topic.assignments {
        let placement = Placement::of(&call.session)?;
        assignments.iter().try_for_each(|one| placement.check_nodes(&one.broker_ids))?;
        let (given, added) = (assignments.len(), added_count(call, &topic.name, total));
        if given > 0 && added > 0 && given != added {
            let reason = format!("{added} partitions are added, but {given} are assigned");
            return Err(AdminError::new(ResponseError::InvalidReplicaAssignment, reason));
        }
    }
    let added = call.session.add_partitions(&topic.name, total, validate_only).await;
    added.map_err(|error| match error.code {
        // The requested partition count is not above the current one.
        Code::INVALID_FIELD => AdminError::new(ResponseError::InvalidPartitions, error.to_string()),
        _ => AdminError::of_topic(error),
    })
}

/// Returns the number of partitions that a topic lacks to have `total`; 0 if it is unknown.
fn added_count(call: &RequestContext, name: &str, total: u32) -> usize {
    let found = call.session.metadata(TopicSelector::ByName(vec![name.to_owned()])).ok();
    let topic = found.and_then(|mut found| found.topics.pop()?.outcome.ok());
    topic.map_or(0, |(_, partitions)| (total as usize).saturating_sub(partitions.len()))
}

//! `DeleteTopics`: deletes topics by name or, in newer versions, by ID.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kontiki_broker::metadata::Which;

use super::placing::Placing;
use super::{Refusal, told};
use crate::api::{Api, Call};
use crate::groups::text;

pub(crate) struct DeleteTopics;

impl Api for DeleteTopics {
    const KEY: ApiKey = ApiKey::DeleteTopics;
    const VERSIONS: (i16, i16) = (1, 6);
    type Request = DeleteTopicsRequest;
    type Answer = DeleteTopicsResponse;

    async fn call(call: Call, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let named = request.topic_names.into_iter();
        let named = named.map(|name| DeleteTopicState::default().with_name(Some(name)));
        let mut responses = Vec::new();
        for topic in named.chain(request.topics) {
            let found = match &topic.name {
                Some(name) => Ok(name.clone()),
                None => find(&call, topic.topic_id),
            };
            let deleted = match &found {
                Ok(name) => call.session.delete_topic(name).await.map_err(Refusal::of_topic),
                Err(refusal) => Err(refusal.clone()),
            };
            let (code, why) = told(&deleted);
            let answer = DeletableTopicResult::default()
                .with_name(found.ok())
                .with_topic_id(topic.topic_id)
                .with_error_code(code);
            responses.push(answer.with_error_message(why));
        }
        DeleteTopicsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

/// Resolves a topic ID to the topic's name.
fn find(call: &Call, id: uuid::Uuid) -> Result<TopicName, Refusal> {
    let number = Placing::of(&call.session)?.cluster.number(id).unwrap_or(0);
    let found = call.session.metadata(Which::Identified(vec![number]));
    let found = found.map_err(Refusal::of_topic)?.topics.into_iter().next();
    let found = found.filter(|topic| topic.outcome.is_ok());
    found.map(|topic| text(topic.topic).into()).ok_or_else(|| {
        let why = format!("topic with ID {id} does not exist");
        Refusal::new(ResponseError::UnknownTopicId, why)
    })
}

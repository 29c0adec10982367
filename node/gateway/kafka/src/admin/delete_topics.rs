//! `DeleteTopics`: deletes topics by name or, in newer versions, by ID.

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kontiki_broker::access::{Kind, Right};
use kontiki_broker::metadata::TopicSelector;

use super::placement::Placement;
use super::{AdminError, CONCURRENCY_MAX, distinct, error_fields};
use crate::api::{Api, RequestContext};
use crate::groups::text;

pub(crate) struct DeleteTopics;

impl Api for DeleteTopics {
    const KEY: ApiKey = ApiKey::DeleteTopics;
    const VERSIONS: (i16, i16) = (1, 6);
    type Request = DeleteTopicsRequest;
    type Response = DeleteTopicsResponse;

    async fn handle(call: RequestContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let named = request.topic_names.into_iter();
        let named = named.map(|name| DeleteTopicState::default().with_name(Some(name)));
        let call = &call;
        let topics = named.chain(request.topics).enumerate().collect();
        // As in Kafka, an entry that names no single topic repeats no other.
        let key = |(at, it): &(usize, DeleteTopicState)| {
            let is_invalid = it.name.is_some() != it.topic_id.is_nil();
            (it.name.clone(), it.topic_id, is_invalid.then_some(*at))
        };
        let topics = distinct(topics, key);
        let results = stream::iter(topics).map(|((_, topic), is_repeated)| async move {
            let found = match (&topic.name, topic.topic_id.is_nil()) {
                _ if is_repeated => Err(AdminError::duplicate_topic()),
                (Some(name), true) => Ok(name.clone()),
                (None, false) => resolve_topic_id(call, topic.topic_id),
                (Some(_), false) | (None, true) => {
                    Err(AdminError::invalid_request("specify either the topic's name or its id"))
                }
            };
            let id = found.as_ref().ok().and_then(|name| topic_id(call, name));
            let deleted = match &found {
                Ok(name) => call.session.delete_topic(name).await.map_err(AdminError::of_topic),
                Err(rejection) => Err(rejection.clone()),
            };
            let (code, reason) = error_fields(&deleted);
            let result = DeletableTopicResult::default()
                .with_name(found.ok().or(topic.name))
                .with_topic_id(id.unwrap_or(topic.topic_id))
                .with_error_code(code);
            result.with_error_message(reason)
        });
        let responses: Vec<DeletableTopicResult> =
            results.buffered(CONCURRENCY_MAX).collect().await;
        let deleted = responses.iter().filter(|it| it.error_code == 0);
        *call.connection.deleted_topics() =
            deleted.filter_map(|it| Some(it.name.as_ref()?.to_string())).collect();
        DeleteTopicsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

/// Returns the ID of a topic, if the response has one and the client may describe the topic.
fn topic_id(call: &RequestContext, name: &str) -> Option<uuid::Uuid> {
    if call.version < 6 || !call.session.client().allowed(Right::Describe, Kind::Topic, name) {
        return None;
    }
    let mut found = call.session.metadata(TopicSelector::ByName(vec![name.to_owned()])).ok()?;
    let (number, _) = found.topics.pop().filter(|it| !it.is_queue)?.outcome.ok()?;
    Some(call.cluster.topic_id(number))
}

/// Resolves a topic ID to the topic's name.
fn resolve_topic_id(call: &RequestContext, id: uuid::Uuid) -> Result<TopicName, AdminError> {
    let number = Placement::of(&call.session)?.cluster.topic_number(id).unwrap_or(0);
    let found = call.session.metadata(TopicSelector::ById(vec![number]));
    let found = found.map_err(AdminError::of_topic)?.topics.into_iter().next();
    let name = found.filter(|topic| topic.outcome.is_ok()).map(|topic| topic.topic);
    let name = name.or_else(|| call.session.deletable_topic(number));
    name.map(|name| text(name).into()).ok_or_else(|| {
        let reason = format!("topic with id {id} does not exist");
        AdminError::new(ResponseError::UnknownTopicId, reason)
    })
}

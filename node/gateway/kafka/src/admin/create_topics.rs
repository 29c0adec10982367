//! `CreateTopics`: creates topics with their configs.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kontiki_broker::topics::{Create, settings};

use super::configs::changes::{Change, Changes};
use super::configs::shown::{self, Shown};
use super::placing::Placing;
use super::{Refusal, told};
use crate::api::{Api, Call};
use crate::groups::text;

/// Maximum number of topics that one request creates concurrently.
const AT_A_TIME: usize = 8;

pub(crate) struct CreateTopics;

/// A newly created topic.
struct Created {
    id: u64,
    partitions: u32,
    settings: Vec<Shown>,
}

impl Api for CreateTopics {
    const KEY: ApiKey = ApiKey::CreateTopics;
    const VERSIONS: (i16, i16) = (2, 7);
    type Request = CreateTopicsRequest;
    type Answer = CreateTopicsResponse;

    async fn call(call: Call, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let placing = &Placing::of(&call.session);
        let mut named = BTreeMap::new();
        for topic in &request.topics {
            *named.entry(topic.name.clone()).or_insert(0) += 1;
        }
        let (call, only, named) = (&call, request.validate_only, &named);
        let topics = stream::iter(request.topics).map(|topic| async move {
            let created = match placing {
                Ok(_) if named[&topic.name] > 1 => {
                    let why = format!("duplicate topic {} in the request", topic.name.0);
                    Err(Refusal::new(ResponseError::InvalidRequest, why))
                }
                Ok(placing) => create(call, placing, &topic, only).await,
                Err(refusal) => Err(refusal.clone()),
            };
            answer(call.version, placing.as_ref().ok(), topic, created)
        });
        CreateTopicsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_topics(topics.buffered(AT_A_TIME).collect().await)
    }
}

async fn create(
    call: &Call,
    placing: &Placing,
    topic: &CreatableTopic,
    validate_only: bool,
) -> Result<Created, Refusal> {
    let partitions = partitions(topic, placing, call.options.partitions)?;
    let mut asked = Vec::with_capacity(topic.configs.len());
    for config in &topic.configs {
        let value = config.value.as_ref().ok_or_else(|| {
            let why = format!("config {} has no value", config.name);
            Refusal::new(ResponseError::InvalidConfig, why)
        })?;
        asked.push((config.name.as_str(), Change::Set(value)));
    }
    let changes = Changes::of_topic(asked, placing.quorum())?;
    let settings = settings::with(&changes.set).map_err(|error| changes.refused(&error))?;
    let create = Create {
        topic: topic.name.to_string(),
        partitions,
        settings: changes.set,
        validate_only,
        if_not_exists: false,
        queue: None,
    };
    let (id, partitions) = call.session.create_topic(create).await.map_err(Refusal::of_topic)?;
    Ok(Created { id, partitions, settings: shown::of_topic(&settings, placing.quorum()) })
}

/// Validates and returns the requested partition count.
fn partitions(topic: &CreatableTopic, placing: &Placing, default: u32) -> Result<u32, Refusal> {
    let wrong = |why: String| Err(Refusal::new(ResponseError::InvalidPartitions, why));
    if !topic.assignments.is_empty() {
        for assignment in &topic.assignments {
            placing.check_nodes(&assignment.broker_ids)?;
        }
        let numbers: std::collections::BTreeSet<i32> =
            topic.assignments.iter().map(|assignment| assignment.partition_index).collect();
        let count = i32::try_from(numbers.len()).unwrap_or(i32::MAX);
        if topic.assignments.len() != numbers.len() || !numbers.iter().copied().eq(0..count) {
            return wrong(
                "partitions must be numbered consecutively from 0, with one assignment each"
                    .to_owned(),
            );
        }
        return Ok(count.cast_unsigned());
    }
    placing.check_replicas(topic.replication_factor)?;
    match topic.num_partitions {
        -1 => Ok(default),
        count @ 1.. => Ok(count.cast_unsigned()),
        count => wrong(format!(
            "invalid partition count {count}: must be at least 1, or -1 for the default"
        )),
    }
}

fn answer(
    version: i16,
    placing: Option<&Placing>,
    topic: CreatableTopic,
    created: Result<Created, Refusal>,
) -> CreatableTopicResult {
    let (code, why) = told(&created);
    let answer = CreatableTopicResult::default()
        .with_name(topic.name)
        .with_error_code(code)
        .with_error_message(why)
        .with_configs(None);
    let (Ok(created), Some(placing)) = (created, placing) else { return answer };
    if version < 5 {
        return answer;
    }
    let config = |one: Shown| {
        CreatableTopicConfigs::default()
            .with_name(text(one.name))
            .with_value(Some(text(one.value)))
            .with_config_source(one.source as i8)
    };
    // A validate-only request creates no topic, so there is no ID.
    let id = if created.id == 0 { uuid::Uuid::nil() } else { placing.cluster.topic(created.id) };
    answer
        .with_topic_id(id)
        .with_num_partitions(created.partitions.cast_signed())
        .with_replication_factor(i16::try_from(placing.replicas).unwrap_or(i16::MAX))
        .with_configs(Some(created.settings.into_iter().map(config).collect()))
}

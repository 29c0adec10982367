//! `CreateTopics`: creates topics with their configs.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kontiki_broker::topics::{NewTopic, settings};

use super::configs::changes::{ConfigChange, SettingChanges};
use super::configs::entry::{self, ConfigEntry};
use super::placement::Placement;
use super::{AdminError, CONCURRENCY_MAX, distinct, error_fields};
use crate::api::{Api, RequestContext, WriteResponse};
use crate::frame::Frame;
use crate::groups::text;

/// The errors that depend only on a topic's name, and take precedence over all others.
const NAME_ERRORS: [ResponseError; 3] = [
    ResponseError::TopicAuthorizationFailed,
    ResponseError::InvalidTopicException,
    ResponseError::TopicAlreadyExists,
];

pub(crate) struct CreateTopics;

/// A newly created topic.
struct CreatedTopic {
    id: u64,
    partitions: u32,
    settings: Vec<ConfigEntry>,
}

/// A response that can also be encoded in version 1, which `kafka-protocol` does not support.
pub(crate) struct VersionedResponse(CreateTopicsResponse);

impl WriteResponse for VersionedResponse {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let start = frame.fields().len();
        self.0.write(version.max(2), frame)?;
        if version == 1 {
            // Version 1 is version 2 without its first field, `throttle_time_ms`.
            let body = frame.fields().split_off(start);
            frame.fields().extend_from_slice(&body[size_of::<i32>()..]);
        }
        Ok(true)
    }
}

impl Api for CreateTopics {
    const KEY: ApiKey = ApiKey::CreateTopics;
    /// Kafka 4 has removed version 1, but Faust sends it regardless of the advertised versions.
    const VERSIONS: (i16, i16) = (1, 7);
    const DECODED_VERSION_MIN: i16 = 2;
    type Request = CreateTopicsRequest;
    type Response = VersionedResponse;

    async fn handle(call: RequestContext, request: CreateTopicsRequest) -> VersionedResponse {
        let placement = &Placement::of(&call.session);
        let (call, validate_only) = (&call, request.validate_only);
        let topics = distinct(request.topics, |topic| topic.name.clone());
        let topics = stream::iter(topics).map(|(topic, is_repeated)| async move {
            let created = match placement {
                Ok(_) if is_repeated => Err(AdminError::duplicate_topic()),
                Ok(placement) => create(call, placement, &topic, validate_only).await,
                Err(rejection) => Err(rejection.clone()),
            };
            topic_result(call.version, placement.as_ref().ok(), topic, created)
        });
        let response = CreateTopicsResponse::default().with_throttle_time_ms(call.throttle_ms);
        VersionedResponse(response.with_topics(topics.buffered(CONCURRENCY_MAX).collect().await))
    }
}

async fn create(
    call: &RequestContext,
    placement: &Placement,
    topic: &CreatableTopic,
    validate_only: bool,
) -> Result<CreatedTopic, AdminError> {
    let mut create = NewTopic {
        topic: topic.name.to_string(),
        partitions: 1,
        settings: BTreeMap::new(),
        validate_only: true,
        if_not_exists: false,
        queue: None,
    };
    let (partitions, changes, settings) = match validate(call, placement, topic) {
        Ok(valid) => valid,
        Err(invalid) => {
            // Kafka checks the permission, the name and an existing topic first. Programs that
            // create their topics on each start rely on `TOPIC_ALREADY_EXISTS`.
            let earlier = call.session.create_topic(create).await.err().map(AdminError::of_topic);
            if let Some(earlier) = earlier.filter(|it| NAME_ERRORS.contains(&it.code)) {
                return Err(earlier);
            }
            // A refused replication factor loses the configs too.
            if !validate_only && !topic.configs.is_empty() {
                call.session
                    .delay_auto_creation(&topic.name)
                    .await
                    .map_err(AdminError::of_topic)?;
            }
            return Err(invalid);
        }
    };
    (create.partitions, create.settings) = (partitions, changes.set);
    create.validate_only = validate_only;
    let created = call.session.create_topic_with_configs(create, changes.given).await;
    let (id, partitions) = created.map_err(AdminError::of_topic)?;
    Ok(CreatedTopic { id, partitions, settings })
}

/// Returns the partition count and the settings of a requested topic, and its resulting configs.
fn validate(
    call: &RequestContext,
    placement: &Placement,
    topic: &CreatableTopic,
) -> Result<(u32, SettingChanges, Vec<ConfigEntry>), AdminError> {
    let partitions = partition_count(topic, placement, call.options.partitions)?;
    let mut requested = Vec::with_capacity(topic.configs.len());
    for config in &topic.configs {
        let value = config.value.as_ref().ok_or_else(|| {
            let reason = format!("config {} has no value", config.name);
            AdminError::new(ResponseError::InvalidConfig, reason)
        })?;
        requested.push((config.name.as_str(), ConfigChange::Set(value)));
    }
    let mut changes = SettingChanges::of_topic(requested, &[], placement.replicas)?;
    changes.drop_long_lists(&call.session);
    let settings =
        settings::resolve(&changes.set).map_err(|error| changes.to_admin_error(&error))?;
    let configs = entry::of_topic(&settings, &changes.given, placement.quorum());
    Ok((partitions, changes, configs))
}

/// Validates and returns the requested partition count.
fn partition_count(
    topic: &CreatableTopic,
    placement: &Placement,
    default: u32,
) -> Result<u32, AdminError> {
    let invalid = |reason: String| Err(AdminError::new(ResponseError::InvalidPartitions, reason));
    if !topic.assignments.is_empty() {
        for assignment in &topic.assignments {
            placement.check_nodes(&assignment.broker_ids)?;
        }
        let numbers: std::collections::BTreeSet<i32> =
            topic.assignments.iter().map(|assignment| assignment.partition_index).collect();
        let count = i32::try_from(numbers.len()).unwrap_or(i32::MAX);
        if topic.assignments.len() != numbers.len() || !numbers.iter().copied().eq(0..count) {
            return invalid(
                "partitions must be numbered consecutively from 0, with one assignment each"
                    .to_owned(),
            );
        }
        return Ok(count.cast_unsigned());
    }
    placement.check_replicas(topic.replication_factor)?;
    match topic.num_partitions {
        -1 => Ok(default),
        count @ 1.. => Ok(count.cast_unsigned()),
        count => invalid(format!(
            "invalid partition count {count}: must be at least 1, or -1 for the default"
        )),
    }
}

fn topic_result(
    version: i16,
    placement: Option<&Placement>,
    topic: CreatableTopic,
    created: Result<CreatedTopic, AdminError>,
) -> CreatableTopicResult {
    let (code, reason) = error_fields(&created);
    let result = CreatableTopicResult::default()
        .with_name(topic.name)
        .with_error_code(code)
        .with_error_message(reason)
        .with_configs(Some(Vec::new()));
    let (Ok(created), Some(placement)) = (created, placement) else { return result };
    if version < 5 {
        return result;
    }
    let config = |one: ConfigEntry| {
        CreatableTopicConfigs::default()
            .with_read_only(one.is_role())
            .with_name(text(one.name))
            .with_value(Some(text(one.value)))
            .with_config_source(one.source as i8)
    };
    // A validate-only request creates no topic, so there is no ID.
    let id =
        if created.id == 0 { uuid::Uuid::nil() } else { placement.cluster.topic_id(created.id) };
    result
        .with_topic_id(id)
        .with_num_partitions(created.partitions.cast_signed())
        .with_replication_factor(i16::try_from(placement.replicas).unwrap_or(i16::MAX))
        .with_configs(Some(created.settings.into_iter().map(config).collect()))
}

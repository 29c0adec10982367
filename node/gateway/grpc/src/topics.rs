//! `kontiki.v1.Topics`. Settings are passed as strings, which the broker parses.

use std::collections::{BTreeMap, HashMap};

use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::topics::{NewTopic, PartitionDescription, TopicDescription};
use kontiki_proto::v1;
use kontiki_proto::v1::topics_server::Topics;

use super::call::calls;
use super::log::partition_info;
use super::{Service, fields, size};

calls! {
    impl Topics {
        timed self::create_topic(CreateTopicRequest) -> CreateTopicResponse;
        timed self::alter_topic(AlterTopicRequest) -> AlterTopicResponse;
        timed self::describe_topic(DescribeTopicRequest) -> DescribeTopicResponse;
        timed self::list_topics(ListTopicsRequest) -> ListTopicsResponse;
        timed self::delete_topic(DeleteTopicRequest) -> DeleteTopicResponse;
        timed self::add_partitions(AddPartitionsRequest) -> AddPartitionsResponse;
    }
}

async fn create_topic(
    service: &Service,
    request: v1::CreateTopicRequest,
) -> Result<v1::CreateTopicResponse, Error> {
    let create = parse_create(request)?;
    let (topic_id, partitions) = service.session.create_topic(create).await?;
    Ok(v1::CreateTopicResponse { topic_id, partitions })
}

async fn alter_topic(
    service: &Service,
    request: v1::AlterTopicRequest,
) -> Result<v1::AlterTopicResponse, Error> {
    let v1::AlterTopicRequest { topic, set, reset, validate_only } = request;
    fields::non_empty("topic", &topic)?;
    let set = parse_settings("set", set)?;
    check_setting_count("reset", reset.len())?;
    let settings = service.session.alter_topic(&topic, set, reset, validate_only).await?;
    let settings = settings.into_iter().collect();
    Ok(v1::AlterTopicResponse { settings })
}

async fn describe_topic(
    service: &Service,
    request: v1::DescribeTopicRequest,
) -> Result<v1::DescribeTopicResponse, Error> {
    let topic = request.topic;
    fields::non_empty("topic", &topic)?;
    let description = service.session.describe_topic(&topic).await?;
    let owner = service.owner(&topic, description.is_queue);
    Ok(v1::DescribeTopicResponse { owner, ..self::description_to_wire(topic, description) })
}

async fn list_topics(
    service: &Service,
    request: v1::ListTopicsRequest,
) -> Result<v1::ListTopicsResponse, Error> {
    let v1::ListTopicsRequest { prefix, after, limit } = request;
    let (topics, more) = service.session.list_topics(&prefix, &after, limit)?;
    let (topics, truncated) = size::page(topics, service.options.answer_bytes_max);
    Ok(v1::ListTopicsResponse { topics, more: more || truncated })
}

async fn delete_topic(
    service: &Service,
    request: v1::DeleteTopicRequest,
) -> Result<v1::DeleteTopicResponse, Error> {
    let topic = request.topic;
    fields::non_empty("topic", &topic)?;
    service.session.delete_topic(&topic).await?;
    Ok(v1::DeleteTopicResponse {})
}

async fn add_partitions(
    service: &Service,
    request: v1::AddPartitionsRequest,
) -> Result<v1::AddPartitionsResponse, Error> {
    let v1::AddPartitionsRequest { topic, partitions } = request;
    fields::non_empty("topic", &topic)?;
    let partitions = service.session.add_partitions(&topic, partitions, false).await?;
    Ok(v1::AddPartitionsResponse { partitions })
}

fn parse_create(request: v1::CreateTopicRequest) -> Result<NewTopic, Error> {
    let v1::CreateTopicRequest { topic, partitions, settings, validate_only, if_not_exists } =
        request;
    fields::non_empty("topic", &topic)?;
    let settings = self::parse_settings("settings", settings)?;
    Ok(NewTopic { topic, partitions, settings, validate_only, if_not_exists, queue: None })
}

fn parse_settings(
    field: &str,
    settings: HashMap<String, String>,
) -> Result<BTreeMap<String, String>, Error> {
    check_setting_count(field, settings.len())?;
    Ok(settings.into_iter().collect())
}

fn check_setting_count(field: &str, count: usize) -> Result<(), Error> {
    if count > bounds::SETTINGS_MAX {
        let expected = format!("at most {}", bounds::SETTINGS_MAX);
        return Err(Error::invalid(&format!("the number of names in {field}"), count, &expected));
    }
    Ok(())
}

fn description_to_wire(topic: String, description: TopicDescription) -> v1::DescribeTopicResponse {
    let partition = |described: PartitionDescription| {
        let known = described.size.is_some();
        let size = described.size.unwrap_or_default();
        v1::PartitionDescription {
            info: Some(partition_info(described.info)),
            log_start_offset: size.log_start_offset,
            high_watermark: size.high_watermark,
            bytes: size.bytes,
            known,
            last_stable_offset: known.then_some(size.last_stable_offset),
        }
    };
    v1::DescribeTopicResponse {
        topic,
        topic_id: description.topic_id,
        settings: description.settings.into_iter().collect(),
        is_queue: description.is_queue,
        partitions: description.partitions.into_iter().map(partition).collect(),
        owner: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_broker::metadata::PartitionInfo;
    use kontiki_broker::topics::PartitionSize;

    #[test]
    fn a_topic_without_a_name_is_rejected() {
        let error = parse_create(v1::CreateTopicRequest::default()).expect_err("no name");
        assert!(error.detail.starts_with("topic is empty"), "{error}");
    }

    #[test]
    fn a_create_request_is_converted() {
        let request = v1::CreateTopicRequest {
            topic: "t".to_owned(),
            partitions: 3,
            settings: [("retention_ms".to_owned(), "-1".to_owned())].into(),
            validate_only: true,
            if_not_exists: false,
        };
        let create = parse_create(request).expect("valid");
        assert_eq!((create.topic.as_str(), create.partitions), ("t", 3));
        assert_eq!(create.settings["retention_ms"], "-1");
        assert!(create.validate_only && !create.if_not_exists);
    }

    #[test]
    fn too_many_settings_are_rejected() {
        let many: HashMap<_, _> = (0..65).map(|n| (n.to_string(), String::new())).collect();
        assert!(parse_settings("set", many).expect_err("65").detail.contains("names in set is 65"));
    }

    #[test]
    fn unknown_sizes_are_reported_as_0() {
        let info = PartitionInfo {
            partition: 1,
            shard: 2,
            leader: None,
            leader_epoch: 3,
            replicas: vec![1, 2],
        };
        let size = PartitionSize {
            log_start_offset: 4,
            high_watermark: 9,
            last_stable_offset: 6,
            records: 5,
            bytes: 100,
        };
        let partitions = vec![
            PartitionDescription { info: info.clone(), size: Some(size) },
            PartitionDescription { info, size: None },
        ];
        let response = description_to_wire(
            "t".to_owned(),
            TopicDescription {
                topic_id: 7,
                settings: BTreeMap::new(),
                is_queue: false,
                partitions,
            },
        );
        let [known, unknown] = &response.partitions[..] else { panic!("two") };
        assert!(known.known && !unknown.known);
        assert_eq!((known.last_stable_offset, unknown.last_stable_offset), (Some(6), None));
        assert_eq!((known.log_start_offset, known.high_watermark, known.bytes), (4, 9, 100));
        assert_eq!((unknown.log_start_offset, unknown.high_watermark, unknown.bytes), (0, 0, 0));
        assert_eq!(unknown.info.as_ref().expect("info is set").leader, 0);
    }
}

//! `DescribeLogDirs`: the size of each partition on this node. Clients query every node.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest, DescribeLogDirsResponse};
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::topics::LocalTopicSize;

use crate::api::{Api, RequestContext};
use crate::error::code;
use crate::groups::text;

/// Placeholder name of the node's only log directory; the real path is not exposed.
const LOG_DIR: &str = "data";

pub(crate) struct DescribeLogDirs;

impl Api for DescribeLogDirs {
    const KEY: ApiKey = ApiKey::DescribeLogDirs;
    const VERSIONS: (i16, i16) = (1, 4);
    type Request = DescribeLogDirsRequest;
    type Response = DescribeLogDirsResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeLogDirsRequest,
    ) -> DescribeLogDirsResponse {
        let response = DescribeLogDirsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let requested = request.topics.map(PartitionFilter::of);
        let names = requested.as_ref().map(|it| it.0.keys().cloned().collect());
        let (stored, space) = match call.session.describe_storage(names).await {
            Ok(found) => found,
            Err(error) => {
                return response.with_error_code(code(&error, ResourceKind::Cluster).code());
            }
        };
        let topics =
            stored.into_iter().filter_map(|topic| describe_topic(topic, requested.as_ref()));
        let log_dir = DescribeLogDirsResult::default()
            .with_log_dir(text(LOG_DIR))
            .with_topics(topics.collect());
        let log_dir = match space.filter(|space| space.total_bytes > 0) {
            Some(space) => log_dir
                .with_total_bytes(space.total_bytes.cast_signed())
                .with_usable_bytes(space.free_bytes.cast_signed()),
            None => log_dir,
        };
        response.with_results(vec![log_dir])
    }
}

/// The requested partitions, by topic.
struct PartitionFilter(BTreeMap<String, BTreeSet<i32>>);

impl PartitionFilter {
    fn of(topics: Vec<DescribableLogDirTopic>) -> Self {
        let mut requested: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for topic in topics {
            requested.entry(topic.topic.to_string()).or_default().extend(topic.partitions);
        }
        Self(requested)
    }
}

fn describe_topic(
    topic: LocalTopicSize,
    requested: Option<&PartitionFilter>,
) -> Option<DescribeLogDirsTopic> {
    let requested = match requested {
        Some(requested) => Some(requested.0.get(&topic.topic)?),
        None => None,
    };
    let partitions = topic.partitions.into_iter().map(|(number, bytes)| {
        DescribeLogDirsPartition::default()
            .with_partition_index(number.cast_signed())
            .with_partition_size(bytes.cast_signed())
    });
    let is_requested = |one: &DescribeLogDirsPartition| {
        requested.is_none_or(|numbers| numbers.contains(&one.partition_index))
    };
    let partitions = partitions.filter(is_requested).collect();
    let name = text(topic.topic).into();
    Some(DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions))
}

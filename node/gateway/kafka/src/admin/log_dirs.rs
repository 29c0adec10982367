//! `DescribeLogDirs`: the size of each partition on this node. Clients query every node.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest, DescribeLogDirsResponse};
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::topics::Stored;

use crate::api::{Api, Call};
use crate::error::code;
use crate::groups::text;

/// Placeholder name of the node's only log directory; the real path is not exposed.
const FOLDER: &str = "data";

pub(crate) struct DescribeLogDirs;

impl Api for DescribeLogDirs {
    const KEY: ApiKey = ApiKey::DescribeLogDirs;
    const VERSIONS: (i16, i16) = (1, 4);
    type Request = DescribeLogDirsRequest;
    type Answer = DescribeLogDirsResponse;

    async fn call(call: Call, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
        let answer = DescribeLogDirsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let (stored, space) = match call.session.describe_storage().await {
            Ok(found) => found,
            Err(error) => return answer.with_error_code(code(&error, Thing::Cluster).code()),
        };
        let wanted = request.topics.map(Wanted::of);
        let topics = stored.into_iter().filter_map(|topic| shown(topic, wanted.as_ref()));
        let folder = DescribeLogDirsResult::default()
            .with_log_dir(text(FOLDER))
            .with_topics(topics.collect());
        let folder = match space.filter(|space| space.total_bytes > 0) {
            Some(space) => folder
                .with_total_bytes(space.total_bytes.cast_signed())
                .with_usable_bytes(space.free_bytes.cast_signed()),
            None => folder,
        };
        answer.with_results(vec![folder])
    }
}

/// The requested partitions, by topic.
struct Wanted(BTreeMap<String, BTreeSet<i32>>);

impl Wanted {
    fn of(topics: Vec<DescribableLogDirTopic>) -> Self {
        let mut wanted: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for topic in topics {
            wanted.entry(topic.topic.to_string()).or_default().extend(topic.partitions);
        }
        Self(wanted)
    }
}

fn shown(topic: Stored, wanted: Option<&Wanted>) -> Option<DescribeLogDirsTopic> {
    let wanted = match wanted {
        Some(wanted) => Some(wanted.0.get(&topic.topic)?),
        None => None,
    };
    let partitions = topic.partitions.into_iter().map(|(number, bytes)| {
        DescribeLogDirsPartition::default()
            .with_partition_index(number.cast_signed())
            .with_partition_size(bytes.cast_signed())
    });
    let is_wanted = |one: &DescribeLogDirsPartition| {
        wanted.is_none_or(|numbers| numbers.contains(&one.partition_index))
    };
    let partitions = partitions.filter(is_wanted).collect();
    let name = text(topic.topic).into();
    Some(DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions))
}

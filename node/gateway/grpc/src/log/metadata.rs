//! `Metadata`: nodes, topics, partitions and their leaders.

use kontiki_broker::Error;
use kontiki_broker::metadata::{Metadata, PartitionInfo, TopicInfo, TopicSelector};
use kontiki_broker::options::bounds;
use kontiki_proto::v1;

use crate::{Service, size};

/// A low estimate of the bytes that one partition adds to a Metadata response. Used to choose the
/// page size.
const PARTITION_BYTES: usize = 16;

pub(super) async fn metadata(
    service: &Service,
    request: v1::MetadataRequest,
) -> Result<v1::MetadataResponse, Error> {
    if !request.all_topics && request.topics.len() > bounds::TOPICS_MAX {
        let expected = format!("at most {}", bounds::TOPICS_MAX);
        return Err(Error::invalid("number of topics", request.topics.len(), &expected));
    }
    let (pages, bytes_max) = (request.pages, service.options.answer_bytes_max);
    let selection = select_topics(request, bytes_max / PARTITION_BYTES);
    let found = service.session.metadata(selection)?;
    let full = response(found, |error| service.wire_error(error));
    Ok(if pages { page(full, bytes_max) } else { full })
}

fn select_topics(request: v1::MetadataRequest, partitions_max: usize) -> TopicSelector {
    let v1::MetadataRequest { topics, all_topics, pages, after } = request;
    match (all_topics, pages) {
        (false, _) => TopicSelector::ByName(topics),
        (true, false) => TopicSelector::All,
        (true, true) => TopicSelector::After { name: after, partitions_max },
    }
}

/// Truncates the topic list so that the response fits into `bytes_max`.
fn page(full: v1::MetadataResponse, bytes_max: usize) -> v1::MetadataResponse {
    let v1::MetadataResponse { topics, more, .. } = full;
    let others = v1::MetadataResponse { topics: Vec::new(), ..full };
    let (topics, truncated) =
        size::page(topics, bytes_max.saturating_sub(size::with_envelope(&others)));
    v1::MetadataResponse { topics, more: more || truncated, ..others }
}

/// Converts a partition to its protobuf message. Leader 0 means no leader.
pub(crate) fn partition_info(info: PartitionInfo) -> v1::PartitionInfo {
    v1::PartitionInfo {
        partition: info.partition,
        shard: info.shard,
        leader: info.leader.unwrap_or_default(),
        leader_epoch: info.leader_epoch,
        replicas: info.replicas,
    }
}

fn response(found: Metadata, error: impl Fn(Error) -> v1::Error) -> v1::MetadataResponse {
    let topic = |found: TopicInfo| {
        let topic = found.topic;
        match found.outcome {
            Ok((topic_id, partitions)) => {
                let partitions = partitions.into_iter().map(partition_info).collect();
                v1::TopicMetadata { topic, error: None, topic_id, partitions }
            }
            Err(cause) => {
                v1::TopicMetadata { topic, error: Some(error(cause)), ..Default::default() }
            }
        }
    };
    let nodes = found
        .nodes
        .into_iter()
        .map(|node| v1::NodeInfo { node_id: node.node, address: node.client_address });
    v1::MetadataResponse {
        cluster_id: found.cluster_id,
        nodes: nodes.collect(),
        topics: found.topics.into_iter().map(topic).collect(),
        version: found.version,
        more: found.more,
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::metadata::NodeInfo;

    use super::*;

    #[test]
    fn all_topics_overrides_the_topic_list() {
        let select = |all_topics, pages| {
            let (topics, after) = (vec!["t".to_owned()], "s".to_owned());
            select_topics(v1::MetadataRequest { topics, all_topics, pages, after }, 9)
        };
        assert_eq!(select(true, false), TopicSelector::All);
        assert_eq!(
            select(true, true),
            TopicSelector::After { name: "s".to_owned(), partitions_max: 9 }
        );
        for pages in [false, true] {
            assert_eq!(select(false, pages), TopicSelector::ByName(vec!["t".to_owned()]));
        }
    }

    #[test]
    fn a_page_has_as_many_topics_as_fit() {
        let partition = v1::PartitionInfo { partition: 3, shard: 4, ..Default::default() };
        let topic = |name: &str| v1::TopicMetadata {
            topic: name.to_owned(),
            partitions: vec![partition.clone(); 100],
            ..Default::default()
        };
        let nodes = vec![v1::NodeInfo { node_id: 1, address: "a:1".to_owned() }];
        let topics = ["a", "b", "c"].map(topic).to_vec();
        let full = v1::MetadataResponse { nodes, topics, version: 7, ..Default::default() };
        let got = page(full.clone(), 1_500);
        assert_eq!((got.topics.len(), got.more, got.version), (2, true, 7));
        assert_eq!(got.nodes, full.nodes);
        assert!(prost::Message::encoded_len(&got) <= 1_500);
        assert_eq!(page(full.clone(), 10_000), full);
    }

    #[test]
    fn an_unknown_leader_is_0_and_a_missing_topic_is_an_error() {
        let partition = |partition, leader| PartitionInfo {
            partition,
            shard: 2,
            leader,
            leader_epoch: 5,
            replicas: vec![1, 2, 3],
        };
        let found = Metadata {
            cluster_id: "c".to_owned(),
            nodes: vec![NodeInfo { node: 1, client_address: "a:1".to_owned(), rack: None }],
            topics: vec![
                TopicInfo {
                    topic: "t".to_owned(),
                    outcome: Ok((7, vec![partition(0, Some(3)), partition(1, None)])),
                    is_queue: false,
                },
                TopicInfo {
                    topic: "u".to_owned(),
                    outcome: Err(Error::unknown_topic("u")),
                    is_queue: false,
                },
            ],
            replicas: 3,
            version: 12,
            more: false,
        };
        let got = response(found, |error| crate::error::to_wire(error, |_| None));
        assert_eq!((got.cluster_id.as_str(), got.version), ("c", 12));
        assert_eq!(got.nodes, [v1::NodeInfo { node_id: 1, address: "a:1".to_owned() }]);
        let leaders: Vec<u32> = got.topics[0].partitions.iter().map(|p| p.leader).collect();
        assert_eq!((got.topics[0].topic_id, leaders), (7, vec![3, 0]));
        let error = got.topics[1].error.as_ref().expect("the topic does not exist");
        assert_eq!(error.kind(), v1::ErrorKind::NotFound);
    }
}

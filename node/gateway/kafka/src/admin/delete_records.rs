//! `DeleteRecords`: deletes the records before an offset.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest, DeleteRecordsResponse};
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::options::bounds;
use kontiki_broker::records::DeleteTarget;
use kontiki_broker::{Error, Session};

use crate::api::{Api, RequestContext};
use crate::error::code;

pub(crate) struct DeleteRecords;

impl Api for DeleteRecords {
    const KEY: ApiKey = ApiKey::DeleteRecords;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = DeleteRecordsRequest;
    type Response = DeleteRecordsResponse;

    async fn handle(call: RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
        let compact_only: Vec<bool> =
            request.topics.iter().map(|topic| call.session.is_compact_only(&topic.name)).collect();
        let topics = request.topics.iter().zip(&compact_only);
        let targets: Vec<DeleteTarget> =
            topics.flat_map(|(topic, is_compact_only)| targets(topic, *is_compact_only)).collect();
        let mut outcomes = Vec::with_capacity(targets.len());
        for chunk in targets.chunks(bounds::PARTITIONS_MAX) {
            outcomes.extend(delete(&call.session, chunk).await);
        }
        let mut outcomes = outcomes.into_iter();
        let topics =
            request.topics.into_iter().zip(compact_only).map(|(topic, is_compact_only)| {
                let partitions = topic.partitions.iter().map(|partition| {
                    let result = DeleteRecordsPartitionResult::default()
                        .with_partition_index(partition.partition_index)
                        .with_low_watermark(-1);
                    match outcomes.next().expect("each partition has an outcome") {
                        Ok(_) if is_compact_only => {
                            result.with_error_code(ResponseError::PolicyViolation.code())
                        }
                        Ok(_) if partition.offset < -1 => {
                            result.with_error_code(ResponseError::OffsetOutOfRange.code())
                        }
                        Ok(start) => result.with_low_watermark(start.cast_signed()),
                        Err(error) => {
                            result.with_error_code(code(&error, ResourceKind::Topic).code())
                        }
                    }
                });
                let partitions = partitions.collect();
                DeleteRecordsTopicResult::default()
                    .with_name(topic.name)
                    .with_partitions(partitions)
            });
        let topics = topics.collect();
        DeleteRecordsResponse::default().with_throttle_time_ms(call.throttle_ms).with_topics(topics)
    }
}

fn targets(
    topic: &DeleteRecordsTopic,
    is_compact_only: bool,
) -> impl Iterator<Item = DeleteTarget> {
    topic.partitions.iter().map(move |partition| DeleteTarget {
        topic: topic.name.to_string(),
        partition: partition.partition_index.cast_unsigned(),
        before: match partition.offset {
            // Delete nothing, but still check the permission and that the partition exists.
            _ if is_compact_only => Some(0),
            // Delete all records.
            -1 => None,
            // An invalid negative offset deletes nothing.
            offset => Some(u64::try_from(offset).unwrap_or(0)),
        },
    })
}

async fn delete(session: &Session, targets: &[DeleteTarget]) -> Vec<Result<u64, Error>> {
    match session.delete_records(targets.to_vec()).await {
        Ok(outcomes) => outcomes,
        Err(error) => vec![Err(error); targets.len()],
    }
}

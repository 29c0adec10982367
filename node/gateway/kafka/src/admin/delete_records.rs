//! `DeleteRecords`: deletes the records before an offset.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest, DeleteRecordsResponse};
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::options::bounds;
use kontiki_broker::records::Target;
use kontiki_broker::{Error, Session};

use crate::api::{Api, Call};
use crate::error::code;

pub(crate) struct DeleteRecords;

impl Api for DeleteRecords {
    const KEY: ApiKey = ApiKey::DeleteRecords;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = DeleteRecordsRequest;
    type Answer = DeleteRecordsResponse;

    async fn call(call: Call, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
        let targets: Vec<Target> = request.topics.iter().flat_map(targets).collect();
        let mut outcomes = Vec::with_capacity(targets.len());
        for some in targets.chunks(bounds::PARTITIONS_MAX) {
            outcomes.extend(delete(&call.session, some).await);
        }
        let mut outcomes = outcomes.into_iter();
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let shown = DeleteRecordsPartitionResult::default()
                    .with_partition_index(partition.partition_index);
                match outcomes.next().expect("each partition has an outcome") {
                    _ if partition.offset < -1 => {
                        shown.with_error_code(ResponseError::OffsetOutOfRange.code())
                    }
                    Ok(start) => shown.with_low_watermark(start.cast_signed()),
                    Err(error) => shown.with_error_code(code(&error, Thing::Topic).code()),
                }
            });
            let partitions = partitions.collect();
            DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions)
        });
        let topics = topics.collect();
        DeleteRecordsResponse::default().with_throttle_time_ms(call.throttle_ms).with_topics(topics)
    }
}

fn targets(topic: &DeleteRecordsTopic) -> impl Iterator<Item = Target> {
    topic.partitions.iter().map(|partition| Target {
        topic: topic.name.to_string(),
        partition: partition.partition_index.cast_unsigned(),
        before: match partition.offset {
            // Delete all records.
            -1 => None,
            // An invalid negative offset deletes nothing.
            offset => Some(u64::try_from(offset).unwrap_or(0)),
        },
    })
}

async fn delete(session: &Session, targets: &[Target]) -> Vec<Result<u64, Error>> {
    match session.delete_records(targets.to_vec()).await {
        Ok(outcomes) => outcomes,
        Err(error) => vec![Err(error); targets.len()],
    }
}

//! `OffsetCommit`: stores the committed offsets of a group.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::groups::coordinator::Committer;
use kontiki_broker::groups::offsets::{CommitOrder, Offset};
use kontiki_broker::{Error, Kind};

use super::error::{code, offset_code};
use super::{check_name_bytes, optional_string, stored_name};
use crate::api::{Api, RequestContext};
use crate::connection::state::{ConnectionState, ReadPause};
use crate::error;

pub(crate) struct OffsetCommit;

impl Api for OffsetCommit {
    const KEY: ApiKey = ApiKey::OffsetCommit;
    const VERSIONS: (i16, i16) = (2, 9);
    type Request = OffsetCommitRequest;
    type Response = OffsetCommitResponse;

    fn handle(
        call: RequestContext,
        request: OffsetCommitRequest,
    ) -> impl Future<Output = OffsetCommitResponse> + Send + 'static {
        let order = Box::new(ConnectionOrder {
            connection: Arc::clone(&call.connection),
            number: call.number,
            pause: Some(call.connection.pause_reading()),
            resubmissions: call.connection.resubmissions.load(Ordering::Relaxed),
            is_repeated: false,
        });
        commit(call, request, order)
    }
}

/// The place of a request among the pipelined ones of its connection.
struct ConnectionOrder {
    connection: Arc<ConnectionState>,
    number: u64,
    pause: Option<ReadPause>,
    /// The connection's count when the request started.
    resubmissions: u64,
    is_repeated: bool,
}

impl CommitOrder for ConnectionOrder {
    fn start_next(&mut self) {
        self.pause = None;
    }

    fn must_repeat(&mut self, has_failed: bool) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.connection.order.wait_for_earlier(self.number).await;
            let resubmissions = self.connection.resubmissions.load(Ordering::Relaxed);
            self.is_repeated = has_failed || resubmissions != self.resubmissions;
            self.is_repeated
        })
    }
}

impl Drop for ConnectionOrder {
    fn drop(&mut self) {
        // Counted at the end, because a request that starts during the repeat can overtake it too.
        self.connection.resubmissions.fetch_add(self.is_repeated.into(), Ordering::Relaxed);
    }
}

async fn commit(
    call: RequestContext,
    request: OffsetCommitRequest,
    order: Box<dyn CommitOrder>,
) -> OffsetCommitResponse {
    let epoch = request.generation_id_or_member_epoch;
    let committer = committer(&request.member_id, &request.group_instance_id, epoch);
    let committed = async {
        check_name_bytes(request.topics.iter().map(|it| (it.name.len(), it.partitions.len())))?;
        let offsets = request.topics.iter().flat_map(offsets).collect();
        let group = stored_name(&request.group_id.0);
        // It forwards: coordinators move when a healthy cluster balances its leaders, and kafka-go
        // would return `NOT_COORDINATOR` to the application. Members learn of it by heartbeat.
        call.session.commit_offsets_in_order(group, committer, offsets, order).await
    };
    let mut outcomes = match committed.await {
        Ok(outcomes) => {
            outcomes.into_iter().map(partition_error_code).collect::<Vec<i16>>().into_iter()
        }
        Err(error) => {
            let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
            vec![offset_code(&error).code(); count].into_iter()
        }
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(outcomes.next().unwrap_or(-1))
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(partitions)
    });
    OffsetCommitResponse::default()
        .with_throttle_time_ms(call.throttle_ms)
        .with_topics(topics.collect())
}

fn offsets(topic: &OffsetCommitRequestTopic) -> impl Iterator<Item = Offset> {
    topic.partitions.iter().map(|it| {
        let position = (it.committed_offset, it.committed_leader_epoch);
        offset(&topic.name, it.partition_index, position, &it.committed_metadata)
    })
}

/// Converts the member fields of a commit request. A negative epoch means that there is none.
pub(crate) fn committer(member: &StrBytes, instance: &Option<StrBytes>, epoch: i32) -> Committer {
    Committer {
        member: member.to_string(),
        instance: optional_string(instance),
        epoch: u32::try_from(epoch).ok(),
        ..Committer::default()
    }
}

/// Converts one partition of a commit request. A negative offset or leader epoch means that there
/// is none.
pub(crate) fn offset(
    topic: &TopicName,
    partition: i32,
    (offset, leader_epoch): (i64, i32),
    metadata: &Option<StrBytes>,
) -> Offset {
    Offset {
        topic: topic.to_string(),
        partition: partition.cast_unsigned(),
        offset: u64::try_from(offset).unwrap_or(Offset::NONE),
        leader_epoch: u32::try_from(leader_epoch).ok(),
        metadata: optional_string(metadata).unwrap_or_default(),
    }
}

/// Returns the Kafka error code for the offset commit of one partition; 0 on success.
fn partition_error_code(outcome: Result<(), Error>) -> i16 {
    match outcome {
        Ok(()) => 0,
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Denied) => {
            error::code(&error, ResourceKind::Topic).code()
        }
        Err(error) => code(&error).code(),
    }
}

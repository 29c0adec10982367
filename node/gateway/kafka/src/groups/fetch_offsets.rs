//! `OffsetFetch`: returns the committed offsets of a group.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::groups::coordinator::{Committer, CoordinatorRequest, GroupKind, Partitions};
use kontiki_broker::groups::offsets::Position;
use kontiki_broker::{Code, Error, Routing, Session};

use super::error::{code, offset_code};
use super::{optional_string, stored_name, text};
use crate::api::{Api, RequestContext};

pub(crate) struct OffsetFetch;

/// Requested topics with their partition numbers; `None`: all committed offsets.
type RequestedPartitions = Option<Vec<(TopicName, Vec<i32>)>>;
/// A position, and whether it is withheld because a transaction has a pending offset there.
type Fetched = (Position, bool);

impl Api for OffsetFetch {
    const KEY: ApiKey = ApiKey::OffsetFetch;
    const VERSIONS: (i16, i16) = (1, 9);
    type Request = OffsetFetchRequest;
    type Response = OffsetFetchResponse;

    async fn handle(call: RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let response = OffsetFetchResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version >= 8 {
            let mut groups = Vec::with_capacity(request.groups.len());
            for group in request.groups {
                groups.push(fetch_group(&call, group, request.require_stable).await);
            }
            return response.with_groups(groups);
        }
        let requested = request.topics.map(|topics| {
            topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
        });
        match read(&call, &request.group_id.0, &requested, request.require_stable).await {
            Ok(found) => {
                let topics = found.into_iter().map(|(name, positions)| {
                    let partitions = positions.into_iter().map(legacy_partition).collect();
                    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
                });
                response.with_topics(topics.collect())
            }
            Err(error) => {
                let error_code = code(&error).code();
                // Version 1 has error codes only per partition.
                let topics = requested.into_iter().flatten().map(|(name, numbers)| {
                    let failed = |number: i32| {
                        OffsetFetchResponsePartition::default()
                            .with_partition_index(number)
                            .with_committed_offset(-1)
                            .with_metadata(Some(text("")))
                            .with_error_code(error_code)
                    };
                    let partitions = numbers.into_iter().map(failed).collect();
                    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
                });
                let topics = topics.collect();
                response.with_topics(topics).with_error_code(if call.version >= 2 {
                    error_code
                } else {
                    0
                })
            }
        }
    }
}

async fn fetch_group(
    call: &RequestContext,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
    let requested = group.topics.map(|topics| {
        topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
    });
    let member = optional_string(&group.member_id).unwrap_or_default();
    if let Err(error) = check_member(call, &group.group_id.0, member, group.member_epoch).await {
        return response.with_error_code(offset_code(&error).code());
    }
    match read(call, &group.group_id.0, &requested, require_stable).await {
        Ok(found) => {
            let topics = found.into_iter().map(|(name, positions)| {
                let partitions = positions.into_iter().map(partition).collect();
                OffsetFetchResponseTopics::default().with_name(name).with_partitions(partitions)
            });
            response.with_topics(topics.collect())
        }
        Err(error) => response.with_error_code(code(&error).code()),
    }
}

/// Refuses a stale member of a group with server-side assignment. Other groups ignore the member
/// fields, and a client that names no member may leave the epoch at 0.
async fn check_member(
    call: &RequestContext,
    group: &str,
    member: String,
    epoch: i32,
) -> Result<(), Error> {
    if member.is_empty() || epoch < 0 {
        return Ok(());
    }
    let (session, group) = (&call.session, stored_name(group));
    // A commit without offsets only checks the member.
    let by = Committer { member, epoch: Some(epoch.cast_unsigned()), ..Committer::default() };
    let request = CoordinatorRequest::Commit { by, partitions: Partitions::default() };
    let Err(refusal) = session.group_request(group, request, session.routing()).await else {
        return Ok(());
    };
    match session.describe_group(group, session.routing()).await {
        Ok(found) if found.kind != GroupKind::Consumer => Ok(()),
        Err(error) if error.code == Code::UNKNOWN_GROUP => Ok(()),
        Ok(_) | Err(_) => Err(refusal),
    }
}

/// Returns the committed offsets by topic, in request order.
async fn read(
    call: &RequestContext,
    group: &StrBytes,
    requested: &RequestedPartitions,
    require_stable: bool,
) -> Result<Vec<(TopicName, Vec<Fetched>)>, Error> {
    super::check_name_bytes(requested.iter().flatten().map(|(name, all)| (name.len(), all.len())))?;
    let named = requested.as_ref().map(|topics| {
        let each = topics.iter().flat_map(|(name, numbers)| {
            numbers.iter().map(|number| (name.to_string(), number.cast_unsigned()))
        });
        each.collect()
    });
    // librdkafka's admin client caches the coordinator, and crashes on `NOT_COORDINATOR`.
    let (session, routing, group) = (&call.session, Routing::Forward, stored_name(group));
    let mut found: Vec<Fetched> = if require_stable {
        session.fetch_stable_offsets(group, named, routing).await?
    } else {
        let committed = session.committed_offsets(group, named, routing).await?;
        committed.into_iter().map(|position| (position, false)).collect()
    };
    for (position, _) in &mut found {
        remove_foreign_epoch(session, position);
        tokio::task::consume_budget().await;
    }
    let mut found = found.into_iter();
    if let Some(topics) = requested {
        let each = topics
            .iter()
            .map(|(name, numbers)| (name.clone(), found.by_ref().take(numbers.len()).collect()));
        return Ok(each.collect());
    }
    let mut topics: BTreeMap<String, Vec<Fetched>> = BTreeMap::new();
    for (position, is_pending) in found {
        topics.entry(position.topic.clone()).or_default().push((position, is_pending));
    }
    Ok(topics.into_iter().map(|(name, positions)| (text(name).into(), positions)).collect())
}

/// Removes a committed leader epoch unless the log confirms it. It may be unset, or copied from
/// another cluster. Clients that trusted it would ignore metadata with lower epochs, take later
/// offsets for older ones, or assume a truncation.
fn remove_foreign_epoch(session: &Session, position: &mut Position) {
    let Position { topic, partition, committed: Some(committed), .. } = position else { return };
    let is_valid = |epoch: &u32| session.has_epoch_at(topic, *partition, committed.offset, *epoch);
    committed.leader_epoch = committed.leader_epoch.filter(is_valid);
}

/// Returns partition, offset, leader epoch and metadata; -1 if nothing is committed, or the offset
/// is withheld.
fn position_fields((position, is_pending): Fetched) -> (i32, i64, i32, Option<StrBytes>) {
    let number = position.partition.cast_signed();
    let Some(committed) = position.committed.filter(|_| !is_pending) else {
        return (number, -1, -1, Some(text("")));
    };
    let offset = i64::try_from(committed.offset).unwrap_or(i64::MAX);
    let epoch = committed.leader_epoch.map_or(-1, u32::cast_signed);
    (number, offset, epoch, Some(text(committed.metadata)))
}

/// Returns the error code of a position. The client retries until no offset is pending (KIP-447).
fn position_code((_, is_pending): &Fetched) -> i16 {
    if *is_pending { ResponseError::UnstableOffsetCommit.code() } else { 0 }
}

fn partition(fetched: Fetched) -> OffsetFetchResponsePartitions {
    let error_code = position_code(&fetched);
    let (number, offset, epoch, metadata) = position_fields(fetched);
    OffsetFetchResponsePartitions::default()
        .with_partition_index(number)
        .with_error_code(error_code)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(metadata)
}

fn legacy_partition(fetched: Fetched) -> OffsetFetchResponsePartition {
    let error_code = position_code(&fetched);
    let (number, offset, epoch, metadata) = position_fields(fetched);
    OffsetFetchResponsePartition::default()
        .with_partition_index(number)
        .with_error_code(error_code)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(metadata)
}

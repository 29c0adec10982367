//! Opens, continues and closes share sessions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::feeds::share::{Consumer, Partitions};
use kontiki_broker::groups::coordinator::TopicPartition;
use kontiki_storage::id::TopicId;
use uuid::Uuid;

use super::Refusal;
use crate::api::RequestContext;
use crate::sessions::share::ShareSession;

/// The epochs of the requests that open and close a session.
pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;
/// Maximum number of sessions of a listener, as in Kafka, and of partitions in one session.
const SESSIONS_MAX: usize = 2_000;
const PARTITIONS_MAX: usize = 10_000;
/// Maximum length of a member id, which is a UUID.
const MEMBER_BYTES_MAX: usize = 36;

/// Returns the partition of a topic that exists.
pub(super) fn partition(
    call: &RequestContext,
    topic: Uuid,
    index: i32,
) -> Result<TopicPartition, Refusal> {
    let number =
        call.cluster.topic_number(topic).filter(|it| call.session.topic_name(*it).is_some());
    let unknown = || Refusal::new(ResponseError::UnknownTopicId, "the topic does not exist");
    // A negative index wraps to a partition number that does not exist.
    Ok(TopicPartition {
        topic: TopicId(number.ok_or_else(unknown)?),
        partition: index.cast_unsigned(),
    })
}

/// Opens, continues or closes a session, and lets `change` edit its partitions. Returns the
/// member's consumer and those partitions.
pub(super) fn advance(
    call: &RequestContext,
    (group, member): (&Option<GroupId>, &Option<StrBytes>),
    epoch: i32,
    change: impl FnOnce(&mut BTreeSet<TopicPartition>),
) -> Result<(Arc<Consumer>, Partitions), Refusal> {
    let group = group.as_ref().map(|it| it.0.to_string()).unwrap_or_default();
    let member = member.as_ref().map(ToString::to_string).unwrap_or_default();
    if group.is_empty() || !(1..=MEMBER_BYTES_MAX).contains(&member.len()) {
        let reason =
            format!("expected a group id, and a member id of 1 to {MEMBER_BYTES_MAX} bytes");
        return Err(Refusal::new(ResponseError::InvalidRequest, reason));
    }
    call.session.check_share_member(&group).map_err(|error| match error.is_retryable() {
        // Clients open a new session after this error.
        true => Refusal::new(ResponseError::ShareSessionNotFound, error),
        false => Refusal::of_group(&error),
    })?;
    let (mut all, key) = (call.connection.shares.lock(), (group, member));
    if epoch == INITIAL_EPOCH {
        let known = all.remove(&key).map(|session| session.consumer);
        if all.len() >= SESSIONS_MAX {
            let reason =
                format!("this node has {SESSIONS_MAX} share sessions: use fewer consumers");
            return Err(Refusal::new(ResponseError::ShareSessionLimitReached, reason));
        }
        // The member keeps the records that it holds.
        let consumer = known.unwrap_or_else(|| call.session.share_consumer(&key.0, &key.1));
        let (connection, partitions) = (call.connection.number, Partitions::default());
        all.insert(
            key.clone(),
            ShareSession { connection, next_epoch: epoch, partitions, consumer },
        );
        call.connection.has_share_session.store(true, Ordering::Relaxed);
    }
    let missing =
        || Refusal::new(ResponseError::ShareSessionNotFound, "open a session with epoch 0");
    if epoch == FINAL_EPOCH {
        return all.remove(&key).map(|it| (it.consumer, Partitions::default())).ok_or_else(missing);
    }
    let session = all.get_mut(&key).ok_or_else(missing)?;
    if epoch != session.next_epoch {
        let reason = format!("expected the session epoch {}, not {epoch}", session.next_epoch);
        return Err(Refusal::new(ResponseError::InvalidShareSessionEpoch, reason));
    }
    session.next_epoch = epoch.checked_add(1).unwrap_or(1);
    change(Arc::make_mut(&mut session.partitions));
    if session.partitions.len() > PARTITIONS_MAX {
        all.remove(&key);
        let reason =
            format!("a share session has at most {PARTITIONS_MAX} partitions: add members");
        return Err(Refusal::new(ResponseError::InvalidRequest, reason));
    }
    Ok((Arc::clone(&session.consumer), Arc::clone(&session.partitions)))
}

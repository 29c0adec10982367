//! Fetch sessions (KIP-227). A request names only the partitions that it changes, and a response
//! only those that have changed. A connection has at most one session, which ends with it.
//!
//! Memory: about 200 bytes for each partition, of which a listener caches [`PARTITIONS_MAX`].

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use uuid::Uuid;

/// Maximum number of partitions in all sessions of a listener. Further clients get no session.
pub(crate) const PARTITIONS_MAX: usize = 250_000;
/// The part of that which one session may use, so that one client cannot fill the cache.
const SESSION_PARTITIONS_MAX: usize = PARTITIONS_MAX / 10;
/// A topic's map takes as much memory as this many partitions.
const TOPIC_WEIGHT: usize = 6;
/// The epochs of a request that opens a session, and of one that has none.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// A longer name is not that of a topic, and is not worth caching.
const NAME_BYTES_MAX: usize = 512;

/// A partition's request, and the high watermark, last stable offset and log start last sent.
pub(crate) type Cached = (FetchPartition, Option<[i64; 3]>);

struct Session {
    next_epoch: i32,
    uses_ids: bool,
    /// A topic has either a name or an id.
    topics: BTreeMap<(TopicName, Uuid), BTreeMap<i32, Cached>>,
    /// Has a permit for each partition.
    room: OwnedSemaphorePermit,
}

/// The session of one connection.
pub(crate) struct FetchSession {
    room: Arc<Semaphore>,
    /// The id of the current or the last session.
    id: i32,
    current: Option<Session>,
}

impl FetchSession {
    pub(crate) fn new(room: &Arc<Semaphore>) -> Self {
        Self { room: Arc::clone(room), id: 0, current: None }
    }

    /// Applies a request to the session, and makes it name all of the session's partitions. Returns
    /// the session's id, or 0 for a request without one.
    pub(crate) fn begin(
        &mut self,
        request: &mut FetchRequest,
        uses_ids: bool,
    ) -> Result<i32, ResponseError> {
        let epoch = request.session_epoch;
        let is_own = request.session_id == self.id;
        if epoch == FINAL_EPOCH {
            self.current.take_if(|_| is_own);
            return Ok(0);
        }
        if epoch == INITIAL_EPOCH {
            self.id = self.id.checked_add(1).unwrap_or(1);
            let room = Arc::clone(&self.room).try_acquire_many_owned(0).ok();
            let topics = BTreeMap::new();
            self.current = room.map(|room| Session { next_epoch: epoch, uses_ids, topics, room });
        } else if !is_own {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        let session = self.current.as_mut().ok_or(ResponseError::FetchSessionIdNotFound)?;
        if epoch != session.next_epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if uses_ids != session.uses_ids {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        if session.update(request, &self.room).is_none() {
            self.current = None;
            return if epoch == INITIAL_EPOCH {
                Ok(0)
            } else {
                Err(ResponseError::FetchSessionIdNotFound)
            };
        }
        if epoch != INITIAL_EPOCH {
            let topics = session.topics.iter().map(|((name, id), partitions)| {
                let partitions = partitions.values().map(|(requested, _)| requested.clone());
                let topic = FetchTopic::default().with_topic(name.clone()).with_topic_id(*id);
                topic.with_partitions(rotated(partitions.collect(), epoch))
            });
            request.topics = rotated(topics.collect(), epoch);
        }
        Ok(self.id)
    }

    /// Returns the partitions of a topic in the session `id`.
    pub(crate) fn partitions(
        &mut self,
        id: i32,
        topic: (TopicName, Uuid),
    ) -> Option<&mut BTreeMap<i32, Cached>> {
        self.current.as_mut().filter(|_| id == self.id)?.topics.get_mut(&topic)
    }
}

impl Session {
    /// Returns `None` if the cache has no room.
    fn update(&mut self, request: &FetchRequest, room: &Arc<Semaphore>) -> Option<()> {
        for topic in request.topics.iter().filter(|it| !it.partitions.is_empty()) {
            // A copy, because the name would keep its whole request in memory.
            let name = (topic.topic.len() <= NAME_BYTES_MAX)
                .then(|| StrBytes::from_string(topic.topic.to_string()))?;
            let cached = self.topics.entry((name.into(), topic.topic_id)).or_default();
            for requested in &topic.partitions {
                let requested = requested.clone().with_unknown_tagged_fields(BTreeMap::new());
                let sent = cached.get(&requested.partition).and_then(|(_, sent)| *sent);
                cached.insert(requested.partition, (requested, sent));
            }
        }
        let forgotten = request.forgotten_topics_data.iter();
        for topic in forgotten.filter(|_| request.session_epoch != INITIAL_EPOCH) {
            if let Some(cached) = self.topics.get_mut(&(topic.topic.clone(), topic.topic_id)) {
                topic.partitions.iter().for_each(|index| drop(cached.remove(index)));
            }
        }
        self.topics.retain(|_, cached| !cached.is_empty());
        let count = self.topics.values().map(|cached| TOPIC_WEIGHT + cached.len()).sum();
        let held = self.room.num_permits();
        if count > SESSION_PARTITIONS_MAX {
            return None;
        } else if held > count {
            drop(self.room.split(held - count));
        } else if held < count {
            let more = u32::try_from(count - held).ok()?;
            self.room.merge(Arc::clone(room).try_acquire_many_owned(more).ok()?);
        }
        Some(())
    }
}

/// Lets each item come first at times, so that a small `max_bytes` starves none. The steps are
/// irregular, because the broker also rotates.
fn rotated<T>(mut items: Vec<T>, epoch: i32) -> Vec<T> {
    let turn = epoch.cast_unsigned().wrapping_mul(0x9E37_79B9) >> 12;
    let first = (turn as usize).checked_rem(items.len()).unwrap_or(0);
    items.rotate_left(first);
    items
}

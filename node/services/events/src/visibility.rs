//! Tells the holder of an event's copy whether the event has been hidden since. It reads only index
//! rows, on the store's leader.

use kontiki_base::{Error, Kind};
use kontiki_shards::leader_read::{ReadContext, ReadOutput, StorageResult};
use kontiki_shards::wire::{Request, Response, decode, encode};
use kontiki_shards::{PartitionLocation, boxed, peer_requests};
use kontiki_state::catalog::Catalog;
use kontiki_state::model_mutant::ModelMutant;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::events::{EventRow, StreamRow};
use kontiki_state::partition::{PartitionState, read};
use kontiki_state::shard;
use kontiki_storage::View;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use minicbor::{Decode, Encode};

use crate::Events;
use crate::event::Event;

/// Maximum number of keys in one request to the leader, which reads their rows without yielding.
const KEYS_MAX: usize = 256;

/// Names an event.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EventKey {
    #[n(0)]
    stream: String,
    #[n(1)]
    revision: u64,
    /// The position and time of a copy. A store that is deleted and created again reuses revisions.
    #[n(2)]
    copy: Option<(u64, i64)>,
}

/// The state of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Visibility {
    /// Nothing hides the event. It has the time of its expiry, if its stream has an age limit.
    #[n(0)]
    Visible(#[n(0)] Option<i64>),
    /// Only the count limit of its stream hides the event.
    #[n(1)]
    OverCount,
    /// The event is deleted, truncated or expired.
    #[n(2)]
    Deleted,
}

/// The result of [`Events::visibility`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Visibilities {
    /// The position of the store's last event.
    #[n(0)]
    pub head: u64,
    /// One for each key.
    #[n(1)]
    pub events: Vec<Visibility>,
}

#[derive(Debug, Encode, Decode)]
struct Query {
    #[n(0)]
    partition: u64,
    #[n(1)]
    keys: Vec<EventKey>,
}

peer_requests! {
    into Request, from Response::Events(bytes) => decode::<Visibilities>(&bytes)?;

    ReadVisibility(query: Query) -> Visibilities =
        Request::EventVisibility(encode(&query)), found => found;
}

impl EventKey {
    /// Returns the key of an event that was read or copied from the store.
    pub fn of(event: &Event) -> Self {
        let copy = Some((event.position, event.time_ms));
        Self { stream: event.content.stream.clone(), revision: event.revision, copy }
    }

    /// Returns the key of a link's target. One that is not appended yet counts as visible.
    pub fn linked(stream: &str, revision: u64) -> Self {
        Self { stream: stream.to_owned(), revision, copy: None }
    }

    fn visibility(&self, stream: StreamRow, stored: Option<EventRow>, now_ms: i64) -> Visibility {
        if ModelMutant::SubscriptionDeliversDeleted.is_enabled() {
            return Visibility::Visible(None);
        }
        let (revision, copy) = (self.revision, self.copy);
        if revision >= stream.count {
            return if copy.is_some() { Visibility::Deleted } else { Visibility::Visible(None) };
        }
        let stored = stored.map(|row| (row.offset.0 + 1, row.time_ms));
        let time_ms = copy.or(stored).map_or(now_ms, |(_, time_ms)| time_ms);
        let uncounted = StreamRow { count_max: 0, ..stream };
        if uncounted.hides(revision, time_ms, now_ms) {
            return Visibility::Deleted;
        }
        if stream.hides(revision, time_ms, now_ms) {
            return Visibility::OverCount;
        }
        // The limit that removed an event may have been lifted since.
        if stored.is_none() || (copy.is_some() && copy != stored) {
            return Visibility::Deleted;
        }
        Visibility::Visible(stream.expiry_ms(time_ms))
    }
}

impl Events {
    /// Returns the state of each event. It reflects every change that was acknowledged before the
    /// call.
    ///
    /// # Errors
    /// The store is unavailable. The events of a store that does not exist are deleted.
    #[boxed]
    pub async fn visibility(&self, store: &str, keys: &[EventKey]) -> Result<Visibilities, Error> {
        let location = match self.node.catalog.look_up(|it| locate(it, store)) {
            Err(error) if error.kind == Kind::NotFound => {
                return Ok(Visibilities { head: 0, events: vec![Visibility::Deleted; keys.len()] });
            }
            located => located?,
        };
        let (mut result, mut rest) = (Visibilities::default(), keys);
        loop {
            let (own, later) = rest.split_at(rest.len().min(KEYS_MAX));
            let request =
                ReadVisibility(Query { partition: location.partition.0, keys: own.to_vec() });
            let deadline = self.node.default_deadline();
            let (found, _) = self.node.read_partition(location, request, deadline).await?;
            result.head = found.head;
            result.events.extend(found.events);
            if later.is_empty() {
                return Ok(result);
            }
            rest = later;
        }
    }

    /// Serves an encoded request for the state of events.
    ///
    /// # Errors
    /// This node does not lead the store's shard, or the shard lacks the store.
    pub async fn serve_visibility(
        reading: &ReadContext<'_>,
        request: &[u8],
    ) -> Result<ReadOutput, Error> {
        let query: Query = decode(request)?;
        let partition = PartitionId(query.partition);
        let read_rows = |view: &dyn View, space: Space| -> StorageResult<Result<_, Error>> {
            let state = read::partition(view, space, partition)?;
            if state.as_ref().is_some_and(PartitionState::is_moving) {
                return Ok(Err(Error::moved()));
            }
            let Some(state) = state.filter(PartitionState::is_live) else {
                return Ok(Err(Error::not_ready()));
            };
            // A row that is not restored yet must not be taken for a deleted event.
            if shard::is_restoring(view, space)? {
                return Ok(Err(Error::not_ready()));
            }
            let index = EventIndex { view, keys: IndexKeys { space, partition } };
            let (now_ms, mut events) = (reading.node.time_ms(), Vec::new());
            for key in &query.keys {
                let stream = index.stream(&key.stream)?;
                let stored = index.event(&key.stream, key.revision)?;
                events.push(key.visibility(stream, stored, now_ms));
            }
            Ok(Ok(Visibilities { head: state.log_end_offset.0, events }))
        };
        let found = reading.read_confirmed(read_rows).await??;
        // A row that a move has just removed must not be taken for a deleted event.
        reading.check_hosted([partition]).await?;
        Ok(Response::Events(encode(&found)).into())
    }
}

/// Finds a store. Unlike [`Events::locate`], it does not create the default store again.
fn locate(catalog: &Catalog, store: &str) -> Result<PartitionLocation, Error> {
    let topic = catalog.topic_named(store).filter(|topic| topic.settings().event_store);
    match topic.and_then(|topic| Some((topic.topic, topic.partitions.first()?))) {
        Some((topic, at)) => {
            Ok(PartitionLocation { topic, partition: at.partition, shard: at.shard })
        }
        None if catalog.is_restoring() => Err(Error::not_ready()),
        None => Err(Error::unknown_topic(store)),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::partition::events::StreamStatus;
    use kontiki_storage::id::Offset;

    use super::Visibility::{Deleted, OverCount, Visible};
    use super::*;

    #[test]
    fn a_copy_is_visible_only_while_its_own_event_is() {
        let key =
            EventKey::of(&Event { revision: 1, position: 8, time_ms: 50, ..Event::default() });
        let row = StreamRow { status: StreamStatus::Exists, count: 3, ..StreamRow::default() };
        let stored = |time_ms| Some(EventRow { offset: Offset(7), time_ms });
        for (stream, event, expected) in [
            (row, stored(50), Visible(None)),
            (StreamRow { age_ms_max: 51, ..row }, stored(50), Visible(Some(101))),
            (StreamRow { age_ms_max: 50, ..row }, stored(50), Deleted),
            (StreamRow { count_max: 1, ..row }, None, OverCount),
            (StreamRow { count_max: 1, truncate_before: 2, ..row }, stored(50), Deleted),
            (StreamRow { status: StreamStatus::Tombstoned, ..row }, stored(50), Deleted),
            (row, None, Deleted),
            (row, stored(60), Deleted),
            (StreamRow::default(), None, Deleted),
        ] {
            assert_eq!(key.visibility(stream, event, 100), expected, "{stream:?} {event:?}");
        }
        let target = |revision| EventKey::linked("s", revision).visibility(row, None, 100);
        assert_eq!([target(2), target(3)], [Deleted, Visible(None)]);
    }
}

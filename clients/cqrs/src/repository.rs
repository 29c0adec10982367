//! Loads and saves aggregates with optimistic concurrency, and keeps their snapshots.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::events::{Append, EventStore, Read, Selection, StreamLimits, new_event};
use kontiki_client::transactions::{Outcome, Unit};
use kontiki_client::{codes, v1};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Aggregate, Entity, Error, fingerprint, json};

/// Maximum number of retries after conflicts. Each conflict means that another writer succeeded.
const RETRIES_MAX: u64 = 100;
/// A concurrent deletion, or a new snapshot and a truncation, can look like missing events.
const LOADS_MAX: usize = 3;
/// The metadata of a snapshot whose writer has checked that it loads as the same state.
const VERIFIED: &str = r#"{"verified":true}"#;

/// Loads and saves the aggregates of one type. Clones are cheap.
#[derive(Debug)]
pub struct Repository<A> {
    store: EventStore,
    snapshots: Option<Arc<Snapshots<A>>>,
}

/// The functions are stored so that only aggregates with snapshots need to be serializable.
#[derive(Debug)]
struct Snapshots<A> {
    interval: u64,
    encode: fn(u64, &A) -> Result<Bytes, Error>,
    decode: fn(&[u8]) -> Result<Snapshot<A>, Error>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Snapshot<S> {
    version: u64,
    state: S,
}

impl<A> Clone for Repository<A> {
    fn clone(&self) -> Self {
        Self { store: self.store.clone(), snapshots: self.snapshots.clone() }
    }
}

impl<A: Aggregate> Repository<A> {
    /// Creates a repository without snapshots.
    #[must_use]
    pub fn new(store: &EventStore) -> Self {
        Self { store: store.clone(), snapshots: None }
    }

    /// Stores the state after every `interval` events, in the stream `snapshot-<stream>`, and loads
    /// from there. A snapshot is ignored if it cannot be decoded, or has other top-level fields
    /// than the aggregate. When deleting an aggregate's stream, delete that stream too.
    ///
    /// A state that would load differently is not stored, with a warning. That check cannot see
    /// fields with `#[serde(skip)]`, which load with their defaults.
    #[must_use]
    pub fn with_snapshots(mut self, interval: u64) -> Self
    where
        A: Serialize + DeserializeOwned,
    {
        self.snapshots = Some(Arc::new(Snapshots {
            interval: interval.max(1),
            encode: encode_snapshot::<A>,
            decode: decode_snapshot::<A>,
        }));
        self
    }

    /// Returns the event store.
    #[must_use]
    pub fn store(&self) -> &EventStore {
        &self.store
    }

    /// Loads the current state. An aggregate that does not exist has the default state and
    /// version 0.
    ///
    /// # Errors
    /// Returns the client's error, [`Error::UndecodableEvent`] or [`Error::IncompleteHistory`].
    pub async fn load(&self, id: &str) -> Result<Entity<A>, Error> {
        for _ in 1..LOADS_MAX {
            match Box::pin(self.load_once(id)).await {
                Err(Error::IncompleteHistory { .. }) => {}
                loaded => return loaded,
            }
        }
        Box::pin(self.load_once(id)).await
    }

    async fn load_once(&self, id: &str) -> Result<Entity<A>, Error> {
        let mut entity = Entity::new(id);
        if let Some((snapshot, is_verified)) = self.read_snapshot(&entity.stream).await? {
            if !is_verified {
                // The snapshot may differ from the events, so it counts only if they are unusable.
                match self.load_as_of(id, i64::MAX).await {
                    Err(Error::IncompleteHistory { .. } | Error::UndecodableEvent(_)) => {}
                    loaded => return loaded,
                }
            }
            let Snapshot { version, state } = snapshot;
            (entity.state, entity.version, entity.snapshot_version) = (state, version, version);
            if self.replay(&mut entity, i64::MAX).await? {
                return Ok(entity);
            }
        }
        self.load_as_of(id, i64::MAX).await
    }

    /// Loads the state at a time, in milliseconds since the Unix epoch. It uses no snapshot.
    ///
    /// # Errors
    /// Same as [`Repository::load`].
    pub async fn load_as_of(&self, id: &str, time_ms: i64) -> Result<Entity<A>, Error> {
        let mut entity = Entity::new(id);
        self.replay(&mut entity, time_ms).await?;
        Ok(entity)
    }

    /// Appends the recorded events and advances the version, so that the entity can be changed and
    /// saved again. Returns the position of the last event, or 0 if none was recorded.
    ///
    /// # Errors
    /// Returns [`Error::Conflict`] if the stream is no longer at the entity's version. After any
    /// error the entity is unchanged, and saving it again stores no event twice.
    pub async fn save(&self, entity: &mut Entity<A>) -> Result<u64, Error> {
        let Some(append) = entity.to_append() else { return Ok(0) };
        let appended = self.store.append(append).await.map_err(|failure| {
            let actual = failure.conflicts.first().and_then(|conflict| conflict.actual);
            match actual.filter(|actual| actual.status() != v1::StreamStatus::Tombstoned) {
                Some(actual) => Error::Conflict {
                    stream: entity.stream.clone(),
                    expected: entity.version,
                    actual: actual.count,
                },
                None => Error::Client(failure.error),
            }
        })?;
        self.advance(entity).await;
        Ok(appended.position)
    }

    /// Loads an aggregate, passes it to `change` and saves it. After a conflict it starts over, up
    /// to 100 times. Returns the result of [`Repository::save`].
    ///
    /// # Errors
    /// Returns the error of `change`, of the load or of the last save.
    pub async fn update<F>(&self, id: &str, mut change: F) -> Result<u64, Error>
    where
        F: FnMut(&mut Entity<A>) -> Result<(), Error>,
    {
        let mut retries = Retries::default();
        loop {
            let mut entity = self.load(id).await?;
            change(&mut entity)?;
            match self.save(&mut entity).await {
                Ok(position) => return Ok(position),
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    /// Commits the recorded events together with the other writes of `unit`.
    pub(crate) async fn commit(
        &self,
        mut entity: Entity<A>,
        mut unit: Unit,
    ) -> Result<Outcome, Error> {
        if let Some(append) = entity.to_append() {
            unit.append(self.store.name(), append);
        }
        let outcome = Box::pin(unit.commit()).await?;
        if outcome.duplicate.is_none() && !entity.unsaved.is_empty() {
            self.advance(&mut entity).await;
        }
        Ok(outcome)
    }

    /// Applies the events after the entity's version. Returns false, and applies none, if the
    /// entity is from a snapshot of a stream that was deleted since.
    async fn replay(&self, entity: &mut Entity<A>, as_of_ms: i64) -> Result<bool, Error> {
        let all = Read::new(Selection::stream(entity.stream.clone())).start(entity.version);
        let is_current = as_of_ms == i64::MAX;
        let read = if is_current { all.clone() } else { all.clone().as_of_ms(as_of_ms) };
        let mut pages = self.store.pages(read);
        let mut page = pages.next().await?.unwrap_or_default();
        let deleted = Box::pin(self.deleted_before(entity, &page)).await?;
        let count = |page: &v1::ReadEventsResponse| page.stream.unwrap_or_default().count;
        if entity.version > 0 && (entity.version <= deleted || entity.version > count(&page)) {
            return Ok(false);
        }
        let mut next = entity.version.max(deleted);
        loop {
            for event in &page.events {
                if event.revision != next {
                    return Err(incomplete(entity, next));
                }
                let decoded = json::decode_event::<A::Event>(event)
                    .map_err(|error| Error::UndecodableEvent(error.to_string()))?;
                entity.state.apply(&decoded);
                next += 1;
                entity.version = next;
            }
            let Some(following) = pages.next().await? else { break };
            page = following;
        }
        // The remaining events must be later than `as_of_ms`, and not missing.
        if next < count(&page)
            && (is_current || self.store.read(all.start(next).end(next)).await?.events.is_empty())
        {
            return Err(incomplete(entity, next));
        }
        if is_current {
            // Deleted events count towards the version.
            entity.version = next;
        }
        Ok(true)
    }

    /// Marks the recorded events as saved, and stores a snapshot if one is due.
    async fn advance(&self, entity: &mut Entity<A>) {
        entity.version = entity.next_version();
        entity.unsaved.clear();
        // The events are stored, so the save has succeeded. A later one repeats the snapshot.
        if let Err(error) = Box::pin(self.write_snapshot(entity)).await {
            tracing::warn!(stream = entity.stream, %error, "failed to store a snapshot");
        }
    }

    /// Returns the revision at which a soft-deleted stream starts again, as of `page`. It may be 0
    /// for a deletion before the entity's version.
    async fn deleted_before(
        &self,
        entity: &Entity<A>,
        page: &v1::ReadEventsResponse,
    ) -> Result<u64, Error> {
        let stream = page.stream.unwrap_or_default();
        if stream.status() != v1::StreamStatus::Exists {
            return Ok(stream.count);
        }
        if stream.truncate_before < entity.version.max(1) {
            return Ok(0);
        }
        // Only the metadata tells a truncation from a deletion and a new start.
        let metadata = Selection::stream(format!("$${}", entity.stream));
        let newest = self.store.read(Read::new(metadata).backward().limit(1)).await?.events.pop();
        let Some(newest) = newest.filter(|event| event.position <= page.head) else {
            return Err(incomplete(entity, entity.version));
        };
        let limits: Value = serde_json::from_slice(&newest.data).unwrap_or_default();
        if limits["$tb"].as_u64() >= Some(i64::MAX.cast_unsigned()) {
            return Ok(stream.truncate_before);
        }
        Ok(limits["kontiki.deleted-before"].as_u64().unwrap_or(0))
    }

    /// Returns the newest snapshot if it is usable, and whether its writer has verified it.
    async fn read_snapshot(&self, stream: &str) -> Result<Option<(Snapshot<A>, bool)>, Error> {
        let Some(snapshots) = &self.snapshots else { return Ok(None) };
        let newest = Read::new(Selection::stream(snapshot_stream(stream))).backward().limit(1);
        let Some(event) = self.store.read(newest).await?.events.pop() else { return Ok(None) };
        let snapshot = (snapshots.decode)(&event.data).map(|it| (it, event.metadata == VERIFIED));
        Ok(snapshot.inspect_err(|error| tracing::warn!(stream, %error, "ignoring a snapshot")).ok())
    }

    async fn write_snapshot(&self, entity: &mut Entity<A>) -> Result<(), Error> {
        let Some(snapshots) = &self.snapshots else { return Ok(()) };
        if entity.version - entity.snapshot_version < snapshots.interval {
            return Ok(());
        }
        let stream = snapshot_stream(&entity.stream);
        let data = (snapshots.encode)(entity.version, &entity.state)?;
        if entity.snapshot_version == 0 {
            let mut limits = StreamLimits::default();
            limits.count_max = Some(1);
            self.store.alter_stream(&stream, limits).await?;
        }
        let mut event = new_event(stream, "Snapshot", data);
        event.metadata = VERIFIED.into();
        let append = Append::new().event(event);
        self.store.append(append).await.map_err(|failure| failure.error)?;
        entity.snapshot_version = entity.version;
        Ok(())
    }
}

fn incomplete<A>(entity: &Entity<A>, revision: u64) -> Error {
    Error::IncompleteHistory { stream: entity.stream.clone(), revision }
}

fn encode_snapshot<A: Serialize + DeserializeOwned>(
    version: u64,
    state: &A,
) -> Result<Bytes, Error> {
    let data = json::encode(&Snapshot { version, state })?;
    fingerprint::ensure_same(state, &decode_snapshot::<A>(&data)?.state)?;
    Ok(data)
}

/// Decodes a snapshot. A field that was added since would have its default value, not the one that
/// the events give it, so other fields are an error.
fn decode_snapshot<A: Serialize + DeserializeOwned>(data: &[u8]) -> Result<Snapshot<A>, Error> {
    let snapshot: Snapshot<A> = json::decode("snapshot", data)?;
    let stored: Snapshot<Value> = json::decode("snapshot", data)?;
    // Values are not compared, because the order of a set can differ.
    let expected = json::field_names(&json::encode(&snapshot.state)?);
    if json::field_names(&json::encode(&stored.state)?) != expected {
        let expected = expected.unwrap_or_default();
        return Err(Error::Invalid(format!("the snapshot's fields are not {expected:?}")));
    }
    Ok(snapshot)
}

fn snapshot_stream(stream: &str) -> String {
    format!("snapshot-{stream}")
}

/// Counts the conflicts of one operation.
#[derive(Debug, Default)]
pub(crate) struct Retries(u64);

impl Retries {
    /// Waits before the next attempt. Returns `error` if it is no conflict, or one too many.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        // A concurrent delivery has committed the key, as another user or with another decision.
        let is_key_taken =
            matches!(&error, Error::Client(it) if it.code == codes::FINGERPRINT_MISMATCH);
        if !(error.is_conflict() || is_key_taken) || self.0 == RETRIES_MAX {
            return Err(error);
        }
        tokio::time::sleep(Duration::from_millis(self.0)).await;
        self.0 += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct State {
        total: u64,
        last: Option<u64>,
    }

    #[test]
    fn a_state_that_would_load_differently_has_no_snapshot() {
        assert!(encode_snapshot(1, &Some(1.5)).is_ok());
        assert!(encode_snapshot(1, &Some(f64::INFINITY)).is_err());
    }

    #[test]
    fn a_snapshot_with_other_fields_is_an_error() {
        let is_used = |state: &str| {
            let data = format!(r#"{{"version":1,"state":{state}}}"#);
            decode_snapshot::<State>(data.as_bytes()).is_ok()
        };
        assert!(is_used(r#"{"last":null,"total":1}"#));
        assert!(!is_used(r#"{"total":1}"#));
        assert!(!is_used(r#"{"total":1,"last":1,"first":1}"#));
    }
}

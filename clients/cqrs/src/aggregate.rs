//! An aggregate, and a loaded instance with its version and unsaved events. It does no I/O.

use kontiki_client::events::{Append, Expected, new_event, new_id};
use kontiki_client::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Error, fingerprint, json};

/// A state that is derived from the events of one stream. The default is the state without events.
pub trait Aggregate: Default + Send + Sync + 'static {
    /// An enum with one variant for each event type.
    type Event: Serialize + DeserializeOwned + Send + Sync;

    /// The first part of each stream's name, which is `<CATEGORY>-<id>`.
    const CATEGORY: &'static str;

    /// Changes the state. It cannot refuse an event, because the event has already happened.
    fn apply(&mut self, event: &Self::Event);
}

/// One aggregate, loaded by a [`Repository`](crate::Repository).
#[derive(Debug, Clone)]
pub struct Entity<A> {
    pub(crate) stream: String,
    pub(crate) state: A,
    pub(crate) version: u64,
    /// The version of the newest known snapshot; 0 if there is none.
    pub(crate) snapshot_version: u64,
    pub(crate) unsaved: Vec<v1::NewEvent>,
}

impl<A: Aggregate> Entity<A> {
    /// Creates an aggregate without events. Saving it fails if its stream has any.
    #[must_use]
    pub fn new(id: &str) -> Self {
        let stream = format!("{}-{id}", A::CATEGORY);
        Self { stream, state: A::default(), version: 0, snapshot_version: 0, unsaved: Vec::new() }
    }

    /// Returns the name of the stream.
    #[must_use]
    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// Returns the state, including the effects of unsaved events.
    #[must_use]
    pub fn state(&self) -> &A {
        &self.state
    }

    /// Returns the number of events in the stream at the last load or save; 0 for a new aggregate.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Applies an event as a later load will decode it, and keeps it for the next save. Metadata
    /// and tags can be set on the result.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the event would not load as the same value, for example
    /// because it has a NaN. The state is then unchanged.
    pub fn record(&mut self, event: &A::Event) -> Result<&mut v1::NewEvent, Error> {
        let (event_type, data) = json::encode_variant(event)?;
        // An event that cannot be decoded would make every later load fail.
        let decoded: A::Event = json::decode_variant(&event_type, &data)?;
        fingerprint::ensure_same(event, &decoded)?;
        let mut encoded = new_event(self.stream.clone(), event_type, data);
        // The id is chosen here so that a save can be repeated after an unknown outcome.
        encoded.id = new_id();
        self.state.apply(&decoded);
        let index = self.unsaved.len();
        self.unsaved.push(encoded);
        Ok(&mut self.unsaved[index])
    }

    /// Returns the version after the next save.
    pub(crate) fn next_version(&self) -> u64 {
        self.version + self.unsaved.len() as u64
    }

    /// Returns the append that saves the unsaved events, if there are any.
    pub(crate) fn to_append(&self) -> Option<Append> {
        (!self.unsaved.is_empty()).then(|| {
            let append = Append::new().events(self.unsaved.iter().cloned());
            append.expect(self.stream.clone(), Expected::Count(self.version))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default)]
    struct Notes(Vec<String>);

    #[derive(Serialize, Deserialize)]
    enum Event {
        Measured {
            value: f64,
            limit: Option<f64>,
            #[serde(skip)]
            note: String,
        },
    }

    impl Aggregate for Notes {
        type Event = Event;
        const CATEGORY: &'static str = "notes";

        fn apply(&mut self, event: &Event) {
            let Event::Measured { note, .. } = event;
            self.0.push(note.clone());
        }
    }

    #[test]
    fn an_event_is_recorded_as_a_load_will_decode_it() {
        let measured =
            |value, limit| Event::Measured { value, limit, note: "not stored".to_owned() };
        let mut entity = Entity::<Notes>::new("1");
        for event in [measured(f64::NAN, None), measured(1.5, Some(f64::INFINITY))] {
            assert!(matches!(entity.record(&event), Err(Error::Invalid(_))));
        }
        assert!(entity.to_append().is_none());
        entity.record(&measured(1.5, None)).unwrap();
        assert_eq!(entity.state().0, [""]);
    }
}

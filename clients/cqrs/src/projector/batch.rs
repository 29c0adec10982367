//! Runs a projection over the events of one unit of work. It does no I/O.
//!
//! A key that is not cached reads as absent, and is noted. From that event on, the pass is
//! provisional: it only collects further keys. The caller fetches them all at once, and the next
//! pass starts at that event.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use kontiki_client::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cache::{Cache, Values};
use crate::message::{self, header};
use crate::{Error, json};

/// A batch takes no further event at this size, which is well below the limit of a unit.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// Derives a read model from events.
pub trait Projection: Send + Sync {
    /// Selects the events to project. The default is all, including snapshots and sagas' events.
    fn filter(&self) -> v1::EventFilter {
        v1::EventFilter::default()
    }

    /// Changes the model for one event.
    ///
    /// It may be called several times for an event, also with values missing from `view` while
    /// they are being fetched. Only one call with the true values counts, so it must have no other
    /// effects.
    ///
    /// # Errors
    /// An error or a panic discards the event's writes. It stops the projector, unless that has a
    /// dead-letter queue.
    fn project(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error>;

    /// Like [`project`](Self::project), for a selected event that was deleted and removed before
    /// the projector reached it. `event` has only its stream, type, revision, position and time.
    /// After a day, it also stands for the earlier ones of its stream and type.
    ///
    /// # Errors
    /// As for `project`. The default is [`Error::EventRemoved`], which is ignored for replaced
    /// snapshots, and only logged for events that were removed before the model was begun.
    fn project_removed(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
        let _ = (event, view);
        Err(Error::EventRemoved)
    }
}

/// The read model after all earlier events, with the writes of the current one.
#[derive(Debug)]
pub struct View<'a> {
    writes: Values,
    /// The uncommitted writes of earlier events, newest first.
    earlier: [&'a Values; 2],
    cache: &'a Cache,
    missing: &'a mut BTreeSet<String>,
}

impl View<'_> {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the value is not a `T`.
    pub fn get<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, Error> {
        let layers = [&self.writes, self.earlier[0], self.earlier[1]];
        let written = layers.into_iter().find_map(|values| values.entries.get(key));
        let Some(value) = written.or(self.cache.get(key)) else {
            self.missing.insert(key.to_owned());
            return Ok(None);
        };
        value.as_ref().map(|value| json::decode(key, value)).transpose()
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the value cannot be encoded.
    pub fn put<T: Serialize>(&mut self, key: impl Into<String>, value: &T) -> Result<(), Error> {
        self.writes.insert(key.into(), Some(json::encode(value)?));
        Ok(())
    }

    /// Removes a key.
    pub fn delete(&mut self, key: impl Into<String>) {
        self.writes.insert(key.into(), None);
    }
}

/// The effects of consecutive events.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The number of events that are projected or dead-lettered.
    pub(super) count: usize,
    pub(super) writes: Values,
    /// `None` if the projector has no dead-letter queue.
    pub(super) dead_letters: Option<Vec<v1::OutgoingMessage>>,
    /// The error of the event after the batch, which stops the projector.
    pub(super) failure: Option<Error>,
    /// The number of the store's removals when the model was begun. Their events must not stop the
    /// projector, or no model could be rebuilt after a deletion.
    pub(super) removals: u64,
    /// The position of the first such event that the projection did not handle.
    pub(super) first_omitted: Option<u64>,
}

impl Batch {
    /// Adds the events after the first `count`. Returns the keys to fetch before the next pass; if
    /// there are none, the batch is finished.
    pub(super) fn pass(
        &mut self,
        projection: &impl Projection,
        events: &[v1::Event],
        cache: &Cache,
    ) -> BTreeSet<String> {
        let (mut provisional, mut missing) = (Values::default(), BTreeSet::new());
        for event in &events[self.count..] {
            if self.failure.is_some() || self.writes.bytes + provisional.bytes >= BATCH_BYTES_MAX {
                break;
            }
            let earlier = [&provisional, &self.writes];
            let mut view =
                View { writes: Values::default(), earlier, cache, missing: &mut missing };
            let mut result = call(projection, event, &mut view);
            let writes = view.writes;
            if event.removal != 0 && matches!(result, Err(Failure::Unhandled)) {
                if is_snapshot(event) {
                    result = Ok(());
                } else if event.removal <= self.removals {
                    self.first_omitted.get_or_insert(event.position);
                    result = Ok(());
                }
            }
            if !missing.is_empty() {
                provisional.extend(writes);
            } else if let Err(failure) = result {
                self.fail(event, failure.reason());
            } else {
                self.writes.extend(writes);
                self.count += 1;
            }
        }
        missing
    }

    /// Dead-letters the next event, or else ends the batch before it.
    pub(super) fn fail(&mut self, event: &v1::Event, reason: String) {
        let Some(dead_letters) = &mut self.dead_letters else {
            let (position, stream) = (event.position, event.stream.clone());
            self.failure = Some(Error::EventFailed { position, stream, reason });
            return;
        };
        tracing::warn!(position = event.position, reason, "projection failed; dead-lettering");
        dead_letters.push(v1::OutgoingMessage {
            key: Some(event.stream.clone().into()),
            body: event.data.clone(),
            headers: vec![
                header(message::TYPE, event.r#type.clone()),
                header("position", event.position.to_string()),
                header("error", message::reason(&reason)),
            ],
            group: message::group(&event.stream),
            ..Default::default()
        });
        self.count += 1;
    }
}

/// The reason why a projection did not apply an event.
enum Failure {
    /// The event is removed, and the projection does not handle that.
    Unhandled,
    Other(String),
}

impl Failure {
    fn reason(self) -> String {
        match self {
            Self::Unhandled => Error::EventRemoved.to_string(),
            Self::Other(reason) => reason,
        }
    }
}

/// Whether a repository has written the event. The default filter selects these, and each new
/// snapshot deletes the one before it.
fn is_snapshot(event: &v1::Event) -> bool {
    event.r#type == "Snapshot" && event.stream.starts_with("snapshot-")
}

fn call(
    projection: &impl Projection,
    event: &v1::Event,
    view: &mut View<'_>,
) -> Result<(), Failure> {
    let project = AssertUnwindSafe(|| match event.removal {
        0 => projection.project(event, view),
        _ => projection.project_removed(event, view),
    });
    match catch_unwind(project) {
        Ok(Err(Error::EventRemoved)) => Err(Failure::Unhandled),
        Ok(result) => result.map_err(|error| Failure::Other(error.to_string())),
        Err(panic) => {
            let text = panic.downcast_ref::<&str>().copied();
            let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
            Err(Failure::Other(format!("panic: {}", text.unwrap_or("no message"))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the events of each stream. It fails after its write for the type "Bad".
    struct Counts;

    impl Projection for Counts {
        fn project(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
            let count = view.get::<u64>(&event.stream)?.unwrap_or(0);
            view.put(event.stream.clone(), &(count + 1))?;
            if event.r#type == "Bad" { Err(Error::Rejected("bad".to_owned())) } else { Ok(()) }
        }
    }

    fn events(specs: &[(&str, &str)]) -> Vec<v1::Event> {
        let mut events = vec![v1::Event::default(); specs.len()];
        for ((event, (stream, name)), position) in events.iter_mut().zip(specs).zip(1..) {
            (event.stream, event.r#type) = ((*stream).to_owned(), (*name).to_owned());
            event.position = position;
        }
        events
    }

    #[test]
    fn one_pass_finds_all_missing_keys_and_its_writes_do_not_count() {
        let events = events(&[("a", "T"), ("b", "T"), ("c", "T"), ("b", "T")]);
        let (mut cache, mut batch) = (Cache::new(1 << 20, false), Batch::default());
        cache.insert("a".to_owned(), None);
        assert_eq!(Vec::from_iter(batch.pass(&Counts, &events, &cache)), ["b", "c"]);
        assert_eq!(batch.count, 1);
        cache.insert("b".to_owned(), Some("10".into()));
        cache.insert("c".to_owned(), None);
        assert!(batch.pass(&Counts, &events, &cache).is_empty());
        let values: Vec<_> = batch.writes.entries.into_values().flatten().collect();
        assert_eq!(values, ["1", "12", "1"]);
    }

    #[test]
    fn a_removed_event_fails_unless_it_is_handled_a_snapshot_or_older_than_the_model() {
        struct Deleting;

        impl Projection for Deleting {
            fn project(&self, _: &v1::Event, _: &mut View<'_>) -> Result<(), Error> {
                Ok(())
            }

            fn project_removed(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
                view.delete(event.stream.clone());
                Ok(())
            }
        }

        let mut events = events(&[("snapshot-a", "Snapshot"), ("a", "T"), ("b", "T"), ("c", "T")]);
        (events[0].removal, events[1].removal, events[3].removal) = (3, 2, 3);
        let (cache, new) =
            (Cache::new(1 << 20, true), || Batch { removals: 2, ..Batch::default() });
        let mut stopped = new();
        stopped.pass(&Counts, &events, &cache);
        assert!(matches!(stopped.failure, Some(Error::EventFailed { position: 4, .. })));
        assert_eq!(stopped.first_omitted, Some(2));
        assert_eq!(Vec::from_iter(stopped.writes.entries.into_keys()), ["b"]);

        let mut handled = new();
        handled.pass(&Deleting, &events, &cache);
        assert_eq!((handled.count, handled.writes.entries.len()), (4, 3));
    }

    #[test]
    fn the_writes_of_a_failed_event_are_discarded() {
        let events = events(&[("a", "T"), ("a", "Bad"), ("a", "T")]);
        let cache = Cache::new(1 << 20, true);
        let mut stopped = Batch::default();
        stopped.pass(&Counts, &events, &cache);
        assert!(matches!(stopped.failure, Some(Error::EventFailed { position: 2, .. })));
        assert_eq!((stopped.count, &stopped.writes.entries["a"]), (1, &Some("1".into())));

        let mut continued = Batch { dead_letters: Some(Vec::new()), ..Batch::default() };
        continued.pass(&Counts, &events, &cache);
        assert_eq!((continued.count, &continued.writes.entries["a"]), (3, &Some("2".into())));
        assert_eq!(continued.dead_letters.unwrap().len(), 1);
    }
}

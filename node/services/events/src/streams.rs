//! Changes the limits of streams and deletes them. Each change is an appended event.

use kontiki_base::Error;
use kontiki_shards::boxed;

use crate::append::{conflict_error, tombstoned_error};
use crate::event::{METADATA_PREFIX, METADATA_TYPE, NewEvent, TOMBSTONE_TYPE};
use crate::metadata::{Metadata, SOFT_DELETED};
use crate::request::{
    Append, AppendOutcome, Conflict, Expected, LimitChanges, Read, Source, StreamStatus, Writer,
};
use crate::{Events, validate};

/// Number of attempts to change metadata that other clients are changing too.
const ATTEMPTS_MAX: usize = 16;

impl Events {
    /// Changes the limits of a stream, which need not exist yet.
    ///
    /// # Errors
    /// The name or a limit is invalid, the stream is tombstoned, or the store is unavailable.
    #[boxed]
    pub async fn alter_stream(
        &self,
        store: &str,
        stream: &str,
        changes: LimitChanges,
        writer: Option<Writer>,
    ) -> Result<(), Error> {
        validate::ordinary_stream(stream)?;
        if let Some(revision) = changes.truncate_before.filter(|it| *it >= SOFT_DELETED) {
            let expected = "a revision: delete the stream to remove all its events";
            return Err(Error::invalid("truncate_before", revision, expected));
        }
        match self.change_metadata(store, stream, Expected::Any, changes, writer).await? {
            AppendOutcome::Appended(_) => Ok(()),
            AppendOutcome::Conflict(_) => Err(tombstoned_error(stream)),
        }
    }

    /// Deletes a stream that has the `expected` state.
    #[boxed]
    pub async fn delete_stream(
        &self,
        store: &str,
        stream: &str,
        expected: Expected,
        is_permanent: bool,
        writer: Option<Writer>,
    ) -> Result<AppendOutcome, Error> {
        validate::ordinary_stream(stream)?;
        let writer = writer.map(|writer| Writer { is_deleting: true, ..writer });
        if !is_permanent {
            let changes =
                LimitChanges { truncate_before: Some(SOFT_DELETED), ..LimitChanges::default() };
            return self.change_metadata(store, stream, expected, changes, writer).await;
        }
        let events = vec![self.system_event(stream.to_owned(), TOMBSTONE_TYPE)];
        let conditions = vec![(stream.to_owned(), expected)];
        let location = self.locate(store).await?;
        let append = Append { events, conditions, writer, ..Append::default() };
        self.append_one(location, append, None).await
    }

    /// Appends a changed copy of the stream's newest metadata, which keeps a client's own members.
    async fn change_metadata(
        &self,
        store: &str,
        stream: &str,
        expected: Expected,
        changes: LimitChanges,
        writer: Option<Writer>,
    ) -> Result<AppendOutcome, Error> {
        let location = self.locate(store).await?;
        let name = format!("{METADATA_PREFIX}{stream}");
        let mut conflicts = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let source = Source::Stream(name.clone());
            let read = Read { source, is_backward: true, limit: 1, ..Read::default() };
            let newest = self.read(store, read).await?.events.pop();
            let count = newest.as_ref().map_or(0, |event| event.revision + 1);
            let metadata = newest.map(|event| Metadata::parse(&event.content.data));
            let mut metadata = metadata.transpose()?.unwrap_or_default();
            metadata.change(changes, &self.describe_stream(store, stream).await?);

            let event = self.system_event(name.clone(), METADATA_TYPE);
            let events = vec![NewEvent { data: metadata.encode(), ..event }];
            let conditions =
                vec![(stream.to_owned(), expected), (name.clone(), Expected::Count(count))];
            let append = Append { events, conditions, writer: writer.clone(), ..Append::default() };
            let outcome = self.append_one(location, append, None).await?;
            let AppendOutcome::Conflict(failed) = outcome else { return Ok(outcome) };
            conflicts = failed;
            if let Some(own) = conflicts.iter().find(|it| is_final(it, stream)) {
                return Ok(AppendOutcome::Conflict(vec![own.clone()]));
            }
        }
        Err(conflict_error(&conflicts))
    }

    fn system_event(&self, stream: String, event_type: &str) -> NewEvent {
        let (id, event_type) = (self.new_event_id(), event_type.to_owned());
        NewEvent { stream, id, event_type, ..NewEvent::default() }
    }
}

/// Whether a conflict concerns the stream itself, so that another attempt would fail too.
fn is_final(conflict: &Conflict, own: &str) -> bool {
    let Conflict::Stream { stream, actual, .. } = conflict else { return false };
    stream == own || actual.status == StreamStatus::Tombstoned
}

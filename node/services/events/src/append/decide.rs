//! Decides one append: checks its ids, then its conditions, and adds its events to the open batch.

use std::collections::BTreeMap;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::events::{IdDigest, IdRow};
use kontiki_state::partition::read;

use super::errors::unchecked;
use super::pending::Pending;
use super::tags::{SCAN_ROWS_MAX, TagCheck, TagScan};
use crate::event::{METADATA_PREFIX, NewEvent, TOMBSTONE_TYPE};
use crate::metadata::Metadata;
use crate::request::{
    Append, AppendOutcome, Appended, Conflict, Expected, IdCheck, StreamRow, StreamStatus,
};

/// The answer to an append, which is valid once all appends decided so far are committed.
pub(super) type Decision = Result<AppendOutcome, Error>;

/// A failure after which [`Pending`] must not be used again.
#[derive(Debug)]
pub(super) enum Failure {
    Storage(kontiki_storage::Error),
    Other(Error),
}

impl From<kontiki_storage::Error> for Failure {
    fn from(error: kontiki_storage::Error) -> Self {
        Self::Storage(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

pub(super) struct Decider<'a> {
    pub(super) pending: &'a mut Pending,
    pub(super) index: EventIndex<'a>,
    pub(super) now_ms: i64,
    /// Counts the rows that tag conditions read.
    pub(super) rows: &'a mut usize,
}

impl Decider<'_> {
    pub(super) fn decide(&mut self, append: &Append) -> Result<Decision, Failure> {
        let ids: Vec<IdDigest> = append.events.iter().map(NewEvent::id_digest).collect();
        if let Some(repeat) = self.check_ids(append, &ids)? {
            return Ok(repeat.map(AppendOutcome::Appended));
        }
        let mut rows = BTreeMap::new();
        let mut conflicts = self.check_streams(append, &mut rows)?;
        let checked_to = append.rules_checked_to;
        if rows.values().any(|row| row.rules_position > checked_to.unwrap_or(0)) {
            return Ok(Err(unchecked()));
        }
        if let Some((after, query)) = &append.tag_condition {
            let scan = TagScan { pending: self.pending, index: self.index, now_ms: self.now_ms };
            match scan.check(*after, query, self.rows)? {
                TagCheck::Holds => {}
                TagCheck::Matched(position) => {
                    conflicts.push(Conflict::Tags { after: *after, position });
                }
                TagCheck::LimitReached => return Ok(Err(scan_limit_error(*after))),
            }
        }
        if !conflicts.is_empty() {
            return Ok(Ok(AppendOutcome::Conflict(conflicts)));
        }
        let mut streams = Revisions::default();
        for (event, id) in append.events.iter().zip(ids) {
            streams.set(&event.stream, self.add(event, id, &mut rows, checked_to.is_some())?);
        }
        let (position, streams) = (self.pending.end, streams.list);
        Ok(Ok(AppendOutcome::Appended(Appended { position, streams, is_duplicate: false })))
    }

    /// Returns the answer to an append that has a stored id.
    fn check_ids(
        &self,
        append: &Append,
        ids: &[IdDigest],
    ) -> StorageResult<Option<Result<Appended, Error>>> {
        if append.ids == IdCheck::None || mutant::is(Mutant::EventsIdsIgnored) {
            return Ok(None);
        }
        let mut stored: Vec<(&NewEvent, IdRow)> = Vec::new();
        for (event, id) in append.events.iter().zip(ids) {
            stored.extend(self.pending.id(self.index, id)?.map(|row| (event, row)));
        }
        let Some(first) = stored.first() else { return Ok(None) };
        let differs = |(event, row): &&(&NewEvent, IdRow)| {
            append.ids == IdCheck::Content && event.fingerprint() != row.fingerprint
        };
        if let Some(changed) = stored.iter().find(differs) {
            return Ok(Some(Err(reused_error(changed, "with another type or data"))));
        }
        if stored.len() < ids.len() {
            return Ok(Some(Err(reused_error(first, "but other events of this append are new"))));
        }
        let (mut streams, mut position) = (Revisions::default(), 0);
        for (event, row) in stored {
            streams.set(&event.stream, row.revision);
            position = position.max(row.offset.0 + 1);
        }
        Ok(Some(Ok(Appended { position, streams: streams.list, is_duplicate: true })))
    }

    /// Reads the rows of all streams that the append names or changes, and returns the conflicts.
    fn check_streams<'a>(
        &self,
        append: &'a Append,
        rows: &mut BTreeMap<&'a str, StreamRow>,
    ) -> StorageResult<Vec<Conflict>> {
        let conditions = append.conditions.iter().map(|(name, expected)| (&**name, *expected));
        let written = append.events.iter().flat_map(|event| {
            [Some(&*event.stream), event.stream.strip_prefix(METADATA_PREFIX)].into_iter().flatten()
        });
        let mut conflicts = Vec::new();
        for (name, expected) in conditions.chain(written.map(|name| (name, Expected::Any))) {
            if rows.contains_key(name) {
                continue;
            }
            let actual = self.pending.stream(self.index, name)?;
            rows.insert(name, actual);
            if !holds(expected, &actual) {
                conflicts.push(Conflict::Stream { stream: name.to_owned(), expected, actual });
            }
        }
        Ok(conflicts)
    }

    /// Adds an event and its effect on the streams, and returns its revision.
    fn add(
        &mut self,
        event: &NewEvent,
        id: IdDigest,
        rows: &mut BTreeMap<&str, StreamRow>,
        marks_rules: bool,
    ) -> Result<u64, Error> {
        let missing = || Error::internal("the stream of an event was not read");
        let described = event.stream.strip_prefix(METADATA_PREFIX);
        if let Some(name) = described {
            let row = rows.get_mut(name).ok_or_else(missing)?;
            let metadata = Metadata::parse(&event.data)?;
            let age_ms = |row: &StreamRow| row.expiry_ms(0).unwrap_or(i64::MAX);
            let old_age_ms = age_ms(row);
            metadata.apply_to(row);
            let EventIndex { view, keys } = self.index;
            if age_ms(row) < old_age_ms
                && let Some(store) = read::partition(view, keys.space, keys.partition)?
                && store.settings.grace.is_some()
            {
                row.lowered_position = self.pending.end + 1;
            }
            if marks_rules {
                row.rules_position = if metadata.has_rules() { self.pending.end + 1 } else { 0 };
            }
            self.pending.put_stream(name, *row, true);
        }
        let row = rows.get_mut(&*event.stream).ok_or_else(missing)?;
        let (revision, is_tombstone) = (row.count, event.event_type == TOMBSTONE_TYPE);
        row.status = if is_tombstone { StreamStatus::Tombstoned } else { StreamStatus::Exists };
        (row.count, row.position) = (revision + 1, self.pending.end + 1);
        if is_tombstone {
            // Every later write is refused, whoever sends it.
            row.rules_position = 0;
        }
        if described.is_some() {
            // Only the newest metadata applies.
            row.count_max = 1;
        }
        let stream = self.pending.put_stream(&event.stream, *row, is_tombstone);
        self.pending.put_event((event, id), (stream, revision), self.now_ms)?;
        Ok(revision)
    }
}

fn holds(expected: Expected, actual: &StreamRow) -> bool {
    let exists = actual.status == StreamStatus::Exists;
    actual.status != StreamStatus::Tombstoned
        && match expected {
            Expected::Any => true,
            Expected::NoStream => !exists,
            Expected::Exists => exists,
            Expected::Revision(revision) => actual.count.checked_sub(1) == Some(revision),
            Expected::Count(count) => actual.count == count,
        }
}

/// The last revision of each stream, in order of first appearance.
#[derive(Default)]
struct Revisions<'a> {
    list: Vec<(String, u64)>,
    /// The indexes in `list`. An append to one stream leaves it empty.
    later: BTreeMap<&'a str, usize>,
}

impl<'a> Revisions<'a> {
    fn set(&mut self, stream: &'a str, revision: u64) {
        let index = match self.list.first() {
            Some((first, _)) if first != stream => {
                *self.later.entry(stream).or_insert(self.list.len())
            }
            Some(_) | None => 0,
        };
        match self.list.get_mut(index) {
            Some((_, last)) => *last = revision,
            None => self.list.push((stream.to_owned(), revision)),
        }
    }
}

fn reused_error((event, row): &(&NewEvent, IdRow), difference: &str) -> Error {
    let detail = format!(
        "event id {:?} is already stored in stream {:?} at revision {}, {difference}: nothing was \
         written; give each new event its own id",
        event.id, event.stream, row.revision
    );
    Error::new(Kind::Conflict, Code::EVENT_ID_REUSED, detail)
}

fn scan_limit_error(after: u64) -> Error {
    let detail = format!(
        "the tag condition would have to check more than {SCAN_ROWS_MAX} events after position \
         {after}: read the events again and use the new head, or use more specific tags"
    );
    Error::new(Kind::Conflict, Code::CONDITION_SCAN_LIMIT, detail)
}

//! The state of a store as its appender sees it: the stored rows, plus the appends that are decided
//! but not applied yet. Its size depends only on those appends.

use std::collections::VecDeque;
use std::mem::take;

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use kontiki_base::{Error, batch};
use kontiki_records::{BatchBuilder, Compression};
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::events::{
    AppendEvents, EventEntry, EventTags, IdDigest, IdRow, StreamRow, StreamUpdate, TagRow,
};
use kontiki_state::partition::{self, PartitionState};
use kontiki_storage::id::{Offset, PartitionId};

use crate::event::NewEvent;

/// A tagged event that is not applied yet.
pub(super) struct TaggedEvent {
    pub(super) offset: u64,
    pub(super) row: TagRow,
    pub(super) tags: Vec<String>,
}

struct PendingStream {
    row: StreamRow,
    /// The token of the last command that changes the stream.
    token: u64,
    /// The index of the stream in that command.
    index: usize,
}

pub(super) struct Pending {
    partition: PartitionId,
    /// The offset of the next event.
    pub(super) end: u64,
    /// The offset of the first batch until that is finished, if it is beyond the log end.
    jump_to: Option<Offset>,
    /// The append time of the open batch, or else of the last one.
    time_ms: i64,
    /// The token of the last finished batch.
    previous: Option<u64>,
    /// The token of the open batch. Tokens are consecutive, from a random start.
    token: u64,
    streams: HashMap<String, PendingStream, RandomState>,
    ids: HashMap<IdDigest, IdRow, RandomState>,
    /// In offset order.
    pub(super) tagged: VecDeque<TaggedEvent>,
    records: BatchBuilder,
    updates: Vec<StreamUpdate>,
    entries: Vec<EventEntry>,
}

impl Pending {
    /// No new event gets an offset below `offset_min`.
    pub(super) fn new(
        partition: PartitionId,
        state: &PartitionState,
        offset_min: Offset,
        token: u64,
    ) -> Self {
        Self {
            partition,
            end: state.log_end_offset.max(offset_min).0,
            jump_to: (state.log_end_offset < offset_min).then_some(offset_min),
            time_ms: state.running_max_timestamp,
            previous: state.event_token,
            token,
            streams: HashMap::default(),
            ids: HashMap::default(),
            tagged: VecDeque::new(),
            records: BatchBuilder::new(batch::STORED_LIMITS),
            updates: Vec::new(),
            entries: Vec::new(),
        }
    }

    pub(super) fn stream(&self, index: EventIndex<'_>, name: &str) -> StorageResult<StreamRow> {
        self.streams
            .get(name)
            .filter(|_| !mutant::is(Mutant::EventsPendingStreamsIgnored))
            .map_or_else(|| index.stream(name), |pending| Ok(pending.row))
    }

    pub(super) fn id(&self, index: EventIndex<'_>, id: &IdDigest) -> StorageResult<Option<IdRow>> {
        self.ids.get(id).map_or_else(|| index.id(id), |row| Ok(Some(*row)))
    }

    /// Returns the size of the open batch; 0 if there is none.
    pub(super) fn open_bytes(&self) -> usize {
        if self.records.is_empty() { 0 } else { self.records.bytes() }
    }

    /// Sets the state of a stream in the open batch, and returns its index there.
    pub(super) fn put_stream(&mut self, name: &str, row: StreamRow, is_altered: bool) -> usize {
        let (token, index) = (self.token, self.updates.len());
        match self.streams.get_mut(name) {
            Some(pending) if pending.token == token => {
                let update = &mut self.updates[pending.index];
                (pending.row, update.row) = (row, row);
                update.is_altered |= is_altered;
                return pending.index;
            }
            Some(pending) => *pending = PendingStream { row, token, index },
            None => {
                self.streams.insert(name.to_owned(), PendingStream { row, token, index });
            }
        }
        self.updates.push(StreamUpdate { name: name.to_owned(), row, is_altered });
        index
    }

    /// Adds an event to the open batch. `stream` is the result of [`put_stream`](Self::put_stream).
    pub(super) fn put_event(
        &mut self,
        (event, id): (&NewEvent, IdDigest),
        (stream, revision): (usize, u64),
        now_ms: i64,
    ) -> Result<(), Error> {
        if self.records.is_empty() {
            self.time_ms = self.time_ms.max(now_ms);
        }
        let (offset, time_ms, fingerprint) = (self.end, self.time_ms, event.fingerprint());
        event.push_to(&mut self.records, revision, time_ms)?;
        self.end += 1;
        self.ids.insert(id, IdRow { offset: Offset(offset), revision, fingerprint });
        let tags = (!event.tags.is_empty()).then(|| {
            let (event_type, tags) = (event.event_type.clone(), event.tags.clone());
            let stream = event.stream.clone();
            let row = TagRow { stream, revision, event_type: event_type.clone(), time_ms };
            self.tagged.push_back(TaggedEvent { offset, row, tags: tags.clone() });
            Box::new(EventTags { event_type, tags })
        });
        self.entries.push(EventEntry { stream, revision, id, fingerprint, tags });
        Ok(())
    }

    /// Closes the open batch, and returns its command and payload.
    pub(super) fn finish(&mut self, term: u64) -> Result<(AppendEvents, Bytes), Error> {
        let records = self.records.finish(Compression::None, None)?;
        let (partition, header) = (self.partition, batch::header(&records));
        let append = partition::Append { partition, payload: 0, header, leader_term: Some(term) };
        let (streams, events) = (take(&mut self.updates), take(&mut self.entries));
        let (token, previous) = (self.token, self.previous.replace(self.token));
        self.token = token.wrapping_add(1);
        self.records.reserve(header.bytes as usize);
        let jump_to = self.jump_to.take();
        Ok((
            AppendEvents { append, previous, token, streams, events, jump_to },
            records.into_bytes(),
        ))
    }

    /// Forgets an applied command, whose events end at offset `end`.
    pub(super) fn release(&mut self, command: &AppendEvents, end: u64) {
        for StreamUpdate { name, .. } in &command.streams {
            if self.streams.get(name).is_some_and(|pending| pending.token == command.token) {
                self.streams.remove(name);
            }
        }
        for EventEntry { id, .. } in &command.events {
            // A later append may have stored the same id again.
            if self.ids.get(id).is_some_and(|row| row.offset.0 < end) {
                self.ids.remove(id);
            }
        }
        while self.tagged.front().is_some_and(|event| event.offset < end) {
            self.tagged.pop_front();
        }
    }
}

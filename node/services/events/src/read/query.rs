//! A read and its response between nodes: one version byte, then CBOR whose field numbers are only
//! ever appended. The events travel as one record batch, whose bytes the decoded events share.

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::Batch;
use kontiki_shards::leader_read::ReadOutput;
use kontiki_shards::peer_requests;
use kontiki_shards::wire::{Request, Response, decode, encode};
use minicbor::{Decode, Encode};

use crate::event::Event;
use crate::request::{Jumps, Page, Read, Removed, StreamRow};

/// Maximum number of events in a page.
pub(super) const LIMIT_MAX: u32 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(super) struct Query {
    #[n(0)]
    pub(super) partition: u64,
    #[n(1)]
    pub(super) read: Read,
    /// Whether only the head and the stream's state are wanted.
    #[n(2)]
    pub(super) omits_events: bool,
}

peer_requests! {
    into Request, from Response::Events(bytes) => decode::<Summary>(&bytes)?;

    pub(super) ReadEvents(query: Query, wait_ms: u32) -> Summary =
        Request::ReadEvents(encode(&query), wait_ms, Some(query.partition), None),
        summary => summary;
}

/// A [`Page`] without its records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Summary {
    /// The position of each record in the response's batch.
    #[n(0)]
    pub(super) positions: Vec<u64>,
    #[n(1)]
    pub(super) next: Option<u64>,
    #[n(2)]
    pub(super) head: u64,
    #[n(3)]
    pub(super) stream: Option<StreamRow>,
    /// Like the next field, set only for a complete read.
    #[n(4)]
    pub(super) removed: Option<Vec<Removed>>,
    #[n(5)]
    pub(super) removals: Option<u64>,
    #[cbor(n(6), with = "kontiki_state::codec::unset", has_nil)]
    pub(super) jumps: Jumps,
}

impl Summary {
    /// Returns the response. A page without events has no batch.
    pub(super) fn with_batch(&self, batch: Option<Bytes>) -> ReadOutput {
        let response = Response::Events(encode(self));
        ReadOutput { response, payloads: batch.into_iter().collect() }
    }
}

/// Decodes the response of [`Summary::with_batch`].
pub(super) fn decode_page(summary: Summary, mut payloads: Vec<Bytes>) -> Result<Page, Error> {
    let Summary { positions, next, head, stream, removed, removals, jumps } = summary;
    let mut events = Vec::with_capacity(positions.len());
    if let Some(bytes) = payloads.pop() {
        let records = Batch::from_verified(bytes, &STORED_LIMITS)?.records(&STORED_LIMITS)?;
        for (record, &position) in records.zip(&positions) {
            events.push(Event { position, ..Event::from_record(record?) });
        }
    }
    if events.len() != positions.len() {
        return Err(Error::internal("a page of events has fewer records than positions"));
    }
    let (removed, removals) = (removed.unwrap_or_default(), removals.unwrap_or(0));
    Ok(Page { events, next, head, stream, removed, removals, jumps })
}

/// Returns the cursor of the next event that is appended to a source. `stream` is the source's
/// state, if it is a stream.
pub(super) fn end_cursor(head: u64, stream: Option<StreamRow>) -> u64 {
    stream.map_or(head + 1, |stream| stream.count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Source;

    #[test]
    fn queries_and_summaries_round_trip() {
        let source = Source::Stream("s".to_owned());
        let read = Read { source, start: Some(3), as_of_ms: Some(-1), ..Read::default() };
        let query = Query { partition: 7, read, omits_events: true };
        assert_eq!(decode::<Query>(&encode(&query)), Ok(query));

        let stream = Some(StreamRow { count: 4, ..StreamRow::default() });
        let mut summary = Summary { next: Some(2), head: 9, stream, ..Summary::default() };
        let decode = |summary: &Summary| decode_page(decode(&encode(summary)).unwrap(), Vec::new());
        assert_eq!(
            decode(&summary),
            Ok(Page { next: Some(2), head: 9, stream, ..Page::default() })
        );
        summary.positions.push(1);
        assert!(decode(&summary).is_err(), "a missing record is not skipped");
    }
}

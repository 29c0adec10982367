//! Builds the events that take the place of lost ones, from their index rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::{BatchBuilder, Compression, Decompressor, Retained};
use kontiki_state::partition::events::StreamStatus;
use kontiki_state::partition::events::read::{EventIndex, IndexedEvent};
use kontiki_state::partition::read;
use kontiki_storage::Error;
use uuid::Uuid;

use crate::event::{LOST_TYPE, NewEvent, TOMBSTONE_TYPE};

/// Returns the offsets of the events in `lost`, and a batch of events with the same offsets,
/// streams, revisions and tags. Revisions thus stay dense, and cleanup finds the index rows.
pub(super) fn events(
    index: EventIndex<'_>,
    lost: &read::Batch,
) -> Result<(Vec<u64>, Bytes), Error> {
    let corrupt = |detail| Error::corrupt_row(index.keys.space.shard, "event index", detail);
    let (found, count) = (index.events_of(lost)?, lost.row.record_count);
    if found.len() != count as usize {
        let (indexed, offset) = (found.len(), lost.base_offset);
        return Err(corrupt(format!("it has {indexed} of the {count} events at offset {offset}")));
    }
    let mut events = BTreeMap::new();
    for (offset, IndexedEvent { stream, revision, tags }) in found {
        let row = index.stream(&stream)?;
        let (event_type, data) = match row.status {
            StreamStatus::Tombstoned if revision + 1 == row.count => (TOMBSTONE_TYPE, ""),
            StreamStatus::Tombstoned
            | StreamStatus::NotFound
            | StreamStatus::Exists
            | StreamStatus::Deleted => (LOST_TYPE, "{}"),
        };
        let id = u128::from(index.keys.partition.0) << 64 | u128::from(offset);
        let id = Uuid::from_u128(id).to_string();
        let (event_type, data) = (event_type.to_owned(), data.into());
        let event = NewEvent { stream, id, event_type, data, tags, ..NewEvent::default() };
        events.insert(offset, (event, revision));
    }
    let batch = encode(lost, &events).map_err(|error| corrupt(error.detail))?;
    Ok((events.into_keys().collect(), batch))
}

fn encode(
    lost: &read::Batch,
    events: &BTreeMap<u64, (NewEvent, u64)>,
) -> Result<Bytes, kontiki_base::Error> {
    let (mut builder, time_ms) = (BatchBuilder::new(STORED_LIMITS), lost.row.max_timestamp.max(0));
    for offset in lost.base_offset.0..lost.next_offset().0 {
        match events.get(&offset) {
            Some((event, revision)) => event.push_to(&mut builder, *revision, time_ms)?,
            // A builder cannot leave the gap of a removed event, so a filler is removed below.
            None => drop(builder.push(time_ms, None, None, &[])?),
        }
    }
    let batch = builder.finish(Compression::None, None)?;
    Ok(match batch.retain(&STORED_LIMITS, &mut Decompressor::default(), |it| it.key.is_some())? {
        Retained::Some(kept) => kept.into_bytes(),
        Retained::All | Retained::None => batch.into_bytes(),
    })
}

#[cfg(test)]
mod tests {
    use kontiki_records::Batch;
    use kontiki_storage::id::Offset;
    use kontiki_storage::payload::PayloadRef;
    use kontiki_storage::row::{BatchRow, Sizes};

    use super::*;
    use crate::event::Event;

    #[test]
    fn placeholders_keep_the_gaps_of_removed_events() {
        let row = BatchRow {
            payload: PayloadRef::Inline(Bytes::new()),
            last_offset_delta: 3,
            record_count: 2,
            max_timestamp: 5,
            running_max_timestamp: 5,
            leader_epoch: 1,
            append_time: 5,
            producer: None,
            sizes: Sizes::default(),
            erased: 0,
        };
        let event = NewEvent { stream: "order".to_owned(), ..NewEvent::default() };
        let events = BTreeMap::from([(11, (event.clone(), 7)), (13, (event, 8))]);
        let bytes = encode(&read::Batch { base_offset: Offset(10), row }, &events).unwrap();
        let batch = Batch::parse(bytes, &STORED_LIMITS).unwrap().at(10, 1);
        let records = batch.records(&STORED_LIMITS).unwrap();
        let events = records.map(|record| Event::from_record(record.unwrap()));
        assert_eq!(Vec::from_iter(events.map(|it| (it.position, it.revision))), [(12, 7), (14, 8)]);
    }
}

//! Finds records on the leader: at an offset, among a partition's newest, or in a store's index.

use std::collections::VecDeque;

use kontiki_base::Error;
use kontiki_events::event::{self, NewEvent};
use kontiki_records::RecordRef;
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read::{self, Batch};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;

use super::snapshot::Snapshot;
use crate::limits::RECORDS_MAX;
use crate::wire::{FoundRecord, Matches, RecordQuery, Scan};

/// The headers that hold an id which the sender chose.
const ID_HEADERS: [&[u8]; 3] = [b"message-id", b"kontiki.amqp.message-id", event::ID];
/// The number of batch rows that a scan reads at a time.
const PAGE_ROWS: usize = 64;
/// One more than a report lists, so that the sender knows that it omits some.
const KEPT_MAX: usize = RECORDS_MAX + 1;

pub(super) async fn find(
    snapshot: &Snapshot<'_>,
    query: RecordQuery,
) -> Result<Matches<FoundRecord>, Error> {
    let mut found = Matches::<FoundRecord>::default();
    let addresses = match query {
        RecordQuery::At(addresses) => addresses,
        RecordQuery::Stream { partition, stream, ids } => {
            let mut addresses = Vec::new();
            for id in ids {
                let event = NewEvent { stream: stream.clone(), id, ..NewEvent::default() };
                let (store, digest) = (PartitionId(partition), event.id_digest());
                let row =
                    snapshot.read(|view, space| index(view, space, store).id(&digest)).await?;
                addresses.extend(row.map(|row| (partition, row.offset.0)));
            }
            addresses
        }
        RecordQuery::Scan(scan) => {
            for id in &scan.partitions {
                let Some(log) = Log::open(snapshot, *id).await? else { continue };
                let Matches { items, is_truncated } = match Box::pin(log.scan(&scan)).await {
                    // One damaged batch must not fail the search of all other partitions.
                    Err(error) if error.is_damaged_batch() => {
                        Matches { items: Vec::new(), is_truncated: true }
                    }
                    matches => matches?,
                };
                found.is_truncated |= is_truncated;
                found.items.extend(items);
                found.items.sort_by_key(|it| std::cmp::Reverse((it.timestamp_ms, it.offset)));
                found.items.truncate(KEPT_MAX);
            }
            Vec::new()
        }
    };
    for (id, offset) in addresses {
        let Some(log) = Log::open(snapshot, id).await? else { continue };
        found.items.extend(Box::pin(log.record(Offset(offset))).await?);
    }
    Ok(found)
}

/// Returns the reader of a store's index, whose reads of batches work in any partition.
fn index(view: &dyn View, space: Space, partition: PartitionId) -> EventIndex<'_> {
    EventIndex { view, keys: IndexKeys { space, partition } }
}

/// One partition of a snapshot.
struct Log<'a> {
    snapshot: &'a Snapshot<'a>,
    id: PartitionId,
    state: PartitionState,
}

impl<'a> Log<'a> {
    async fn open(snapshot: &'a Snapshot<'a>, id: u64) -> Result<Option<Self>, Error> {
        let id = PartitionId(id);
        Ok(snapshot.partition(id).await?.map(|state| Self { snapshot, id, state }))
    }

    /// Returns the record at an offset; `None` if there never was one.
    async fn record(&self, offset: Offset) -> Result<Option<FoundRecord>, Error> {
        if offset >= self.state.log_end_offset {
            return Ok(None);
        }
        let batch = self.snapshot.read(|view, space| index(view, space, self.id).batch(offset));
        let stored = match batch.await? {
            Some(batch) if batch.is_marker() => return Ok(None),
            Some(batch) => {
                let is_wanted = |record: &RecordRef<'_>| record.offset.cast_unsigned() == offset.0;
                self.matches(batch, is_wanted).await?.0.pop_back()
            }
            None => None,
        };
        let removed = FoundRecord { partition: self.id.0, offset: offset.0, ..Default::default() };
        Ok(Some(stored.unwrap_or(removed)))
    }

    /// Examines the newest batches, within the scan's limits.
    async fn scan(&self, scan: &Scan) -> Result<Matches<FoundRecord>, Error> {
        let has_id = |record: &RecordRef<'_>| {
            record.headers.iter().any(|(name, value)| {
                ID_HEADERS.contains(&name) && scan.ids.iter().any(|id| value == Some(id.as_bytes()))
            })
        };
        let (mut found, mut records, mut bytes) = (Matches::<FoundRecord>::default(), 0, 0);
        let (start, mut end) = (self.state.first_base_offset.0, self.state.log_end_offset.0);
        while start < end {
            let page = self.snapshot.read(|view, space| {
                index(view, space, self.id).last_batches(start..end, PAGE_ROWS)
            });
            let page = page.await?;
            end = page.last().map_or(start, |batch| batch.base_offset.0);
            for batch in page {
                found.is_truncated = records >= scan.records || bytes >= scan.bytes;
                if found.is_truncated || found.items.len() >= KEPT_MAX {
                    return Ok(found);
                }
                records += u64::from(batch.row.record_count).max(1);
                if !batch.is_marker() {
                    let (matches, size) = self.matches(batch, has_id).await?;
                    found.items.extend(matches);
                    bytes += size;
                }
            }
        }
        Ok(found)
    }

    /// Returns the last wanted records of a batch, and its uncompressed size.
    async fn matches(
        &self,
        batch: Batch,
        is_wanted: impl Fn(&RecordRef<'_>) -> bool,
    ) -> Result<(VecDeque<FoundRecord>, u64), Error> {
        let (base, producer) = (batch.base_offset, batch.row.producer);
        let mut found = VecDeque::<FoundRecord>::new();
        let keep = |record: &RecordRef<'_>| {
            let offset = record.offset.cast_unsigned();
            if offset < self.state.log_start_offset.0 || !is_wanted(record) {
                return;
            }
            if found.len() == KEPT_MAX {
                found.pop_front();
            }
            let stream = record.key.filter(|_| self.state.settings.event_store);
            found.push_back(FoundRecord {
                partition: self.id.0,
                offset,
                is_stored: true,
                timestamp_ms: record.timestamp.max(0),
                stream: String::from_utf8_lossy(stream.unwrap_or_default()).into_owned(),
                is_aborted: false,
            });
        };
        let bytes = self.snapshot.visit(batch, keep).await?;
        if let Some(producer) = producer.filter(|_| !found.is_empty()) {
            let next = Offset(base.0 + 1);
            let ranges =
                self.snapshot.read(|view, space| read::aborted(view, space, self.id, base, next));
            let is_aborted = ranges.await?.iter().any(|range| range.producer == producer.id);
            for record in &mut found {
                record.is_aborted = is_aborted;
            }
        }
        Ok((found, bytes))
    }
}

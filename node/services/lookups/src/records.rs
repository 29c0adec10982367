//! Loads the records of keys on the leader, and reads each batch only once.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_records::Decompressor;
use kontiki_shards::leader_read::{ReadAhead, ReadContext, StorageResult};
use kontiki_state::partition::lookups;
use kontiki_state::partition::read::Batch;
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use minicbor::bytes::ByteVec;

use crate::wire;

/// Decompressed bytes to search before yielding to other tasks.
const YIELD_BYTES: usize = 1 << 20;

/// The log start offset of each partition of a read.
pub(crate) type LogStarts = BTreeMap<PartitionId, Offset>;

/// The batches that hold the records of a request's keys.
pub(crate) struct LocatedRecords {
    /// For each key, its payload once it is known. It is empty if the key has no record.
    payloads: Vec<Option<Bytes>>,
    /// In the order of their first keys.
    batches: Vec<WantedBatch>,
}

struct WantedBatch {
    stored: Batch,
    /// The offsets of the wanted records, each with the positions of its key in the request.
    records: BTreeMap<Offset, Vec<usize>>,
}

/// Finds the batch of each key. Returns `None` if a row refers to a removed batch.
pub(crate) fn locate(
    view: &dyn View,
    space: Space,
    starts: &LogStarts,
    keys: &[(u64, ByteVec)],
) -> StorageResult<Option<LocatedRecords>> {
    let (mut payloads, mut batches) = (vec![None; keys.len()], Vec::new());
    let mut numbers: BTreeMap<(PartitionId, Offset), usize> = BTreeMap::new();
    for (position, (id, key)) in keys.iter().enumerate() {
        let index = IndexKeys { space, partition: PartitionId(*id) };
        let row = lookups::row(view, index, key)?.filter(|row| row.deleted_ms.is_none());
        let Some(row) = row.filter(|row| row.offset >= starts[&index.partition]) else {
            payloads[position] = Some(Bytes::new());
            continue;
        };
        let number = match numbers.entry((index.partition, row.base_offset)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                let Some(stored) = lookups::batch(view, index, row)? else { return Ok(None) };
                batches.push(WantedBatch { stored, records: BTreeMap::new() });
                *new.insert(batches.len() - 1)
            }
        };
        batches[number].records.entry(row.offset).or_default().push(position);
    }
    Ok(Some(LocatedRecords { payloads, batches }))
}

impl LocatedRecords {
    /// Returns the payloads of the first keys, until they reach `bytes_max`. Returns `None` if a
    /// batch no longer has a wanted record.
    pub(crate) async fn load(
        self,
        reading: &ReadContext<'_>,
        bytes_max: usize,
    ) -> Result<Option<Vec<Bytes>>, Error> {
        let Self { mut payloads, batches } = self;
        let mut decompressor = Decompressor::default();
        let (mut loaded, mut searched) = (0, 0);
        let mut ahead = ReadAhead::of(batches.iter().map(|batch| &batch.stored));
        for WantedBatch { stored, records } in batches {
            let _memory = reading.node.reads.reserve(stored.row.payload.len() as u64)?;
            let keep = records.len() < stored.row.record_count as usize;
            let batch = match ahead.open(reading, stored, keep, &mut decompressor).await {
                // The keys before that of a damaged batch are returned first.
                Err(error) if error.is_damaged_batch() && payloads[0].is_some() => break,
                batch => batch?,
            };
            let mut rest = batch.records();
            for (offset, positions) in records {
                let offset = offset.0.cast_signed();
                rest.skip_to(offset);
                let Some(record) = rest.next().transpose()?.filter(|it| it.offset == offset) else {
                    return Ok(None);
                };
                let payload = wire::encode_record(&record);
                loaded += payload.len();
                for position in positions {
                    payloads[position] = Some(payload.clone());
                }
            }
            if loaded >= bytes_max {
                break;
            }
            searched += batch.decompressed.len();
            if searched >= YIELD_BYTES {
                searched = 0;
                tokio::task::yield_now().await;
            }
        }
        let (mut first, mut bytes) = (Vec::with_capacity(payloads.len()), 0);
        for payload in payloads.into_iter().map_while(|payload| payload) {
            bytes += payload.len();
            first.push(payload);
            if bytes >= bytes_max {
                break;
            }
        }
        let memory = reading.node.reads.reserve(bytes as u64)?;
        Ok(Some(first.into_iter().map(|payload| memory.attach(payload)).collect()))
    }
}

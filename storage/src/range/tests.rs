use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::files::Files;
use crate::id::{Offset, PartitionId, ShardId};
use crate::memory::{Disk, MemoryEngine};
use crate::payload::Payloads;
use crate::row::Sizes;

/// Batches by offset: the byte that fills the payload, and whether the payload is inline.
type Batches = BTreeMap<u64, (u8, bool)>;

const PAYLOAD_BYTES: usize = 700;

struct Replica {
    engine: Arc<MemoryEngine>,
    payloads: Arc<Files>,
    accounting: Accounting,
    space: Space,
}

impl Replica {
    fn new(generation: u32, batches: &Batches) -> Self {
        let disk = Disk::new();
        let engine = MemoryEngine::open(&disk);
        let replica = Self {
            accounting: Accounting::open(engine.as_ref()).unwrap(),
            engine,
            payloads: disk.open_payloads(),
            space: Space { shard: ShardId(1), generation },
        };
        for (offset, (fill, is_inline)) in batches {
            let payload = Bytes::from(vec![*fill; PAYLOAD_BYTES]);
            let row = BatchRow {
                payload: PayloadRef::Inline(payload.clone()),
                last_offset_delta: 0,
                record_count: 1,
                max_timestamp: 0,
                running_max_timestamp: 0,
                leader_epoch: 1,
                append_time: 0,
                producer: None,
                sizes: Sizes::default(),
                erased: 0,
            };
            let full_key = key::batch(replica.space, PartitionId(1), Offset(*offset));
            let row_key = Bytes::copy_from_slice(key::strip_space(&full_key));
            replica.insert((row_key, row.encode()), (!is_inline).then_some(payload));
        }
        replica
    }

    fn insert(&self, row: Row, payload: Option<Bytes>) {
        let stored = payload.map(|it| self.payloads.append(self.space.shard, &[it]).unwrap()[0]);
        let mut batch = WriteBatch::new();
        insert(self.space, row, stored, &mut batch).unwrap();
        self.accounting.write(self.engine.as_ref(), self.space, batch).unwrap();
    }

    fn get(&self, row_key: &[u8]) -> (Bytes, Result<Bytes, Error>) {
        let full_key = key::with_space(self.space, row_key);
        let value = self.engine.get(Family::State, &full_key).unwrap().unwrap();
        let payload = match BatchRow::decode(&value).unwrap().payload {
            PayloadRef::Inline(bytes) => Ok(bytes),
            PayloadRef::Stored(location) => self.payloads.read(location),
        };
        (value, payload)
    }

    fn rows(&self) -> Vec<Row> {
        let all = ScanLimit::rows(usize::MAX);
        take_rows(self.engine.as_ref(), self.space, &mut key::copied_rows(), all).unwrap()
    }

    fn contents(&self) -> Vec<(Option<Offset>, Bytes)> {
        let content = |(at, _): Row| (key::batch_offset(&at), self.get(key::strip_space(&at)).1);
        self.rows().into_iter().map(content).map(|(at, payload)| (at, payload.unwrap())).collect()
    }

    /// Returns the number of rows that were copied.
    fn copy_from(&self, source: &Self) -> usize {
        let (engine, view) = (self.engine.as_ref(), source.engine.as_ref());
        let (mut rest, mut copied) = (key::copied_rows(), 0);
        while !rest.is_empty() {
            for summary in range_digests(view, source.space, rest.clone(), 100 << 10).unwrap() {
                let mut range = rest.before(&summary.key);
                rest.start = summary.key.clone();
                let comparison = compare(engine, self.space, range.clone(), &summary).unwrap();
                if comparison == Comparison::Equal {
                    continue;
                }
                let rows = row_digests(view, source.space, range.clone()).unwrap();
                assert_eq!(rows.len() as u64, summary.rows);
                let mut kept = Vec::new();
                while !range.is_empty() {
                    kept.extend(
                        prune(engine, &self.accounting, self.space, &mut range, &rows).unwrap(),
                    );
                }
                assert!(comparison != Comparison::Empty || kept.is_empty());
                for (_, row) in rows.iter().enumerate().filter(|(at, _)| !kept.contains(at)) {
                    let (value, payload) = source.get(&row.key);
                    self.insert((row.key.clone(), value), Some(payload.unwrap()));
                    copied += 1;
                }
            }
        }
        copied
    }
}

fn batches() -> impl Strategy<Value = Batches> {
    prop::collection::btree_map(0..600_u64, (0..2_u8, any::<bool>()), 0..500)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_copy_transfers_only_the_rows_that_differ(wanted in batches(), old in batches()) {
        let (source, target) = (Replica::new(1, &wanted), Replica::new(7, &old));
        let is_missing = |(at, (fill, _)): &(&u64, &(u8, bool))| {
            old.get(at).is_none_or(|(own, _)| own != fill)
        };
        prop_assert_eq!(target.copy_from(&source), wanted.iter().filter(is_missing).count());
        prop_assert_eq!(target.contents(), source.contents());
        prop_assert_eq!(target.copy_from(&source), 0);

        let is_stored = |row: &Row| {
            matches!(BatchRow::decode(&row.1).unwrap().payload, PayloadRef::Stored(_))
        };
        let used = target.rows().into_iter().filter(is_stored).count() * PAYLOAD_BYTES;
        let segments = target.payloads.segments();
        let live: u64 = segments.iter().map(|it| target.accounting.live_bytes(it.id)).sum();
        prop_assert_eq!(live, used as u64);
    }
}

#[test]
fn a_placeholder_has_the_digest_of_the_payload_and_cannot_be_read() {
    let source = Replica::new(1, &Batches::from([(0, (7, false))]));
    let target = Replica::new(1, &Batches::new());
    let (full_key, value) = source.rows().remove(0);
    let row_key = Bytes::copy_from_slice(key::strip_space(&full_key));
    target.insert((row_key.clone(), value), Some(vec![0; PAYLOAD_BYTES].into()));
    assert_eq!(target.copy_from(&source), 0);
    assert!(target.get(&row_key).1.unwrap_err().is_corrupt());
}

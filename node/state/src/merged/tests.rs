//! Tests that reading with a pending write batch gives the same rows as reading after the batch is
//! written.

use kontiki_storage::key::{self, Space};
use proptest::prelude::*;

use super::*;
use crate::fixtures::Rows;

const SPACE: Space = Space { shard: kontiki_storage::id::ShardId(1), generation: 1 };

fn row(number: u8) -> Bytes {
    key::restored(SPACE, number.into())
}

fn batch(ops: &[(u8, u8, u8)]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for (op, from, to) in ops {
        match op {
            0 => batch.delete(Family::State, row(*from)),
            1 => {
                let range = KeyRange::new(row(*from), row(*to.max(from)));
                batch.delete_range(Family::State, range);
            }
            _ => batch.put(Family::State, row(*from), vec![*to]),
        }
    }
    batch
}

proptest! {
    #[test]
    fn a_batch_is_read_as_if_it_were_written(
        before in prop::collection::vec((0..8_u8, 0..24_u8, 0..24_u8), 0..20),
        after in prop::collection::vec((0..4_u8, 0..24_u8, 0..24_u8), 0..20),
        (from, to, rows) in (0..24_u8, 0..24_u8, 1..9_usize),
        reverse in any::<bool>(),
    ) {
        let mut stored = Rows::default();
        stored.write(batch(&before));
        let pending = batch(&after);
        let mut written = Rows::default();
        written.write(batch(&before));
        written.write(pending.clone());
        let merged = MergedView::new(&stored, &pending);
        let order = if reverse { Order::Reverse } else { Order::Forward };
        let scan = |view: &dyn View| {
            let range = KeyRange::new(row(from), row(to.max(from)));
            view.scan(Family::State, range, order, ScanLimit::rows(rows)).unwrap()
        };
        prop_assert_eq!(scan(&merged), scan(&written));
        for number in 0..24 {
            let get = |view: &dyn View| view.get(Family::State, &row(number)).unwrap();
            prop_assert_eq!(get(&merged), get(&written));
        }
    }
}

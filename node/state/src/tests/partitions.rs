//! Tests of the partition state machine. Most run a script from `scripts/` and compare its output
//! with the expected output.

mod any_order;
mod compaction;
mod compaction_model;
mod events;
mod events_cleanup;
mod lookups;
mod mirrors;
mod old_timestamps;
mod reads;
mod staging;
mod transactions;
mod transactions_model;

use crate::tests::{Shard, script};

macro_rules! scripts {
    ($($name:ident),+ $(,)?) => {$(
        #[test]
        fn $name() {
            let name = stringify!($name);
            let text = include_str!(concat!("partitions/scripts/", stringify!($name), ".txt"));
            script(|| Shard::new(1), name, text);
        }
    )+};
}

scripts!(append, reject, idempotence, fencing, producers, retention, delete_records, delete, read);
scripts!(resuming);

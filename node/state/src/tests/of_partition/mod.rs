//! Partitions by script: see [`crate::tests::script`].

mod any_order;
mod reads;

use crate::tests::{Shard, script};

macro_rules! scripts {
    ($($name:ident),+ $(,)?) => {$(
        #[test]
        fn $name() {
            let name = stringify!($name);
            let text = include_str!(concat!("scripts/", stringify!($name), ".txt"));
            script(|| Shard::new(1), name, text);
        }
    )+};
}

scripts!(append, refuse, idempotence, fencing, producers, retention, delete_records, delete, read);

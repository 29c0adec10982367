//! Tests of the purge interval and the purge scope.

use super::*;
use crate::queue::PurgeScope;

#[test]
fn a_purge_waits_for_the_interval_since_the_last_one() {
    let mut bench =
        Bench::new(QueueSettings { purge_interval_ms: 60_000, ..QueueSettings::default() });
    bench.reload = true;
    for (later_ms, waits) in [(0, false), (59_000, true), (1_000, false), (1, true)] {
        bench.later(later_ms);
        let reply = bench.apply(Command::BeginPurge { queue: QUEUE }, &[]);
        assert_eq!(reply != Ok(Reply::PurgeTurn { wait_ms: 0 }), waits, "{reply:?}");
    }
}

#[test]
fn a_purge_of_all_takes_leases_and_deduplication_ids() {
    for (purge_scope, stays) in [(PurgeScope::Waiting, 1), (PurgeScope::All, 0)] {
        let mut bench =
            Bench::new(QueueSettings { purge_scope, fifo: true, ..QueueSettings::default() });
        let once = Attributes { deduplication: Some([1; 16]), ..Attributes::default() };
        bench.send_with(once).unwrap();
        bench.send(2);
        bench.receive(1);
        let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 100 };
        bench.apply(purge, &[]).unwrap();
        assert_eq!(bench.state().unsettled, stays);
        assert_eq!(bench.send_with(once).unwrap().duplicates.len() as u64, stays);
        assert_eq!(bench.send_with(once).unwrap().duplicates.len(), 1);
        assert_eq!(bench.receive(5).len() as u64, 1 - stays);
    }
}

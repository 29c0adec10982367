//! Tests of the purge interval and the purge scope.

use super::*;
use crate::queue::PurgeScope;

#[test]
fn a_purge_waits_for_the_interval_since_the_last_one() {
    let mut fixture =
        Fixture::new(QueueSettings { purge_interval_ms: 60_000, ..QueueSettings::default() });
    fixture.reload = true;
    for (elapsed_ms, waits) in [(0, false), (59_000, true), (1_000, false), (1, true)] {
        fixture.advance(elapsed_ms);
        let reply = fixture.apply(Command::BeginPurge { queue: QUEUE }, &[]);
        assert_eq!(reply != Ok(Reply::PurgeTurn { wait_ms: 0 }), waits, "{reply:?}");
    }
}

#[test]
fn a_purge_of_all_removes_leases_and_deduplication_ids() {
    for (purge_scope, remaining) in [(PurgeScope::Waiting, 1), (PurgeScope::All, 0)] {
        let mut fixture =
            Fixture::new(QueueSettings { purge_scope, fifo: true, ..QueueSettings::default() });
        let deduplicated = Attributes { deduplication: Some([1; 16]), ..Attributes::default() };
        fixture.send_with(deduplicated).unwrap();
        fixture.send(2);
        fixture.receive(1);
        let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 100 };
        fixture.apply(purge, &[]).unwrap();
        assert_eq!(fixture.state().unsettled, remaining);
        assert_eq!(fixture.send_with(deduplicated).unwrap().duplicates.len() as u64, remaining);
        assert_eq!(fixture.send_with(deduplicated).unwrap().duplicates.len(), 1);
        assert_eq!(fixture.receive(5).len() as u64, 1 - remaining);
    }
}

//! Replacing a batch whose settled messages are erased.

use bytes::Bytes;
use kontiki_storage::id::Offset;
use kontiki_storage::payload::PayloadRef;

use super::{Fixture, QUEUE};
use crate::partition::erasure::{self, Deletions};
use crate::partition::{Command, EraseRecords, Reply};
use crate::queue::{Action, QueueSettings, read};
use crate::shard;

fn erase(fixture: &mut Fixture, deleted: &[(u32, u32)]) -> bool {
    let (base_offset, deleted) = (Offset(0), deleted.to_vec());
    let command = EraseRecords { partition: QUEUE, base_offset, record_count: 5, deleted };
    let payload = PayloadRef::Inline(Bytes::from_static(b"erased"));
    let outcome = fixture.shard.apply(Command::EraseRecords(command), &[payload]);
    let Ok(shard::Reply::Partition(Reply::Compacted { applied })) = outcome else {
        panic!("{outcome:?}")
    };
    applied
}

fn deletions(fixture: &mut Fixture) -> Deletions {
    fixture.shard.reload();
    let (rows, space) = (&fixture.shard.rows, fixture.shard.space);
    erasure::partly_settled(rows, space, QUEUE, (Offset(0), Offset(5)), 1).unwrap()[0].1
}

#[test]
fn only_settled_messages_are_erased_and_the_counters_stay_exact() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(5);
    let grants = fixture.receive(4);
    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.settle(&grants[2], Action::Acknowledge);
    fixture.settle(&grants[3], Action::Release { delay_ms: Some(60_000), failed: false });
    // Leased, scheduled and available messages, and a list that is outdated.
    for wrong in [[(0, 2), (2, 3)], [(0, 1), (2, 4)], [(0, 1), (4, 5)]] {
        assert!(!erase(&mut fixture, &wrong), "{wrong:?}");
    }
    assert!(!erase(&mut fixture, &[(0, 1)]));
    let before = fixture.state();
    assert!(erase(&mut fixture, &[(0, 1), (2, 3)]));
    assert!(!erase(&mut fixture, &[(0, 1), (2, 3)]), "a repeated command does nothing");
    assert_eq!((deletions(&mut fixture).oldest_ms, fixture.state()), (None, before));
    let batch = read::batch_of(&fixture.shard.rows, fixture.shard.space, QUEUE, Offset(0));
    assert_eq!(batch.unwrap().unwrap().row.erased, 2);
    assert_eq!(fixture.shard.machine.partitions().unwrap().get(QUEUE).unwrap().bytes, 6);

    fixture.settle(&grants[1], Action::Acknowledge);
    fixture.advance(10);
    let last = fixture.receive(1);
    fixture.settle(&last[0], Action::Acknowledge);
    let expected = Deletions { count: 4, oldest_ms: Some(1_000), newest_ms: 1_010 };
    assert_eq!(deletions(&mut fixture), expected);
    assert_eq!(fixture.state().bytes, 20);
}

#[test]
fn an_older_level_records_no_times_and_erases_nothing() {
    let mut fixture = Fixture::by_batches(QueueSettings::default());
    fixture.send(5);
    let grants = fixture.receive(1);
    fixture.settle(&grants[0], Action::Acknowledge);
    assert_eq!(deletions(&mut fixture), Deletions { count: 1, oldest_ms: Some(0), newest_ms: 0 });
    assert!(!erase(&mut fixture, &[(0, 1)]));
}

//! Tests that messages are set aside ("parked") while the queue that they are moving to rejects
//! them, without loss, duplication or reordering.

use std::fmt::Write as _;

use kontiki_storage::id::{Offset, PartitionId};

use super::{Fixture, QUEUE, header};
use crate::queue::{
    Command, DropReason, Enqueue, Origin, Park, ParkedRange, QueueSettings, Reply, Shared,
    SparseRange, read,
};
use crate::tests::frozen::{compare, hex};

const FULL: PartitionId = PartitionId(8);
const OTHER: PartitionId = PartitionId(9);

/// Returns a queue with `count` messages that are waiting to be moved to other queues.
fn moving(count: u32) -> Fixture {
    moving_in(Fixture::new, count)
}

fn moving_in(new: fn(QueueSettings) -> Fixture, count: u32) -> Fixture {
    let settings = QueueSettings { dead_letter: Some("dead".to_owned()), ..Default::default() };
    let mut fixture = new(settings);
    fixture.reload = true;
    fixture.create(FULL, QueueSettings::default());
    fixture.create(OTHER, QueueSettings::default());
    fixture.send(count);
    let offsets = (0..u64::from(count)).map(Offset).collect();
    fixture.apply(Command::Divert { queue: QUEUE, offsets, target: "x".to_owned() }, &[]).unwrap();
    fixture
}

impl Fixture {
    fn park(&mut self, from: Option<PartitionId>, numbers: (u64, u64), to: &[PartitionId]) -> u64 {
        let (first, through) = numbers;
        let park = Park { queue: QUEUE, from, first, through, targets: to.to_vec(), shared: None };
        let reply = self.apply(Command::Park(park), &[]).unwrap();
        let Reply::Diverted { messages } = reply else { panic!("{reply:?}") };
        messages
    }

    /// Returns the sequence numbers and offsets of the messages that were set aside until the queue
    /// `target` accepts them.
    fn parked(&mut self, target: PartitionId) -> Vec<(u64, u64)> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let parked = read::parked(rows, space, QUEUE, (target, 0), 100).unwrap();
        parked.iter().map(|(number, one)| (*number, one.outgoing.offset.0)).collect()
    }

    fn parked_targets(&mut self) -> Vec<u64> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let targets = read::parked_targets(rows, space, QUEUE, None, 100).unwrap();
        targets.into_iter().map(|target| target.0).collect()
    }

    fn confirm(&mut self, target: PartitionId, numbers: (u64, u64)) -> u64 {
        let (first, through) = numbers;
        let parked = Some(ParkedRange { target, first });
        let command = Command::Transferred { queue: QUEUE, through, dropped: None, parked };
        let reply = self.apply(command, &[]).unwrap();
        let Reply::Transferred { removed } = reply else { panic!("{reply:?}") };
        removed
    }

    /// Moves one message to `queue`, and returns the number of unsettled messages in that queue.
    fn transfer(&mut self, queue: PartitionId, number: u64, renumbered: bool) -> u64 {
        let gapped = Some(SparseRange { through: number, renumbered });
        let shared = Some(Shared::Yes);
        let origin = Some(Origin {
            queue: QUEUE,
            first_sequence: number,
            shared,
            gapped,
            is_redrive: false,
        });
        let (header, attributes) = (header(1, self.now()), Vec::new());
        self.enqueue(Enqueue {
            queue,
            payload: 0,
            header,
            attributes,
            origin,
            sizes: Vec::new(),
            aliases: None,
        })
        .unwrap();
        self.shard.machine.queues().unwrap().get(queue).unwrap().unsettled
    }
}

#[test]
fn parked_messages_do_not_block_the_outbox() {
    let mut fixture = moving(5);
    assert_eq!(fixture.park(None, (0, 1), &[FULL]), 2);
    // Setting the same messages aside again has no effect.
    assert_eq!(fixture.park(None, (0, 1), &[FULL]), 0);
    assert_eq!(fixture.parked(FULL), [(0, 0), (1, 1)]);
    assert_eq!((fixture.state().outbox_first, fixture.state().moving()), (2, 5));
    let through =
        |through, dropped| Command::Transferred { queue: QUEUE, through, dropped, parked: None };
    fixture.apply(through(2, None), &[]).unwrap();
    assert_eq!((fixture.state().in_outbox(), fixture.state().moving()), (2, 4));
    assert_eq!(fixture.park(None, (3, 9), &[FULL]), 2, "only two messages remain");
    assert_eq!(fixture.confirm(FULL, (0, 0)), 1);
    assert_eq!(fixture.confirm(FULL, (0, 2)), 2);
    assert_eq!(fixture.parked(FULL), [(3, 4)]);
    assert_eq!(fixture.confirm(FULL, (3, 3)), 1);
    let state = fixture.state();
    assert_eq!((state.unsettled, state.moving(), state.totals.moved), (0, 0, 5));
    assert_eq!((fixture.batches(), fixture.parked_targets()), (0, vec![]));
}

#[test]
fn a_message_with_several_targets_is_removed_after_the_last_transfer() {
    let mut fixture = moving(2);
    assert_eq!(fixture.park(None, (0, 1), &[FULL, OTHER]), 2);
    assert_eq!((fixture.parked_targets(), fixture.state().moving()), (vec![8, 9], 2));
    assert_eq!(fixture.parked(OTHER), [(1, 0), (3, 1)]);
    assert_eq!((fixture.confirm(OTHER, (0, 3)), fixture.state().moving()), (0, 2));
    assert_eq!((fixture.confirm(FULL, (0, 0)), fixture.state().moving()), (1, 1));
    let parked = Some(ParkedRange { target: FULL, first: 2 });
    let dropped = Some(DropReason::Unroutable);
    let discard = Command::Transferred { queue: QUEUE, through: 2, dropped, parked };
    fixture.apply(discard, &[]).unwrap();
    let totals = fixture.state().totals;
    assert_eq!((fixture.state().unsettled, totals.moved, totals.dropped), (0, 1, 1));
}

#[test]
fn a_target_deduplicates_transfers_but_accepts_skipped_messages() {
    let mut fixture = moving(4);
    // Simulate a lost response: the target queue stores a message, but the source queue sets it
    // aside for a retry. The target must not store it twice.
    assert_eq!(fixture.transfer(FULL, 0, false), 1);
    fixture.park(None, (0, 1), &[FULL]);
    assert_eq!(fixture.transfer(FULL, 0, false), 1);
    assert_eq!(fixture.transfer(FULL, 1, false), 2);
    // `OTHER` stores a later message first. Earlier messages that are then redirected to it must
    // not be mistaken for duplicates.
    assert_eq!(fixture.transfer(OTHER, 3, false), 1);
    assert_eq!(fixture.park(Some(FULL), (0, 1), &[OTHER]), 2);
    assert_eq!((fixture.parked(FULL), fixture.parked(OTHER)), (vec![], vec![(2, 0), (3, 1)]));
    assert_eq!(fixture.transfer(OTHER, 2, true), 2);
    assert_eq!(fixture.transfer(OTHER, 3, true), 3);
    assert_eq!(fixture.transfer(OTHER, 2, true), 3);
}

#[test]
fn a_deleted_queue_leaves_no_parked_rows() {
    let mut fixture = moving(2);
    fixture.park(None, (0, 0), &[FULL]);
    let limit = 100;
    let delete = crate::partition::Command::DeletePartition { partition: QUEUE, limit };
    fixture.shard.apply(delete, &[]).unwrap();
    assert_eq!(fixture.parked_targets(), [0; 0]);
}

/// Compares the stored rows of messages that were set aside for a blocked target queue with a
/// golden file.
#[test]
fn row_encoding_is_frozen() {
    // Use the feature level of the release that wrote the golden file.
    let mut fixture = moving_in(Fixture::by_batches, 3);
    fixture.park(None, (0, 1), &[FULL, OTHER]);
    fixture.park(None, (2, 2), &[FULL]);
    fixture.park(Some(FULL), (4, 4), &[OTHER]);
    fixture.transfer(OTHER, 5, true);
    fixture.shard.write();
    let mut text = String::new();
    // Compare only the rows of queue state, messages, set-aside messages and deduplication. Byte 8
    // of a key gives the kind of row.
    let kinds = [32, 34, 47, 48];
    for (key, value) in fixture.shard.rows.all().iter().filter(|(key, _)| kinds.contains(&key[8])) {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
    }
    compare("parked rows", &text, include_str!("frozen/rows_parked.txt"));
}

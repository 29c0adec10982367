//! Frozen version 1 encodings of queue commands, replies and rows. Changing a line breaks every
//! existing log: add lines, never edit them.

use std::fmt::Write as _;

use kontiki_storage::id::{Offset, PartitionId};

use super::{Fixture, QUEUE, header, reason};
use crate::filter::{FilterText, Language};
use crate::queue::{
    Acquire, Action, Attributes, Backoff, Command, DropReason, Enqueue, EnqueueReply, Grant,
    Origin, Overflow, Park, ParkedRange, PriorityOrder, QueueSettings, QueueState, RedriveMove,
    RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep, Reply, Retry, SettleOutcome,
    Settlement, Shared, SparseRange,
};
use crate::shard::{self, decode_outcome, encode_outcome};
use crate::tests::frozen::{compare, hex};

fn attributes() -> Attributes {
    Attributes {
        number: 1,
        deliver_at_ms: Some(1_700_000_000_000),
        expires_at_ms: Some(1_700_000_000_001),
        priority: 3,
        group: Some(9),
        deduplication: Some([7; 16]),
        ..Attributes::default()
    }
}

fn redrive_spec() -> RedriveSpec {
    let text = "{}".to_owned();
    RedriveSpec {
        target: Some("other".to_owned()),
        filter: Some(FilterText { language: Language::PolicyOnBody, text }),
        per_second: 5,
        max: 6,
        dry_run: false,
        set_headers: vec![("color".to_owned(), b"red".to_vec().into())],
        remove_headers: vec!["shape".to_owned()],
        before: None,
        user: None,
        selects_all: false,
    }
}

fn redrive_step() -> RedriveStep {
    let offsets = vec![Offset(0), Offset(1)];
    RedriveStep {
        redrive: 1,
        from: Offset(0),
        to: Offset(2),
        counted: RedriveProgress { examined: 2, ..RedriveProgress::default() },
        moves: vec![RedriveMove { target: "other".to_owned(), offsets }],
        failure: None,
    }
}

fn commands() -> Vec<(&'static str, Command)> {
    let queue = QUEUE;
    let attributes = vec![attributes()];
    let origin =
        Some(Origin { queue, first_sequence: 4, shared: None, gapped: None, is_redrive: false });
    let header = header(2, 1_700_000_000_000);
    let settle = |action| Settlement { offset: Offset(3), lease: 5, action };
    let settlements = vec![
        settle(Action::Acknowledge),
        settle(Action::Release { delay_ms: Some(7), failed: true }),
        settle(Action::Release { delay_ms: None, failed: false }),
        settle(Action::Reject),
        settle(Action::Extend { lease_ms: 8 }),
    ];
    let wanted = vec![Acquire { max: 10, lease_ms: 30_000, ..Acquire::default() }];
    let relative =
        Attributes { delay_ms: Some(5), time_to_live_ms: Some(6), ..Attributes::default() };
    let relative = Enqueue {
        queue,
        payload: 0,
        header,
        attributes: vec![Attributes { number: 1, ..relative }],
        origin: None,
        sizes: Vec::new(),
        aliases: None,
    };
    let shared = Some(Origin {
        queue,
        first_sequence: 4,
        shared: Some(Shared::Yes),
        gapped: None,
        is_redrive: false,
    });
    let dropped = Some(DropReason::Unroutable);
    let (offsets, target) = (vec![Offset(3), Offset(4)], "other".to_owned());
    let other = PartitionId(8);
    let park = Park { queue, from: None, first: 4, through: 6, targets: vec![other], shared: None };
    let repark = Park { from: Some(other), shared: Some(Shared::Yes), ..park.clone() };
    let parked = Some(ParkedRange { target: other, first: 4 });
    let gapped = Some(SparseRange { through: 9, renumbered: true });
    let gapped = Some(Origin {
        queue,
        first_sequence: 4,
        shared: Some(Shared::Yes),
        gapped,
        is_redrive: false,
    });
    let plain = Enqueue { attributes: Vec::new(), ..relative.clone() };
    vec![
        (
            "enqueue",
            Command::Enqueue(Enqueue {
                queue,
                payload: 0,
                header,
                attributes,
                origin,
                sizes: Vec::new(),
                aliases: None,
            }),
        ),
        ("acquire", Command::Acquire { queue, requests: wanted, recipients: Vec::new() }),
        ("settle", Command::Settle { queue, settlements, reasons: Vec::new() }),
        ("tick", Command::Tick { queue, limit: 10, unattended_to: None }),
        ("purge", Command::Purge { queue, before: Offset(9), limit: 10 }),
        ("transferred", Command::Transferred { queue, through: 6, dropped: None, parked: None }),
        ("divert", Command::Divert { queue, offsets, target }),
        ("enqueue_shared", Command::Enqueue(Enqueue { origin: shared, ..relative.clone() })),
        ("enqueue_spans", Command::Enqueue(relative)),
        ("dropped", Command::Transferred { queue, through: 6, dropped, parked: None }),
        ("settle_saying", settle_with_report()),
        ("start_redrive", Command::StartRedrive { queue, spec: redrive_spec() }),
        ("step_redrive", Command::StepRedrive { queue, step: redrive_step() }),
        ("cancel_redrive", Command::CancelRedrive { queue, redrive: 1 }),
        ("settle_return", settle_one(Action::Return)),
        ("settle_delete", settle_one(Action::Delete)),
        ("settle_withdraw", settle_one(Action::Withdraw)),
        ("park", Command::Park(park)),
        ("park_again", Command::Park(repark)),
        ("transferred_parked", Command::Transferred { queue, through: 6, dropped: None, parked }),
        ("enqueue_gapped", Command::Enqueue(Enqueue { origin: gapped, ..plain })),
    ]
}

fn settle_one(action: Action) -> Command {
    let settlements = vec![Settlement { offset: Offset(3), lease: 5, action }];
    Command::Settle { queue: QUEUE, settlements, reasons: Vec::new() }
}

fn settle_with_report() -> Command {
    let action = Action::Release { delay_ms: None, failed: true };
    let settlements = vec![Settlement { offset: Offset(3), lease: 5, action }];
    let reasons = vec![reason("timeout", "no answer")];
    Command::Settle { queue: QUEUE, settlements, reasons }
}

fn replies() -> Vec<(&'static str, Reply)> {
    let grant = Grant {
        offset: Offset(3),
        lease: 5,
        until_ms: 1_700_000_000_000,
        acquired: 2,
        failed: 1,
        first_ms: None,
    };
    let enqueued = EnqueueReply {
        base_offset: Offset(12),
        append_time_ms: 1_700_000_000_000,
        duplicates: vec![(1, 4)],
    };
    let progress = RedriveProgress { examined: 4, moved: 3, stranded: 2, filter_errors: 1 };
    let settled = vec![
        SettleOutcome::Done,
        SettleOutcome::LeaseEnded,
        SettleOutcome::Extended { until_ms: 9 },
    ];
    vec![
        ("enqueued", Reply::Enqueued(enqueued)),
        ("acquired", Reply::Acquired(vec![vec![grant], vec![]])),
        ("settled", Reply::Settled(settled)),
        ("ticked", Reply::Ticked { done: 3, more: true }),
        ("purged", Reply::Purged { removed: 3, more: false }),
        ("transferred", Reply::Transferred { removed: 2 }),
        ("diverted", Reply::Diverted { messages: 2 }),
        ("redriving", Reply::Redriving { redrive: 1, status: RedriveStatus::Failed, progress }),
    ]
}

#[test]
fn command_and_reply_encoding_is_frozen() {
    let mut text = String::new();
    for (name, command) in commands() {
        let command = shard::Command::from(command);
        let bytes = command.encode();
        assert_eq!(shard::Command::decode(&bytes), Ok(command));
        writeln!(text, "{name} {}", hex(&bytes)).unwrap();
    }
    for (name, reply) in replies() {
        let outcome = Ok(shard::Reply::Queue(reply));
        let bytes = encode_outcome(&outcome);
        assert_eq!(decode_outcome(&bytes), Ok(outcome));
        writeln!(text, "{name} {}", hex(&bytes)).unwrap();
    }
    compare("commands", &text, include_str!("frozen/commands.txt"));
}

/// Older releases wrote empty values in the priority and due-time indexes. Such entries must still
/// work.
#[test]
fn priority_and_due_time_index_rows_may_be_empty() {
    for emptied in [false, true] {
        let mut fixture =
            Fixture::legacy(QueueSettings { priority_max: 5, ..QueueSettings::default() });
        let prioritized = |priority| Attributes { priority, ..Attributes::default() };
        let delayed = Attributes { delay_ms: Some(1_000), ..Attributes::default() };
        for attributes in [delayed, prioritized(1), prioritized(3), delayed, prioritized(3)] {
            fixture.send_with(attributes).unwrap();
        }
        fixture.shard.write();
        if emptied {
            fixture.shard.rows.clear_values(|key| key[8] == 35 || key[8] == 37);
        }
        fixture.shard.reload();
        assert_eq!(fixture.offsets(10), [2, 4, 1]);
        fixture.advance(1_000);
        fixture.tick();
        assert_eq!(fixture.offsets(10), [0, 3], "emptied: {emptied}");
    }
}

/// Checks the stored form of messages whose delay is over. They stay in the due-time index, and the
/// queue's own row records how far that index has become due.
#[test]
fn due_row_encoding_is_frozen() {
    let mut fixture = Fixture::legacy(QueueSettings::default());
    for delay in [1_000, 1_000, 2_000] {
        let delayed = Attributes { delay_ms: Some(delay), ..Attributes::default() };
        fixture.send_with(delayed).unwrap();
    }
    fixture.advance(1_000);
    fixture.tick();
    fixture.shard.write();
    let mut text = String::new();
    for (key, value) in fixture.shard.rows.all().iter().filter(|(key, _)| key[8] > 31) {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
    }
    compare("due rows", &text, include_str!("frozen/rows_due.txt"));
}

/// Checks the encoding of the message and queue fields that the golden file `rows_2.txt` lacks.
#[test]
fn later_row_encoding_is_frozen() {
    let classes = [
        ("last", Retry::Never),
        ("poison", Retry::Reject),
        ("slow", Retry::Backoff(Backoff { base_ms: 100, ..Backoff::default() })),
    ];
    let settings = QueueSettings {
        priority_max: 5,
        retention_ms: 1_000_000,
        priority_order: PriorityOrder::Weighted,
        fair_groups: true,
        backoff_classes: classes.map(|(name, retry)| (name.to_owned(), retry)).into(),
        dead_letter: Some("dead".to_owned()),
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::legacy(settings);
    let grouped = |group| Attributes { group: Some(group), ..Attributes::default() };
    fixture.advance(1_000);
    fixture.send(1);
    fixture.advance(1_000_000);
    fixture.tick();
    for group in [1, 1, 2, 1] {
        fixture.send_with(grouped(group)).unwrap();
    }
    fixture.send_with(Attributes { priority: 5, ..grouped(3) }).unwrap();
    let grants = fixture.receive(3);
    fixture.fail(&grants[0], "slow", "it was");
    fixture.fail(&grants[1], "poison", "");
    let mut text = String::new();
    fixture.shard.write();
    // Skip the rows that hold record batches.
    for (key, value) in fixture.shard.rows.all().iter().filter(|(key, _)| key[8] != 17) {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
    }
    compare("later rows", &text, include_str!("frozen/rows_later.txt"));
}

/// Covers one message in each state.
#[test]
fn row_encoding_is_frozen() {
    let settings = QueueSettings {
        priority_max: 5,
        time_to_live_ms: 1_000_000,
        overflow: Overflow::DropHead,
        length_max: 1_000,
        attempts_max: 3,
        backoff: Backoff { base_ms: 100, jitter_milli: 5, ..Backoff::default() },
        dead_letter: Some("dead".to_owned()),
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::legacy(settings);
    fixture.send(3);
    let single = |single: Attributes| vec![single];
    let at = fixture.now() + 500;
    let delayed = Attributes { deliver_at_ms: Some(at), ..Attributes::default() };
    fixture.send_to(QUEUE, 1, single(delayed)).unwrap();
    let urgent = Attributes { priority: 5, expires_at_ms: Some(at), ..Attributes::default() };
    fixture.send_to(QUEUE, 1, single(urgent)).unwrap();
    let deduplicated = Attributes { deduplication: Some([7; 16]), ..Attributes::default() };
    fixture
        .send_to(QUEUE, 2, vec![deduplicated, Attributes { number: 1, ..deduplicated }])
        .unwrap();
    let grants = fixture.receive(4);
    fixture.settle(&grants[1], Action::Reject);
    fixture.settle(&grants[2], Action::Release { delay_ms: None, failed: false });
    fixture.settle(&grants[3], Action::Acknowledge);
    let mut text = String::new();
    fixture.shard.write();
    for (key, value) in fixture.shard.rows.all() {
        writeln!(text, "{} {}", hex(&key), hex(&value)).unwrap();
    }
    let mut fifo = Fixture::legacy(QueueSettings { fifo: true, ..QueueSettings::default() });
    let grouped = |group| Attributes { group: Some(group), ..Attributes::default() };
    for group in [1, 1, 2] {
        fifo.send_with(grouped(group)).unwrap();
    }
    let grants = fifo.receive_many(&[1, 1]);
    fifo.settle(&grants[0][0], Action::Acknowledge);
    fifo.shard.write();
    for (key, value) in fifo.shard.rows.all() {
        writeln!(text, "{} {}", hex(&key), hex(&value)).unwrap();
    }
    compare("rows", &text, include_str!("frozen/rows_2.txt"));
}

/// Covers one message delayed by the queue's `delay_ms`, and one in backoff after a failed
/// delivery.
#[test]
fn delayed_fifo_row_encoding_is_frozen() {
    let backoff = Backoff { base_ms: 100, ..Backoff::default() };
    let settings = QueueSettings { fifo: true, delay_ms: 50, backoff, ..QueueSettings::default() };
    let mut fixture = Fixture::legacy(settings);
    fixture.send(1);
    fixture.advance(50);
    fixture.tick();
    fixture.send(1);
    let grants = fixture.receive(2);
    fixture.settle(&grants[0], Action::Release { delay_ms: None, failed: true });
    let mut text = String::new();
    fixture.shard.write();
    // Skip the settings and record batch rows, which other tests cover.
    for (key, value) in fixture.shard.rows.all().iter().filter(|(key, _)| key[8] >= 32) {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
    }
    compare("fifo rows", &text, include_str!("frozen/rows_fifo.txt"));
}

#[test]
fn redrive_row_encoding_is_frozen() {
    let mut fixture = Fixture::legacy(QueueSettings::default());
    fixture.send(3);
    let queue = QUEUE;
    fixture.apply(Command::StartRedrive { queue, spec: redrive_spec() }, &[]).unwrap();
    fixture.apply(Command::StepRedrive { queue, step: redrive_step() }, &[]).unwrap();
    fixture.shard.write();
    let mut text = String::new();
    for (key, value) in fixture.shard.rows.all() {
        // The rows of redrives and of messages being moved to another queue.
        if [0x2b, 0x2e].contains(&key[8]) {
            writeln!(text, "{} {}", hex(&key), hex(&value)).unwrap();
        }
    }
    compare("redrives", &text, include_str!("frozen/redrives.txt"));
}

/// Checks that a queue's row still decodes if an older release wrote it without the counts of
/// failed and released deliveries.
#[test]
fn rows_of_earlier_releases_are_read() {
    let old = "018d0305010101a003040001011905dc880604010000000001";
    let digits = |at: usize| u8::from_str_radix(&old[at..at + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..old.len()).step_by(2).map(digits).collect();
    let state = QueueState::decode(kontiki_storage::id::ShardId(1), &bytes).unwrap();
    assert_eq!((state.totals.enqueued, state.totals.acquired), (6, 4));
    assert_eq!((state.totals.failed, state.totals.released), (0, 0));
}

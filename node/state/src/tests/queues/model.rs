//! Property test: applies arbitrary command sequences to a queue and checks it against a model that
//! tracks every message.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use proptest::prelude::*;

use super::generators::{Step, order, settings, step};
use super::reason;
use super::{Fixture, QUEUE, batch_of, tracking};
use crate::Rejection;
use crate::catalog::FeatureLevel;
use crate::queue::read::{self, MessageState};
use crate::queue::{
    Action, Attributes, Command, Counts, Grant, LengthCounted, Overflow, Park, ParkedRange,
    PurgeScope, QueueSettings, RedriveMove, RedriveProgress, RedriveSpec, RedriveStep, Reply,
    SettleOutcome, Totals,
};
use crate::settings::UNLIMITED;

/// Longer than any run, so that no history expires before it is checked.
const TRACK_MS: i64 = 2_000_000_000;
/// Target queues that accept no messages.
const FULL: [PartitionId; 2] = [PartitionId(8), PartitionId(9)];

/// The queue state as clients observe it.
#[derive(Default)]
struct Model {
    /// The current queue settings.
    settings: QueueSettings,
    /// The earliest delivery time and the group of every stored message.
    sent: BTreeMap<Offset, (i64, Option<u64>)>,
    /// The time at which each message was stored.
    stored: BTreeMap<Offset, i64>,
    ttl_after_delay: BTreeSet<Offset>,
    settled: BTreeSet<Offset>,
    /// The currently valid leases.
    leases: BTreeMap<Offset, Grant>,
    /// All leases ever granted.
    grants: Vec<Grant>,
    /// The numbers of the leases that were granted to SQS clients.
    sqs_leases: BTreeSet<u64>,
    counted: BTreeMap<Offset, u32>,
    /// The newest message of each group that was ever delivered.
    newest: BTreeMap<Option<u64>, Offset>,
    /// The ID and position of the most recently started redrive.
    redrive: Option<(u64, u64)>,
}

impl Model {
    fn record_grants(&mut self, now_ms: i64, grants: &[Grant]) {
        let settings = &self.settings;
        let fifo = settings.fifo;
        for grant in grants {
            let age_ms = now_ms - self.stored[&grant.offset];
            let is_exempt = self.ttl_after_delay.contains(&grant.offset);
            let ttl_ms = if is_exempt { UNLIMITED } else { settings.time_to_live_ms };
            for limit in [settings.retention_ms, ttl_ms] {
                assert!(limit < 0 || age_ms < limit, "{grant:?} is {age_ms} ms old");
            }
            let (not_before, group) = self.sent[&grant.offset];
            assert!(
                now_ms >= not_before,
                "{grant:?} was delivered at {now_ms}, before {not_before}"
            );
            assert!(!self.settled.contains(&grant.offset), "{grant:?} was settled");
            let existing = self.leases.get(&grant.offset);
            let free = existing.is_none_or(|existing| existing.until_ms <= now_ms);
            assert!(free, "{grant:?} is leased: {existing:?}");
            let count = self.counted.entry(grant.offset).or_default();
            *count += 1;
            assert_eq!(*count, grant.acquired, "attempts are miscounted");
            let attempts_max = settings.attempts_max;
            assert!(attempts_max == 0 || *count <= attempts_max, "{grant:?} has no attempts left");
            if fifo {
                let newest = self.newest.entry(group).or_insert(grant.offset);
                // A FIFO group's first deliveries must be in offset order. Redeliveries need not
                // be.
                if self.grants.iter().all(|existing| existing.offset != grant.offset) {
                    assert!(*newest <= grant.offset, "{grant:?} after {newest} of its group");
                    *newest = grant.offset;
                }
                let earlier = self.leases.iter().find(|(offset, lease)| {
                    **offset < grant.offset
                        && self.sent[*offset].1 == group
                        && lease.until_ms > now_ms
                        && !grants.iter().any(|own| own.offset == **offset)
                });
                assert_eq!(earlier, None, "{grant:?} before an earlier message of its group");
            }
            self.leases.insert(grant.offset, *grant);
            self.grants.push(*grant);
        }
    }
}

fn run(settings: &QueueSettings, steps: &[Step], sized: bool, reload: bool) -> (Vec<Grant>, u64) {
    let mut fixture = (if sized { Fixture::new } else { Fixture::by_batches })(settings.clone());
    fixture.create(PartitionId(8), QueueSettings::default());
    fixture.reload = reload;
    let mut model = Model { settings: settings.clone(), ..Model::default() };
    for step in steps {
        apply_step(&mut fixture, &mut model, step);
        check(&mut fixture, &model);
        let state = fixture.state();
        let partition = fixture.shard.machine.partitions().unwrap().get(QUEUE).unwrap();
        let bytes = i64::try_from(if sized { state.bytes } else { partition.bytes }).unwrap();
        let fits = settings.bytes_max == UNLIMITED || bytes <= settings.bytes_max;
        assert!(fits || !sized && state.moving() > 0, "{bytes} bytes exceed bytes_max");
        let length = i64::try_from(state.unsettled - state.moving()).unwrap();
        // If `length_max` excludes leased messages, the total may exceed it by up to
        // `in_flight_max`.
        let counts_all = settings.length_counted == LengthCounted::All;
        let beyond = if counts_all { 0 } else { i64::from(settings.in_flight_max) };
        let fits = settings.length_max == UNLIMITED || length <= settings.length_max + beyond;
        assert!(fits, "the length exceeds length_max: {state:?}");
    }
    drain(&mut fixture, &mut model);
    if settings.track_ms > 0 {
        let offsets = model.sent.keys().copied();
        tracking::check_drained(&mut fixture, offsets, &model.counted, settings.track_ms);
    }
    (model.grants, fixture.shard.hash())
}

fn apply_step(fixture: &mut Fixture, model: &mut Model, step: &Step) {
    let settings = &model.settings.clone();
    match step {
        Step::Send(messages) => {
            let now = fixture.now();
            let attributes = messages.iter().zip(0..).map(|(message, number)| {
                let (priority, delay, expiry, group, id) = *message;
                let delayed = delay > 0 && !settings.fifo;
                Attributes {
                    number,
                    priority,
                    deliver_at_ms: delayed.then_some(now + delay * 60),
                    time_to_live_ms: (expiry == 1 && delay == 0 && settings.delay_ms == 0)
                        .then_some(0),
                    expires_at_ms: (expiry > 1).then_some(now + expiry * 150),
                    group: Some(group),
                    deduplication: (id < 2).then_some([id; 16]),
                    ttl_after_delay: delayed && id % 3 == 0,
                    ..Attributes::default()
                }
            });
            let attributes: Vec<Attributes> = attributes.collect();
            let count = u32::try_from(messages.len()).unwrap();
            let sent = match fixture.send_to(QUEUE, count, attributes.clone()) {
                Ok(sent) => sent,
                Err(rejection) => return check_rejection(fixture, settings, &rejection),
            };
            for own in attributes {
                let is_new = sent.duplicates.iter().all(|(number, _)| *number != own.number);
                if is_new {
                    let at = Offset(sent.base_offset.0 + u64::from(own.number));
                    let due = own.deliver_at_ms.unwrap_or(now + settings.delay_ms);
                    model.stored.insert(at, now);
                    model.ttl_after_delay.extend(own.ttl_after_delay.then_some(at));
                    let existing = model.sent.insert(at, (due, own.group));
                    assert_eq!(existing, None, "an offset was assigned twice");
                }
            }
        }
        Step::Receive(wanted) => {
            let now = fixture.now();
            for (grants, (_, is_sqs)) in fixture.receive_mixed(wanted).iter().zip(wanted) {
                model.record_grants(now, grants);
                model.sqs_leases.extend(grants.iter().filter(|_| *is_sqs).map(|it| it.lease));
            }
        }
        Step::Alter { dead_letter, fair, weighted, ttl_ms, delay_ms } => {
            let none = settings.overflow != Overflow::DeadLetterHead && !dead_letter;
            model.settings = QueueSettings {
                time_to_live_ms: *ttl_ms,
                delay_ms: *delay_ms,
                dead_letter: (!none).then(|| "dead".to_owned()),
                fair_groups: *fair && !settings.fifo,
                priority_order: order(*weighted),
                ..settings.clone()
            };
            for (at, stored) in model.stored.iter().filter(|_| settings.retroactive_delay) {
                model.sent.entry(*at).and_modify(|(due, _)| *due = (*due).min(stored + delay_ms));
            }
            fixture.alter(model.settings.clone());
            while fixture.tick() {}
            let now = fixture.now();
            model.leases.retain(|_, grant| grant.until_ms > now);
        }
        Step::Settle(back, action, class) => {
            let newest = model.grants.len().saturating_sub(1 + back);
            let Some(grant) = model.grants.get(newest).copied() else { return };
            let follows = matches!(action, Action::ChangeVisibility { .. }) && !settings.fifo;
            let valid = model.leases.get(&grant.offset).is_some_and(|current| {
                current.lease == grant.lease || follows && model.sqs_leases.contains(&current.lease)
            });
            let failed = match action {
                Action::Release { failed, .. } => *failed,
                Action::Reject | Action::Discard => true,
                Action::Acknowledge
                | Action::Extend { .. }
                | Action::ChangeVisibility { .. }
                | Action::Return
                | Action::Abandon
                | Action::Delete
                | Action::Withdraw => false,
            };
            let report = class.filter(|_| failed).map(|class| reason(class, "it broke"));
            let before = fixture.state().totals.acknowledged;
            let settled = fixture.settle_with(&grant, *action, report.into_iter().collect());
            match settled.unwrap() {
                SettleOutcome::Done if *action == Action::Delete && !settings.fifo => {
                    model.leases.remove(&grant.offset);
                    if fixture.state().totals.acknowledged > before {
                        assert!(model.settled.insert(grant.offset));
                    }
                }
                SettleOutcome::LeaseEnded => {}
                SettleOutcome::Pinned => panic!("no transaction has pinned a lease"),
                SettleOutcome::Extended { until_ms } => {
                    assert!(valid);
                    model.leases.get_mut(&grant.offset).unwrap().until_ms = until_ms;
                }
                SettleOutcome::Done => {
                    assert!(valid, "{grant:?} was settled under an invalid lease");
                    model.leases.remove(&grant.offset);
                    if matches!(action, Action::Acknowledge | Action::Delete) {
                        assert!(model.settled.insert(grant.offset));
                    }
                    if *action == Action::Return {
                        *model.counted.get_mut(&grant.offset).unwrap() -= 1;
                    }
                }
            }
        }
        Step::AdvanceTime(milliseconds) => {
            fixture.advance(*milliseconds);
            tick(fixture);
            let now = fixture.now();
            model.leases.retain(|_, grant| grant.until_ms > now);
        }
        Step::Purge(limit) => {
            let purge = Command::Purge { queue: QUEUE, before: Offset(20), limit: *limit };
            let mut reply = fixture.apply(purge.clone(), &[]).unwrap();
            if settings.purge_scope == PurgeScope::All {
                while matches!(reply, Reply::Purged { more: true, .. }) {
                    reply = fixture.apply(purge.clone(), &[]).unwrap();
                }
                model.leases.retain(|offset, _| *offset >= Offset(20));
            }
        }
        Step::Divert(offsets) => {
            let offsets = offsets.iter().copied().map(Offset).collect();
            let target = "other".to_owned();
            fixture.apply(Command::Divert { queue: QUEUE, offsets, target }, &[]).unwrap();
        }
        Step::Remove(offsets) => {
            fixture.remove(offsets);
            assert_eq!(fixture.remove(offsets), 0, "a message was removed twice");
            for offset in offsets.iter().copied().map(Offset) {
                model.leases.remove(&offset);
                // Any later delivery now fails the check of its earliest time.
                model.sent.entry(offset).and_modify(|(due, _)| *due = i64::MAX);
            }
        }
        Step::StartRedrive(max) => {
            let spec = RedriveSpec { max: *max, ..RedriveSpec::default() };
            // Rejected if a redrive is already running.
            let started = fixture.apply(Command::StartRedrive { queue: QUEUE, spec }, &[]);
            if let Ok(Reply::Redriving { redrive, .. }) = started {
                model.redrive = Some((redrive, 0));
            }
        }
        Step::ContinueRedrive(count) => {
            let Some((redrive, from)) = model.redrive else { return };
            let to = from + count;
            let offsets = (from..to).map(Offset).collect();
            let moves = vec![RedriveMove { target: "other".to_owned(), offsets }];
            let counted = RedriveProgress { examined: *count, ..RedriveProgress::default() };
            let (from, failure) = (Offset(from), None);
            let step = RedriveStep { redrive, from, to: Offset(to), counted, moves, failure };
            let before = fixture.state().moving();
            let command = Command::StepRedrive { queue: QUEUE, step };
            let reply = fixture.apply(command.clone(), &[]).unwrap();
            let after = fixture.state().moving();
            assert!(after - before <= *count);
            assert_eq!(fixture.apply(command, &[]), Ok(reply), "a step counted twice");
            assert_eq!(fixture.state().moving(), after, "a step was applied twice");
            model.redrive = Some((redrive, to));
        }
        Step::Spill(count) => {
            let end =
                fixture.shard.machine.partitions().unwrap().get(QUEUE).unwrap().log_end_offset;
            let (header, attributes) = (super::header(*count, fixture.now()), Vec::new());
            let spill = batch_of(header, attributes);
            let payload = super::PayloadRef::Inline(vec![b'x'; 100].into());
            fixture.apply(Command::Spill(spill), &[payload]).unwrap();
            let never = |number| (Offset(end.0 + u64::from(number)), (i64::MAX, None));
            model.sent.extend((0..*count).map(never));
        }
        Step::Cancel => {
            let Some((redrive, _)) = model.redrive else { return };
            fixture.apply(Command::CancelRedrive { queue: QUEUE, redrive }, &[]).unwrap();
        }
        Step::Park { count, both } => {
            let first = fixture.state().outbox_first;
            let targets = if *both { FULL.to_vec() } else { vec![FULL[0]] };
            let (from, through, shared) = (None, first + count - 1, None);
            let park = Park { queue: QUEUE, from, first, through, targets, shared };
            fixture.apply(Command::Park(park), &[]).unwrap();
        }
    }
}

/// Checks that a send was rejected for a valid reason: the queue could not make room for it.
fn check_rejection(fixture: &mut Fixture, settings: &QueueSettings, rejection: &Rejection) {
    let state = fixture.state();
    let leased = i64::try_from(state.leased).unwrap();
    let all_leased = match rejection.code() {
        152 => leased >= settings.length_max,
        153 if fixture.shard.machine.partitions().unwrap().level()
            >= FeatureLevel::MESSAGE_LIMITS =>
        {
            i64::try_from(state.leased_bytes).unwrap() + 100 > settings.bytes_max
        }
        153 => {
            // Each test batch is 100 bytes. The queue cannot drop a batch that has a leased message
            // to make room.
            let stays = batches_with_leases(fixture);
            100 * (stays + 1) > settings.bytes_max
        }
        _ => panic!("{rejection}"),
    };
    // Only `drop-head` may drop kept messages to make room.
    let is_kept = state.kept.messages > 0 && settings.overflow != Overflow::DropHead;
    let expected = settings.overflow == Overflow::Reject || all_leased || is_kept;
    assert!(expected, "the queue could have freed capacity: {rejection}, {state:?}");
}

fn batches_with_leases(fixture: &mut Fixture) -> i64 {
    fixture.shard.write();
    let (rows, space) = (&fixture.shard.rows, fixture.shard.space);
    let lease = |offset| read::lease(rows, space, QUEUE, Offset(offset), 0).unwrap();
    let batches = read::batches(rows, space, QUEUE, Offset(0), 1_000).unwrap();
    let leased = batches.iter().filter(|batch| {
        (batch.base_offset.0..batch.next_offset().0).any(|offset| lease(offset).is_some())
    });
    i64::try_from(leased.count()).unwrap()
}

/// Applies timer commands to the queue until no due work remains.
fn tick(fixture: &mut Fixture) {
    for _ in 0..1_000 {
        if !fixture.tick() {
            return;
        }
    }
    panic!("ticks do not terminate: {:?}", fixture.state());
}

fn check(fixture: &mut Fixture, model: &Model) {
    let state = fixture.state();
    let counts = state.counts();
    if fixture.reload {
        // `count_states` flushes pending writes as a side effect, so call it only in runs that
        // flush after every command anyway.
        assert_eq!(counts, count_states(fixture), "the counters differ from the message states");
    }
    assert_eq!(counts.leased, model.leases.len() as u64, "leases are miscounted");
    let totals = state.totals;
    let removed = totals.acknowledged + totals.dropped + totals.moved + totals.purged;
    assert_eq!(
        totals.enqueued,
        state.unsettled + state.kept.messages + removed,
        "messages are lost or duplicated: {state:?}"
    );
    if fixture.shard.machine.partitions().unwrap().level() >= FeatureLevel::KEPT_MESSAGES {
        let mut drops = Totals::DROP_REASONS.into_iter().zip(totals.dropped_by);
        let is_failure = |reason| ["rejected", "delivery_limit", "unroutable"].contains(&reason);
        assert_eq!(drops.find(|(reason, count)| is_failure(*reason) && *count > 0), None);
    }
    assert_eq!(totals.acknowledged, model.settled.len() as u64);
    assert_eq!(totals.enqueued, model.sent.len() as u64);
}

/// Counts the messages in each state by reading every message.
fn count_states(fixture: &mut Fixture) -> Counts {
    let (state, space) = (fixture.state(), fixture.shard.space);
    fixture.shard.write();
    let rows = &fixture.shard.rows;
    let (mut counts, mut kept) = (Counts::default(), 0);
    for batch in read::batches(rows, space, QUEUE, Offset(0), 1_000).unwrap() {
        for offset in (batch.base_offset.0..batch.next_offset().0).map(Offset) {
            match read::message_state(rows, space, QUEUE, &state, offset).unwrap() {
                None => {}
                Some((MessageState::Available, _)) => counts.available += 1,
                Some((MessageState::Leased(_), _)) => counts.leased += 1,
                Some((MessageState::Scheduled(_), _)) => counts.scheduled += 1,
                Some((MessageState::Moving, _)) => counts.moving += 1,
                Some((MessageState::Kept, _)) => kept += 1,
            }
        }
    }
    assert_eq!(kept, state.kept.messages);
    counts
}

/// Receives and acknowledges all remaining messages, then checks that the queue is empty.
fn drain(fixture: &mut Fixture, model: &mut Model) {
    let settings = model.settings.clone();
    for _ in 0..1_000 {
        fixture.advance(100_000);
        tick(fixture);
        model.leases.clear();
        if settings.time_to_live_ms != UNLIMITED || settings.retention_ms != UNLIMITED {
            let is_exempt = |at| settings.retention_ms < 0 && model.ttl_after_delay.contains(&at);
            let state = fixture.state();
            let is_empty = state.unsettled == state.moving();
            assert!(is_empty || fixture.holds_only(is_exempt), "expired messages remain");
        }
        let grants = fixture.receive(6);
        model.record_grants(fixture.now(), &grants);
        for grant in grants {
            assert_eq!(fixture.settle(&grant, Action::Acknowledge), SettleOutcome::Done);
            model.settled.insert(grant.offset);
            model.leases.remove(&grant.offset);
        }
        let state = fixture.state();
        if state.unsettled == state.moving() {
            break;
        }
    }
    for target in [None, Some(FULL[0]), Some(FULL[1])] {
        let parked = target.map(|target| ParkedRange { target, first: 0 });
        let (through, dropped) = (u64::MAX - 1, None);
        let transferred = Command::Transferred { queue: QUEUE, through, dropped, parked };
        let reply = fixture.apply(transferred, &[]).unwrap();
        assert!(matches!(reply, Reply::Transferred { .. }), "{reply:?}");
    }
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 10_000 };
    let kept = fixture.state().kept.messages;
    if kept > 0 {
        assert_eq!(fixture.apply(purge, &[]), Ok(Reply::Purged { removed: kept, more: false }));
    }
    // Receive once more, so that the queue skips past its last settled messages. Nothing is
    // delivered.
    assert_eq!(fixture.offsets(1), [0; 0]);
    let state = fixture.state();
    assert_eq!((state.unsettled, fixture.batches()), (0, 0), "{state:?}");
    assert_eq!((state.leased, state.returned, state.scheduled), (0, 0, 0), "{state:?}");
    assert_eq!(state.delayed, 0, "{state:?}");
    assert_eq!((state.message_rows, state.ready.len()), (0, 0), "{state:?}");
    assert_eq!((state.bytes, state.leased_bytes), (0, 0), "{state:?}");
    assert_eq!(state.skipped_groups, 0, "{state:?}");
    fixture.shard.write();
    let of_kind = |(key, _): &(Bytes, Bytes)| matches!(key[8], 34..=39 | 45 | 47);
    let remaining: Vec<_> = fixture.shard.rows.all().into_iter().filter(of_kind).collect();
    assert_eq!(remaining, [], "rows without a message");
    check(fixture, model);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn invariants_hold_for_any_command_sequence(
        settings in settings(),
        steps in prop::collection::vec(step(), 1..60),
        sized in any::<bool>(),
        tracked in any::<bool>(),
    ) {
        let track_ms = if sized && tracked { TRACK_MS } else { 0 };
        let settings = QueueSettings { track_ms, ..settings };
        let late = run(&settings, &steps, sized, false);
        let reload = run(&settings, &steps, sized, true);
        prop_assert_eq!(late, reload, "the outcome differs when reloading after each command");
    }

    #[test]
    fn a_queue_can_be_deleted_in_any_state(
        settings in settings(),
        steps in prop::collection::vec(step(), 1..30),
        limit in 1..4_u32,
        tracked in any::<bool>(),
    ) {
        let settings = QueueSettings { track_ms: if tracked { TRACK_MS } else { 0 }, ..settings };
        let mut fixture = Fixture::new(settings.clone());
        let mut model = Model { settings, ..Model::default() };
        for step in &steps {
            apply_step(&mut fixture, &mut model, step);
        }
        for _ in 0..=fixture.batches() {
            let delete = crate::partition::Command::DeletePartition { partition: QUEUE, limit };
            fixture.shard.apply(delete, &[]).unwrap();
            fixture.shard.reload();
        }
        prop_assert_eq!(fixture.batches(), 0);
        prop_assert_eq!(fixture.tracking_rows(), 0);
    }
}

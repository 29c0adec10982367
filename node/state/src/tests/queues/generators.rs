//! Generates the settings and steps of the queue's model test.

use proptest::prelude::*;

use crate::queue::{
    Action, Backoff, LengthCounted, Overflow, PriorityOrder, PurgeScope, QueueSettings, Retry,
};

#[derive(Debug, Clone)]
pub(super) enum Step {
    Send(Vec<(u8, i64, i64, u64, u8)>),
    /// The maximum number of messages for each consumer, and whether it is an SQS client.
    Receive(Vec<(u32, bool)>),
    Settle(usize, Action, Option<&'static str>),
    Alter {
        dead_letter: bool,
        fair: bool,
        weighted: bool,
        ttl_ms: i64,
        delay_ms: i64,
    },
    AdvanceTime(i64),
    Purge(u32),
    Divert(Vec<u64>),
    Remove(Vec<u64>),
    StartRedrive(u64),
    ContinueRedrive(u64),
    Cancel,
    Spill(u32),
    Park {
        count: u64,
        both: bool,
    },
}

fn action() -> impl Strategy<Value = Action> {
    let delay = prop_oneof![Just(None), (0..300_i64).prop_map(Some)];
    prop_oneof![
        6 => Just(Action::Acknowledge),
        3 => (delay, any::<bool>())
            .prop_map(|(delay_ms, failed)| Action::Release { delay_ms, failed }),
        1 => Just(Action::Reject),
        1 => (1..500_i64).prop_map(|lease_ms| Action::Extend { lease_ms }),
        1 => Just(Action::Return),
        1 => Just(Action::Delete),
        2 => (0..3_i64).prop_map(|steps| Action::ChangeVisibility { timeout_ms: steps * 200 }),
    ]
}

fn class() -> impl Strategy<Value = Option<&'static str>> {
    let existing = ["slow", "poison", "last", "unknown"].map(Some);
    prop_oneof![3 => Just(None), 2 => prop::sample::select(existing.to_vec())]
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let message = (0..4_u8, 0..3_i64, 0..4_i64, 0..3_u64, 0..6_u8);
    prop_oneof![
        6 => prop::collection::vec(message, 1..5).prop_map(Step::Send),
        6 => prop::collection::vec((1..4_u32, any::<bool>()), 1..4).prop_map(Step::Receive),
        8 => (0..8_usize, action(), class())
            .prop_map(|(back, action, class)| Step::Settle(back, action, class)),
        1 => (any::<(bool, bool, bool)>(), prop_oneof![Just(-1), 200..600_i64], 0..3_i64)
            .prop_map(|((dead_letter, fair, weighted), ttl_ms, delay)| {
                Step::Alter { dead_letter, fair, weighted, ttl_ms, delay_ms: delay * 60 }
            }),
        4 => (1..250_i64).prop_map(Step::AdvanceTime),
        1 => (1..5_u32).prop_map(Step::Purge),
        1 => prop::collection::vec(0..30_u64, 1..4).prop_map(Step::Divert),
        2 => prop::collection::vec(0..20_u64, 1..5).prop_map(Step::Remove),
        1 => (0..4_u64).prop_map(Step::StartRedrive),
        2 => (1..5_u64).prop_map(Step::ContinueRedrive),
        1 => Just(Step::Cancel),
        1 => (1..3_u32).prop_map(Step::Spill),
        1 => (1..4_u64, any::<bool>()).prop_map(|(count, both)| Step::Park { count, both }),
    ]
}

pub(super) fn settings() -> impl Strategy<Value = QueueSettings> {
    let limits =
        (prop_oneof![Just(-1), 3..8_i64], prop_oneof![4 => Just(-1), 1 => Just(350)], 0..3_u8);
    let spans =
        (prop_oneof![Just(-1), 200..600_i64], prop_oneof![2 => Just(-1), 1 => 200..600_i64]);
    let shares = any::<(bool, bool, bool, bool)>();
    (any::<bool>(), 0..4_u8, limits, spans, 0..3_u32, 0..2_i64, shares).prop_map(
        |(
            fifo,
            priority_max,
            (length_max, bytes_max, overflow),
            spans,
            attempts_max,
            delay,
            shares,
        )| {
            let (ttl, retention_ms) = spans;
            let slow = Backoff { base_ms: 100, ..Backoff::default() };
            let classes =
                [("slow", Retry::Backoff(slow)), ("poison", Retry::Reject), ("last", Retry::Never)];
            QueueSettings {
                retention_ms,
                purge_scope: if shares.2 { PurgeScope::All } else { PurgeScope::Waiting },
                length_counted: if shares.3 { LengthCounted::Waiting } else { LengthCounted::All },
                fair_groups: shares.0 && !fifo,
                retroactive_delay: shares.0 && fifo,
                priority_order: order(shares.1),
                backoff_classes: classes.map(|(name, retry)| (name.to_owned(), retry)).into(),
                fifo,
                priority_max: if fifo { 0 } else { priority_max },
                lease_ms: 400,
                delay_ms: delay * 50,
                length_max,
                bytes_max,
                overflow: match overflow {
                    0 => Overflow::Reject,
                    1 => Overflow::DropHead,
                    _ => Overflow::DeadLetterHead,
                },
                time_to_live_ms: ttl,
                attempts_max: attempts_max * 2,
                deduplication_window_ms: 300,
                backoff: Backoff { base_ms: 20, jitter_milli: 300, ..Backoff::default() },
                dead_letter: Some("dead".to_owned()),
                in_flight_max: 6,
                ..QueueSettings::default()
            }
        },
    )
}

pub(super) fn order(weighted: bool) -> PriorityOrder {
    if weighted { PriorityOrder::Weighted } else { PriorityOrder::Strict }
}

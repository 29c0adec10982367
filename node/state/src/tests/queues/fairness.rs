//! Tests of weighted priorities and fair delivery across message groups.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{Fixture, QUEUE};
use crate::queue::{Action, Attributes, Grant, PriorityOrder, QueueSettings};

const FAIL: Action = Action::Release { delay_ms: None, failed: true };

fn weighted() -> QueueSettings {
    let priority_order = PriorityOrder::Weighted;
    QueueSettings { priority_max: 9, priority_order, ..QueueSettings::default() }
}

fn fair() -> QueueSettings {
    QueueSettings { fair_groups: true, ..QueueSettings::default() }
}

/// Sends `count` messages with the same attributes.
fn send(fixture: &mut Fixture, count: u32, own: Attributes) {
    let all = (0..count).map(|number| Attributes { number, ..own }).collect();
    fixture.send_to(QUEUE, count, all).unwrap();
}

fn in_group(group: u64) -> Attributes {
    Attributes { group: Some(group), ..Attributes::default() }
}

#[test]
fn a_lower_priority_has_its_share_of_the_deliveries() {
    let mut fixture = Fixture::new(weighted());
    fixture.send(100);
    send(&mut fixture, 100, Attributes { priority: 3, ..Attributes::default() });
    send(&mut fixture, 100, Attributes { priority: 9, ..Attributes::default() });
    let mut delivered: BTreeMap<u64, u32> = BTreeMap::new();
    for _ in 0..15 {
        for grant in fixture.receive(5) {
            *delivered.entry(grant.offset.0 / 100).or_default() += 1;
            fixture.settle(&grant, Action::Acknowledge);
        }
    }
    // The three priorities share the 75 deliveries by their weights, 1:4:10.
    assert_eq!(delivered, BTreeMap::from([(0, 5), (1, 20), (2, 50)]));
    assert!(fixture.state().leads.len() <= 3, "{:?}", fixture.state());
    // With strict order, the highest priority gets all deliveries.
    fixture.alter(QueueSettings { priority_order: PriorityOrder::Strict, ..weighted() });
    let first = fixture.receive(50);
    assert!(first.iter().all(|grant| grant.offset.0 >= 200), "{first:?}");
    assert!(fixture.state().leads.is_empty());
}

#[test]
fn redeliveries_get_the_share_of_their_priority() {
    let settings = QueueSettings { in_flight_max: 40, ..weighted() };
    let mut fixture = Fixture::new(settings);
    fixture.send(20);
    send(&mut fixture, 20, Attributes { priority: 3, ..Attributes::default() });
    for grant in fixture.receive(40) {
        fixture.settle(&grant, FAIL);
    }
    let delivered = fixture.offsets(15);
    let low = delivered.iter().filter(|offset| **offset < 20).count();
    assert!((2..=4).contains(&low), "{delivered:?}");
}

#[test]
fn a_large_group_does_not_delay_the_others() {
    let mut fixture = Fixture::new(fair());
    send(&mut fixture, 200, in_group(1));
    send(&mut fixture, 1, in_group(2));
    fixture.send(1);
    send(&mut fixture, 2, in_group(3));
    // The large group 1 gets one delivery. Then the other groups and the ungrouped message get one
    // each, before its second.
    assert_eq!(fixture.offsets(6), [0, 200, 201, 202, 1, 203]);
    assert_eq!(fixture.state().skipped_groups, 1);
    // A new group is served next.
    send(&mut fixture, 1, in_group(4));
    assert_eq!(fixture.offsets(1), [204]);
    // With no other groups left, the large group gets all deliveries.
    let rest = fixture.offsets(500);
    assert_eq!(rest, (2..200).collect::<Vec<_>>());
    assert_eq!((fixture.state().skipped_groups, fixture.state().counts().available), (0, 0));
}

#[test]
fn a_group_is_served_again_after_its_messages_are_settled() {
    let mut fixture = Fixture::new(fair());
    for group in [1, 1, 1, 2, 2, 2] {
        send(&mut fixture, 1, in_group(group));
    }
    let first = fixture.receive(3);
    assert_eq!(first.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), [0, 3, 1]);
    // After this acknowledgment, group 2 has the fewest leases.
    fixture.settle(&first[1], Action::Acknowledge);
    assert_eq!(fixture.offsets(3), [4, 5, 2]);
}

#[test]
fn a_scheduled_group_does_not_block_the_others() {
    let mut fixture = Fixture::new(fair());
    send(&mut fixture, 50, Attributes { delay_ms: Some(100), ..in_group(1) });
    send(&mut fixture, 2, in_group(2));
    let early = fixture.receive(1);
    assert_eq!(early[0].offset.0, 50);
    fixture.advance(100);
    fixture.tick();
    assert_eq!(fixture.offsets(3), [0, 1, 51]);
}

#[test]
fn fairness_can_be_enabled_and_disabled_at_run_time() {
    let mut fixture = Fixture::new(QueueSettings::default());
    send(&mut fixture, 3, in_group(1));
    fixture.alter(fair());
    send(&mut fixture, 3, in_group(2));
    send(&mut fixture, 3, in_group(3));
    // Messages sent before fairness was enabled are treated as having no group.
    assert_eq!(fixture.offsets(5), [0, 1, 2, 3, 6]);
    assert_eq!(fixture.offsets(1), [4]);
    fixture.alter(QueueSettings::default());
    assert_eq!(fixture.offsets(9), [5, 7, 8]);
    assert_eq!(fixture.state().skipped_groups, 0);
}

#[test]
fn purge_and_ttl_remove_skipped_messages() {
    let settings = QueueSettings { time_to_live_ms: 1_000, ..fair() };
    let mut fixture = Fixture::new(settings);
    send(&mut fixture, 10, in_group(1));
    fixture.advance(500);
    send(&mut fixture, 10, in_group(1));
    send(&mut fixture, 1, in_group(2));
    assert_eq!(fixture.offsets(2), [0, 20]);
    fixture.advance(500);
    fixture.tick();
    assert_eq!(fixture.state().counts().available, 10);
    assert_eq!(fixture.state().skipped_groups, 1);
    assert_eq!(fixture.offsets(1), [10]);
    let before = kontiki_storage::id::Offset(15);
    let purge = crate::queue::Command::Purge { queue: QUEUE, before, limit: 100 };
    fixture.apply(purge, &[]).unwrap();
    assert_eq!(fixture.offsets(9), [15, 16, 17, 18, 19]);
}

/// Returns whether another group with available messages has fewer leases than `group`.
fn is_unfair(in_flight: &BTreeMap<u64, u32>, waiting: &BTreeMap<u64, u32>, group: u64) -> bool {
    let own = in_flight.get(&group).copied().unwrap_or(0);
    let fewest = |(other, count): (&u64, &u32)| {
        *count > 0 && in_flight.get(other).copied().unwrap_or(0) < own
    };
    waiting.iter().any(fewest)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each delivery goes to the message group with the fewest leased messages. This holds as long
    /// as the backlog is small enough for the queue to see all groups.
    #[test]
    fn the_group_with_the_fewest_leases_is_served_first(
        steps in prop::collection::vec((0..3_u8, 1..12_u32, 1..6_u64), 1..60),
        reload in any::<bool>(),
    ) {
        let mut fixture = Fixture::new(QueueSettings { lease_ms: 1_000_000, ..fair() });
        fixture.reload = reload;
        let mut groups: BTreeMap<u64, u64> = BTreeMap::new();
        let (mut in_flight, mut waiting) = (BTreeMap::<u64, u32>::new(), BTreeMap::new());
        let mut leased: Vec<Grant> = Vec::new();
        let mut sent = 0;
        for (kind, count, group) in steps {
            match kind {
                0 => {
                    send(&mut fixture, count, in_group(group));
                    for _ in 0..count {
                        groups.insert(sent, group);
                        sent += 1;
                    }
                    *waiting.entry(group).or_insert(0_u32) += count;
                }
                1 => {
                    for grant in fixture.receive(count) {
                        let group = groups[&grant.offset.0];
                        prop_assert!(!is_unfair(&in_flight, &waiting, group), "{grant:?}");
                        *in_flight.entry(group).or_default() += 1;
                        *waiting.get_mut(&group).unwrap() -= 1;
                        leased.push(grant);
                    }
                }
                _ => {
                    for _ in 0..count {
                        if leased.is_empty() {
                            break;
                        }
                        let grant = leased.remove(usize::try_from(group).unwrap() % leased.len());
                        fixture.settle(&grant, Action::Acknowledge);
                        *in_flight.get_mut(&groups[&grant.offset.0]).unwrap() -= 1;
                    }
                }
            }
        }
        let all = waiting.values().sum::<u32>();
        prop_assert_eq!(fixture.state().counts().available, u64::from(all));
        if all > 0 {
            prop_assert_eq!(fixture.receive(all).len(), all as usize);
        }
        prop_assert_eq!(fixture.state().skipped_groups, 0);
    }
}

#[test]
fn peers_get_equal_shares_of_the_available_messages() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(7);
    let wanted = [2, 1, 0].map(|peers| super::Acquire { max: 100, peers, ..Default::default() });
    let reply = fixture.apply(
        super::Command::Acquire { queue: QUEUE, requests: wanted.into(), recipients: Vec::new() },
        &[],
    );
    let Ok(super::Reply::Acquired(granted)) = reply else { panic!("{reply:?}") };
    assert_eq!(granted.iter().map(Vec::len).collect::<Vec<_>>(), [3, 2, 2]);
}

#[test]
fn redeliveries_do_not_overtake_higher_priorities_at_in_flight_max() {
    let settings = QueueSettings { priority_max: 5, in_flight_max: 2, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    fixture.send(3);
    for grant in fixture.receive(9) {
        fixture.settle(&grant, Action::Release { delay_ms: None, failed: false });
    }
    fixture.send_with(Attributes { priority: 5, ..Attributes::default() }).unwrap();
    let grants = fixture.receive(9);
    assert_eq!(
        Vec::from_iter(grants.iter().map(|it| (it.offset.0, it.acquired))),
        [(3, 1), (0, 2)]
    );
    for grant in grants {
        fixture.settle(&grant, Action::Acknowledge);
    }
    let grants = fixture.receive(9);
    assert_eq!(
        Vec::from_iter(grants.iter().map(|it| (it.offset.0, it.acquired))),
        [(1, 2), (2, 1)]
    );
}

//! Tests of the rates and totals computed from samples.

use super::*;

const TOPIC: u64 = 7;

fn sample(at: Instant, words: Vec<(u32, Word)>) -> Sample {
    let words = words.into_iter().collect();
    Sample { at, words, silent: Vec::new(), busy: Duration::ZERO }
}

fn passed(counts: [u64; 4]) -> Word {
    Word { traffic: HashMap::from([(TOPIC, counts)]), ..Word::default() }
}

fn with_queue(stored: u64, delivered: u64) -> Word {
    let queue = Queue { stored, delivered, available: stored - delivered, ..Queue::default() };
    Word { queues: HashMap::from([(TOPIC, (queue, 9))]), ..Word::default() }
}

#[test]
fn rates_of_nodes_add_up_and_one_that_was_started_again_counts_from_zero() {
    let begun = Instant::now();
    let before = sample(begun, vec![(1, passed([100, 1_000, 0, 0])), (2, passed([500, 0, 0, 0]))]);
    let now = vec![
        (1, passed([120, 3_000, 4, 40])),
        (2, passed([10, 0, 0, 0])),
        // Node 3 is missing from the earlier sample, so its counters have no baseline.
        (3, passed([1_000_000, 0, 0, 0])),
    ];
    let now = sample(begun + Duration::from_secs(2), now);
    let flow = Flow { records_in: 15.0, bytes_in: 1_000.0, records_out: 2.0, bytes_out: 20.0 };
    assert_eq!(now.flows(Some(&before)), HashMap::from([(TOPIC, flow)]));
    assert_eq!(now.flows(None), HashMap::new());
}

#[test]
fn a_queue_keeps_its_rates_when_another_node_leads_it() {
    let begun = Instant::now();
    let before = sample(begun, vec![(1, with_queue(10, 0))]);
    let now = vec![(1, with_queue(12, 0)), (2, with_queue(30, 10))];
    let now = sample(begun + Duration::from_secs(10), now);
    let flow = now.flows(Some(&before))[&TOPIC];
    assert_eq!((flow.records_in, flow.records_out), (2.0, 1.0));
    assert_eq!(now.content(TOPIC).map(|content| content.available), Some(20), "newest report");
    assert_eq!(now.content(8), None);
}

#[test]
fn what_is_not_known_of_all_partitions_is_not_known() {
    let stored = |records| Word {
        stored: HashMap::from([(TOPIC, (1, records, 100))]),
        behind: HashMap::from([(3, (records, 5_000 + i64::try_from(records).unwrap()))]),
        ..Word::default()
    };
    let now = sample(Instant::now(), vec![(1, stored(5)), (2, stored(7))]);
    assert_eq!((now.stored(TOPIC, 2), now.stored(TOPIC, 3)), (Some((12, 200)), None));
    assert_eq!((now.behind(3), now.behind(4)), (Some((12, Some(5_005))), None));
}

//! Tests of the rates and totals computed from samples.

use super::*;

const TOPIC: u64 = 7;

fn sample(at: Instant, reports: Vec<(u32, NodeReport)>) -> Sample {
    let reports = reports.into_iter().collect();
    Sample { at, reports, ..Sample::empty() }
}

fn with_traffic(counts: [u64; 4]) -> NodeReport {
    NodeReport { traffic: HashMap::from([(TOPIC, counts)]), ..NodeReport::default() }
}

fn with_queue(stored: u64, delivered: u64) -> NodeReport {
    let queue = Queue { stored, delivered, available: stored - delivered, ..Queue::default() };
    NodeReport { queues: HashMap::from([(TOPIC, (queue, 9))]), ..NodeReport::default() }
}

#[test]
fn rates_add_up_across_nodes_and_survive_a_counter_reset() {
    let start = Instant::now();
    let before = sample(
        start,
        vec![(1, with_traffic([100, 1_000, 0, 0])), (2, with_traffic([500, 0, 0, 0]))],
    );
    let now = vec![
        (1, with_traffic([120, 3_000, 4, 40])),
        (2, with_traffic([10, 0, 0, 0])),
        // Node 3 is missing from the earlier sample, so its counters have no baseline.
        (3, with_traffic([1_000_000, 0, 0, 0])),
    ];
    let now = sample(start + Duration::from_secs(2), now);
    let flow =
        Throughput { records_in: 15.0, bytes_in: 1_000.0, records_out: 2.0, bytes_out: 20.0 };
    assert_eq!(now.flows(Some(&before)), HashMap::from([(TOPIC, flow)]));
    assert_eq!(now.flows(None), HashMap::new());
}

#[test]
fn queue_rates_survive_a_leader_change() {
    let start = Instant::now();
    let before = sample(start, vec![(1, with_queue(10, 0))]);
    let now = vec![(1, with_queue(12, 0)), (2, with_queue(30, 10))];
    let now = sample(start + Duration::from_secs(10), now);
    let flow = now.flows(Some(&before))[&TOPIC];
    assert_eq!((flow.records_in, flow.records_out), (2.0, 1.0));
    let available = now.queue_stats(TOPIC, None).map(|content| content.counts.available);
    assert_eq!(available, Some(20), "newest report");
    assert_eq!(now.queue_stats(8, None), None);
}

#[test]
fn topic_totals_require_reports_for_all_partitions() {
    let stored = |records| NodeReport {
        stored: HashMap::from([(TOPIC, (1, records, 100))]),
        lag: HashMap::from([(3, (records, 5_000 + i64::try_from(records).unwrap()))]),
        ..NodeReport::default()
    };
    let now = sample(Instant::now(), vec![(1, stored(5)), (2, stored(7))]);
    assert_eq!((now.stored(TOPIC, 2), now.stored(TOPIC, 3)), (Some((12, 200)), None));
    assert_eq!((now.lag(3), now.lag(4)), (Some((12, Some(5_005))), None));
}

#[test]
fn transfers_are_stuck_if_they_are_parked_or_make_no_progress() {
    let with = |moving, parked, moved| {
        let queue = Queue { moving, parked, moved: Some(moved), ..Queue::default() };
        let queues = HashMap::from([(TOPIC, (queue, 0))]);
        sample(Instant::now(), vec![(1, NodeReport { queues, ..NodeReport::default() })])
    };
    let stuck = |before, now: Sample| now.queue_stats(TOPIC, Some(&before)).unwrap().stuck;
    assert_eq!(stuck(with(3, 0, 10), with(5, 0, 10)), 5);
    assert_eq!(stuck(with(0, 0, 10), with(5, 0, 10)), 0, "the transfers have just begun");
    assert_eq!(stuck(with(3, 0, 10), with(5, 0, 11)), 0);
    assert_eq!(stuck(with(3, 2, 10), with(5, 2, 11)), 2);
}

#[test]
fn a_report_of_an_earlier_release_leaves_offsets_and_groups_unknown() {
    let partition = Partition { topic: TOPIC, records: 5, ..Partition::default() };
    let mut report = NodeReport::default();
    report.add(ActivityPart { partitions: vec![partition], ..ActivityPart::default() });
    let now = sample(Instant::now(), vec![(1, report)]);
    assert_eq!((now.size(0), now.has_groups_of(1)), (None, false));
}

#[test]
fn an_incomplete_report_is_discarded_but_its_cost_counts() {
    let busy = Duration::from_secs(4);
    let all =
        vec![(1, NodeReport::default(), true), (2, NodeReport { busy, ..with_queue(5, 0) }, false)];
    let now = Sample::from_reports(Instant::now(), all);
    assert!(!now.has_queue(TOPIC));
    assert_eq!((now.busy, now.unresponsive), (busy, vec![2]));
}

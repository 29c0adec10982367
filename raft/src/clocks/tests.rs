use super::fixture::TestClocks;

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// Returns the largest difference between any node's estimate of the cluster time and the true
/// time. Panics if a node has no estimate.
fn max_error(nodes: &TestClocks) -> i64 {
    let off = nodes.time_errors();
    let known = off.values().map(|off| off.expect("the cluster time is established").abs());
    known.max().expect("there is at least one node")
}

#[tokio::test(start_paused = true)]
async fn single_node_follows_its_own_clock() {
    let nodes = TestClocks::with_offsets(&[DAY]);
    assert_eq!(max_error(&nodes), DAY);
    nodes.exchange_readings().await;
    nodes.step_clock(0, HOUR);
    nodes.advance(8_000).await;
    assert_eq!(max_error(&nodes), DAY + SECOND);
}

#[tokio::test(start_paused = true)]
async fn time_is_unknown_until_a_quorum_has_responded() {
    let nodes = TestClocks::with_offsets(&[DAY, 0, 0]);
    assert!(nodes.time_errors().values().all(Option::is_none));
    assert!(nodes.clocks(0).offsets().is_empty());
    nodes.exchange_readings().await;
    assert!(max_error(&nodes) <= 2, "{:?}", nodes.time_errors());
}

#[tokio::test(start_paused = true)]
async fn clock_that_becomes_wrong_has_no_effect() {
    let nodes = TestClocks::with_offsets(&[0, 0, 0]);
    nodes.exchange_readings().await;
    for far in [8 * DAY, -16 * DAY, 8 * DAY + HOUR, -HOUR] {
        nodes.step_clock(0, far);
        nodes.advance(20_000).await;
        assert!(max_error(&nodes) <= 2, "{:?}", nodes.time_errors());
    }
}

#[tokio::test(start_paused = true)]
async fn rolling_restart_does_not_adopt_wrong_wall_clocks() {
    let mut nodes = TestClocks::with_offsets(&[0, 0, 0]);
    nodes.exchange_readings().await;
    // All clocks follow the same wrong NTP server.
    (0..3).for_each(|number| nodes.step_clock(number, 8 * DAY));
    for number in [0, 1, 2, 0, 1, 2] {
        nodes.restart(number);
        nodes.exchange_readings().await;
        nodes.advance(1_000).await;
    }
    // The cluster time moves gradually toward the wall clocks instead of jumping.
    assert!(max_error(&nodes) <= 6 * 130 + 10, "{:?}", nodes.time_errors());
}

#[tokio::test(start_paused = true)]
async fn starting_cluster_needs_agreeing_clocks() {
    let nodes = TestClocks::with_offsets(&[0, HOUR, 8 * DAY]);
    nodes.exchange_readings().await;
    assert!(nodes.time_errors().values().all(Option::is_none));
    // Once one clock is corrected, a majority of the clocks agree.
    nodes.step_clock(2, -8 * DAY);
    nodes.exchange_readings().await;
    assert!(max_error(&nodes) <= 2, "{:?}", nodes.time_errors());
}

#[tokio::test(start_paused = true)]
async fn offsets_are_measured() {
    let nodes = TestClocks::with_offsets(&[0, HOUR, -SECOND]);
    nodes.exchange_readings().await;
    nodes.advance(3_000).await;
    for number in 0..3 {
        let offsets = nodes.clocks(number).offsets();
        let found: Vec<_> =
            offsets.iter().map(|offset| (offset.node.0, offset.offset_ms)).collect();
        for ((node, found), expected) in found.iter().zip([0, HOUR, -SECOND]) {
            // Two clocks are one second apart, which counts as agreeing. The cluster time lies
            // between them, hence the tolerance.
            assert!((found - expected).abs() <= SECOND / 2 + 3, "node {node}: {found}");
        }
        assert_eq!(found.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn readings_of_unresponsive_peers_expire() {
    let nodes = TestClocks::with_offsets(&[0, 0, 0]);
    nodes.exchange_readings().await;
    tokio::time::advance(std::time::Duration::from_secs(20)).await;
    nodes.clocks(0).tick();
    assert_eq!(nodes.clocks(0).offsets().len(), 1);
    assert!(max_error(&nodes) <= 2, "the cluster time keeps advancing: {:?}", nodes.time_errors());
}

#[tokio::test(start_paused = true)]
async fn majority_step_appears_as_skew_and_does_not_step_the_time() {
    for step in [2 * HOUR, -2 * HOUR] {
        let nodes = TestClocks::with_offsets(&[0, 0, 0]);
        nodes.exchange_readings().await;
        nodes.step_clock(0, step);
        nodes.advance(3_000).await;
        assert!(
            (0..3).all(|number| nodes.clocks(number).skew_ms() == 0),
            "one clock causes no skew"
        );
        nodes.step_clock(1, step);
        nodes.exchange_readings().await;
        assert!((0..3).all(|number| (nodes.clocks(number).skew_ms() - step).abs() <= 5));
        assert!(max_error(&nodes) <= 2, "{:?}", nodes.time_errors());
        (0..2).for_each(|number| nodes.step_clock(number, -step));
        nodes.exchange_readings().await;
        assert!((0..3).all(|number| nodes.clocks(number).skew_ms() == 0));
    }
}

#[tokio::test(start_paused = true)]
async fn single_node_reports_skew_immediately_and_then_converges() {
    let nodes = TestClocks::with_offsets(&[0]);
    nodes.exchange_readings().await;
    nodes.step_clock(0, 10 * SECOND);
    assert_eq!(nodes.clocks(0).skew_ms(), 10 * SECOND);
    nodes.advance(80_000).await;
    assert_eq!(nodes.clocks(0).skew_ms(), 0);
}

#[tokio::test(start_paused = true)]
async fn stale_reading_of_a_wrong_clock_does_not_form_a_majority() {
    let nodes = TestClocks::with_offsets(&[0, HOUR, 0]);
    nodes.exchange_readings().await;
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    nodes.step_clock(1, -HOUR);
    nodes.step_clock(0, HOUR);
    nodes.clocks(0).tick();
    assert_eq!(nodes.clocks(0).skew_ms(), 0);
}

#[tokio::test(start_paused = true)]
async fn wall_time_converts_to_the_future_cluster_time() {
    for step in [0, 2 * HOUR, -2 * HOUR] {
        let nodes = TestClocks::with_offsets(&[0]);
        nodes.exchange_readings().await;
        nodes.step_clock(0, step);
        let due_ms = nodes.clocks(0).time_at_wall_ms(nodes.now_ms() + step + 80 * SECOND);
        nodes.advance(80_000).await;
        let time_ms = nodes.clocks(0).time_ms().expect("the cluster time is established");
        assert!(
            (time_ms - due_ms).abs() <= 2,
            "got {time_ms}, expected {due_ms}, after a step of {step}"
        );
    }
}

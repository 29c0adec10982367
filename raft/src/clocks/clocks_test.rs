use super::scene::Nodes;

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// Returns the largest error of any node's cluster time. Panics if a node has none yet.
fn off(nodes: &Nodes) -> i64 {
    let off = nodes.off();
    let known = off.values().map(|off| off.expect("the cluster time is established").abs());
    known.max().expect("there is at least one node")
}

#[tokio::test(start_paused = true)]
async fn a_node_by_itself_has_its_own_clock_only() {
    let nodes = Nodes::of(&[DAY]);
    assert_eq!(off(&nodes), DAY);
    nodes.meet().await;
    nodes.jump(0, HOUR);
    nodes.pass(8_000).await;
    assert_eq!(off(&nodes), DAY + SECOND);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_known_before_a_quorum_was_heard_of() {
    let nodes = Nodes::of(&[DAY, 0, 0]);
    assert!(nodes.off().values().all(Option::is_none));
    assert!(nodes.clocks(0).offsets().is_empty());
    nodes.meet().await;
    assert!(off(&nodes) <= 2, "{:?}", nodes.off());
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_set_wrong_later_has_no_influence() {
    let nodes = Nodes::of(&[0, 0, 0]);
    nodes.meet().await;
    for far in [8 * DAY, -16 * DAY, 8 * DAY + HOUR, -HOUR] {
        nodes.jump(0, far);
        nodes.pass(20_000).await;
        assert!(off(&nodes) <= 2, "{:?}", nodes.off());
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_started_one_after_the_other_take_no_time_from_wrong_clocks() {
    let mut nodes = Nodes::of(&[0, 0, 0]);
    nodes.meet().await;
    // All clocks follow the same wrong NTP server.
    (0..3).for_each(|number| nodes.jump(number, 8 * DAY));
    for number in [0, 1, 2, 0, 1, 2] {
        nodes.restart(number);
        nodes.meet().await;
        nodes.pass(1_000).await;
    }
    // The cluster time slews toward the wall clocks and does not step.
    assert!(off(&nodes) <= 6 * 130 + 10, "{:?}", nodes.off());
}

#[tokio::test(start_paused = true)]
async fn clocks_of_a_cluster_that_starts_must_agree() {
    let nodes = Nodes::of(&[0, HOUR, 8 * DAY]);
    nodes.meet().await;
    assert!(nodes.off().values().all(Option::is_none));
    // Correcting one clock creates an agreeing quorum.
    nodes.jump(2, -8 * DAY);
    nodes.meet().await;
    assert!(off(&nodes) <= 2, "{:?}", nodes.off());
}

#[tokio::test(start_paused = true)]
async fn offsets_are_measured() {
    let nodes = Nodes::of(&[0, HOUR, -SECOND]);
    nodes.meet().await;
    nodes.pass(3_000).await;
    for number in 0..3 {
        let offsets = nodes.clocks(number).offsets();
        let found: Vec<_> =
            offsets.iter().map(|offset| (offset.node.0, offset.offset_ms)).collect();
        for ((node, found), expected) in found.iter().zip([0, HOUR, -SECOND]) {
            // Clocks one second apart still agree, so the cluster time lies between them.
            assert!((found - expected).abs() <= SECOND / 2 + 3, "node {node}: {found}");
        }
        assert_eq!(found.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn who_does_not_answer_does_not_count() {
    let nodes = Nodes::of(&[0, 0, 0]);
    nodes.meet().await;
    tokio::time::advance(std::time::Duration::from_secs(20)).await;
    nodes.clocks(0).tick();
    assert_eq!(nodes.clocks(0).offsets().len(), 1);
    assert!(off(&nodes) <= 2, "the cluster time keeps advancing: {:?}", nodes.off());
}

#[tokio::test(start_paused = true)]
async fn a_step_of_the_majority_shows_as_skew_and_leaves_the_time_alone() {
    for step in [2 * HOUR, -2 * HOUR] {
        let nodes = Nodes::of(&[0, 0, 0]);
        nodes.meet().await;
        nodes.jump(0, step);
        nodes.pass(3_000).await;
        assert!(
            (0..3).all(|number| nodes.clocks(number).skew_ms() == 0),
            "one clock causes no skew"
        );
        nodes.jump(1, step);
        nodes.meet().await;
        assert!((0..3).all(|number| (nodes.clocks(number).skew_ms() - step).abs() <= 5));
        assert!(off(&nodes) <= 2, "{:?}", nodes.off());
        (0..2).for_each(|number| nodes.jump(number, -step));
        nodes.meet().await;
        assert!((0..3).all(|number| nodes.clocks(number).skew_ms() == 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_node_follows_its_clock_at_once_and_the_skew_shrinks() {
    let nodes = Nodes::of(&[0]);
    nodes.meet().await;
    nodes.jump(0, 10 * SECOND);
    assert_eq!(nodes.clocks(0).skew_ms(), 10 * SECOND);
    nodes.pass(80_000).await;
    assert_eq!(nodes.clocks(0).skew_ms(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_old_reading_of_a_wrong_clock_makes_no_majority() {
    let nodes = Nodes::of(&[0, HOUR, 0]);
    nodes.meet().await;
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    nodes.jump(1, -HOUR);
    nodes.jump(0, HOUR);
    nodes.clocks(0).tick();
    assert_eq!(nodes.clocks(0).skew_ms(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_wall_time_is_converted_to_the_time_that_the_cluster_has_then() {
    for step in [0, 2 * HOUR, -2 * HOUR] {
        let nodes = Nodes::of(&[0]);
        nodes.meet().await;
        nodes.jump(0, step);
        let due_ms = nodes.clocks(0).time_at_wall_ms(nodes.now_ms() + step + 80 * SECOND);
        nodes.pass(80_000).await;
        let time_ms = nodes.clocks(0).time_ms().expect("the cluster time is established");
        assert!(
            (time_ms - due_ms).abs() <= 2,
            "got {time_ms}, expected {due_ms}, after a step of {step}"
        );
    }
}

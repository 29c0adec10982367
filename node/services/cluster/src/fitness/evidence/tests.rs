use super::*;

/// The reports of nodes 1 to N, which start healthy.
struct Nodes(BTreeMap<u32, (u64, Fitness)>);

impl Nodes {
    fn new(count: u32) -> Self {
        let link = |node| Link {
            node,
            silence_ms: 500,
            round_trip_ms: Some(1),
            delay_ms: 1,
            closed: false,
            relayed: false,
        };
        let report = |own| {
            let links = (1..=count).filter(|node| *node != own).map(link).collect();
            (own, (500, Fitness { links, sync_ms: 5, ..Fitness::default() }))
        };
        Self((1..=count).map(report).collect())
    }

    fn report(&mut self, node: u32) -> &mut Fitness {
        &mut self.0.get_mut(&node).unwrap().1
    }

    fn link(&mut self, from: u32, to: u32) -> &mut Link {
        self.report(from).links.iter_mut().find(|link| link.node == to).unwrap()
    }

    fn silence(&mut self, from: u32, to: u32, silence_ms: u64) {
        (self.link(from, to).silence_ms, self.link(from, to).round_trip_ms) = (silence_ms, None);
    }

    fn cut(&mut self, one: u32, other: u32) {
        self.silence(one, other, 6_000);
        self.silence(other, one, 6_000);
    }

    fn delay(&mut self, one: u32, other: u32, delay_ms: u64) {
        (self.link(one, other).delay_ms, self.link(other, one).delay_ms) = (delay_ms, delay_ms);
    }

    fn seen_by(&self, node: u32) -> Evidence<'_> {
        let others = self.0.iter().filter(|(other, _)| **other != node);
        Evidence {
            node,
            members: self.0.keys().copied().collect(),
            catalog_voters: self.0.keys().copied().collect(),
            own: &self.0[&node].1,
            peers: others.map(|(other, (age_ms, report))| (*other, (*age_ms, report))).collect(),
            round_trip_max_ms: 0,
        }
    }

    fn each<T>(&self, judge: impl Fn(&Evidence<'_>) -> T) -> Vec<T> {
        self.0.keys().map(|node| judge(&self.seen_by(*node))).collect()
    }

    /// Returns the cuts that demote each node unless they are relayed.
    fn cuts(&self) -> Vec<Vec<u32>> {
        self.each(|it| {
            it.cut_nodes().into_iter().filter(|node| it.is_reached_by_majority(*node)).collect()
        })
    }

    fn slow(&self) -> Vec<bool> {
        self.each(|it| it.slow_disk(0, false).or(it.slow_network(0, false)).is_some())
    }

    fn isolated(&self) -> Vec<bool> {
        self.each(|it| it.is_in_minority() && it.others_have_quorum())
    }
}

#[test]
fn both_ends_of_a_cut_link_notice_it_even_if_one_direction_works() {
    let mut nodes = Nodes::new(3);
    nodes.silence(1, 2, 6_000);
    assert_eq!(nodes.cuts(), [vec![2], vec![1], vec![]]);
    nodes.cut(1, 2);
    assert_eq!(nodes.cuts(), [vec![2], vec![1], vec![]]);
    assert_eq!(nodes.isolated(), [false; 3]);
}

#[test]
fn a_silent_link_is_relayed_by_a_node_with_direct_links_to_both_ends() {
    let mut nodes = Nodes::new(5);
    nodes.silence(1, 2, 6_000);
    assert_eq!([nodes.seen_by(1).relay_to(2), nodes.seen_by(2).relay_to(1)], [Some(3), None]);
    (nodes.link(1, 3).relayed, nodes.link(4, 2).relayed) = (true, true);
    assert_eq!(nodes.seen_by(1).relay_to(2), Some(5));
    nodes.report(5).stopping = true;
    assert_eq!(nodes.seen_by(1).relay_to(2), None);
}

#[test]
fn one_peer_that_reaches_a_node_is_enough_for_a_relay_but_not_for_a_demotion() {
    let mut nodes = Nodes::new(5);
    for (one, other) in [(1, 4), (1, 5), (2, 4), (2, 5)] {
        nodes.cut(one, other);
    }
    // Node 1 gets no reports from the other zone.
    (nodes.0.get_mut(&4).unwrap().0, nodes.0.get_mut(&5).unwrap().0) = (6_000, 6_000);
    let evidence = nodes.seen_by(1);
    assert_eq!((evidence.cut_nodes(), evidence.relay_to(4)), (vec![4, 5], Some(3)));
    assert!(!evidence.is_reached_by_majority(4));
}

#[test]
fn a_majority_is_in_the_minority_only_if_other_nodes_probably_have_the_catalogs_quorum() {
    let mut nodes = Nodes::new(5);
    let is_in_minority = |nodes: &Nodes| {
        Evidence { catalog_voters: vec![1, 2, 3], ..nodes.seen_by(5) }.is_in_minority()
    };
    for (from, to) in [(4, 1), (4, 2), (5, 1), (5, 2)] {
        nodes.silence(from, to, 4_000);
    }
    assert!(is_in_minority(&nodes));
    // The report of node 3 may be from before nodes 1 and 2 failed.
    nodes.0.get_mut(&3).unwrap().0 = 2_500;
    assert!(is_in_minority(&nodes), "nodes 1 and 2 may still reach each other");
    (nodes.link(5, 1).closed, nodes.link(5, 2).closed) = (true, true);
    assert!(!is_in_minority(&nodes));
}

#[test]
fn a_relayed_link_is_not_cut() {
    let mut nodes = Nodes::new(3);
    nodes.link(1, 2).relayed = true;
    assert!(nodes.seen_by(1).cut_nodes().is_empty());
}

#[test]
fn all_nodes_demote_the_same_ends_of_relayed_links_and_at_most_a_minority() {
    let demoted = |count, links: &[(u32, u32)], slow: &[u32]| {
        let mut nodes = Nodes::new(count);
        links.iter().for_each(|(from, to)| nodes.link(*from, *to).relayed = true);
        let mut choices = nodes.each(|it| it.relayed_nodes(slow));
        choices.dedup();
        choices
    };
    assert_eq!(demoted(3, &[(1, 2), (2, 1)], &[]), [[2]]);
    assert_eq!(demoted(3, &[(1, 2)], &[3]), [[0; 0]]);
    assert_eq!(demoted(5, &[(1, 2), (3, 1)], &[]), [[1]]);
    assert_eq!(demoted(5, &[(1, 2), (3, 4)], &[1]), [[4]]);
    assert_eq!(demoted(5, &[(1, 2), (2, 3), (3, 4), (4, 5), (5, 1)], &[]), [[5, 3]]);
}

#[test]
fn a_node_that_has_just_failed_or_returned_is_no_cut_link() {
    let mut nodes = Nodes::new(3);
    // Node 2 failed 2.5 s ago, just after node 3 had made its report.
    nodes.silence(1, 2, 3_400);
    (nodes.0.get_mut(&3).unwrap().0, nodes.link(3, 2).silence_ms) = (2_500, 0);
    assert!(nodes.seen_by(1).cut_nodes().is_empty());
    // Node 2 is back, and node 3 has reconnected first.
    nodes.silence(1, 2, 60_000);
    nodes.silence(3, 2, 100);
    assert!(nodes.seen_by(1).cut_nodes().is_empty());
}

#[test]
fn the_peers_of_a_lossy_or_nearly_isolated_node_stay_fit() {
    let mut nodes = Nodes::new(3);
    nodes.cut(1, 2);
    nodes.delay(1, 3, 300);
    assert!(nodes.seen_by(2).cut_nodes().is_empty());
    // Its other link may look good for a while.
    nodes.delay(1, 3, 1);
    nodes.report(1).slowness = Some(Slowness { delay_ms: 300, ..Slowness::default() });
    assert!(nodes.seen_by(2).cut_nodes().is_empty());

    let mut nodes = Nodes::new(5);
    (3..=5).for_each(|other| nodes.cut(1, other));
    assert!(nodes.cuts()[1..].iter().all(Vec::is_empty));
    assert_eq!(nodes.isolated(), [true, false, false, false, false]);
}

#[test]
fn a_cut_link_to_a_node_that_pauses_is_noticed() {
    let mut nodes = Nodes::new(3);
    nodes.cut(1, 2);
    nodes.link(3, 2).delay_ms = 180;
    assert_eq!(nodes.cuts(), [vec![2], vec![1], vec![]]);
}

#[test]
fn a_cut_link_to_a_distant_node_is_noticed() {
    let mut nodes = Nodes::new(3);
    nodes.delay(2, 3, 110);
    nodes.link(3, 2).round_trip_ms = Some(110);
    nodes.cut(1, 2);
    assert_eq!(nodes.cuts(), [vec![2], vec![1], vec![]]);
}

#[test]
fn both_nodes_of_a_cut_off_pair_are_isolated() {
    let mut nodes = Nodes::new(5);
    for other in 3..=5 {
        nodes.silence(1, other, 6_000);
        nodes.silence(2, other, 6_000);
        nodes.0.get_mut(&other).unwrap().0 = 6_000;
    }
    assert_eq!(nodes.isolated()[..2], [true; 2]);
}

#[test]
fn a_node_that_no_other_can_call_is_isolated() {
    let mut nodes = Nodes::new(3);
    nodes.silence(2, 1, 6_000);
    nodes.silence(3, 1, 6_000);
    assert_eq!(nodes.isolated(), [true, false, false]);
}

#[test]
fn the_last_node_of_a_failed_cluster_is_not_isolated() {
    let isolated = |change: fn(&mut Nodes)| {
        let mut nodes = Nodes::new(3);
        nodes.silence(1, 2, 6_000);
        nodes.silence(1, 3, 6_000);
        nodes.0.get_mut(&2).unwrap().0 = 60_000;
        change(&mut nodes);
        nodes.isolated()[0]
    };
    assert!(isolated(|_| {}));
    assert!(!isolated(|nodes| nodes.link(1, 3).closed = true), "node 3 has exited");
    assert!(!isolated(|nodes| nodes.silence(3, 2, 50_000)), "node 2 had failed before");
    assert!(!isolated(|nodes| nodes.report(3).links.clear()), "node 3 has no links");
}

#[test]
fn only_a_node_that_is_slower_than_a_majority_is_slow() {
    let slow = |syncs_ms: [u64; 3]| {
        let mut nodes = Nodes::new(3);
        (1..).zip(syncs_ms).for_each(|(node, ms)| nodes.report(node).sync_ms = ms);
        nodes.slow()
    };
    assert_eq!(slow([400, 10, 5]), [true, false, false]);
    for syncs_ms in [[400, 400, 400], [400, 400, 5], [400, 150, 150], [40, 1, 1]] {
        assert_eq!(slow(syncs_ms), [false; 3], "{syncs_ms:?}");
    }
}

#[test]
fn one_slow_link_or_an_expected_distance_makes_no_node_slow() {
    let mut nodes = Nodes::new(3);
    nodes.delay(1, 2, 200);
    assert_eq!(nodes.slow(), [false; 3]);
    nodes.delay(1, 3, 200);
    assert_eq!(nodes.slow(), [true, false, false]);
    let distant = Evidence { round_trip_max_ms: 200, ..nodes.seen_by(1) };
    assert_eq!(distant.slow_network(0, false), None);
    assert_eq!(nodes.seen_by(1).slow_network(100, false), None, "a lack of CPU explains it");
    nodes.delay(2, 3, 200);
    assert_eq!(nodes.slow(), [false; 3]);
}

#[test]
fn the_pauses_of_its_peers_make_no_node_slow() {
    let mut nodes = Nodes::new(3);
    for (from, to) in [(1, 2), (3, 2), (1, 3), (2, 3)] {
        nodes.link(from, to).delay_ms = 300;
    }
    assert_eq!(nodes.slow(), [false; 3]);
}

#[test]
fn a_slow_node_must_improve_clearly() {
    let mut nodes = Nodes::new(3);
    nodes.report(1).sync_ms = 60;
    let is_slow = |was_slow| nodes.seen_by(1).slow_disk(0, was_slow).is_some();
    assert_eq!([false, true].map(is_slow), [false, true]);
}

#[test]
fn all_nodes_demote_the_same_minority() {
    let mut nodes = Nodes::new(3);
    for (node, since_ms) in [(1, 20), (3, 10)] {
        nodes.report(node).slowness = Some(Slowness { since_ms, ..Slowness::default() });
    }
    assert_eq!(nodes.each(|it| it.slow_nodes(it.own.slowness)), [[3]; 3]);
}

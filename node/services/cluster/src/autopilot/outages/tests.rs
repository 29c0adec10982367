//! Tests with the default limit of 900 s, and one update per second.

use std::sync::Arc;

use kontiki_proto::node::StatusResponse;
use kontiki_state::catalog::PlacementVersion;

use super::*;

const KEY: ReplicaKey = (ShardId(1), NodeId(3));

struct Fixture {
    outages: Outages,
    stored: Vec<Outage>,
    writes: u32,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self { outages: Outages::default(), stored: Vec::new(), writes: 0, now: Instant::now() }
    }

    /// Runs for `seconds`, or until the replacement is due, and then returns that second.
    fn run(&mut self, seconds: u64, condition: impl Fn(u64) -> Condition) -> Option<u64> {
        let options = Options::default();
        (0..seconds).find(|second| {
            self.now += Duration::from_secs(1);
            self.outages.update([(KEY, condition(*second))], &self.stored, &options, self.now);
            if let Some(changed) = self.outages.changed(&self.stored, &options) {
                (self.stored, self.writes) = (changed, self.writes + 1);
            }
            self.outages.down(KEY.0, &options).get(&KEY.1) == Some(&Liveness::Down)
        })
    }
}

fn due_after(condition: impl Fn(u64) -> Condition) -> Option<u64> {
    Fixture::new().run(5_000, condition)
}

fn behind(index: u64, sent_bytes: u64, remaining_bytes: Option<u64>) -> Condition {
    Condition::Behind(Position { index, sent_bytes, remaining_bytes, incarnation: 1, term: 0 })
}

#[test]
fn a_crash_loop_reaches_the_limit_but_occasional_restarts_do_not() {
    let down_for = |seconds| {
        due_after(|at| if at % 100 < seconds { Condition::Failed } else { Condition::CaughtUp })
    };
    assert_eq!([100, 60, 15].map(down_for), [Some(900), Some(1_750), None]);
}

#[test]
fn a_lagging_replica_is_down_only_without_progress() {
    assert_eq!(due_after(|at| behind(at / 80, 0, None)), None);
    assert_eq!(due_after(|at| behind(0, at / 80, None)), None);
    assert_eq!(due_after(|at| behind(0, at % 10, Some(9_000 - at))), None, "the copy resumes");
    assert_eq!(due_after(|_| behind(7, 0, None)), Some(990));
    assert_eq!(due_after(|at| behind(0, at % 10, None)), Some(1_019), "the copy starts over");
    let elections = |at| Position { term: at / 10, sent_bytes: at % 10, ..Position::default() };
    assert_eq!(due_after(|at| Condition::Behind(elections(at))), None);
}

#[test]
fn an_outage_of_the_cluster_neither_counts_nor_resets_the_count() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run(601, |_| Condition::Failed), None);
    fixture.outages = Outages::default();
    assert_eq!(fixture.outages.changed(&fixture.stored, &Options::default()), None);
    assert_eq!(fixture.run(2_000, |_| Condition::Unknown), None);
    fixture.now += Duration::from_secs(86_400);
    assert_eq!(fixture.run(900, |_| Condition::Failed), Some(295));
}

#[test]
fn a_node_that_missed_a_recovery_adopts_the_stored_count() {
    let mut fixture = Fixture::new();
    fixture.run(890, |_| Condition::Failed);
    fixture.stored.clear();
    assert_eq!(fixture.run(900, |_| Condition::Failed), Some(810));
}

#[test]
fn a_replica_that_was_given_up_is_remembered_for_an_hour() {
    let mut fixture = Fixture::new();
    fixture.run(900, |_| behind(0, 0, None));
    let remembered = [0, 3_599, 3_600].map(|seconds| {
        let now = fixture.now + Duration::from_secs(seconds);
        fixture.outages.update([], &[], &Options::default(), now);
        fixture.outages.abandoned(KEY.0).len()
    });
    assert_eq!(remembered, [1, 1, 0]);
}

#[test]
fn only_steps_are_stored_and_a_recovery_leaves_nothing() {
    let mut fixture = Fixture::new();
    fixture.run(30, |_| Condition::Failed);
    assert_eq!(fixture.writes, 0);
    for _ in 0..100 {
        fixture.run(900, |_| Condition::Failed);
    }
    assert_eq!(fixture.writes, 30);
    assert_eq!(fixture.run(3_600, |_| Condition::CaughtUp), None);
    assert_eq!((fixture.writes, fixture.stored.len()), (60, 0));
}

/// Returns the conditions of the voter on node 3 and the new replica on node 4, after a change to
/// the reports of nodes 1 to 4. Node 1 leads, and a report with the node id 0 is missing.
fn conditions_after(change: impl FnOnce(&mut [StatusResponse; 4])) -> [Condition; 2] {
    let replica = |node| ReplicaId::new(NodeId(node), 1);
    let mut reports = [1, 2, 3, 4].map(|node_id| {
        let shard = status_response::Shard {
            shard: 1,
            replica: replica(node_id).0,
            last_index: 50,
            applied_index: 50,
            voters: (1..=3).map(|node| replica(node).0).collect(),
            lags: vec![status_response::Lag { entries: 0, caught_up: true }; 3],
            ..Default::default()
        };
        StatusResponse { node_id, shards: vec![shard], ..Default::default() }
    });
    change(&mut reports);
    let reports = Reports::from(reports.map(|it| (NodeId(it.node_id), Arc::new(it))));
    let status = reports.get(&NodeId(1)).map(|report| &report.shards[0]);
    let leadership = Leadership { has_quorum: Some(true), status, ..Leadership::default() };
    let placement = Placement {
        shard: KEY.0,
        version: PlacementVersion(1),
        initialized: true,
        voters: [1, 2, 3].map(replica).to_vec(),
        target: Some([1, 2, 4].map(replica).to_vec()),
        lost: Vec::new(),
        incarnations: BTreeMap::new(),
        superseded: None,
        order: None,
        reason: None,
        pinned: None,
    };
    let all = conditions(&placement, Some(&leadership), &reports);
    [3, 4].map(|node| all[&(KEY.0, NodeId(node))])
}

#[test]
fn the_reports_of_the_leader_and_of_the_replica_decide_its_condition() {
    use Condition::{CaughtUp, Failed, Unknown, Unreachable};
    let of_both = |change: fn(&mut StatusResponse)| {
        conditions_after(|all| all[2..].iter_mut().for_each(change))
    };
    assert_eq!(of_both(|_| ()), [CaughtUp; 2]);
    assert_eq!(of_both(|it| it.disk_stalled = true), [Failed; 2]);
    assert_eq!(of_both(|it| it.disk_full = true), [Failed; 2]);
    assert_eq!(of_both(|it| it.shards[0].failed = true), [Failed; 2]);
    assert_eq!(of_both(|it| it.low_disk = true), [CaughtUp, Failed]);
    assert_eq!(of_both(|it| it.shards.clear()), [behind(0, 0, None); 2]);
    assert_eq!(of_both(|it| it.shards[0].incomplete = true), [behind(50, 0, None); 2]);
    assert_eq!(of_both(|it| it.node_id = 0), [CaughtUp, Unknown], "the leader reaches them");
    assert_eq!(conditions_after(|all| all[0].unreachable_nodes = vec![3, 4]), [Unreachable; 2]);
    let both =
        conditions_after(|all| (all[0].unreachable_nodes, all[1].disk_full) = (vec![3], true));
    assert_eq!(both, [Unreachable, CaughtUp]);
    assert_eq!(conditions_after(|all| all[0].node_id = 0), [Unknown; 2]);
    let all_full = conditions_after(|all| all.iter_mut().for_each(|it| it.disk_full = true));
    assert_eq!(all_full, [Unknown; 2]);
}

//! Tests of replica reconciliation: every combination of placement and local state.

use super::*;

const NODE: NodeId = NodeId(1);

fn id(node: u32, incarnation: u32) -> ReplicaId {
    ReplicaId::new(NodeId(node), incarnation)
}

fn placement(bootstrapped: bool, voters: &[ReplicaId]) -> Placement {
    Placement {
        shard: ShardId(3),
        version: PlacementVersion(1),
        initialized: bootstrapped,
        voters: voters.to_vec(),
        target: None,
        lost: Vec::new(),
        incarnations: BTreeMap::from([(NODE, 2), (NodeId(2), 1), (NodeId(3), 1)]),
        superseded: None,
        order: None,
        reason: None,
        pinned: None,
    }
}

/// Returns test cases for every way in which the catalog can assign a shard to this node: not at
/// all, as a voter, as the target of a move, or as lost.
fn placements() -> Vec<(&'static str, Option<Placement>, Option<ReplicaId>)> {
    let (mine, others) = (id(1, 2), [id(2, 1), id(3, 1)]);
    let all = [mine, others[0], others[1]];
    let mut placements = vec![("no placement", None, None)];
    for bootstrapped in [false, true] {
        placements.push(("elsewhere", Some(placement(bootstrapped, &others)), None));
        placements.push(("a voter", Some(placement(bootstrapped, &all)), Some(mine)));
        let target = Some(all.to_vec());
        let growing = Placement { target, ..placement(bootstrapped, &others) };
        placements.push(("a target", Some(growing), Some(mine)));
        let lost = Placement { lost: vec![mine], ..placement(bootstrapped, &all) };
        placements.push(("lost", Some(lost), None));
    }
    placements
}

#[test]
fn every_combination_has_its_step() {
    let mut seen = 0;
    for (what, placement, wanted) in placements() {
        let bootstrapped = placement.as_ref().is_some_and(|placement| placement.initialized);
        let voters = placement.as_ref().map(|placement| placement.voters.clone());
        let initial_voters = voters.filter(|_| !bootstrapped);
        let here = [
            None,
            Some((id(1, 1), false)),
            Some((id(1, 1), true)),
            Some((id(1, 2), false)),
            Some((id(1, 2), true)),
        ];
        for present in here {
            let expected = match (wanted, present) {
                (None, None) => None,
                // A replica that the catalog does not assign to this node is dropped, whether or
                // not it has failed.
                (None, Some((replica, _))) => Some(Step::Drop(replica)),
                // A replica added after bootstrap becomes a voter only once it has data. If it is
                // missing now, that data was lost.
                (Some(wanted), None) if bootstrapped && what == "a voter" => {
                    Some(Step::Report(wanted))
                }
                // A missing replica that never existed on this node is created. It gets initial
                // voters only if its Raft group is not bootstrapped yet.
                (Some(wanted), None) => Some(Step::Create(wanted, initial_voters.clone())),
                (Some(wanted), Some((replica, _))) if replica != wanted => {
                    Some(Step::Drop(replica))
                }
                (Some(wanted), Some((_, true))) => Some(Step::Report(wanted)),
                (Some(_), Some((_, false))) => initial_voters.clone().map(Step::Initialize),
            };
            let found = step(placement.as_ref(), NODE, present);
            assert_eq!(found, expected, "{what}, bootstrapped {bootstrapped}, local {present:?}");
            seen += 1;
        }
    }
    assert_eq!(seen, 9 * 5);
}

/// Covers the cases in which wrongly creating or dropping a replica would lose data or split a Raft
/// group.
#[test]
fn no_step_loses_data_or_splits_a_group() {
    let (mine, former) = (id(1, 2), id(1, 1));
    let voters = [mine, id(2, 1), id(3, 1)];
    let (young, old) = (placement(false, &voters), placement(true, &voters));
    // An empty replica must not bootstrap a Raft group that was already bootstrapped.
    let first = placement(true, &[former, id(2, 1), id(3, 1)]);
    assert_eq!(step(Some(&first), NODE, None), Some(Step::Create(former, None)));
    // A voter that is missing, for example because the node started from an old disk, is reported
    // as lost and not recreated empty.
    assert_eq!(step(Some(&old), NODE, None), Some(Step::Report(mine)));
    assert_eq!(step(Some(&old), NODE, Some((mine, false))), None);
    // A voter that was moved to this node and is missing is reported as lost too. If the shard
    // needs it for a majority, it is recreated instead.
    let moved = Placement { version: PlacementVersion(4), ..first };
    assert_eq!(step(Some(&moved), NODE, None), Some(Step::Report(former)));
    let needed = Placement { lost: vec![id(2, 1)], ..moved };
    assert_eq!(step(Some(&needed), NODE, None), Some(Step::Create(former, None)));
    // If the node crashed between creating a replica and bootstrapping its Raft group, it
    // bootstraps after the restart.
    let bootstraps = Some(Step::Initialize(voters.to_vec()));
    assert_eq!(step(Some(&young), NODE, Some((mine, false))), bootstraps);
    // A failed replica is reported as lost and never votes again. It is dropped once the catalog
    // records the loss.
    assert_eq!(step(Some(&old), NODE, Some((mine, true))), Some(Step::Report(mine)));
    assert_eq!(step(Some(&young), NODE, Some((mine, true))), Some(Step::Report(mine)));
    let lost = Placement { lost: vec![mine], ..old.clone() };
    assert_eq!(step(Some(&lost), NODE, Some((mine, true))), Some(Step::Drop(mine)));
    assert_eq!(step(Some(&lost), NODE, None), None);
    // With a majority of the voters lost, a corrupt replica is kept instead of being dropped.
    let most = Placement { lost: vec![mine, id(2, 1)], ..old.clone() };
    assert_eq!(step(Some(&most), NODE, Some((mine, true))), None);
    let alone = Placement { voters: vec![mine], lost: vec![mine], ..old.clone() };
    assert_eq!(step(Some(&alone), NODE, Some((mine, true))), None);
    // A replica marked as lost may look healthy after a restart. It is still kept, because the
    // shard has no majority without it.
    assert_eq!(step(Some(&alone), NODE, Some((mine, false))), None);
    assert_eq!(step(Some(&most), NODE, Some((mine, false))), None);
    // If the node still has an older replica of the shard, that is dropped before the new one is
    // created.
    assert_eq!(step(Some(&old), NODE, Some((former, false))), Some(Step::Drop(former)));
    assert_eq!(step(Some(&old), NODE, Some((former, true))), Some(Step::Drop(former)));
}

/// While a replica is replaced on the same node, the catalog lists both ids, and the node should
/// run the newer one.
#[test]
fn of_two_replicas_on_a_node_the_newer_is_wanted() {
    let (former, newer) = (id(1, 1), id(1, 2));
    let placement = Placement {
        target: Some(vec![newer, id(2, 1)]),
        lost: vec![former],
        ..placement(true, &[former, id(2, 1)])
    };
    assert_eq!(step(Some(&placement), NODE, None), Some(Step::Create(newer, None)));
    let drop = Some(Step::Drop(former));
    assert_eq!(step(Some(&placement), NODE, Some((former, true))), drop);
    assert_eq!(step(Some(&placement), NODE, Some((newer, false))), None);
}

#[test]
fn a_corrupt_majority_is_kept_although_replacements_are_planned() {
    use status_response::shard::Role;

    let (mine, second, healthy) = (id(1, 1), id(2, 1), id(3, 1));
    let both = Placement {
        target: Some(vec![id(1, 2), id(2, 2), healthy]),
        lost: vec![mine, second],
        ..placement(true, &[mine, second, healthy])
    };
    let planned = step(Some(&both), NODE, Some((mine, true))).unwrap();
    assert!(drops_needed_replica(&both, &planned, &[]));
    let one = Placement { lost: vec![mine], ..both.clone() };
    assert!(!drops_needed_replica(&one, &planned, &[]));

    // Node 2's replica has been replaced: the nodes report the new one, but the catalog still lists
    // the old one.
    let report = |replica: ReplicaId, role: Role| status_response::Shard {
        shard: both.shard.0,
        replica: replica.0,
        role: role.into(),
        voters: vec![mine.0, id(2, 2).0, healthy.0],
        ..Default::default()
    };
    let others = [report(healthy, Role::Leader), report(id(2, 2), Role::Follower)];
    assert!(!drops_needed_replica(&both, &planned, &others));
}

#[test]
fn a_replica_of_an_earlier_target_is_kept_until_the_move_is_complete() {
    let (mine, voters) = (id(1, 1), [id(2, 1), id(3, 1)]);
    let settled = placement(true, &voters);
    for target in [voters.to_vec(), vec![id(2, 1), id(4, 1)]] {
        let moving = Placement { target: Some(target), ..settled.clone() };
        assert_eq!(step(Some(&moving), NODE, Some((mine, false))), None);
        assert_eq!(step(Some(&moving), NODE, Some((mine, true))), Some(Step::Drop(mine)));
        let lost = Placement { lost: vec![mine], ..moving };
        assert_eq!(step(Some(&lost), NODE, Some((mine, false))), Some(Step::Drop(mine)));
    }
    assert_eq!(step(Some(&settled), NODE, Some((mine, false))), Some(Step::Drop(mine)));
}

#[test]
fn a_superseded_replica_that_fails_is_reported_so_that_its_id_is_not_used_again() {
    let (mine, voters) = (id(1, 1), [id(2, 1), id(3, 1)]);
    let (target, superseded) = (Some(voters.to_vec()), Some(vec![mine]));
    let canceled = Placement { target, superseded, ..placement(true, &voters) };
    assert_eq!(step(Some(&canceled), NODE, Some((mine, false))), None);
    assert_eq!(step(Some(&canceled), NODE, Some((mine, true))), Some(Step::Report(mine)));
}

#[test]
fn a_replaced_replica_is_kept_until_its_shard_has_a_leader_with_a_quorum() {
    use status_response::shard::Role;

    let voters = [id(2, 1), id(3, 1), id(4, 1)];
    let report = |replica: ReplicaId, role: Role| status_response::Shard {
        shard: 3,
        replica: replica.0,
        role: role.into(),
        voters: voters.map(|voter| voter.0).to_vec(),
        ..Default::default()
    };
    let others = [report(voters[0], Role::Leader), report(voters[1], Role::Follower)];
    let replaced = placement(true, &voters);
    let returning = Placement { target: Some(vec![id(1, 2), id(2, 1)]), ..replaced.clone() };
    for placement in [replaced, returning] {
        let planned = step(Some(&placement), NODE, Some((id(1, 1), false))).unwrap();
        assert!(may_drop_last_copy(&placement, &planned, &[]));
        assert!(may_drop_last_copy(&placement, &planned, &others[..1]));
        assert!(!may_drop_last_copy(&placement, &planned, &others));
    }
    assert!(!may_drop_last_copy(&placement(false, &voters), &Step::Drop(id(1, 1)), &[]));
}

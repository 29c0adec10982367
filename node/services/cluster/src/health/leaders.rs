//! Determines the leader of each shard from the nodes' reports on their own replicas.

use std::collections::BTreeMap;

use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::survey::Reports;

/// A node's report on its replica of a shard.
type ReplicaReport<'a> = (NodeId, &'a status_response::Shard);

/// The leadership of each shard.
pub(crate) type Leaders<'a> = BTreeMap<ShardId, Leadership<'a>>;

/// The leadership state of a shard.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Leadership<'a> {
    /// The highest Raft term that any node knows.
    pub(crate) term: u64,
    /// The leader's node, if there is a leader.
    pub(crate) leader: Option<NodeId>,
    /// Whether the leader is in contact with a quorum. `None` if the leader has not reported since
    /// its election.
    pub(crate) has_quorum: Option<bool>,
    /// The leader's report on its own replica.
    pub(crate) status: Option<&'a status_response::Shard>,
    /// The size of the largest replica. A new leader may have measured its own during the copy.
    pub(crate) size_bytes: Option<u64>,
}

impl Leadership<'_> {
    /// Returns the number of entries that a voter lacks, or `None` if it has caught up or there is
    /// no leader. `u64::MAX` is an unknown lag. `here` is the status that the voter reported.
    pub(crate) fn lag(&self, here: &status_response::Shard) -> Option<u64> {
        if here.incomplete {
            return Some(u64::MAX);
        }
        if self.leader? == ReplicaId(here.replica).node() {
            return None;
        }
        let Some(status) = self.status else { return Some(u64::MAX) };
        let at = status.voters.iter().position(|voter| *voter == here.replica)?;
        status.lags.get(at).map_or(Some(u64::MAX), |lag| (!lag.caught_up).then_some(lag.entries))
    }
}

pub(super) fn leaders(reports: &Reports) -> Leaders<'_> {
    let mut statuses: BTreeMap<ShardId, Vec<ReplicaReport<'_>>> = BTreeMap::new();
    for (node, report) in reports {
        for status in &report.shards {
            statuses.entry(ShardId(status.shard)).or_default().push((*node, status));
        }
    }
    statuses.into_iter().map(|(shard, statuses)| (shard, leadership(&statuses))).collect()
}

/// Determines a shard's leader: the replica that claims leadership in the highest term. If a
/// follower names a leader in an even later term, that leader is chosen instead, but only if its
/// own report predates that term.
fn leadership<'a>(statuses: &[ReplicaReport<'a>]) -> Leadership<'a> {
    let term = statuses.iter().map(|(_, status)| status.term).max().unwrap_or(0);
    let leading = statuses.iter().filter(|(_, status)| leads(status));
    let leading = leading.max_by_key(|(_, status)| status.term);
    let leader_term = leading.map_or(0, |(_, status)| status.term);
    let reported =
        statuses.iter().filter(|(_, status)| status.leader != 0 && status.term > leader_term);
    let reported = reported.max_by_key(|(_, status)| status.term).filter(|(_, follower)| {
        // Compare replicas, not nodes: the leader's node may now hold a new, empty replica.
        let mut own = statuses.iter().filter(|(_, status)| status.replica == follower.leader);
        own.any(|(_, status)| status.term < follower.term)
    });
    let size_bytes = statuses.iter().filter_map(|(_, status)| status.size_bytes).max();
    match (reported, leading) {
        (Some((_, status)), _) => {
            let leader = Some(ReplicaId(status.leader).node());
            Leadership { term, leader, has_quorum: None, status: None, size_bytes }
        }
        (None, Some((node, status))) => {
            let has_quorum = Some(status.role() == Role::Leader);
            Leadership { term, leader: Some(*node), has_quorum, status: Some(status), size_bytes }
        }
        (None, None) => Leadership { term, size_bytes, ..Leadership::default() },
    }
}

fn leads(status: &status_response::Shard) -> bool {
    matches!(status.role(), Role::Leader | Role::LeaderWithoutQuorum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u32) -> u64 {
        ReplicaId::new(NodeId(node), 1).0
    }

    fn status(node: u32, role: Role, term: u64, leader: u32) -> status_response::Shard {
        status_response::Shard {
            shard: 1,
            replica: replica(node),
            leader: if leader == 0 { 0 } else { replica(leader) },
            term,
            role: role.into(),
            ..Default::default()
        }
    }

    fn leader_of(statuses: &[status_response::Shard]) -> (Option<u32>, Option<bool>) {
        let of = |status| (ReplicaId(replica_of(status)).node(), status);
        let statuses: Vec<ReplicaReport<'_>> = statuses.iter().map(of).collect();
        let leadership = leadership(&statuses);
        (leadership.leader.map(|node| node.0), leadership.has_quorum)
    }

    fn replica_of(status: &status_response::Shard) -> u64 {
        status.replica
    }

    #[test]
    fn followers_naming_a_leader_do_not_prove_that_it_leads() {
        // All nodes have restarted, and their stored state names node 1 as the leader.
        let restarted = [1, 2, 3].map(|node| status(node, Role::Follower, 5, 1));
        assert_eq!(leader_of(&restarted), (None, None));
        // Node 1 is down.
        assert_eq!(leader_of(&restarted[1..]), (None, None));
    }

    #[test]
    fn a_replaced_leader_does_not_lead() {
        let replica = ReplicaId::new(NodeId(1), 2).0;
        let replacement = status_response::Shard { replica, ..status(1, Role::Follower, 0, 0) };
        assert_eq!(leader_of(&[replacement, status(2, Role::Follower, 5, 1)]), (None, None));
    }

    #[test]
    fn the_newest_leader_wins_and_reports_its_quorum() {
        let former = status(1, Role::LeaderWithoutQuorum, 5, 1);
        let newer = status(2, Role::Leader, 6, 2);
        assert_eq!(leader_of(&[former.clone(), newer]), (Some(2), Some(true)));
        assert_eq!(leader_of(&[former, status(3, Role::Follower, 5, 1)]), (Some(1), Some(false)));
    }

    #[test]
    fn a_leader_elected_after_its_report_is_recognized() {
        let stale = status(2, Role::Follower, 5, 1);
        let current = status(3, Role::Follower, 6, 2);
        assert_eq!(leader_of(&[stale, current]), (Some(2), None));
    }

    /// Returns the lags of nodes 1 to 3.
    fn lags(leader: Option<&status_response::Shard>) -> [Option<u64>; 3] {
        let leadership =
            Leadership { leader: Some(NodeId(1)), status: leader, ..Leadership::default() };
        [1, 2, 3].map(|node| leadership.lag(&status(node, Role::Follower, 5, 1)))
    }

    fn leader() -> status_response::Shard {
        let voters = vec![replica(1), replica(2), replica(3)];
        status_response::Shard { voters, ..status(1, Role::Leader, 5, 1) }
    }

    #[test]
    fn the_leader_decides_which_voters_have_caught_up() {
        let lag = |entries, caught_up| status_response::Lag { entries, caught_up };
        let all = vec![lag(0, true), lag(900, true), lag(7, false)];
        let leader = status_response::Shard { lags: all, ..leader() };
        assert_eq!(lags(Some(&leader)), [None, None, Some(7)]);
        assert_eq!(lags(None), [None, Some(u64::MAX), Some(u64::MAX)], "not reported yet");
    }

    #[test]
    fn an_incomplete_replica_has_not_caught_up() {
        let here = status_response::Shard { incomplete: true, ..status(2, Role::Follower, 5, 1) };
        assert_eq!(Leadership::default().lag(&here), Some(u64::MAX));
    }
}

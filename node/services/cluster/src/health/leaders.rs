//! Determines the leader of each shard from the nodes' reports on their own replicas.

use std::collections::BTreeMap;

use kontiki_proto::node::status_response::{self, shard::Role};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::survey::Reports;

/// A node's report on its replica of a shard.
type Word<'a> = (NodeId, &'a status_response::Shard);

/// The leadership of each shard.
pub(crate) type Leaders<'a> = BTreeMap<ShardId, Led<'a>>;

/// The leadership state of a shard.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Led<'a> {
    /// The highest Raft term that any node knows.
    pub(crate) term: u64,
    /// The leader's node, if there is a leader.
    pub(crate) leader: Option<NodeId>,
    /// Whether the leader is in contact with a quorum. `None`: it has not reported since its
    /// election, or runs a release that does not report this.
    pub(crate) has_quorum: Option<bool>,
    /// The leader's report on its own replica.
    pub(crate) word: Option<&'a status_response::Shard>,
}

impl Led<'_> {
    /// Returns the lag of a voter in log entries, if known. `here` is the voter's own report.
    pub(crate) fn lag(&self, voter: ReplicaId, here: &status_response::Shard) -> Option<u64> {
        let word = self.word?;
        if word.replica == voter.0 {
            return Some(0);
        }
        if word.behind.is_empty() {
            // Earlier releases do not report the lag of each voter.
            return Some(word.last_index.saturating_sub(here.last_index));
        }
        let at = word.voters.iter().position(|known| *known == voter.0)?;
        word.behind.get(at).copied()
    }
}

pub(super) fn leaders(reports: &Reports) -> Leaders<'_> {
    let mut words: BTreeMap<ShardId, Vec<Word<'_>>> = BTreeMap::new();
    for (node, report) in reports {
        for word in &report.shards {
            words.entry(ShardId(word.shard)).or_default().push((*node, word));
        }
    }
    words.into_iter().map(|(shard, words)| (shard, led(&words))).collect()
}

/// Picks the replica that reports itself as leader in the highest term. A leader that others report
/// in a later term takes precedence, if its own report predates that term.
fn led<'a>(words: &[Word<'a>]) -> Led<'a> {
    let term = words.iter().map(|(_, word)| word.term).max().unwrap_or(0);
    let leading = words.iter().filter(|(_, word)| leads(word));
    let leading = leading.max_by_key(|(_, word)| word.term);
    let led_term = leading.map_or(0, |(_, word)| word.term);
    let believed = words.iter().filter(|(_, word)| word.leader != 0 && word.term > led_term);
    let believed = believed.max_by_key(|(_, word)| word.term).filter(|(_, believer)| {
        let leader = ReplicaId(believer.leader).node();
        words.iter().any(|(node, word)| *node == leader && word.term < believer.term)
    });
    match (believed, leading) {
        (Some((_, word)), _) => {
            let leader = Some(ReplicaId(word.leader).node());
            Led { term, leader, has_quorum: None, word: None }
        }
        (None, Some((node, word))) => {
            let has_quorum = match word.role() {
                Role::Unspecified => None,
                Role::LeaderWithoutQuorum => Some(false),
                Role::Leader | Role::Follower => Some(true),
            };
            Led { term, leader: Some(*node), has_quorum, word: Some(word) }
        }
        (None, None) => Led { term, ..Led::default() },
    }
}

fn leads(word: &status_response::Shard) -> bool {
    match word.role() {
        Role::Unspecified => word.leader != 0 && word.leader == word.replica,
        Role::Follower => false,
        Role::Leader | Role::LeaderWithoutQuorum => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u32) -> u64 {
        ReplicaId::new(NodeId(node), 1).0
    }

    fn word(node: u32, role: Role, term: u64, leader: u32) -> status_response::Shard {
        status_response::Shard {
            shard: 1,
            replica: replica(node),
            leader: if leader == 0 { 0 } else { replica(leader) },
            term,
            role: role.into(),
            ..Default::default()
        }
    }

    fn found(words: &[status_response::Shard]) -> (Option<u32>, Option<bool>) {
        let of = |word| (ReplicaId(word_replica(word)).node(), word);
        let words: Vec<Word<'_>> = words.iter().map(of).collect();
        let led = led(&words);
        (led.leader.map(|node| node.0), led.has_quorum)
    }

    fn word_replica(word: &status_response::Shard) -> u64 {
        word.replica
    }

    #[test]
    fn followers_that_remember_a_leader_are_no_proof_of_it() {
        // All nodes have restarted, and their stored state names node 1 as the leader.
        let restarted = [1, 2, 3].map(|node| word(node, Role::Follower, 5, 1));
        assert_eq!(found(&restarted), (None, None));
        // Node 1 is down.
        assert_eq!(found(&restarted[1..]), (None, None));
    }

    #[test]
    fn the_newest_leader_counts_and_says_whether_it_has_a_quorum() {
        let former = word(1, Role::LeaderWithoutQuorum, 5, 1);
        let newer = word(2, Role::Leader, 6, 2);
        assert_eq!(found(&[former.clone(), newer]), (Some(2), Some(true)));
        assert_eq!(found(&[former, word(3, Role::Follower, 5, 1)]), (Some(1), Some(false)));
    }

    #[test]
    fn who_was_elected_since_it_was_asked_leads() {
        let asked_before = word(2, Role::Follower, 5, 1);
        let knows = word(3, Role::Follower, 6, 2);
        assert_eq!(found(&[asked_before, knows]), (Some(2), None));
    }

    #[test]
    fn an_earlier_release_says_only_who_leads() {
        let old = word(1, Role::Unspecified, 5, 1);
        assert_eq!(found(&[old, word(2, Role::Unspecified, 5, 1)]), (Some(1), None));
    }

    #[test]
    fn a_leader_knows_what_each_voter_lacks() {
        let leader = status_response::Shard {
            voters: vec![replica(1), replica(2), replica(3)],
            behind: vec![0, 7, u64::MAX],
            last_index: 100,
            ..word(1, Role::Leader, 5, 1)
        };
        let here = status_response::Shard { last_index: 60, ..Default::default() };
        let led = Led { word: Some(&leader), ..Led::default() };
        let lag = |node| led.lag(ReplicaId(replica(node)), &here);
        assert_eq!([lag(1), lag(2), lag(3), lag(4)], [Some(0), Some(7), Some(u64::MAX), None]);
        let old = status_response::Shard { behind: Vec::new(), ..leader.clone() };
        let led = Led { word: Some(&old), ..Led::default() };
        assert_eq!(led.lag(ReplicaId(replica(2)), &here), Some(40));
    }
}

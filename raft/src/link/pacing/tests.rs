use kontiki_storage::id::{NodeId, ReplicaId};

use super::*;
use crate::Options;
use crate::reversion::Followers;
use crate::tests::cluster::Cluster;
use crate::types::{Vote, log_id};

const MS: Duration = Duration::from_millis(1);
const SMALL: Sent =
    Sent { last: 0, entries: 1, bytes: 100, is_uncommitted: true, has_backlog: false };

#[test]
fn only_a_spare_without_a_backlog_waits() {
    let now = Instant::now();
    let mut pacing = Pacing::new(MS * 3, MS * 20, now);
    assert_eq!(pacing.paused_until(now, 0, || 0, |_| true), None);
    pacing.set_spare(true);
    pacing.on_sent(SMALL, now + MS);
    assert_eq!(pacing.paused_until(now + MS, 0, || 0, |_| true), Some(now + MS * 4));
    assert_eq!(pacing.paused_until(now + MS * 4, 0, || 0, |_| true), None);
    pacing.on_sent(Sent { has_backlog: true, ..SMALL }, now + MS);
    assert_eq!(pacing.paused_until(now + MS, 0, || 0, |_| true), None);
}

#[test]
fn a_spare_gets_an_entry_as_soon_as_the_other_followers_are_late_with_it() {
    let start = Instant::now();
    let mut pacing = Pacing::new(MS * 40, MS * 150, start);
    pacing.set_spare(true);
    let mut pause = |ms, last, covered| {
        let due = pacing.paused_until(start + MS * ms, last, || 0, |index| index <= covered);
        due.map(|due| (due - start).as_millis())
    };
    assert_eq!(pause(1, 1, 0), Some(5));
    assert_eq!(pause(5, 1, 1), Some(40));
    assert_eq!(pause(10, 2, 1), Some(14));
    assert_eq!(pause(12, 3, 1), Some(14), "a later entry does not postpone the earlier one");
    assert_eq!(pause(14, 3, 1), None);
}

#[test]
fn a_spare_waits_only_briefly_for_a_large_batch() {
    let now = Instant::now();
    let mut pacing = Pacing::new(MS * 40, MS * 150, now);
    pacing.set_spare(true);
    let due = [255 << 10, 256 << 10].map(|bytes| pacing.paused_until(now, 0, || bytes, |_| true));
    assert_eq!(due, [Some(now + MS * 40), Some(now + MS * 4)]);
}

#[test]
fn a_follower_that_is_always_slow_is_no_spare_even_within_the_delay() {
    let mut pacing = Pacing::new(MS * 40, MS * 150, Instant::now());
    let fast = (0..40).filter(|_| pacing.on_response(MS * 5)).count();
    assert_eq!(fast, 31);
    assert!(pacing.on_response(MS));
}

#[test]
fn the_commit_index_is_withheld_within_limits_of_entries_bytes_and_time() {
    let now = Instant::now();
    let mut pacing = Pacing::new(MS * 3, MS * 20, now);
    let announced: Vec<usize> = (1..=40).filter(|_| pacing.on_sent(SMALL, now)).collect();
    assert_eq!(announced, [16, 32]);
    assert!(pacing.on_sent(Sent { bytes: 32 << 10, ..SMALL }, now));
    assert!(pacing.on_sent(Sent { is_uncommitted: false, ..SMALL }, now), "no request follows");
    assert!(!pacing.on_sent(SMALL, now + MS * 19));
    assert!(pacing.on_sent(SMALL, now + MS * 20));
    assert!(Pacing::new(Duration::ZERO, Duration::ZERO, now).on_sent(SMALL, now));
}

#[test]
fn a_withheld_commit_index_still_shows_that_the_leader_has_committed_in_its_term() {
    let mut pacing = Pacing::new(MS * 3, MS * 20, Instant::now());
    let mut announce = |term, index, is_due| pacing.announce(Some(log_id(term, index)), 2, is_due);
    assert_eq!(announce(1, 7, false), Some(log_id(1, 7)));
    assert_eq!(announce(2, 8, false), Some(log_id(2, 8)));
    assert_eq!(announce(2, 9, false), Some(log_id(2, 8)));
    assert_eq!(announce(2, 10, true), Some(log_id(2, 10)));
}

#[test]
fn a_quorum_counts_only_the_other_voters_of_this_term() {
    let [own, second, third, learner] = [1, 2, 3, 4].map(|id| ReplicaId::new(NodeId(id), 1));
    let (followers, vote, entry) = (Followers::default(), Vote::new(2, own.0), log_id(2, 7));
    let acks = [second, third, learner].map(|follower| followers.get(follower));
    let is_spare = |voters: &[ReplicaId]| followers.has_quorum_without(second, voters, vote, entry);
    acks[0].record(vote, Some(entry));
    acks[1].record(Vote::new(1, own.0), Some(entry));
    acks[2].record(vote, Some(entry));
    assert!(!is_spare(&[own, second, third]));
    acks[1].record(vote, Some(entry));
    assert!(is_spare(&[own, second, third]));
    assert!(!is_spare(&[own, second]) && !is_spare(&[second, third]) && !is_spare(&[]));
}

/// One write at a time costs one entry, and one request and sync on one follower. All else depends
/// on the elapsed time, and not on the number of writes.
#[tokio::test]
async fn a_write_costs_one_entry_one_request_and_two_syncs() {
    const WRITES: u64 = 300;
    let options = Options {
        replication_gather_ms: 100,
        commit_gather_ms: 100,
        log_keep_ms: 600_000,
        ..Cluster::options()
    };
    let mut cluster = Cluster::new(options).await;
    cluster.store(0..10, 100).await;
    let counts = || {
        let syncs: u64 = cluster.nodes.iter().map(|it| it.0.staging.engine.stats().syncs).sum();
        let requests = cluster.nodes[0].0.metrics.append_requests.get();
        (cluster.shard(0).0.log.bounds().1, requests, syncs)
    };
    let (started, before) = (Instant::now(), counts());
    cluster.store(10..10 + WRITES, 100).await;
    let after = counts();
    let periodic = 5 * (started.elapsed().as_millis() as u64 / 100 + 2);
    assert_eq!(after.0 - before.0, WRITES);
    assert!((WRITES..WRITES + periodic).contains(&(after.1 - before.1)), "{before:?} {after:?}");
    assert!(after.2 - before.2 < 2 * WRITES + periodic, "{before:?} {after:?}");
    for follower in [1, 2] {
        cluster.wait_equal(follower, 0).await;
    }
    // Whichever follower remains completes the quorum.
    cluster.crash(1).await;
    cluster.store(400..420, 100).await;
    cluster.wait_equal(2, 0).await;
}

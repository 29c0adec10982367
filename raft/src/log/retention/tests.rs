//! Tests of when the Raft log is purged. They use the default settings and advance time one second
//! at a time.

use super::*;

const FOLLOWER: ReplicaId = ReplicaId(2);

struct Fixture {
    retention: Retention,
    transfers: Transfers,
    log: LogStatus,
}

impl Fixture {
    /// Creates a leader with one follower and 1,000 log entries, none of which is old enough to
    /// purge.
    fn new(matched: Option<u64>, reachable: bool) -> Self {
        let log = LogStatus {
            leads: true,
            purged: 0,
            applied: 1_000,
            window: 0,
            bound: 0,
            erase: 0,
            is_disk_low: false,
            allows_ranges: true,
            members: vec![Member { id: FOLLOWER, matched, reachable }],
        };
        Self { retention: Retention::default(), transfers: Transfers::default(), log }
    }

    /// Simulates `seconds` of log purging, and returns the last decision on what to purge.
    async fn run_for(&mut self, seconds: u32) -> PurgeDecision {
        let mut decision = PurgeDecision::default();
        for _ in 0..seconds {
            tokio::time::advance(Duration::from_secs(1)).await;
            decision = self.retention.decide(&self.log, &self.transfers, &Options::default());
            self.log.purged = self.log.purged.max(decision.purge);
        }
        decision
    }
}

#[tokio::test(start_paused = true)]
async fn log_is_retained_during_a_snapshot_and_until_the_follower_catches_up() {
    let mut fixture = Fixture::new(None, true);
    let transfer = fixture.transfers.begin(FOLLOWER, 500);
    fixture.log.window = 900;
    for _ in 0..100 {
        transfer.advance(1);
        let decision = fixture.run_for(30).await;
        assert_eq!((decision.purge, decision.retained), (500, 400));
    }
    for matched in [500, 700] {
        fixture.log.members[0].matched = Some(matched);
        assert_eq!(fixture.run_for(30).await.purge, matched);
    }
    fixture.log.members[0].matched = Some(950);
    assert_eq!(fixture.run_for(1).await, PurgeDecision { purge: 900, ..PurgeDecision::default() });
    assert!(fixture.transfers.get(FOLLOWER).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_or_removed_follower_or_a_lost_leadership_releases_the_log() {
    type Change = fn(&mut LogStatus);
    let ends: [(u32, Change); 3] =
        [(61, |_| {}), (1, |log| log.members.clear()), (1, |log| log.leads = false)];
    for (seconds, end) in ends {
        let mut fixture = Fixture::new(None, true);
        fixture.transfers.begin(FOLLOWER, 500);
        fixture.log.window = 900;
        assert_eq!(fixture.run_for(1).await.purge, 500);
        end(&mut fixture.log);
        assert_eq!(fixture.run_for(seconds).await.purge, 900);
    }
}

#[tokio::test(start_paused = true)]
async fn follower_past_the_catch_up_limit_is_reported_once_and_retains_nothing() {
    let mut fixture = Fixture::new(None, true);
    fixture.transfers.begin(FOLLOWER, 500);
    (fixture.log.window, fixture.log.bound) = (900, 501);
    assert_eq!(
        fixture.run_for(1).await,
        PurgeDecision { purge: 900, retained: 0, overrun: vec![FOLLOWER] }
    );
    assert_eq!(fixture.run_for(1).await, PurgeDecision { purge: 900, ..PurgeDecision::default() });
}

#[tokio::test(start_paused = true)]
async fn fully_replicated_entries_expire_on_leaders_and_followers() {
    for (leads, matched) in [(true, Some(1_000)), (false, None)] {
        let mut fixture = Fixture::new(matched, true);
        fixture.log.leads = leads;
        assert_eq!(fixture.run_for(15).await.purge, 0);
        assert_eq!(fixture.run_for(10).await.purge, 1_000);
    }
}

#[tokio::test(start_paused = true)]
async fn window_is_retained_for_an_absent_member_until_timeout_or_low_disk() {
    for (leads, matched) in [(true, Some(10)), (true, None), (false, None)] {
        let mut fixture = Fixture::new(matched, false);
        fixture.log.leads = leads;
        assert_eq!(fixture.run_for(890).await.purge, matched.unwrap_or(0));
        assert_eq!(fixture.run_for(40).await.purge, 1_000);

        let mut fixture = Fixture::new(matched, false);
        (fixture.log.leads, fixture.log.is_disk_low) = (leads, true);
        assert_eq!(fixture.run_for(25).await.purge, 1_000);

        let mut fixture = Fixture::new(matched, false);
        (fixture.log.leads, fixture.log.window) = (leads, 900);
        assert_eq!(fixture.run_for(1).await.purge, 900, "at most the window is retained");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_stalls_only_without_progress() {
    let transfer = Transfers::default().begin(FOLLOWER, 1);
    let (started, timeout) = (Instant::now(), Duration::from_secs(10));
    let send = async {
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_secs(9)).await;
            transfer.advance(1);
        }
    };
    tokio::join!(send, transfer.stalled(timeout));
    assert_eq!(started.elapsed().as_secs(), 55);
}

#[tokio::test(start_paused = true)]
async fn urgent_erasure_purges_past_an_absent_follower_but_not_past_an_active_one() {
    for (reachable, purge) in [(true, 500), (false, 800)] {
        let mut fixture = Fixture::new(Some(500), reachable);
        fixture.log.erase = 800;
        assert_eq!(fixture.run_for(1).await.purge, purge);
    }
}

//! Tests of the purge policy in one-second steps, with default settings.

use super::*;

const FOLLOWER: ReplicaId = ReplicaId(2);

struct Scene {
    retention: Retention,
    transfers: Transfers,
    log: LogStatus,
}

impl Scene {
    /// A leader with 1,000 entries, all within the window, and one follower.
    fn new(matched: Option<u64>, reachable: bool) -> Self {
        let log = LogStatus {
            leads: true,
            purged: 0,
            applied: 1_000,
            window: 0,
            bound: 0,
            is_disk_low: false,
            members: vec![Member { id: FOLLOWER, matched, reachable }],
        };
        Self { retention: Retention::default(), transfers: Transfers::default(), log }
    }

    /// Runs the policy for `seconds` and returns its last decision.
    async fn after(&mut self, seconds: u32) -> Decision {
        let mut decision = Decision::default();
        for _ in 0..seconds {
            tokio::time::advance(Duration::from_secs(1)).await;
            decision = self.retention.decide(&self.log, &self.transfers, &Options::default());
            self.log.purged = self.log.purged.max(decision.purge);
        }
        decision
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_stays_during_a_snapshot_and_until_the_follower_has_caught_up() {
    let mut scene = Scene::new(None, true);
    let transfer = scene.transfers.begin(FOLLOWER, 500);
    scene.log.window = 900;
    for _ in 0..100 {
        transfer.advance();
        let decision = scene.after(30).await;
        assert_eq!((decision.purge, decision.held), (500, 400));
    }
    for matched in [500, 700] {
        scene.log.members[0].matched = Some(matched);
        assert_eq!(scene.after(30).await.purge, matched);
    }
    scene.log.members[0].matched = Some(950);
    assert_eq!(scene.after(1).await, Decision { purge: 900, ..Decision::default() });
    assert!(scene.transfers.get(FOLLOWER).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_or_removed_follower_or_a_lost_leadership_releases_the_log() {
    type Change = fn(&mut LogStatus);
    let ends: [(u32, Change); 3] =
        [(61, |_| {}), (1, |log| log.members.clear()), (1, |log| log.leads = false)];
    for (seconds, end) in ends {
        let mut scene = Scene::new(None, true);
        scene.transfers.begin(FOLLOWER, 500);
        scene.log.window = 900;
        assert_eq!(scene.after(1).await.purge, 500);
        end(&mut scene.log);
        assert_eq!(scene.after(seconds).await.purge, 900);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_behind_the_bound_is_reported_once_and_holds_nothing() {
    let mut scene = Scene::new(None, true);
    scene.transfers.begin(FOLLOWER, 500);
    (scene.log.window, scene.log.bound) = (900, 501);
    assert_eq!(scene.after(1).await, Decision { purge: 900, held: 0, overrun: vec![FOLLOWER] });
    assert_eq!(scene.after(1).await, Decision { purge: 900, ..Decision::default() });
}

#[tokio::test(start_paused = true)]
async fn entries_that_all_have_expire_on_leaders_and_followers() {
    for (leads, matched) in [(true, Some(1_000)), (false, None)] {
        let mut scene = Scene::new(matched, true);
        scene.log.leads = leads;
        assert_eq!(scene.after(15).await.purge, 0);
        assert_eq!(scene.after(10).await.purge, 1_000);
    }
}

#[tokio::test(start_paused = true)]
async fn an_absent_member_keeps_the_window_for_a_while_unless_the_disk_is_low() {
    for (leads, matched) in [(true, Some(10)), (true, None), (false, None)] {
        let mut scene = Scene::new(matched, false);
        scene.log.leads = leads;
        assert_eq!(scene.after(890).await.purge, matched.unwrap_or(0));
        assert_eq!(scene.after(40).await.purge, 1_000);

        let mut scene = Scene::new(matched, false);
        (scene.log.leads, scene.log.is_disk_low) = (leads, true);
        assert_eq!(scene.after(25).await.purge, 1_000);

        let mut scene = Scene::new(matched, false);
        (scene.log.leads, scene.log.window) = (leads, 900);
        assert_eq!(scene.after(1).await.purge, 900, "at most the window is retained");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_stalls_only_without_progress() {
    let transfer = Transfers::default().begin(FOLLOWER, 1);
    let (started, timeout) = (Instant::now(), Duration::from_secs(10));
    let send = async {
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_secs(9)).await;
            transfer.advance();
        }
    };
    tokio::join!(send, transfer.stalled(timeout));
    assert_eq!(started.elapsed().as_secs(), 55);
}

//! The shard time, which a leader uses to timestamp commands.
//!
//! The shard time follows the cluster time, on which the nodes' clocks agree (see
//! [`clocks`](crate::clocks)), but never goes back. If it is ahead, because an earlier release
//! trusted a wrong clock, it runs slower until they meet. While the cluster time is unknown, it
//! continues from the last command's timestamp.

use std::sync::Arc;
use std::time::Duration;

use kontiki_lock::Mutex;
use tokio::time::Instant;

use super::Progress;
use crate::clocks::{Clocks, SLEW};
use crate::mutant::{self, Mutant};

/// While a shard's clock is ahead and runs slow, its base time is updated only this often, to limit
/// rounding errors.
const ANCHOR_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the time of this node's catalog replica; `None` if it has applied no command.
type CatalogTime = Box<dyn Fn() -> Option<i64> + Send + Sync>;

/// A shard's clock for timestamping commands. It follows the time agreed across the cluster, but
/// never goes back.
pub(crate) struct ShardClock {
    clocks: Arc<Clocks>,
    progress: Arc<Progress>,
    catalog_ms: CatalogTime,
    anchor: Mutex<Option<Anchor>>,
}

#[derive(Clone, Copy)]
struct Anchor {
    term: u64,
    time_ms: i64,
    at: Instant,
}

impl ShardClock {
    pub(crate) fn new(
        clocks: Arc<Clocks>,
        progress: Arc<Progress>,
        catalog_ms: CatalogTime,
    ) -> Self {
        Self { clocks, progress, catalog_ms, anchor: Mutex::new(None) }
    }

    /// Returns the timestamp that a command would get now, in milliseconds since the Unix epoch.
    pub(crate) fn now_ms(&self) -> i64 {
        // A shard never goes back from the time of its first command, so that must not come from
        // a single wall clock. Only the catalog of a new cluster has nothing else.
        let Some(last_ms) = self.progress.time_ms() else {
            let known = self.cluster_ms().or_else(&self.catalog_ms);
            return known.unwrap_or_else(|| self.clocks.quorum_wall_ms());
        };
        let term = self.progress.role.borrow().term;
        let (applied, now) = (self.progress.applied_ms(), Instant::now());
        let mut anchor = self.anchor.lock();
        let known = anchor.filter(|known| known.term == term);
        let known = known.unwrap_or(Anchor { term, time_ms: last_ms, at: now });
        let elapsed = now.saturating_duration_since(known.at);
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let steady = known.time_ms.saturating_add(elapsed_ms);
        let cluster = self.cluster_ms();
        // The result must keep advancing, even if it is ahead of the cluster time. In that case it
        // advances more slowly, so that the cluster time catches up.
        let floor = if cluster.is_some() { steady - elapsed_ms / SLEW } else { steady };
        let time_ms = cluster.unwrap_or(floor).max(floor).max(applied);
        let follows = time_ms > floor || elapsed >= ANCHOR_INTERVAL;
        *anchor = Some(if follows { Anchor { term, time_ms, at: now } } else { known });
        time_ms
    }

    fn cluster_ms(&self) -> Option<i64> {
        if mutant::is(Mutant::TrustOwnClock) {
            return Some(self.clocks.wall_ms());
        }
        self.clocks.time_ms()
    }
}

#[cfg(test)]
mod tests {
    use kontiki_storage::id::ShardId;

    use super::*;
    use crate::clocks::fixture::TestClocks;

    const MINUTE: i64 = 60_000;
    const DAY: i64 = 24 * 60 * MINUTE;

    /// A test cluster's clocks, and a shard clock that runs on its first node.
    struct Fixture {
        nodes: TestClocks,
        progress: Arc<Progress>,
        catalog: Arc<Progress>,
        clock: ShardClock,
    }

    impl Fixture {
        fn of(nodes: TestClocks) -> Self {
            let progress = Arc::new(Progress::new(ShardId(1)));
            let catalog = Arc::new(Progress::new(ShardId::CATALOG));
            let shared = Arc::clone(&catalog);
            let catalog_ms = Box::new(move || shared.time_ms());
            let clock = ShardClock::new(nodes.clocks(0), Arc::clone(&progress), catalog_ms);
            Self { nodes, progress, catalog, clock }
        }

        /// Returns the shard time minus the true time.
        fn error_ms(&self) -> i64 {
            self.clock.now_ms() - self.nodes.now_ms()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shard_time_equals_the_cluster_time() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[0, 0, 0]));
        fixture.nodes.exchange_readings().await;
        for _ in 0..50 {
            assert_eq!(fixture.error_ms(), 0);
            fixture.nodes.advance(77).await;
        }
        fixture.nodes.advance(3_600_000).await;
        assert_eq!(fixture.error_ms(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_with_a_clock_that_is_ahead_does_not_move_the_time() {
        for ahead in [MINUTE, 60 * MINUTE, 8 * DAY] {
            let fixture = Fixture::of(TestClocks::with_offsets(&[ahead, 0, 0]));
            fixture.progress.set_applied_ms(fixture.nodes.now_ms() - 10);
            // The node has not read its peers' clocks yet, so it continues from the last command's
            // timestamp, which is 10 ms behind.
            assert_eq!(fixture.error_ms(), -10);
            fixture.nodes.advance(5_000).await;
            assert_eq!(fixture.error_ms(), -10);
            fixture.nodes.exchange_readings().await;
            fixture.progress.set_leader(None, 7, true);
            for _ in 0..10 {
                assert!(fixture.error_ms().abs() <= 10, "{} with {ahead}", fixture.error_ms());
                fixture.nodes.advance(1_000).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_with_a_clock_that_is_behind_does_not_freeze_the_time() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[-60 * MINUTE, 0, 0]));
        fixture.progress.set_applied_ms(fixture.nodes.now_ms());
        for _ in 0..5 {
            assert!(fixture.error_ms().abs() <= 10, "{}", fixture.error_ms());
            fixture.nodes.advance(1_000).await;
            fixture.nodes.exchange_readings().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn time_jumps_over_cluster_downtime() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[0, -30 * DAY, 0]));
        fixture.progress.set_applied_ms(fixture.nodes.now_ms() - 3 * DAY);
        assert_eq!(fixture.error_ms(), -3 * DAY);
        fixture.nodes.exchange_readings().await;
        assert!(fixture.error_ms().abs() <= 2, "{}", fixture.error_ms());
    }

    #[tokio::test(start_paused = true)]
    async fn time_that_is_already_ahead_slows_down() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[0, 0, 0]));
        fixture.nodes.exchange_readings().await;
        fixture.progress.set_applied_ms(fixture.nodes.now_ms() + MINUTE);
        let mut last = fixture.clock.now_ms();
        assert_eq!(fixture.error_ms(), MINUTE);
        for _ in 0..600 {
            fixture.nodes.advance(1_000).await;
            let now = fixture.clock.now_ms();
            assert!((875..=1_000).contains(&(now - last)), "{now} after {last}");
            last = now;
        }
        assert_eq!(fixture.error_ms(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_continues_from_the_previous_leaders_time() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[0, 0, 0]));
        fixture.nodes.exchange_readings().await;
        fixture.progress.set_applied_ms(fixture.nodes.now_ms() + MINUTE);
        for _ in 0..240 {
            fixture.progress.set_applied_ms(fixture.clock.now_ms());
            fixture.nodes.advance(1_000).await;
        }
        let ahead = fixture.error_ms();
        assert!((MINUTE / 4..MINUTE * 3 / 4).contains(&ahead), "{ahead}");
        fixture.progress.set_leader(None, 8, true);
        assert!(
            (ahead..=ahead + 1_000).contains(&fixture.error_ms()),
            "{} after {ahead}",
            fixture.error_ms()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn shard_without_commands_starts_from_the_cluster_time() {
        for offset in [40 * DAY, -40 * DAY] {
            let fixture = Fixture::of(TestClocks::with_offsets(&[offset, 0, 0]));
            // The local clock is the only one known so far. It must not outlast that state.
            assert_eq!(fixture.error_ms(), offset);
            fixture.nodes.exchange_readings().await;
            fixture.progress.set_applied_ms(fixture.clock.now_ms());
            fixture.nodes.advance(1_000).await;
            assert!(fixture.error_ms().abs() <= 10, "{} with {offset}", fixture.error_ms());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shard_without_commands_starts_from_the_catalog_if_the_clocks_disagree() {
        let fixture = Fixture::of(TestClocks::with_offsets(&[40 * DAY, 0, -40 * DAY]));
        fixture.catalog.set_applied_ms(fixture.nodes.now_ms() - 10);
        assert_eq!(fixture.error_ms(), -10);
        fixture.nodes.exchange_readings().await;
        assert!(fixture.error_ms().abs() <= 20, "{}", fixture.error_ms());
    }

    #[tokio::test(start_paused = true)]
    async fn new_cluster_starts_from_the_median_of_disagreeing_clocks() {
        for offsets in [[40 * DAY, 0, -2_000], [0, 2_000, -40 * DAY], [-40 * DAY, 0, 40 * DAY]] {
            let fixture = Fixture::of(TestClocks::with_offsets(&offsets));
            fixture.nodes.exchange_readings().await;
            assert!(fixture.error_ms().abs() <= 10, "{} with {offsets:?}", fixture.error_ms());
        }
    }
}

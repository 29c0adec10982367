//! Limits the concurrent declarations of clients, that is, their changes of the catalog. Thousands
//! at once would delay lease renewals, membership changes and backups, which never wait here.

use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use crate::boxed;
use crate::node::Node;

/// The number of declarations that a node runs concurrently.
const CONCURRENT_MAX: usize = 32;
/// The longest time that the first waiter waits for a permit. The running declarations may be
/// waiting for an unavailable shard, which must not stop those for other shards.
const PERMIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The declarations of a node's clients.
pub(crate) struct Declarations {
    /// Held by the first waiter. Tokio's mutex is fair.
    first: Mutex<()>,
    permits: Semaphore,
}

/// Counts a declaration as running until it is dropped.
pub struct DeclarationTurn<'a> {
    _permit: Option<SemaphorePermit<'a>>,
}

impl Declarations {
    pub(crate) fn new() -> Self {
        Self { first: Mutex::new(()), permits: Semaphore::new(CONCURRENT_MAX) }
    }

    /// Waits for a turn. If many declarations are running, it also waits for `lease`.
    async fn turn(&self, lease: impl Future) -> DeclarationTurn<'_> {
        let _first = self.first.lock().await;
        if self.permits.available_permits() < CONCURRENT_MAX / 2 {
            lease.await;
        }
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, self.permits.acquire()).await;
        DeclarationTurn { _permit: permit.ok().and_then(Result::ok) }
    }
}

impl Node {
    /// Waits until a client's declaration may start. Call it before computing the deadline, so that
    /// overload only delays, and not while holding another turn.
    #[boxed]
    pub async fn declaration_turn(&self) -> DeclarationTurn<'_> {
        tokio::select! {
            biased;
            turn = self.declarations.turn(self.catalog.await_renewal()) => turn,
            // A stopping node has little time for its cleanup, and no lease to protect.
            () = self.stopped() => DeclarationTurn { _permit: None },
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Returns the start times of declarations that each take `duration`.
    async fn starts(count: usize, duration: Duration, renewal: Duration) -> Vec<Duration> {
        let (all, begin) = (Declarations::new(), Instant::now());
        let declare = async |_| {
            let _turn = all.turn(tokio::time::sleep_until(begin + renewal)).await;
            let started = begin.elapsed();
            sleep(duration).await;
            started
        };
        join_all((0..count).map(declare)).await
    }

    #[tokio::test(start_paused = true)]
    async fn declarations_start_in_order_and_in_bounded_numbers() {
        let step = Duration::from_millis(10);
        let started = starts(3 * CONCURRENT_MAX, step, Duration::ZERO).await;
        let expected = [0, 1, 2].map(|round| [step * round; CONCURRENT_MAX]);
        assert_eq!(started, expected.concat());
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_declarations_do_not_stop_others() {
        let started = starts(CONCURRENT_MAX + 2, Duration::from_secs(30), Duration::ZERO).await;
        assert_eq!(started[CONCURRENT_MAX..], [PERMIT_TIMEOUT, PERMIT_TIMEOUT * 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn many_declarations_wait_for_the_renewal_of_the_lease() {
        let renewal = Duration::from_secs(1);
        let started = starts(CONCURRENT_MAX, renewal * 2, renewal).await;
        assert_eq!((started[0], started[CONCURRENT_MAX - 1]), (Duration::ZERO, renewal));
    }
}

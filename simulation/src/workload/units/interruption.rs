//! Kills or pauses a client in the middle of a call.

use std::pin::Pin;
use std::time::Duration;

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use tokio::time::sleep;

/// The lease of a job. It is the shortest that the client's queue processor allows.
pub(super) const JOB_LEASE_MS: u64 = 1_000;

/// The treatment of one call.
#[derive(Clone, Copy)]
pub(super) enum Interruption {
    None,
    /// The call is dropped, as if its process had been killed.
    Kill {
        after: Duration,
    },
    /// The call is not polled for some time, so it neither proceeds nor extends its lease.
    Pause {
        after: Duration,
        length: Duration,
    },
}

/// Returns a time that is longer than the lease of a job.
pub(super) fn beyond_lease(rng: &mut SmallRng) -> Duration {
    Duration::from_millis(rng.random_range(JOB_LEASE_MS + 200..3 * JOB_LEASE_MS))
}

impl Interruption {
    pub(super) fn random(rng: &mut SmallRng) -> Self {
        // The duration of a commit varies this much between seeds.
        let after_ms_max = *[15, 60, 250].choose(rng).expect("the list is not empty");
        let after = Duration::from_millis(rng.random_range(0..after_ms_max));
        match rng.random_range(0..100) {
            0..15 => Self::Kill { after },
            15..23 => Self::Pause { after, length: beyond_lease(rng) },
            _ => Self::None,
        }
    }

    /// Runs `work`, and returns `None` if it was killed. The time until the interruption counts
    /// from the completion of `start`.
    pub(super) async fn apply<F: Future>(
        self,
        start: impl Future<Output = ()>,
        mut work: Pin<Box<F>>,
    ) -> Option<F::Output> {
        let (after, pause) = match self {
            Self::None => return Some(work.await),
            Self::Kill { after } => (after, None),
            Self::Pause { after, length } => (after, Some(length)),
        };
        let due = async {
            start.await;
            sleep(after).await;
        };
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = due => {}
        }
        sleep(pause?).await;
        Some(work.await)
    }
}

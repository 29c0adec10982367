//! Retries commands after transient errors and, if they are idempotent, after a lost response.

use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_state::{catalog, partition};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::boxed;
use crate::node::Node;

/// The outcome of a request that may have been retried.
#[derive(Debug)]
pub struct RetryOutcome<T> {
    /// The result of the last attempt.
    pub outcome: Result<T, Error>,
    /// Whether an earlier attempt may have been applied, or may still be.
    pub maybe_applied: bool,
}

impl<T> RetryOutcome<T> {
    /// Returns the result, for callers that do not care about earlier attempts.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn into_result(self) -> Result<T, Error> {
        self.outcome
    }
}

/// The failures after which a command is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryPolicy {
    /// Also retry after an unknown outcome. Applying the command twice must be harmless, even with
    /// other commands in between.
    Always,
    /// Retry only if the command was definitely not applied.
    IfNotApplied,
}

/// Retries a request until it has a definite result or the deadline passes.
pub async fn retry_until<T, F>(
    deadline: Instant,
    mut backoff: Backoff,
    policy: RetryPolicy,
    mut attempt: impl FnMut() -> F,
) -> RetryOutcome<T>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut ambiguous: Option<Error> = None;
    loop {
        let failure = match attempt().await {
            Ok(response) => {
                return RetryOutcome { outcome: Ok(response), maybe_applied: ambiguous.is_some() };
            }
            Err(failure) => failure,
        };
        // After an unknown outcome, only an idempotent command may be sent again.
        let retry =
            failure.is_failover() || failure.kind == Kind::Unknown && policy == RetryPolicy::Always;
        // Give up if the shard has no quorum: the failed attempt has already waited for one.
        let no_quorum = failure.code == Code::NO_QUORUM;
        if retry && !no_quorum && backoff.wait_before(deadline).await {
            if failure.kind == Kind::Unknown {
                ambiguous = Some(failure);
            }
            continue;
        }
        // If an earlier attempt may have been applied, report "outcome unknown" instead of a
        // transient error. Permanent errors are reported unchanged.
        let maybe_applied = ambiguous.is_some();
        let failure = if failure.is_retryable() { ambiguous.unwrap_or(failure) } else { failure };
        return RetryOutcome { outcome: Err(failure), maybe_applied };
    }
}

impl Node {
    /// Returns the constant backoff for requests that a leader change interrupts.
    pub fn backoff(&self) -> Backoff {
        Backoff::from_millis(self.options.route.retry_ms, self.options.route.retry_ms)
    }

    /// Proposes a command to the catalog, with retries.
    #[boxed]
    pub async fn propose_to_catalog(
        &self,
        command: catalog::Command,
        policy: RetryPolicy,
        deadline: Instant,
    ) -> RetryOutcome<catalog::Reply> {
        let retried = retry_until(deadline, self.backoff(), policy, || {
            self.call_catalog(command.clone(), deadline)
        });
        tokio::select! {
            retried = retried => retried,
            // During shutdown, keep trying until all client connections have closed: they need the
            // catalog to delete their exclusive queues.
            () = self.drained() => self.interrupted(),
        }
    }

    /// Proposes an idempotent command to a partition, with retries.
    #[boxed]
    pub async fn propose_to_partition(
        &self,
        shard: ShardId,
        command: partition::Command,
        deadline: Instant,
    ) -> Result<partition::Reply, Error> {
        let retried = retry_until(deadline, self.backoff(), RetryPolicy::Always, || {
            self.call_partitions(shard, command.clone(), deadline)
        });
        tokio::select! {
            retried = retried => retried.into_result(),
            () = self.stopped() => self.interrupted().into_result(),
        }
    }

    /// Returns the "outcome unknown" error for a request that this node's shutdown has interrupted.
    fn interrupted<T>(&self) -> RetryOutcome<T> {
        let subject = format!("the leader while node {} was shutting down", self.id);
        RetryOutcome { outcome: Err(Error::outcome_unknown(&subject)), maybe_applied: true }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use super::*;

    async fn run(responses: &[Result<u8, Error>], left: Duration) -> (RetryOutcome<u8>, usize) {
        let mut left_over: VecDeque<_> = responses.iter().cloned().collect();
        let backoff = Backoff::from_millis(1, 1);
        let retried = retry_until(Instant::now() + left, backoff, RetryPolicy::Always, || {
            std::future::ready(left_over.pop_front().expect("too many attempts"))
        });
        let retried = retried.await;
        (retried, left_over.len())
    }

    const LONG: Duration = Duration::from_secs(600);

    #[tokio::test]
    async fn transient_errors_are_retried_and_unknown_outcomes_recorded() {
        let no_leader = Error::leader_timeout("shard 0");
        let (retried, left) = run(&[Err(no_leader.clone()), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, retried.maybe_applied, left), (Ok(7), false, 0));
        let unknown = Error::outcome_unknown("shard 0");
        let (retried, left) = run(&[Err(unknown), Err(no_leader), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, retried.maybe_applied, left), (Ok(7), true, 0));
    }

    #[tokio::test]
    async fn a_non_idempotent_command_is_not_retried_after_an_unknown_outcome() {
        let mut retried = 0;
        let deadline = Instant::now() + LONG;
        let response: RetryOutcome<u8> =
            retry_until(deadline, Backoff::from_millis(1, 1), RetryPolicy::IfNotApplied, || {
                retried += 1;
                let failure = if retried == 1 {
                    Error::leader_timeout("shard 0")
                } else {
                    Error::outcome_unknown("shard 0")
                };
                std::future::ready(Err(failure))
            })
            .await;
        assert_eq!(response.outcome.expect_err("the outcome is unknown").kind, Kind::Unknown);
        assert_eq!(retried, 2);
    }

    #[tokio::test]
    async fn a_rejection_is_not_retried() {
        let rejection = Error::unknown_topic("a");
        let (retried, left) = run(&[Err(rejection.clone()), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, left), (Err(rejection), 1));
        let full = Error::new(Kind::Unavailable, Code::DISK_FULL, "full");
        let (retried, left) = run(&[Err(full.clone()), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, left), (Err(full.clone()), 1));
        // The first attempt may have been applied, so the result is "outcome unknown", not the
        // retry's "disk full".
        let unknown = Error::outcome_unknown("shard 0");
        let (retried, left) = run(&[Err(unknown.clone()), Err(full), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test]
    async fn no_quorum_is_not_retried_and_keeps_an_earlier_unknown_outcome() {
        let none = Error::new(Kind::Unavailable, Code::NO_QUORUM, "one of three");
        let (retried, left) = run(&[Err(none.clone()), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, left), (Err(none.clone()), 1));
        let unknown = Error::outcome_unknown("shard 0");
        let (retried, left) = run(&[Err(unknown.clone()), Err(none), Ok(7)], LONG).await;
        assert_eq!((retried.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test]
    async fn nothing_is_retried_after_the_deadline() {
        let unknown = Error::outcome_unknown("shard 0");
        let (retried, left) = run(&[Err(unknown.clone()), Ok(7)], Duration::ZERO).await;
        assert_eq!((retried.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_final_timeout_does_not_hide_an_earlier_unknown_outcome() {
        let deadline = Instant::now() + Duration::from_millis(300);
        let mut first = true;
        let retried: RetryOutcome<u8> =
            retry_until(deadline, Backoff::from_millis(1, 1), RetryPolicy::Always, || {
                let is_first = std::mem::replace(&mut first, false);
                async move {
                    if is_first {
                        return Err(Error::outcome_unknown("shard 0"));
                    }
                    tokio::time::sleep_until(deadline).await;
                    Err(Error::leader_timeout("shard 0"))
                }
            })
            .await;
        let failure = retried.outcome.expect_err("no attempt succeeded");
        assert_eq!((failure.kind, retried.maybe_applied, first), (Kind::Unknown, true, false));
    }
}

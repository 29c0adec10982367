//! Retries commands after transient errors and, if they are idempotent, after a lost response.

use std::time::Duration;

use kontiki_state::{catalog, partition};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::error::{Code, Error, Kind};
use crate::node::Node;

/// The outcome of a request that may have been retried.
#[derive(Debug)]
pub struct Asked<T> {
    /// The result of the last attempt.
    pub outcome: Result<T, Error>,
    /// Whether an earlier attempt may have been applied, or may still be.
    pub maybe_before: bool,
}

impl<T> Asked<T> {
    /// Returns the result, for callers that do not care about earlier attempts.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn done(self) -> Result<T, Error> {
        self.outcome
    }
}

/// The failures after which a command is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// Also retry after an unknown outcome. Applying the command twice must be harmless, even with
    /// other commands in between.
    Always,
    /// Retry only if the command was definitely not applied.
    IfNotDone,
}

/// Retries a request until it has a definite result or the deadline passes.
pub async fn until_answered<T, F>(
    deadline: Instant,
    pause: Duration,
    repeat: Repeat,
    mut ask: impl FnMut() -> F,
) -> Asked<T>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut maybe: Option<Error> = None;
    loop {
        let failure = match ask().await {
            Ok(answer) => return Asked { outcome: Ok(answer), maybe_before: maybe.is_some() },
            Err(failure) => failure,
        };
        // After an unknown outcome, only an idempotent command may be sent again.
        let retry =
            failure.is_failover() || failure.kind == Kind::Unknown && repeat == Repeat::Always;
        // The attempt has already waited for a quorum, and nodes do not recover that quickly.
        let hopeless = failure.code == Code::NO_QUORUM;
        if retry && !hopeless && Instant::now() + pause < deadline {
            if failure.kind == Kind::Unknown {
                maybe = Some(failure);
            }
            tokio::time::sleep(pause).await;
            continue;
        }
        // "Not applied" holds only for the last attempt. A committed rejection is a definite
        // result.
        let maybe_before = maybe.is_some();
        let failure = if failure.is_retryable() { maybe.unwrap_or(failure) } else { failure };
        return Asked { outcome: Err(failure), maybe_before };
    }
}

impl Node {
    fn pause(&self) -> Duration {
        Duration::from_millis(self.options.route.retry_ms)
    }

    /// Proposes a command to the catalog, with retries.
    pub async fn propose_to_catalog(
        &self,
        command: catalog::Command,
        repeat: Repeat,
        deadline: Instant,
    ) -> Asked<catalog::Reply> {
        let asked = until_answered(deadline, self.pause(), repeat, || {
            self.ask_catalog(command.clone(), deadline)
        });
        tokio::select! {
            asked = asked => asked,
            // Waits for cleanup: closing connections still delete their exclusive queues.
            () = self.drained() => self.given_up(),
        }
    }

    /// Proposes an idempotent command to a partition, with retries.
    pub async fn propose_to_partition(
        &self,
        shard: ShardId,
        command: partition::Command,
        deadline: Instant,
    ) -> Result<partition::Reply, Error> {
        let asked = until_answered(deadline, self.pause(), Repeat::Always, || {
            self.ask_partitions(shard, command.clone(), deadline)
        });
        tokio::select! {
            asked = asked => asked.done(),
            () = self.stopped() => self.given_up().done(),
        }
    }

    /// The outcome of a request that is in flight when this node shuts down.
    fn given_up<T>(&self) -> Asked<T> {
        let thing = format!("the leader while node {} was shutting down", self.id);
        Asked { outcome: Err(Error::outcome_unknown(&thing)), maybe_before: true }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    async fn run(answers: &[Result<u8, Error>], left: Duration) -> (Asked<u8>, usize) {
        let mut left_over: VecDeque<_> = answers.iter().cloned().collect();
        let pause = Duration::from_micros(10);
        let asked = until_answered(Instant::now() + left, pause, Repeat::Always, || {
            std::future::ready(left_over.pop_front().expect("too many attempts"))
        });
        let asked = asked.await;
        (asked, left_over.len())
    }

    const LONG: Duration = Duration::from_secs(600);

    #[tokio::test]
    async fn what_passes_is_asked_again_and_what_was_unknown_is_remembered() {
        let away = Error::not_done_in_time("shard 0");
        let (asked, left) = run(&[Err(away.clone()), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, asked.maybe_before, left), (Ok(7), false, 0));
        let unknown = Error::outcome_unknown("shard 0");
        let (asked, left) = run(&[Err(unknown), Err(away), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, asked.maybe_before, left), (Ok(7), true, 0));
    }

    #[tokio::test]
    async fn what_may_have_been_done_is_not_asked_again_where_twice_is_harm() {
        let mut asked = 0;
        let deadline = Instant::now() + LONG;
        let answer: Asked<u8> =
            until_answered(deadline, Duration::from_micros(10), Repeat::IfNotDone, || {
                asked += 1;
                let failure = if asked == 1 {
                    Error::not_done_in_time("shard 0")
                } else {
                    Error::outcome_unknown("shard 0")
                };
                std::future::ready(Err(failure))
            })
            .await;
        assert_eq!(answer.outcome.expect_err("the outcome is unknown").kind, Kind::Unknown);
        assert_eq!(asked, 2);
    }

    #[tokio::test]
    async fn a_refusal_is_an_answer() {
        let refusal = Error::unknown_topic("a");
        let (asked, left) = run(&[Err(refusal.clone()), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, left), (Err(refusal), 1));
        let full = Error::new(Kind::Unavailable, Code::DISK_FULL, "full");
        let (asked, left) = run(&[Err(full.clone()), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, left), (Err(full.clone()), 1));
        // A full disk on the retry does not show that the earlier attempt failed.
        let unknown = Error::outcome_unknown("shard 0");
        let (asked, left) = run(&[Err(unknown.clone()), Err(full), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test]
    async fn without_a_quorum_nobody_asks_again_or_forgets_what_may_have_been_done() {
        let none = Error::new(Kind::Unavailable, Code::NO_QUORUM, "one of three");
        let (asked, left) = run(&[Err(none.clone()), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, left), (Err(none.clone()), 1));
        let unknown = Error::outcome_unknown("shard 0");
        let (asked, left) = run(&[Err(unknown.clone()), Err(none), Ok(7)], LONG).await;
        assert_eq!((asked.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test]
    async fn after_the_deadline_nothing_is_asked() {
        let unknown = Error::outcome_unknown("shard 0");
        let (asked, left) = run(&[Err(unknown.clone()), Ok(7)], Duration::ZERO).await;
        assert_eq!((asked.outcome, left), (Err(unknown), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn not_done_at_last_does_not_hide_that_it_may_have_been_done_before() {
        let deadline = Instant::now() + Duration::from_millis(300);
        let mut first = true;
        let asked: Asked<u8> =
            until_answered(deadline, Duration::from_millis(1), Repeat::Always, || {
                let is_first = std::mem::replace(&mut first, false);
                async move {
                    if is_first {
                        return Err(Error::outcome_unknown("shard 0"));
                    }
                    tokio::time::sleep_until(deadline).await;
                    Err(Error::not_done_in_time("shard 0"))
                }
            })
            .await;
        let failure = asked.outcome.expect_err("no attempt succeeded");
        assert_eq!((failure.kind, asked.maybe_before, first), (Kind::Unknown, true, false));
    }
}

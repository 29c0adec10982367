//! Distinguishes an outage from a bad message, by one rule: a failure counts against a message only
//! if another has succeeded since its previous failure, or if it has failed for `outage_max`.
//!
//! A message whose failure does not count waits in its queue, so that others pass it. When several
//! fail in a row, the breaker opens, and only one message at a time probes the endpoint.
//!
//! Rejections never open the breaker, because valid messages may follow any number of invalid ones.
//! They count at once, except in a streak, which can mean a wrong secret and follows the rule.

use std::collections::HashMap;
use std::time::Duration;

use kontiki_client::Backoff;
use tokio::time::Instant;

use super::endpoint::{Failure, Kind};
use super::settle::Action;

/// An outage is suspected when this many different messages fail, or are rejected, in a row.
const STREAK_MAX: u32 = 5;
/// Maximum number of remembered messages. A forgotten one only gets more time.
const FAILING_MAX: usize = 16_384;
/// Maximum of [`Breaker::probe_depth`].
const PROBE_DEPTH_MAX: usize = 1_024;
/// The range of the breaker's pause, and of a message's delay.
const PAUSE_MS_MIN: u64 = 500;
const PAUSE_MS_MAX: u64 = 30_000;

/// The identity of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub started: Instant,
    pub is_probe: bool,
}

#[derive(Debug, Default)]
pub(super) struct Breaker {
    outage_max: Duration,
    /// The latest start of a successful request. Its end would prove less: a request can end after
    /// an outage has begun.
    succeeded: Option<Instant>,
    /// The number of messages that have failed for the first time since the last success.
    failures: u32,
    /// The number of rejections since the last 2xx response.
    rejections: u32,
    /// The time at which they reached [`STREAK_MAX`], and the age from which the next one counts.
    rejected_since: Option<(Instant, Duration)>,
    /// The messages whose last request has failed, by id.
    failing: HashMap<String, History>,
    pause: Option<Pause>,
}

#[derive(Debug)]
struct History {
    /// The latest kind of failure that could count, if there is one.
    kind: Option<Kind>,
    first: Instant,
    last: Instant,
    count: u32,
    /// Whether any of its requests was [aborted](Failure::is_aborted).
    was_aborted: bool,
}

#[derive(Debug)]
struct Pause {
    until: Instant,
    backoff: Backoff,
    probes: u32,
    is_probing: bool,
}

impl Breaker {
    pub(super) fn new(outage_max: Duration) -> Self {
        Self { outage_max, ..Self::default() }
    }

    pub(super) fn is_open(&self) -> bool {
        self.pause.is_some()
    }

    pub(super) fn suspects_outage(&self) -> bool {
        self.is_open() || self.rejected_since.is_some()
    }

    /// Returns the time from which a probe may start, if one is needed and none is running.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        self.pause.as_ref().filter(|it| !it.is_probing).map(|it| it.until)
    }

    pub(super) fn may_probe(&self) -> bool {
        self.next_probe().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the number of messages from which the next probe is chosen. It grows, because the
    /// endpoint may refuse only a long run of messages, such as those of a deleted tenant.
    pub(super) fn probe_depth(&self) -> usize {
        let probes = self.pause.as_ref().map_or(0, |it| it.probes);
        4_usize.saturating_pow(probes).min(PROBE_DEPTH_MAX)
    }

    pub(super) fn last_failure(&self, message_id: &str) -> Option<Instant> {
        self.failing.get(message_id).map(|it| it.last)
    }

    /// Whether the message may have crashed the endpoint, or was posted with one that did.
    pub(super) fn is_suspect(&self, message_id: &str) -> bool {
        self.failing.get(message_id).is_some_and(|it| it.was_aborted)
    }

    /// Records the start of a request, which is a probe while the breaker is open.
    pub(super) fn begin(&mut self) -> Attempt {
        if let Some(pause) = &mut self.pause {
            (pause.is_probing, pause.probes) = (true, pause.probes.saturating_add(1));
        }
        Attempt { started: Instant::now(), is_probe: self.is_open() }
    }

    /// Records a 2xx response, whose output can still be refused.
    pub(super) fn accepted(&mut self) {
        (self.rejections, self.rejected_since) = (0, None);
    }

    /// Records a success. Only a probe's ends the pause, which the endpoint may have asked for.
    pub(super) fn succeed(&mut self, message_id: &str, attempt: Attempt) {
        self.failing.remove(message_id);
        (self.failures, self.succeeded) = (0, self.succeeded.max(Some(attempt.started)));
        self.pause.take_if(|_| attempt.is_probe);
    }

    /// Records a failure, and returns the message's settlement.
    pub(super) fn fail(&mut self, message_id: &str, attempt: Attempt, failure: &Failure) -> Action {
        let (now, known) = (Instant::now(), self.failing.remove(message_id));
        let was_aborted = failure.is_aborted || known.as_ref().is_some_and(|it| it.was_aborted);
        // Earlier failures are no evidence if they could not count, or for a first rejection.
        let known = known.filter(|it| match failure.kind {
            Kind::Invalid | Kind::Rejected => it.kind == Some(Kind::Rejected),
            Kind::Failed | Kind::Refused => it.kind.is_some(),
            Kind::Unavailable => true,
        });
        let kind = Some(failure.kind).filter(|it| *it != Kind::Unavailable);
        let kind = kind.or(known.as_ref().and_then(|it| it.kind));
        let others_succeed = known.as_ref().is_some_and(|it| self.succeeded > Some(it.last));
        let (first, count) = known.map_or((now, 0), |it| (it.first, it.count));
        if matches!(failure.kind, Kind::Invalid | Kind::Rejected) {
            self.pause.take_if(|_| attempt.is_probe);
        } else {
            self.failures = self.failures.saturating_add((count == 0).into());
            if attempt.is_probe || count == 0 && self.failures >= STREAK_MAX {
                self.open(attempt.is_probe, failure.retry_after);
            }
        }
        let reason = || failure.reason.clone();
        let postpone = |doublings: u32| {
            // Without jitter, so that one call postpones many messages.
            let delay_ms = PAUSE_MS_MAX.min(PAUSE_MS_MIN << doublings.min(16));
            Action::Postpone(Duration::from_millis(delay_ms).max(failure.retry_after))
        };
        let action = match failure.kind {
            Kind::Invalid => return Action::Reject(reason()),
            Kind::Rejected if others_succeed => return Action::Reject(reason()),
            Kind::Rejected => match self.extend_rejections(now) {
                // Longer than the streak has lasted, so that retries do not displace new messages.
                Some(age) => postpone((age.as_millis() as u64 * 2 / PAUSE_MS_MIN + 1).ilog2()),
                None => return Action::Reject(reason()),
            },
            Kind::Failed | Kind::Refused if others_succeed => Action::Fail(reason()),
            Kind::Failed if now - first >= self.outage_max => Action::Fail(reason()),
            Kind::Failed | Kind::Refused | Kind::Unavailable => postpone(count),
        };
        if self.failing.len() >= FAILING_MAX {
            let mut times: Vec<Instant> = self.failing.values().map(|it| it.last).collect();
            let (_, median, _) = times.select_nth_unstable(FAILING_MAX / 2);
            self.failing.retain(|_, it| it.last > *median);
        }
        let history =
            History { kind, first, last: now, count: count.saturating_add(1), was_aborted };
        self.failing.insert(message_id.to_owned(), history);
        action
    }

    /// Records a rejection. Returns the duration of the suspected outage, or `None` if it counts.
    /// After `outage_max`, one counts per pause, so that a wrong secret empties no queue.
    fn extend_rejections(&mut self, now: Instant) -> Option<Duration> {
        self.rejections = self.rejections.saturating_add(1);
        if self.rejections < STREAK_MAX {
            return None;
        }
        let (since, age_max) = self.rejected_since.get_or_insert((now, self.outage_max));
        let age = now - *since;
        if age < *age_max {
            return Some(age);
        }
        *age_max = age + self.outage_max.min(Duration::from_millis(PAUSE_MS_MAX));
        None
    }

    /// Opens the breaker. Requests that were already running do not lengthen its backoff.
    fn open(&mut self, is_probe: bool, retry_after: Duration) {
        let (now, is_new) = (Instant::now(), !self.is_open());
        let backoff = Backoff::between(PAUSE_MS_MIN, PAUSE_MS_MAX);
        let pause =
            self.pause.get_or_insert(Pause { until: now, backoff, probes: 0, is_probing: false });
        let delay = if is_new || is_probe { pause.backoff.next(0) } else { Duration::ZERO };
        pause.until = pause.until.max(now + delay.max(retry_after));
        pause.is_probing &= !is_probe;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep_until};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);
    const KINDS: [Kind; 4] = [Kind::Rejected, Kind::Failed, Kind::Refused, Kind::Unavailable];

    /// Returns whether the failure counts against the message.
    fn fail(breaker: &mut Breaker, id: &str, kind: Kind) -> bool {
        let attempt = breaker.begin();
        !matches!(breaker.fail(id, attempt, &Failure::new(kind, "")), Action::Postpone(_))
    }

    async fn succeed(breaker: &mut Breaker) {
        advance(Duration::from_millis(1)).await;
        let attempt = breaker.begin();
        breaker.accepted();
        breaker.succeed("good", attempt);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_counts_only_while_others_succeed_or_after_the_limit() {
        for (kind, with_others, after_limit) in [
            (Kind::Failed, true, true),
            (Kind::Refused, true, false),
            (Kind::Unavailable, false, false),
        ] {
            let mut breaker = Breaker::new(HOUR);
            let straggler = breaker.begin();
            assert!((0..100).all(|_| !fail(&mut breaker, "a", kind)) && !breaker.is_open());
            advance(Duration::from_secs(1)).await;
            breaker.succeed("started before the outage", straggler);
            assert!(!fail(&mut breaker, "a", kind));
            succeed(&mut breaker).await;
            assert_eq!(fail(&mut breaker, "a", kind), with_others, "{kind:?}");
            assert!(!fail(&mut breaker, "a", kind), "one success counts once");
            advance(HOUR).await;
            assert_eq!(fail(&mut breaker, "a", kind), after_limit, "{kind:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn five_messages_in_a_row_are_an_outage_only_once() {
        for kind in KINDS {
            let mut breaker = Breaker::new(HOUR);
            let ids = Vec::from_iter((0..20).map(|it| it.to_string()));
            for (number, id) in ids.iter().enumerate() {
                assert_eq!(fail(&mut breaker, id, kind), kind == Kind::Rejected && number < 4);
                assert_eq!(breaker.suspects_outage(), number >= 4);
                assert_eq!(breaker.is_open(), number >= 4 && kind != Kind::Rejected);
            }
            succeed(&mut breaker).await;
            for id in &ids[4..] {
                assert_eq!(fail(&mut breaker, id, kind), kind != Kind::Unavailable);
                assert!(!breaker.suspects_outage(), "{kind:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn invalid_messages_always_count_and_end_a_pause() {
        let mut breaker = Breaker::new(HOUR);
        assert!((0..5).all(|id| !fail(&mut breaker, &id.to_string(), Kind::Unavailable)));
        assert!(breaker.is_open());
        for id in 0..300 {
            assert!(fail(&mut breaker, &id.to_string(), Kind::Invalid));
            assert!(!breaker.suspects_outage());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_streak_of_rejections_is_timed_once() {
        let (mut breaker, failure) = (Breaker::new(HOUR), Failure::new(Kind::Rejected, ""));
        assert!((0..4).all(|id| fail(&mut breaker, &id.to_string(), Kind::Rejected)));
        advance(HOUR).await;
        for (elapsed_ms, delay_ms) in [(0, 500), (1_000, 2_000), (4_000, 8_000), (60_000, 30_000)] {
            advance(Duration::from_millis(elapsed_ms)).await;
            let attempt = breaker.begin();
            let action = breaker.fail(&format!("after {elapsed_ms}"), attempt, &failure);
            assert_eq!(action, Action::Postpone(Duration::from_millis(delay_ms)));
        }
        advance(HOUR).await;
        for _ in 0..3 {
            let counted = (4..300).filter(|id| fail(&mut breaker, &id.to_string(), Kind::Rejected));
            assert_eq!(counted.count(), 1);
            advance(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
        let mut strict = Breaker::new(Duration::ZERO);
        assert!((0..300).all(|id| fail(&mut strict, &id.to_string(), Kind::Rejected)));
        assert!(breaker.suspects_outage());
    }

    #[tokio::test(start_paused = true)]
    async fn throttling_does_not_count_toward_a_later_outage() {
        for kind in [Kind::Rejected, Kind::Failed, Kind::Refused] {
            let (mut breaker, ids) = (Breaker::new(HOUR), ["a", "b", "c", "d", "e", "f"]);
            assert!(ids.iter().all(|id| !fail(&mut breaker, id, Kind::Unavailable)));
            advance(HOUR).await;
            succeed(&mut breaker).await;
            let counted = ids.iter().filter(|id| fail(&mut breaker, id, kind)).count();
            assert_eq!(counted, if kind == Kind::Rejected { 4 } else { 0 });
            assert!(breaker.suspects_outage());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_hour_of_failures_takes_few_probes() {
        let (mut breaker, start, mut probes) = (Breaker::new(HOUR), Instant::now(), 0);
        let (running, mut failure) = (breaker.begin(), Failure::new(Kind::Failed, ""));
        for number in 0..3 * FAILING_MAX {
            breaker.fail(&number.to_string(), running, &failure);
            assert!(breaker.failing.len() <= FAILING_MAX);
        }
        assert!(breaker.next_probe().unwrap() <= start + Duration::from_millis(PAUSE_MS_MIN));
        while start.elapsed() < HOUR {
            assert!(!breaker.may_probe());
            sleep_until(breaker.next_probe().unwrap()).await;
            fail(&mut breaker, "a", Kind::Failed);
            probes += 1;
        }
        assert!((120..250).contains(&probes), "{probes}");
        failure.retry_after = Duration::from_secs(100);
        assert_eq!(breaker.fail("b", running, &failure), Action::Postpone(failure.retry_after));
        breaker.succeed("c", running);
        assert_eq!(breaker.next_probe(), Some(Instant::now() + failure.retry_after));
        succeed(&mut breaker).await;
        assert!(!breaker.is_open());
    }
}

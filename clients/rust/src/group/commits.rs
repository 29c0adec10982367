//! Offset commits. Only one request is in flight at a time, so commits cannot be reordered.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::time::Instant;
use v1::join_group_response::Failure;

use super::shared::{ApplicationState, CommitOffset, CommitWaiter, Shared};
use crate::Error;
use crate::consumer::PartitionKey;

/// The API's limit on the number of offsets in a commit request.
const OFFSETS_MAX: usize = 10_000;
/// Minimum delay before a failed commit is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Schedules commit requests and tracks the one in flight.
#[derive(Debug)]
pub(super) struct Committer {
    /// The auto-commit interval. Zero: commit only on request.
    interval: Duration,
    /// The time at which the last commit completed.
    last_at: Option<Instant>,
    /// The earliest time at which a failed commit is retried.
    retry_at: Option<Instant>,
    next_id: u64,
    in_flight: Option<InFlightCommit>,
}

#[derive(Debug)]
struct InFlightCommit {
    id: u64,
    offsets: BTreeMap<PartitionKey, CommitOffset>,
    waiters: Vec<CommitWaiter>,
}

fn notify_waiters(waiters: Vec<CommitWaiter>, outcome: &Result<(), Error>) {
    // The caller may have stopped waiting.
    waiters.into_iter().for_each(|waiter| drop(waiter.send(outcome.clone())));
}

impl Committer {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, last_at: None, retry_at: None, next_id: 1, in_flight: None }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether the in-flight request includes an offset of this partition.
    pub(super) fn is_committing(&self, key: &PartitionKey) -> bool {
        self.in_flight.as_ref().is_some_and(|commit| commit.offsets.contains_key(key))
    }

    /// Returns the next commit request if one is due, or else the time at which one will be.
    pub(super) fn next(
        &mut self,
        state: &mut ApplicationState,
        owned: &BTreeMap<PartitionKey, Option<u64>>,
        urgent: bool,
    ) -> (Option<v1::JoinGroupRequest>, Option<Instant>) {
        if self.in_flight.is_some() {
            return (None, None);
        }
        // Drop the offsets of partitions that the member no longer owns.
        state.pending.retain(|key, _| owned.contains_key(key));
        if state.pending.is_empty() {
            notify_waiters(std::mem::take(&mut state.waiters), &Ok(()));
            return (None, None);
        }
        let now = Instant::now();
        let urgent = urgent || state.urgent;
        if !urgent && self.interval.is_zero() {
            return (None, None);
        }
        let scheduled_at = self.last_at.filter(|_| !urgent).map(|last| last + self.interval);
        if let Some(at) = scheduled_at.max(self.retry_at).filter(|at| *at > now) {
            return (None, Some(at));
        }
        let rest = match state.pending.keys().nth(OFFSETS_MAX).cloned() {
            Some(key) => state.pending.split_off(&key),
            None => BTreeMap::new(),
        };
        let offsets = std::mem::replace(&mut state.pending, rest);
        let is_all = state.pending.is_empty();
        let waiters = if is_all { std::mem::take(&mut state.waiters) } else { Vec::new() };
        state.urgent &= !is_all;
        let (id, commit) = (self.next_id, offsets.iter().map(to_proto).collect());
        self.next_id += 1;
        self.in_flight = Some(InFlightCommit { id, offsets, waiters });
        (Some(v1::JoinGroupRequest { commit, commit_id: id, ..Default::default() }), None)
    }

    /// Handles a commit response. Offsets that failed with a retryable error are queued again.
    pub(super) fn handle_response(&mut self, shared: &Shared, id: u64, failures: Vec<Failure>) {
        let Some(InFlightCommit { mut offsets, waiters, .. }) =
            self.in_flight.take_if(|commit| commit.id == id)
        else {
            return;
        };
        self.last_at = Some(Instant::now());
        self.retry_at = None;
        let (mut rejected, mut state) = (None, shared.state());
        for Failure { topic, partition, error } in failures {
            let error = Error::from(error.unwrap_or_default());
            tracing::debug!(topic, partition, %error, "offset commit failed");
            let key: PartitionKey = (topic.into(), partition);
            match offsets.remove(&key) {
                Some(offset) if error.is_retriable() => {
                    state.pending.entry(key).or_insert(offset);
                    let delay = Duration::from_millis(error.retry_after_ms.into()).max(RETRY_DELAY);
                    self.retry_at = Some(Instant::now() + delay);
                }
                Some(_) | None => rejected = Some(error),
            }
        }
        match rejected {
            // No caller learns of an automatic commit's failure.
            Some(error) if waiters.is_empty() => {
                tracing::warn!(%error, "failed to commit, so records may be read again");
            }
            Some(error) => notify_waiters(waiters, &Err(error)),
            None if self.retry_at.is_some() => state.waiters.extend(waiters),
            None => notify_waiters(waiters, &Ok(())),
        }
    }

    /// Queues the in-flight offsets again after the stream broke, since their outcome is unknown.
    pub(super) fn requeue(&mut self, shared: &Shared) {
        let Some(InFlightCommit { offsets, waiters, .. }) = self.in_flight.take() else { return };
        let mut state = shared.state();
        for (key, offset) in offsets {
            state.pending.entry(key).or_insert(offset);
        }
        state.waiters.extend(waiters);
        state.urgent = true;
    }

    /// Discards all pending offsets and fails every caller that waits for a commit.
    pub(super) fn fail(&mut self, shared: &Shared, error: &Error) {
        let mut state = shared.state();
        state.pending.clear();
        let mut waiters = std::mem::take(&mut state.waiters);
        waiters.extend(self.in_flight.take().into_iter().flat_map(|commit| commit.waiters));
        notify_waiters(waiters, &Err(error.clone()));
    }
}

fn to_proto(
    ((topic, partition), CommitOffset { offset, metadata }): (&PartitionKey, &CommitOffset),
) -> v1::GroupOffset {
    let (topic, partition) = (topic.to_string(), *partition);
    v1::GroupOffset { topic, partition, offset: *offset, metadata: metadata.clone() }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use v1::ErrorKind;

    use super::*;

    fn key(partition: u32) -> PartitionKey {
        ("t".into(), partition)
    }

    fn next(committer: &mut Committer, shared: &Shared, urgent: bool) -> Vec<(u32, u64)> {
        let owned = BTreeMap::from([(key(0), None), (key(1), None)]);
        let (request, _) = committer.next(&mut shared.state(), &owned, urgent);
        let offsets = request.into_iter().flat_map(|request| request.commit);
        offsets.map(|one| (one.partition, one.offset)).collect()
    }

    fn failure(kind: ErrorKind) -> Vec<Failure> {
        let error = Some(v1::Error { kind: kind.into(), ..Default::default() });
        vec![Failure { topic: "t".to_owned(), partition: 0, error }]
    }

    #[tokio::test(start_paused = true)]
    async fn offsets_are_committed_one_request_at_a_time_and_never_regress() {
        let (shared, interval) = (Shared::new(), Duration::from_secs(1));
        let mut committer = Committer::new(interval);
        shared.store_offset(key(0), 5);
        shared.store_offset(key(7), 5);
        assert_eq!(next(&mut committer, &shared, false), [(0, 5)], "the first commit is immediate");
        shared.store_offset(key(0), 6);
        assert_eq!(next(&mut committer, &shared, true), [], "one request at a time");
        // The commit of offset 5 fails, so the retry commits the newer offset 6 instead.
        committer.handle_response(&shared, 1, failure(ErrorKind::Unavailable));
        assert_eq!(next(&mut committer, &shared, true), [], "the retry is delayed");
        tokio::time::advance(interval).await;
        assert_eq!(next(&mut committer, &shared, false), [(0, 6)]);
        committer.requeue(&shared);
        assert_eq!(next(&mut committer, &shared, false), [(0, 6)]);
        committer.handle_response(&shared, 3, Vec::new());
        shared.store_offset(key(1), 1);
        assert_eq!(next(&mut committer, &shared, false), [], "a second has not passed");
        assert_eq!(next(&mut committer, &shared, true), [(1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_are_notified_of_success_or_permanent_failure() {
        let shared = Shared::new();
        let mut committer = Committer::new(Duration::ZERO);
        let request_commit = |offset: u64| {
            let (waiter, committed) = oneshot::channel();
            let mut state = shared.state();
            state.pending.insert(key(0), offset.into());
            state.waiters.push(waiter);
            committed
        };
        let mut first = request_commit(1);
        assert_eq!(next(&mut committer, &shared, true), [(0, 1)]);
        committer.handle_response(&shared, 1, failure(ErrorKind::Unknown));
        assert!(first.try_recv().is_err(), "the commit is being retried");
        tokio::time::advance(RETRY_DELAY).await;
        assert_eq!(next(&mut committer, &shared, true), [(0, 1)]);
        committer.handle_response(&shared, 2, Vec::new());
        assert_eq!(first.await, Ok(Ok(())));
        let rejected = request_commit(2);
        assert_eq!(next(&mut committer, &shared, true), [(0, 2)]);
        committer.handle_response(&shared, 3, failure(ErrorKind::Conflict));
        assert!(rejected.await.expect("the waiter is notified").is_err());
        let lost = request_commit(3);
        committer.fail(&shared, &Error::invalid("gone"));
        assert!(lost.await.expect("the waiter is notified").is_err());
        assert_eq!(next(&mut committer, &shared, true), []);
    }
}

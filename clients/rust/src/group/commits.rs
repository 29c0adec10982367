//! Offset commits. Only one request is in flight at a time, so commits cannot be reordered.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::time::Instant;
use v1::join_group_response::Failure;

use super::shared::{Asker, Offset, Said, Shared};
use crate::Error;
use crate::consumer::Key;

/// The API's limit on the number of offsets in a commit request.
const OFFSETS_MAX: usize = 10_000;
/// Minimum delay before a failed commit is retried.
const AGAIN: Duration = Duration::from_millis(100);

/// Schedules commit requests and tracks the one in flight.
#[derive(Debug)]
pub(super) struct Commits {
    /// The auto-commit interval. Zero: commit only on request.
    every: Duration,
    /// The time at which the last commit completed.
    last_at: Option<Instant>,
    /// The earliest time at which a failed commit is retried.
    again_at: Option<Instant>,
    next_id: u64,
    under_way: Option<UnderWay>,
}

#[derive(Debug)]
struct UnderWay {
    id: u64,
    offsets: BTreeMap<Key, Offset>,
    askers: Vec<Asker>,
}

fn answer(askers: Vec<Asker>, outcome: &Result<(), Error>) {
    // The caller may have stopped waiting.
    askers.into_iter().for_each(|asker| drop(asker.send(outcome.clone())));
}

impl Commits {
    pub(super) fn new(every: Duration) -> Self {
        Self { every, last_at: None, again_at: None, next_id: 1, under_way: None }
    }

    pub(super) fn are_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// Whether the in-flight request includes an offset of this partition.
    pub(super) fn has(&self, key: &Key) -> bool {
        self.under_way.as_ref().is_some_and(|its| its.offsets.contains_key(key))
    }

    /// Returns the next commit request if one is due, or else the time at which one will be.
    pub(super) fn next(
        &mut self,
        said: &mut Said,
        has: &BTreeMap<Key, Option<u64>>,
        hurries: bool,
    ) -> (Option<v1::JoinGroupRequest>, Option<Instant>) {
        if self.under_way.is_some() {
            return (None, None);
        }
        // Drop the offsets of partitions that the member no longer owns.
        said.due.retain(|key, _| has.contains_key(key));
        if said.due.is_empty() {
            answer(std::mem::take(&mut said.askers), &Ok(()));
            return (None, None);
        }
        let now = Instant::now();
        let hurries = hurries || said.urgent;
        if !hurries && self.every.is_zero() {
            return (None, None);
        }
        let in_turn = self.last_at.filter(|_| !hurries).map(|last| last + self.every);
        if let Some(at) = in_turn.max(self.again_at).filter(|at| *at > now) {
            return (None, Some(at));
        }
        let rest = match said.due.keys().nth(OFFSETS_MAX).cloned() {
            Some(key) => said.due.split_off(&key),
            None => BTreeMap::new(),
        };
        let offsets = std::mem::replace(&mut said.due, rest);
        let is_all = said.due.is_empty();
        let askers = if is_all { std::mem::take(&mut said.askers) } else { Vec::new() };
        said.urgent &= !is_all;
        let (id, commit) = (self.next_id, offsets.iter().map(wire).collect());
        self.next_id += 1;
        self.under_way = Some(UnderWay { id, offsets, askers });
        (Some(v1::JoinGroupRequest { commit, commit_id: id, ..Default::default() }), None)
    }

    /// Handles a commit response. Offsets that failed with a retryable error are queued again.
    pub(super) fn done(&mut self, shared: &Shared, id: u64, failures: Vec<Failure>) {
        let Some(UnderWay { mut offsets, askers, .. }) = self.under_way.take_if(|its| its.id == id)
        else {
            return;
        };
        self.last_at = Some(Instant::now());
        self.again_at = None;
        let (mut refused, mut said) = (None, shared.said());
        for Failure { topic, partition, error } in failures {
            let error = Error::from(error.unwrap_or_default());
            tracing::debug!(topic, partition, %error, "offset commit failed");
            let key: Key = (topic.into(), partition);
            match offsets.remove(&key) {
                Some(offset) if error.is_retriable() => {
                    said.due.entry(key).or_insert(offset);
                    let pause = Duration::from_millis(error.retry_after_ms.into()).max(AGAIN);
                    self.again_at = Some(Instant::now() + pause);
                }
                Some(_) | None => refused = Some(error),
            }
        }
        match refused {
            Some(error) => answer(askers, &Err(error)),
            None if self.again_at.is_some() => said.askers.extend(askers),
            None => answer(askers, &Ok(())),
        }
    }

    /// Queues the in-flight offsets again after the stream broke, since their outcome is unknown.
    pub(super) fn put_back(&mut self, shared: &Shared) {
        let Some(UnderWay { offsets, askers, .. }) = self.under_way.take() else { return };
        let mut said = shared.said();
        for (key, offset) in offsets {
            said.due.entry(key).or_insert(offset);
        }
        said.askers.extend(askers);
        said.urgent = true;
    }

    /// Discards all pending offsets and fails every caller that waits for a commit.
    pub(super) fn fail(&mut self, shared: &Shared, why: &Error) {
        let mut said = shared.said();
        said.due.clear();
        let mut askers = std::mem::take(&mut said.askers);
        askers.extend(self.under_way.take().into_iter().flat_map(|its| its.askers));
        answer(askers, &Err(why.clone()));
    }
}

fn wire(((topic, partition), Offset { offset, metadata }): (&Key, &Offset)) -> v1::GroupOffset {
    let (topic, partition) = (topic.to_string(), *partition);
    v1::GroupOffset { topic, partition, offset: *offset, metadata: metadata.clone() }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use v1::ErrorKind;

    use super::*;

    fn key(partition: u32) -> Key {
        ("t".into(), partition)
    }

    fn next(commits: &mut Commits, shared: &Shared, hurries: bool) -> Vec<(u32, u64)> {
        let has = BTreeMap::from([(key(0), None), (key(1), None)]);
        let (request, _) = commits.next(&mut shared.said(), &has, hurries);
        let offsets = request.into_iter().flat_map(|request| request.commit);
        offsets.map(|one| (one.partition, one.offset)).collect()
    }

    fn failure(kind: ErrorKind) -> Vec<Failure> {
        let error = Some(v1::Error { kind: kind.into(), ..Default::default() });
        vec![Failure { topic: "t".to_owned(), partition: 0, error }]
    }

    #[tokio::test(start_paused = true)]
    async fn offsets_are_committed_in_turn_and_never_go_back() {
        let (shared, every) = (Shared::new(), Duration::from_secs(1));
        let mut commits = Commits::new(every);
        shared.note(key(0), 5);
        shared.note(key(7), 5);
        assert_eq!(next(&mut commits, &shared, false), [(0, 5)], "the first commit is immediate");
        shared.note(key(0), 6);
        assert_eq!(next(&mut commits, &shared, true), [], "one request at a time");
        // The newer offset replaces the one that failed.
        commits.done(&shared, 1, failure(ErrorKind::Unavailable));
        assert_eq!(next(&mut commits, &shared, true), [], "the retry is delayed");
        tokio::time::advance(every).await;
        assert_eq!(next(&mut commits, &shared, false), [(0, 6)]);
        commits.put_back(&shared);
        assert_eq!(next(&mut commits, &shared, false), [(0, 6)]);
        commits.done(&shared, 3, Vec::new());
        shared.note(key(1), 1);
        assert_eq!(next(&mut commits, &shared, false), [], "a second has not passed");
        assert_eq!(next(&mut commits, &shared, true), [(1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn who_asks_hears_when_all_is_committed_or_that_it_never_will_be() {
        let shared = Shared::new();
        let mut commits = Commits::new(Duration::ZERO);
        let ask = |offset: u64| {
            let (asker, answered) = oneshot::channel();
            let mut said = shared.said();
            said.due.insert(key(0), offset.into());
            said.askers.push(asker);
            answered
        };
        let mut first = ask(1);
        assert_eq!(next(&mut commits, &shared, true), [(0, 1)]);
        commits.done(&shared, 1, failure(ErrorKind::Unknown));
        assert!(first.try_recv().is_err(), "the commit is being retried");
        tokio::time::advance(AGAIN).await;
        assert_eq!(next(&mut commits, &shared, true), [(0, 1)]);
        commits.done(&shared, 2, Vec::new());
        assert_eq!(first.await, Ok(Ok(())));
        let refused = ask(2);
        assert_eq!(next(&mut commits, &shared, true), [(0, 2)]);
        commits.done(&shared, 3, failure(ErrorKind::Conflict));
        assert!(refused.await.expect("the waiter is notified").is_err());
        let lost = ask(3);
        commits.fail(&shared, &Error::invalid("gone"));
        assert!(lost.await.expect("the waiter is notified").is_err());
        assert_eq!(next(&mut commits, &shared, true), []);
    }
}

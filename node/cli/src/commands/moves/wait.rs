//! Waits for partition moves, and prints their progress.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::v1::ErrorKind;
use kontiki_client::v1::{PartitionMove, PartitionMoveState as State};
use kontiki_client::{Admin, Error, v1};
use tokio::time::Instant;

use super::print;
use crate::commands::CommandError;
use crate::commands::output::{counted, line};

/// The interval between polls grows from the first value to the second, because small partitions
/// move quickly.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// Minimum interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum wait for the cleanup of canceled moves, whose target may stay unavailable.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits for moves until a common deadline.
pub(super) struct Waiter<'a> {
    admin: &'a Admin,
    deadline: Option<Instant>,
    is_quiet: bool,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(admin: &'a Admin, wait_ms: Option<u64>, is_quiet: bool) -> Self {
        let deadline = wait_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
        Self { admin, deadline, is_quiet }
    }

    /// Waits until each move is finished or canceled, and returns their final states.
    pub(super) async fn outcomes(
        &self,
        moves: Vec<PartitionMove>,
    ) -> Result<Vec<PartitionMove>, CommandError> {
        let outcomes = Box::pin(self.poll(moves));
        let Some(deadline) = self.deadline else { return outcomes.await };
        tokio::time::timeout_at(deadline, outcomes).await.unwrap_or_else(|_| {
            Err(CommandError::timed_out(
                "timed out waiting; started moves continue: see `kontiki cluster describe`",
            ))
        })
    }

    async fn poll(
        &self,
        mut moves: Vec<PartitionMove>,
    ) -> Result<Vec<PartitionMove>, CommandError> {
        let mut interval = POLL_INTERVALS[0];
        let (mut printed_at, mut printed) = (Instant::now(), String::new());
        let mut active_at = Instant::now();
        while moves.iter().any(|it| !it.finished) && active_at.elapsed() < CLEANUP_TIMEOUT {
            tokio::time::sleep(interval).await;
            interval = (interval * 11 / 10).min(POLL_INTERVALS[1]);
            let text = match self.refresh(&mut moves).await {
                Ok(()) => progress(&moves),
                Err(error) if is_transient(&error) => error.message,
                Err(error) => return Err(error.into()),
            };
            if !moves.iter().any(is_active) {
                continue;
            }
            active_at = Instant::now();
            if !self.is_quiet && text != printed && printed_at.elapsed() >= PROGRESS_INTERVAL {
                line(&format!("waiting: {text}"))?;
                (printed_at, printed) = (Instant::now(), text);
            }
        }
        Ok(moves)
    }

    /// Updates the unfinished moves. Only the topics of those that have left the cluster's list of
    /// unfinished moves need their own request.
    async fn refresh(&self, moves: &mut [PartitionMove]) -> Result<(), Error> {
        let unfinished = self.list("").await?;
        let mut by_topic = BTreeMap::new();
        for report in moves.iter_mut().filter(|it| !it.finished) {
            let key = (report.topic.clone(), report.partition);
            if let Some(current) = unfinished.get(&key).filter(|it| it.number == report.number) {
                update(report, Some(current));
                continue;
            }
            if !by_topic.contains_key(&key.0) {
                let listed = match self.list(&key.0).await {
                    Err(error) if error.kind == ErrorKind::NotFound => BTreeMap::new(),
                    listed => listed?,
                };
                by_topic.insert(key.0.clone(), listed);
            }
            update(report, by_topic[&key.0].get(&key));
        }
        Ok(())
    }

    async fn list(&self, topic: &str) -> Result<BTreeMap<(String, u32), PartitionMove>, Error> {
        let request = v1::ListPartitionMovesRequest { topic: topic.to_owned() };
        let moves = self.admin.list_partition_moves(request).await?.moves;
        Ok(moves.into_iter().map(|it| ((it.topic.clone(), it.partition), it)).collect())
    }
}

fn is_transient(error: &Error) -> bool {
    use ErrorKind::{NotLeader, Throttled, Unavailable, Unknown};
    matches!(error.kind, NotLeader | Throttled | Unavailable | Unknown)
}

fn is_active(report: &PartitionMove) -> bool {
    !report.finished && report.state() != State::Canceled
}

/// Updates a move from the last move of its partition, which is `None` if the topic was deleted.
fn update(report: &mut PartitionMove, last: Option<&PartitionMove>) {
    let reason = match last {
        Some(last) if last.number == report.number => {
            let size_bytes = last.size_bytes.or(report.size_bytes);
            report.clone_from(last);
            report.size_bytes = size_bytes;
            return;
        }
        _ if report.state() != State::Running => None,
        Some(last) if last.number > report.number && last.from_shard == report.to_shard => {
            report.set_state(State::Moved);
            None
        }
        Some(last) if last.number > report.number => Some("another move has replaced it"),
        Some(_) | None => Some("its topic or queue was deleted"),
    };
    if let Some(reason) = reason {
        report.set_state(State::Canceled);
        report.cancel_reason = reason.to_owned();
    }
    (report.finished, report.copied_bytes) = (true, None);
}

fn progress(moves: &[PartitionMove]) -> String {
    if let [only] = moves {
        let size = only.size_bytes.map(|bytes| format!(", size {}", print::mebibytes(bytes)));
        return format!("{}{}", print::status(only), size.unwrap_or_default());
    }
    let running = moves.iter().filter(|it| it.state() == State::Running);
    let left = |it: &PartitionMove| {
        it.size_bytes.unwrap_or(0).saturating_sub(it.copied_bytes.unwrap_or(0))
    };
    format!(
        "{} of {} left, {} to copy",
        moves.iter().filter(|it| is_active(it)).count(),
        counted(moves.len() as u64, "move"),
        print::mebibytes(running.map(left).sum())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(number: u64, from_shard: u32, to_shard: u32) -> PartitionMove {
        let mut report = PartitionMove::default();
        (report.number, report.from_shard, report.to_shard) = (number, from_shard, to_shard);
        report.set_state(State::Running);
        report
    }

    #[test]
    fn the_outcome_of_a_move_follows_from_the_next_one() {
        let outcome = |last: Option<PartitionMove>| {
            let mut report = running(3, 1, 2);
            update(&mut report, last.as_ref());
            (report.state(), report.finished)
        };
        assert_eq!(outcome(Some(running(3, 1, 2))), (State::Running, false));
        assert_eq!(outcome(Some(running(4, 2, 5))), (State::Moved, true));
        assert_eq!(outcome(Some(running(4, 1, 5))), (State::Canceled, true));
        assert_eq!(outcome(None), (State::Canceled, true));
    }
}

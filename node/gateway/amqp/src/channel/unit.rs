//! Commits the publishes and acknowledgements of an AMQP transaction as one unit of work.
//!
//! Direct replies are not stored, so they are not part of the unit. They stay pending, and the
//! channel sends them after the commit.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::exchanges::Publication;
use kontiki_broker::queues::{Action, MESSAGES_MAX, Settle};
use kontiki_broker::transactions::unit::{Unit, UnitWrite, WriteOutcome};
use kontiki_broker::violation::without_index;
use kontiki_broker::{Backoff, Code, Error, Kind};
use tokio::time::{Instant, sleep};

use super::precondition_failed;
use super::publish_batch::{BACKOFF_MS_MIN, BLOCKED_THRESHOLD, PendingPublish, PublishOutcome};
use super::unacked::Settlements;
use crate::context::ConnectionContext;
use crate::topology::{AmqpError, VirtualHost};

/// Maximum retries of a unit that was refused for a temporary reason.
const RETRIES_MAX: u32 = 8;
/// All retries together wait for about 13 seconds.
const BACKOFF: Backoff = Backoff::from_millis(BACKOFF_MS_MIN as u64, 3_200);

/// A transaction's publishes, and the result of its unit of work.
pub(super) struct UnitAttempt {
    /// The publishes. Those of a committed unit have their outcomes.
    pub(super) entries: Vec<PendingPublish>,
    pub(super) result: Result<(), AmqpError>,
}

/// Commits a transaction, with retries.
pub(super) async fn commit(
    conn: Arc<ConnectionContext>,
    mut entries: Vec<PendingPublish>,
    settlements: Settlements,
) -> UnitAttempt {
    let has_publishes = !entries.is_empty();
    let stored = entries.iter_mut().filter(|entry| entry.reply_address().is_none()).collect();
    let result = submit(&conn, stored, settlements, has_publishes).await;
    UnitAttempt { entries, result }
}

/// Submits the unit. `has_publishes` also covers direct replies, which are not in `entries`.
async fn submit(
    conn: &ConnectionContext,
    mut entries: Vec<&mut PendingPublish>,
    mut settlements: Settlements,
    has_publishes: bool,
) -> Result<(), AmqpError> {
    let (started_at, mut blocked, mut retries) = (Instant::now(), None, 0);
    let mut delay = Duration::ZERO;
    loop {
        let host = conn.host();
        // As in RabbitMQ, acknowledging a message of a deleted queue has no effect.
        settlements.retain(|(id, name), _| !is_deleted(&host, *id, name));
        let writes = writes(&host, &mut entries, &settlements);
        if writes.is_empty() {
            return Ok(());
        }
        let unit = Unit { writes, is_buffered: true, ..Unit::default() };
        let error = match Box::pin(host.session().commit_unit(unit)).await {
            Ok(outcome) => {
                record_outcomes(&mut entries, &outcome.writes);
                return Ok(());
            }
            Err(error) => error,
        };
        // The message is redelivered in any case, and there is no publish that this would repeat.
        let ignores_lease = error.code == Code::TRANSACTION_LEASE_ENDED && !has_publishes;
        let is_retried = ignores_lease || is_temporary(&error);
        if !is_retried || retries == RETRIES_MAX || conn.ended_by.get().is_some() {
            return Err(closing_error(error));
        }
        if ignores_lease {
            remove_ended(conn, &mut settlements).await;
        }
        delay = BACKOFF.after(delay);
        let backoff = delay.max(Duration::from_millis(error.retry_after_ms.into()));
        if started_at.elapsed() + backoff >= BLOCKED_THRESHOLD {
            blocked.get_or_insert_with(|| conn.block(&error.detail));
        }
        retries += 1;
        sleep(backoff).await;
    }
}

/// Removes the settlements whose leases have ended, which extending the leases reveals.
async fn remove_ended(conn: &ConnectionContext, settlements: &mut Settlements) {
    let (host, action) = (conn.host(), Action::Extend { lease_ms: conn.options.lease_ms.into() });
    for ((_, queue), all) in settlements {
        let mut current = Vec::with_capacity(all.len());
        for chunk in all.chunks(MESSAGES_MAX) {
            let extensions = chunk.iter().map(|one| Settle { action, ..one.clone() }).collect();
            // After an error, the next attempt of the unit finds the ended lease again.
            let results = Box::pin(host.session().settle(queue, extensions)).await;
            let results = results.unwrap_or_default();
            let error = |at: usize| results.get(at)?.as_ref().err();
            let has_ended = |at| error(at).is_some_and(|it| it.code == Code::LEASE_ENDED);
            let kept = chunk.iter().enumerate().filter(|(at, _)| !has_ended(*at));
            current.extend(kept.map(|(_, one)| one.clone()));
        }
        *all = current;
    }
}

fn is_deleted(host: &VirtualHost, id: u64, name: &str) -> bool {
    match host.session().queue_info(name) {
        Ok(queue) => queue.id != id,
        Err(error) => [Code::UNKNOWN_QUEUE, Code::NOT_A_QUEUE].contains(&error.code),
    }
}

/// Returns the unit's writes: the publishes in their order, then the settlements.
fn writes(
    host: &VirtualHost,
    entries: &mut [&mut PendingPublish],
    settlements: &Settlements,
) -> Vec<UnitWrite> {
    let mut writes = Vec::new();
    for run in entries.chunk_by_mut(|one, next| one.exchange() == next.exchange()) {
        for chunk in run.chunks_mut(MESSAGES_MAX) {
            let exchange = host.native(chunk[0].exchange());
            // An unroutable mandatory message would fail the unit, but AMQP only returns it.
            let messages = chunk.iter_mut().map(|entry| entry.publication());
            let messages = messages.map(|one| Publication { mandatory: false, ..one }).collect();
            writes.push(UnitWrite::Publish { exchange, messages });
        }
    }
    for ((_, queue), all) in settlements {
        writes.extend(all.chunks(MESSAGES_MAX).map(|chunk| UnitWrite::Settle {
            queue: queue.to_string(),
            settlements: chunk.to_vec(),
        }));
    }
    writes
}

/// Sets the outcome of each publish from the results of [`writes`].
fn record_outcomes(entries: &mut [&mut PendingPublish], writes: &[WriteOutcome]) {
    let runs = entries.chunk_by_mut(|one, next| one.exchange() == next.exchange());
    for (number, chunk) in runs.flat_map(|run| run.chunks_mut(MESSAGES_MAX)).enumerate() {
        for (at, entry) in chunk.iter_mut().enumerate() {
            let is_unroutable = matches!(
                writes.get(number),
                Some(WriteOutcome::Published(all)) if all[at].copies.is_empty()
            );
            entry.outcome = match is_unroutable && entry.content.publish.mandatory {
                true => PublishOutcome::Returned,
                false => PublishOutcome::Stored,
            };
        }
    }
}

/// Whether a unit had no effect, and may succeed if it is submitted again soon.
fn is_temporary(error: &Error) -> bool {
    match error.kind {
        Kind::NotLeader | Kind::Unavailable => {
            error.code != Code::STOPPING && !error.is_restoring()
        }
        // A full queue refuses the transaction at once, as it nacks a publish.
        Kind::Throttled => {
            !error.code.is_state_machine_code() || error.code == Code::TRANSACTION_LIMIT
        }
        Kind::Conflict => error.code == Code::TRANSACTION_TIMED_OUT,
        // A settlement's queue was deleted during the attempt, so the next attempt omits it.
        Kind::NotFound | Kind::Invalid => {
            [Code::UNKNOWN_QUEUE, Code::NOT_A_QUEUE, Code::INVALID_RECEIPT].contains(&error.code)
        }
        Kind::Exists | Kind::Denied | Kind::Fenced | Kind::Unknown | Kind::Internal => false,
    }
}

/// Converts the error of a unit. A channel error always means that the transaction had no effect.
fn closing_error(error: Error) -> AmqpError {
    match error.kind {
        Kind::Unknown => AmqpError::new(
            AmqpError::INTERNAL_ERROR,
            format_args!("transaction may or may not have been committed: {}", error.detail),
        ),
        Kind::NotFound | Kind::Denied | Kind::Internal => error.into(),
        Kind::Unavailable if error.code == Code::STOPPING || error.is_restoring() => error.into(),
        Kind::Invalid
        | Kind::Exists
        | Kind::Fenced
        | Kind::Conflict
        | Kind::NotLeader
        | Kind::Throttled
        | Kind::Unavailable => {
            let reason = without_index(error).detail;
            precondition_failed(format_args!("transaction was rolled back: {reason}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_not_retried_and_closes_the_connection() {
        let error = Error::outcome_unknown("the leader");
        assert!(!is_temporary(&error));
        assert!(closing_error(error).is_connection_error());
    }

    #[test]
    fn an_outage_is_retried_and_then_closes_only_the_channel() {
        let error = Error::leader_timeout("shard 1");
        assert!(is_temporary(&error));
        assert_eq!(closing_error(error).code, AmqpError::PRECONDITION_FAILED);
    }

    #[test]
    fn a_shutdown_makes_the_client_reconnect() {
        assert!(!is_temporary(&Error::stopping()));
        assert_eq!(closing_error(Error::stopping()).code, AmqpError::CONNECTION_FORCED);
    }
}

//! Logs transactions that time out. Kafka's protocol reports a timeout as fencing, so only the log
//! can tell an operator the cause.

use kontiki_state::transaction::{Decision, Origin, State, Transaction};

/// Logs a transaction if it is aborted because of its deadline.
pub(crate) fn log(row: &Transaction) {
    if !has_timed_out(row) {
        return;
    }
    let (id, timeout_ms) = (row.id, row.deadline_ms.saturating_sub(row.started_ms));
    if let Origin::Kafka { name, .. } = &row.origin {
        tracing::info!(
            %id, transactional_id = ?name, timeout_ms,
            "transaction timed out and is aborted; its producer is fenced: commit sooner, or raise \
             transaction.timeout.ms"
        );
    } else {
        tracing::info!(%id, timeout_ms, "unit of work timed out and is aborted");
    }
}

/// A unit of work that was prepared has a retention, and no deadline.
fn has_timed_out(row: &Transaction) -> bool {
    row.state == State::Decided(Decision::Abort)
        && row.retention_ms.is_none()
        && row.changed_ms >= row.deadline_ms
}

//! One recovery pass over a shard: aborts overdue transactions, finishes abandoned ones, and
//! removes expired rows.
//!
//! A pass waits for an unavailable shard once. After that it skips this shard, so that the
//! transactions that involve it do not delay the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use kontiki_base::Code;
use kontiki_raft::Shard;
use kontiki_shards::leader_read::StorageResult;
use kontiki_shards::{check_corruption, is_ready_leader};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::transaction::{Decider, Step, StepReply, Transaction, read};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::finish::{Completion, Finish, Unfinished};
use crate::metrics::{Form, Outcome};
use crate::propose::{GRACE, first_step};
use crate::{Decision, State, TransactionId, Transactions, timeouts};

/// Number of transactions that are read, and recovered concurrently, at a time.
const PAGE_ROWS: usize = 64;
/// The time for which a decided transaction is left to the node that decided it.
const ABANDONED_MS: i64 = 1_000;

/// The transactions that a pass could not finish, each with the shards that did not respond.
pub(super) type Blocked = BTreeMap<TransactionId, BTreeSet<ShardId>>;

/// The result of a pass.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The age of the oldest unfinished transaction, in milliseconds.
    pub(super) oldest_ms: i64,
    pub(super) blocked: Blocked,
}

/// Runs a pass. `blocked` comes from the previous one, and `expiries` remove expired rows.
pub(super) async fn run(
    service: &Transactions,
    shard: &Shard,
    blocked: &Blocked,
    expiries: &[Step],
) -> Report {
    let expiry = async {
        for step in expiries {
            expire(service, shard.id(), step).await;
        }
    };
    join(recover_all(service, shard, blocked), expiry).await.0
}

async fn recover_all(service: &Transactions, shard: &Shard, blocked: &Blocked) -> Report {
    let (mut report, mut after) = (Report::default(), None);
    let mut unavailable: BTreeSet<ShardId> = BTreeSet::new();
    while is_ready_leader(shard) && !unavailable.contains(&shard.id()) {
        let Some(rows) = check_corruption(shard, page(shard, after)).await else { break };
        let (now_ms, is_last) = (shard.time_ms(), rows.len() < PAGE_ROWS);
        after = rows.last().map(|row| row.id);
        let mut recoveries = Vec::new();
        for row in rows {
            report.oldest_ms = report.oldest_ms.max(now_ms.saturating_sub(row.started_ms));
            // The previous pass has done all that is possible without these shards.
            if let Some(by) = blocked.get(&row.id).filter(|by| by.is_subset(&unavailable)) {
                report.blocked.insert(row.id, by.clone());
            } else if is_due(&row, now_ms) {
                let skipped = unavailable.clone();
                // A request that arrives after the deadline aborts the transaction itself.
                if !blocked.contains_key(&row.id) {
                    timeouts::log(&row);
                }
                recoveries.push(async move { (row.id, recover(service, row, skipped).await) });
            }
        }
        for (id, recovered) in join_all(recoveries).await {
            if let Err(Unfinished { shard: by, error, failed }) = recovered {
                tracing::debug!(%id, shard = %by, %error, "transaction recovery failed; retrying");
                unavailable.extend(failed.iter().copied());
                report.blocked.insert(id, failed);
            }
        }
        if is_last {
            break;
        }
        tokio::task::yield_now().await;
    }
    report
}

fn page(shard: &Shard, after: Option<TransactionId>) -> StorageResult<Vec<Transaction>> {
    let (view, space) = shard.view();
    read::unfinished(view.as_ref(), space, after, PAGE_ROWS)
}

/// Whether a transaction is overdue, or was decided and then abandoned.
fn is_due(row: &Transaction, now_ms: i64) -> bool {
    match row.state {
        State::Open => row.is_overdue(now_ms) && !mutant::is(Mutant::TransactionTimeoutNeverAborts),
        State::Decided(_) => now_ms.saturating_sub(row.changed_ms) >= ABANDONED_MS,
        State::Prepared | State::Complete(_) => false,
    }
}

async fn recover(
    service: &Transactions,
    mut row: Transaction,
    unavailable: BTreeSet<ShardId>,
) -> Result<(), Unfinished> {
    let id = row.id;
    if row.state == State::Open {
        let deadline = Instant::now() + GRACE;
        // The transaction may have been decided or prepared since it was read. The step then
        // changes nothing, and returns the current row.
        row = match service.decide(id, Decision::Abort, Decider::Timeout, deadline).await {
            Ok(row) => row,
            Err(error) if error.code == Code::UNKNOWN_TRANSACTION => return Ok(()),
            Err(error) => return Err(Unfinished::new(id.coordinator(), error)),
        };
        if row.state == State::Decided(Decision::Abort) {
            service.metrics.count(Form::of(&row), Outcome::TimedOut);
            timeouts::log(&row);
        }
    }
    let Some(finish) = Finish::of(&row) else { return Ok(()) };
    let finish = Finish { unavailable, completion: Completion::Awaited, ..finish };
    service.finish(&finish, Instant::now() + GRACE).await.map(drop)
}

/// Removes expired rows for about one check interval, so that a backlog does not delay the next
/// pass.
async fn expire(service: &Transactions, shard: ShardId, step: &Step) {
    let until = Instant::now() + Duration::from_millis(service.node.options.transactions.check_ms);
    loop {
        let steps = vec![step.clone()];
        let reply = service.propose(shard, steps, Vec::new(), None, Instant::now() + GRACE).await;
        match reply.and_then(first_step) {
            Ok(reply) if reply == StepReply::Expired(true) && Instant::now() < until => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(%shard, %error, "failed to remove expired transaction rows");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::transaction::Origin;

    use super::*;

    /// Returns a transaction that changed at 5,000 and whose deadline is at 10,000.
    fn row(state: State) -> Transaction {
        Transaction {
            id: TransactionId([1; 16]),
            origin: Origin::Unit { key: None },
            state,
            started_ms: 0,
            changed_ms: 5_000,
            deadline_ms: 10_000,
            participants: Vec::new(),
            retention_ms: None,
        }
    }

    #[test]
    fn the_deadline_applies_only_to_an_open_transaction() {
        assert!(!is_due(&row(State::Open), 9_999));
        assert!(is_due(&row(State::Open), 10_000));
        assert!(!is_due(&row(State::Prepared), i64::MAX));
    }

    #[test]
    fn a_decided_transaction_is_first_left_to_the_node_that_decided_it() {
        let decided = row(State::Decided(Decision::Commit));
        assert!(!is_due(&decided, 5_999));
        assert!(is_due(&decided, 6_000));
    }
}

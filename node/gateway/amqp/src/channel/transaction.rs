//! Transactions: publishes and acknowledgements are buffered until `tx.commit`. Outside a
//! transaction they take effect immediately.
//!
//! A commit is one atomic unit of work. Its returns and direct replies follow, then `commit-ok`.

use std::sync::Arc;

use amq_protocol::protocol::tx::AMQPMethod as Tx;
use futures_util::future::BoxFuture;

use super::methods::{MethodResult, unexpected_method};
use super::publish_batch::PendingPublish;
use super::unacked::ClientAck;
use super::unit::{self, UnitAttempt};
use super::{Channel, precondition_failed};
use crate::command::{Content, Cost};
use crate::topology::AmqpError;
use crate::wire::encode::method;
use crate::wire::method::{Fault, MethodId};

const COMMIT: MethodId = (90, 20);

#[derive(Default)]
enum Phase {
    #[default]
    Open,
    /// The unit of work is in flight.
    Submitted(BoxFuture<'static, UnitAttempt>),
    /// The unit is committed, and its returns and direct replies are being sent.
    Committed,
}

/// The publishes of an AMQP transaction, buffered until `tx.commit`. The transaction's
/// acknowledgements are tracked separately.
#[derive(Default)]
pub(super) struct Transaction {
    entries: Vec<PendingPublish>,
    bytes: usize,
    phase: Phase,
}

/// Waits until the unit of work in flight has a result; forever if there is none. Cancel safe.
pub(super) async fn unit_attempted(transaction: &mut Option<Transaction>) -> UnitAttempt {
    let Some(transaction) = transaction else { return std::future::pending().await };
    let Phase::Submitted(unit) = &mut transaction.phase else {
        return std::future::pending().await;
    };
    let attempt = unit.await;
    transaction.phase = Phase::Open;
    attempt
}

impl Channel {
    pub(super) fn publish(&mut self, content: Content, cost: Cost) -> Result<(), AmqpError> {
        let mut entry = self.publishing.accept(content, cost, self.consumers.reply_name())?;
        let Some(transaction) = &mut self.transaction else {
            self.publishing.add([entry]);
            return Ok(());
        };
        // A publish waits here until `tx.commit`, so exclude it from the connection's backlog. A
        // large backlog pauses socket reads, and the commit would never be read.
        entry.cost.backlog = None;
        transaction.bytes += entry.cost.memory.bytes();
        transaction.entries.push(entry);
        let max = self.conn.options.unconfirmed_bytes_max;
        if transaction.bytes > max {
            return Err(precondition_failed(format_args!(
                "transaction exceeds the limit of {max} bytes (amqp.unconfirmed_bytes_max): commit \
                 more often"
            )));
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, ack: ClientAck) -> Result<(), AmqpError> {
        self.unacked.stage(ack)?;
        if self.transaction.is_none() {
            self.unacked.commit(|consumer| self.consumers.settled(consumer));
        }
        Ok(())
    }

    pub(super) fn tx(&mut self, method: &Tx) -> MethodResult {
        match (method, &mut self.transaction) {
            (Tx::Select(_), _) if self.publishing.confirmed.is_some() => {
                Err(precondition_failed("cannot switch from confirm to tx mode"))
            }
            (Tx::Select(_), transaction) => {
                transaction.get_or_insert_default();
                self.conn.update_channel_info(self.number, |info| info.transactional = true);
                Ok(Some(method!(Tx, tx::SelectOk {})))
            }
            (Tx::Commit(_), Some(transaction)) => {
                let entries = std::mem::take(transaction).entries;
                let settlements = self.unacked.staged_settlements();
                let unit = unit::commit(Arc::clone(&self.conn), entries, settlements);
                transaction.phase = Phase::Submitted(Box::pin(unit));
                Ok(None)
            }
            (Tx::Rollback(_), Some(transaction)) => {
                *transaction = Transaction::default();
                self.unacked.roll_back();
                Ok(Some(method!(Tx, tx::RollbackOk {})))
            }
            (Tx::Commit(_) | Tx::Rollback(_), None) => {
                Err(precondition_failed("channel is not transactional"))
            }
            (Tx::SelectOk(_) | Tx::CommitOk(_) | Tx::RollbackOk(_), _) => Err(unexpected_method()),
        }
    }

    fn phase(&self) -> Option<&Phase> {
        self.transaction.as_ref().map(|transaction| &transaction.phase)
    }

    fn set_phase(&mut self, phase: Phase) {
        self.transaction.as_mut().expect("a commit implies a transaction").phase = phase;
    }

    pub(super) fn is_committing(&self) -> bool {
        !matches!(self.phase(), None | Some(Phase::Open))
    }

    /// Continues a commit whose unit of work has a result.
    pub(super) fn finish_unit(&mut self, attempt: UnitAttempt) -> Result<(), Fault> {
        attempt.result.map_err(Fault::of(COMMIT))?;
        self.unacked.forget_staged_leases();
        self.set_phase(Phase::Committed);
        self.publishing.has_failed = false;
        // The pipeline sends the returns and the direct replies.
        self.publishing.add(attempt.entries);
        Ok(())
    }

    /// Advances a running commit as far as possible without waiting.
    pub(super) fn continue_commit(&mut self) -> Result<(), Fault> {
        if matches!(self.phase(), Some(Phase::Committed)) && self.publishing.len() == 0 {
            self.confirm_unit()?;
        }
        Ok(())
    }

    /// Completes the unit of work of a closing channel. An abandoned unit would keep its leases
    /// pinned, and the client must learn of a commit before `channel.close`.
    pub(super) async fn finish_commit(&mut self) -> Result<(), Fault> {
        if matches!(self.phase(), Some(Phase::Submitted(_))) {
            let attempt = unit_attempted(&mut self.transaction).await;
            self.finish_unit(attempt)?;
        }
        if matches!(self.phase(), Some(Phase::Committed)) {
            self.publishing.finish().await.map_err(Fault::of(COMMIT))?;
            self.confirm_unit()?;
        }
        Ok(())
    }

    /// Restores the prefetch credit of a committed unit's deliveries, and confirms the commit.
    fn confirm_unit(&mut self) -> Result<(), Fault> {
        self.unacked.commit(|consumer| self.consumers.settled(consumer));
        self.set_phase(Phase::Open);
        if self.publishing.has_failed {
            // Close the connection, because a channel error would mean that nothing was committed.
            let text = "transaction was committed, but a direct reply could not be delivered";
            return Err(Fault::of(COMMIT)(AmqpError::new(AmqpError::INTERNAL_ERROR, text)));
        }
        self.send(&method!(Tx, tx::CommitOk {}));
        Ok(())
    }
}

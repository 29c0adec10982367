//! Transactions: publishes and acknowledgements are buffered until `tx.commit`. Outside a
//! transaction they take effect immediately.
//!
//! A commit stores the publishes first, then the acknowledgements. It is not atomic: a failure in
//! between can duplicate a message, but never loses one.

use amq_protocol::protocol::tx::AMQPMethod as Tx;

use super::methods::{MethodResult, unexpected_method};
use super::publish_batch::PendingPublish;
use super::unacked::ClientAck;
use super::{Channel, precondition_failed};
use crate::command::{Content, Cost};
use crate::topology::AmqpError;
use crate::wire::encode::method;
use crate::wire::method::{Fault, MethodId};

const COMMIT: MethodId = (90, 20);

#[derive(Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    Storing,
    Settling,
}

/// The publishes of an AMQP transaction, buffered until `tx.commit`. The transaction's
/// acknowledgements are tracked separately.
#[derive(Default)]
pub(super) struct Transaction {
    entries: Vec<PendingPublish>,
    bytes: usize,
    phase: Phase,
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
                (self.publishing.has_failed, self.unacked.settler.has_failed) = (false, false);
                self.publishing.add(std::mem::take(transaction).entries);
                transaction.phase = Phase::Storing;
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

    pub(super) fn is_committing(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.phase != Phase::Open)
    }

    /// Advances a running commit as far as possible without waiting.
    pub(super) fn continue_commit(&mut self) -> Result<(), Fault> {
        while self.is_committing() && self.is_idle() {
            if self.publishing.has_failed || self.unacked.settler.has_failed {
                return Err(Fault::of(COMMIT)(precondition_failed("partial tx completion")));
            }
            let phase =
                &mut self.transaction.as_mut().expect("a commit implies a transaction").phase;
            if *phase == Phase::Storing {
                *phase = Phase::Settling;
                self.unacked.commit(|consumer| self.consumers.settled(consumer));
            } else {
                *phase = Phase::Open;
                self.send(&method!(Tx, tx::CommitOk {}));
            }
        }
        Ok(())
    }
}

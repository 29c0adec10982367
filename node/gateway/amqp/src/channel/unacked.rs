//! Unacknowledged deliveries: maps delivery tags to leases.
//!
//! In AMQP, a client holds a message until it settles it or the channel closes. Leases are short
//! and renewed here, so that messages are redelivered soon if this node fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::memory::Share;
use kontiki_broker::queues::{Action, Settle};
use tokio::time::Instant;

use super::precondition_failed;
use super::settler::{Settler, requeue};
use crate::context::ConnectionContext;
use crate::topology::AmqpError;

/// Estimated memory of an unacknowledged delivery.
const DELIVERY_BYTES: usize = 160;

/// Properties shared by all deliveries of one consumer or one `basic.get`.
#[derive(Debug)]
pub(super) struct DeliveryOrigin {
    /// The consumer's number within its channel; `None` for `basic.get`.
    pub(super) consumer: Option<u64>,
    /// The queue's AMQP name.
    pub(super) name: String,
    pub(super) native: Arc<str>,
    /// Distinguishes the queue from a later one with the same name; 0 for direct replies.
    pub(super) queue_id: u64,
    /// Acknowledgement timeout; `None` in `no-ack` mode.
    pub(super) timeout: Option<Duration>,
    /// The consumer's own prefetch limit, fixed when it starts; 0: unlimited.
    pub(super) prefetch: u16,
    /// Whether redeliveries carry the headers `x-delivery-count` and `x-acquired-count`.
    pub(super) counts_deliveries: bool,
    /// Whether messages may be leased early, and their acknowledgements stored in intervals.
    pub(super) allows_read_ahead: bool,
}

/// A client's ack, nack or reject of one delivery or, with `multiple`, of all up to `tag`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClientAck {
    pub(super) tag: u64,
    pub(super) multiple: bool,
    pub(super) action: Action,
}

/// Settlements by the id and native name of their queue.
pub(super) type Settlements = BTreeMap<(u64, Arc<str>), Vec<Settle>>;

struct UnackedDelivery {
    origin: Arc<DeliveryOrigin>,
    receipt: Option<String>,
    /// Time at which the message was leased.
    leased_at: Instant,
}

/// The unacknowledged deliveries of one channel.
pub(super) struct Unacked {
    pub(super) settler: Settler,
    conn: Arc<ConnectionContext>,
    last_tag: u64,
    deliveries: BTreeMap<u64, UnackedDelivery>,
    /// Deliveries that the client has acked or rejected in a transaction that is not committed yet.
    staged: Vec<(u64, UnackedDelivery, Action)>,
    renewed_at: Instant,
    _memory: Option<Share>,
}

impl Unacked {
    pub(super) fn new(conn: &Arc<ConnectionContext>) -> Self {
        Self {
            settler: Settler::new(conn),
            conn: Arc::clone(conn),
            last_tag: 0,
            deliveries: BTreeMap::new(),
            staged: Vec::new(),
            renewed_at: Instant::now(),
            _memory: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.deliveries.len() + self.staged.len()
    }

    /// Records a delivery and returns its tag.
    pub(super) fn add(
        &mut self,
        origin: &Arc<DeliveryOrigin>,
        receipt: Option<String>,
        leased_at: Instant,
    ) -> u64 {
        self.last_tag += 1;
        if origin.timeout.is_some() {
            self.deliveries.insert(
                self.last_tag,
                UnackedDelivery { origin: Arc::clone(origin), receipt, leased_at },
            );
        } else {
            self.settler.add(&origin.native, receipt, Action::Acknowledge);
        }
        self.last_tag
    }

    pub(super) fn stage(&mut self, ack: ClientAck) -> Result<(), AmqpError> {
        let ClientAck { tag, multiple, action } = ack;
        let tags = match (tag, multiple) {
            (0, true) => 0..=u64::MAX,
            _ if !self.deliveries.contains_key(&tag) => {
                return Err(precondition_failed(format_args!("unknown delivery tag {tag}")));
            }
            (_, true) => 0..=tag,
            (_, false) => tag..=tag,
        };
        let taken = self.deliveries.extract_if(tags, |_, _| true);
        self.staged.extend(taken.map(|(tag, held)| (tag, held, action)));
        Ok(())
    }

    /// Returns the settlements of the uncommitted acks and rejects. Stream messages have none.
    pub(super) fn staged_settlements(&self) -> Settlements {
        let mut all = Settlements::new();
        for (_, UnackedDelivery { origin, receipt, .. }, action) in &self.staged {
            let Some(receipt) = receipt.clone() else { continue };
            let queue = (origin.queue_id, Arc::clone(&origin.native));
            all.entry(queue).or_default().push(Settle { receipt, action: *action, cause: None });
        }
        all
    }

    /// Records that a unit of work has applied the [staged settlements](Self::staged_settlements),
    /// so that their leases are not renewed or settled again.
    pub(super) fn forget_staged_leases(&mut self) {
        self.staged.iter_mut().for_each(|(_, held, _)| held.receipt = None);
    }

    /// Commits the acks and rejects of an AMQP transaction, and calls `on_settled` with the
    /// consumer of each delivery.
    pub(super) fn commit(&mut self, mut on_settled: impl FnMut(u64)) {
        for (_, UnackedDelivery { origin, receipt, .. }, action) in self.staged.drain(..) {
            if origin.allows_read_ahead && action == Action::Acknowledge {
                self.settler.add_deferred(&origin.native, receipt, action);
            } else {
                self.settler.add(&origin.native, receipt, action);
            }
            if let Some(consumer) = origin.consumer {
                on_settled(consumer);
            }
        }
        if self.deliveries.is_empty() {
            self._memory = None;
            self.staged.shrink_to(4);
        }
    }

    pub(super) fn roll_back(&mut self) {
        self.deliveries.extend(self.staged.drain(..).map(|(tag, held, _)| (tag, held)));
    }

    /// Requeues all unsettled deliveries. `on_settled` is called as in [`commit`](Self::commit).
    pub(super) fn recover(&mut self, failed: bool, on_settled: impl FnMut(u64)) {
        let all = std::mem::take(&mut self.deliveries).into_iter();
        let all = all.map(|(tag, held)| (tag, held, requeue(failed))).collect();
        let uncommitted = std::mem::replace(&mut self.staged, all);
        self.commit(on_settled);
        self.staged = uncommitted;
    }

    /// Forgets the deliveries of consumers whose detach has requeued them.
    pub(super) fn forget(&mut self, consumers: &BTreeSet<u64>) {
        self.roll_back();
        self.deliveries
            .retain(|_, held| held.origin.consumer.is_none_or(|it| !consumers.contains(&it)));
    }

    /// Requeues all deliveries, including those with uncommitted settlements. Called when the
    /// channel closes.
    pub(super) fn requeue_all(&mut self, failed: bool) {
        self.roll_back();
        self.recover(failed, |_| {});
    }

    /// Renews the leases of unacknowledged messages once a third of the lease duration has passed.
    /// Fails with the acknowledgement timeout if a message has exceeded it.
    pub(super) fn renew(&mut self) -> Result<(), Duration> {
        self._memory = Some(self.conn.memory.force_reserve_lasting(self.len() * DELIVERY_BYTES));
        let (now, lease_ms) = (Instant::now(), self.conn.options.lease_ms);
        let interval = Duration::from_millis(lease_ms.into()) / 3;
        let is_due = now >= self.renewed_at + interval;
        if is_due {
            self.renewed_at = now;
        }
        for held in self.deliveries.values().chain(self.staged.iter().map(|(_, held, _)| held)) {
            let age = now - held.leased_at;
            if let Some(timeout) = held.origin.timeout.filter(|timeout| age >= *timeout) {
                return Err(timeout);
            }
            if is_due && age >= interval / 4 {
                let action = Action::Extend { lease_ms: lease_ms.into() };
                self.settler.add(&held.origin.native, held.receipt.clone(), action);
            }
        }
        Ok(())
    }
}

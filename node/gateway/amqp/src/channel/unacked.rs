//! Unacknowledged deliveries: maps delivery tags to leases.
//!
//! In AMQP, a client holds a message until it settles it or the channel closes. Leases are short
//! and renewed here, so that messages are redelivered soon if this node fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::memory::Share;
use kontiki_broker::queues::Action;
use tokio::time::Instant;

use super::failed;
use super::settling::{Settling, requeue};
use crate::link::Link;
use crate::topology::Refusal;

/// Estimated memory of an unacknowledged delivery.
const HELD_BYTES: usize = 160;

/// Properties shared by all deliveries of one consumer or one `basic.get`.
#[derive(Debug)]
pub(super) struct Origin {
    /// The consumer's number within its channel; `None` for `basic.get`.
    pub(super) consumer: Option<u64>,
    /// The queue's AMQP name.
    pub(super) name: String,
    pub(super) native: Arc<str>,
    /// Acknowledgement timeout; `None` in `no-ack` mode.
    pub(super) timeout: Option<Duration>,
    /// Whether redeliveries carry the headers `x-delivery-count` and `x-acquired-count`.
    pub(super) counts_deliveries: bool,
}

/// A client's ack, nack or reject of one delivery or, with `multiple`, of all up to `tag`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verdict {
    pub(super) tag: u64,
    pub(super) multiple: bool,
    pub(super) action: Action,
}

struct Held {
    origin: Arc<Origin>,
    receipt: Option<String>,
    /// Time at which the message was leased.
    since: Instant,
}

/// The unacknowledged deliveries of one channel.
pub(super) struct Unacked {
    pub(super) settling: Settling,
    link: Arc<Link>,
    last_tag: u64,
    held: BTreeMap<u64, Held>,
    /// Deliveries that the client has settled, but that are not committed yet.
    decided: Vec<(u64, Held, Action)>,
    renewed: Instant,
    _memory: Option<Share>,
}

impl Unacked {
    pub(super) fn new(link: &Arc<Link>) -> Self {
        Self {
            settling: Settling::new(link),
            link: Arc::clone(link),
            last_tag: 0,
            held: BTreeMap::new(),
            decided: Vec::new(),
            renewed: Instant::now(),
            _memory: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.held.len() + self.decided.len()
    }

    /// Records a delivery and returns its tag.
    pub(super) fn add(
        &mut self,
        origin: &Arc<Origin>,
        receipt: Option<String>,
        since: Instant,
    ) -> u64 {
        self.last_tag += 1;
        if origin.timeout.is_some() {
            self.held.insert(self.last_tag, Held { origin: Arc::clone(origin), receipt, since });
        } else {
            self.settling.add(&origin.native, receipt, Action::Acknowledge);
        }
        self.last_tag
    }

    pub(super) fn decide(&mut self, verdict: Verdict) -> Result<(), Refusal> {
        let Verdict { tag, multiple, action } = verdict;
        let tags = match (tag, multiple) {
            (0, true) => 0..=u64::MAX,
            _ if !self.held.contains_key(&tag) => {
                return Err(failed(format_args!("unknown delivery tag {tag}")));
            }
            (_, true) => 0..=tag,
            (_, false) => tag..=tag,
        };
        let taken = self.held.extract_if(tags, |_, _| true);
        self.decided.extend(taken.map(|(tag, held)| (tag, held, action)));
        Ok(())
    }

    /// Commits the staged settlements, and calls `settled` with the consumer of each delivery.
    pub(super) fn commit(&mut self, mut settled: impl FnMut(u64)) {
        for (_, Held { origin, receipt, .. }, action) in self.decided.drain(..) {
            self.settling.add(&origin.native, receipt, action);
            if let Some(consumer) = origin.consumer {
                settled(consumer);
            }
        }
        if self.held.is_empty() {
            self._memory = None;
            self.decided.shrink_to(4);
        }
    }

    pub(super) fn roll_back(&mut self) {
        self.held.extend(self.decided.drain(..).map(|(tag, held, _)| (tag, held)));
    }

    /// Requeues all unsettled deliveries. `settled` is called as in [`commit`](Self::commit).
    pub(super) fn recover(&mut self, failed: bool, settled: impl FnMut(u64)) {
        let all = std::mem::take(&mut self.held).into_iter();
        let all = all.map(|(tag, held)| (tag, held, requeue(failed))).collect();
        let uncommitted = std::mem::replace(&mut self.decided, all);
        self.commit(settled);
        self.decided = uncommitted;
    }

    /// Requeues all deliveries, including those with uncommitted settlements. Called when the
    /// channel closes.
    pub(super) fn requeue_all(&mut self, failed: bool) {
        self.roll_back();
        self.recover(failed, |_| {});
    }

    /// Renews leases, three times per lease duration. If a delivery has exceeded its
    /// acknowledgement timeout, returns that timeout as the error.
    pub(super) fn renew(&mut self) -> Result<(), Duration> {
        self._memory = Some(self.link.memory.hold(self.len() * HELD_BYTES));
        let (now, lease_ms) = (Instant::now(), self.link.options.lease_ms);
        let every = Duration::from_millis(lease_ms.into()) / 3;
        let is_due = now >= self.renewed + every;
        if is_due {
            self.renewed = now;
        }
        for held in self.held.values().chain(self.decided.iter().map(|(_, held, _)| held)) {
            let age = now - held.since;
            if let Some(timeout) = held.origin.timeout.filter(|timeout| age >= *timeout) {
                return Err(timeout);
            }
            if is_due && age >= every / 4 {
                let action = Action::Extend { lease_ms: lease_ms.into() };
                self.settling.add(&held.origin.native, held.receipt.clone(), action);
            }
        }
        Ok(())
    }
}

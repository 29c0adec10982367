//! Delivery tags, and the leases behind them.
//!
//! To a client, a message is its own until the channel ends. Leases are short and renewed here, so
//! that messages come back soon when this node dies.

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

/// What an unacknowledged delivery takes in memory.
const HELD_BYTES: usize = 160;

/// What the deliveries of one consumer, or of one `basic.get`, have in common.
#[derive(Debug)]
pub(super) struct Origin {
    /// The consumer's number in its channel.
    pub(super) consumer: Option<u64>,
    /// The queue's name, as the client knows it.
    pub(super) name: String,
    pub(super) native: Arc<str>,
    /// How long the client has to acknowledge; `None`: it doesn't.
    pub(super) timeout: Option<Duration>,
    /// Redeliveries have the headers `x-delivery-count` and `x-acquired-count`.
    pub(super) counts_deliveries: bool,
}

/// What a client has decided about one delivery, or about all up to it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verdict {
    pub(super) tag: u64,
    pub(super) multiple: bool,
    pub(super) action: Action,
}

struct Held {
    origin: Arc<Origin>,
    receipt: Option<String>,
    /// When it was leased.
    since: Instant,
}

/// See the module.
pub(super) struct Unacked {
    pub(super) settling: Settling,
    link: Arc<Link>,
    last_tag: u64,
    held: BTreeMap<u64, Held>,
    /// Decided, and not committed.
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

    /// The tag of a new delivery.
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

    /// Settles what has been decided; `settled` hears the consumer of each delivery.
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

    /// Requeues what has not been decided; `settled` as in [`commit`](Self::commit).
    pub(super) fn recover(&mut self, failed: bool, settled: impl FnMut(u64)) {
        let all = std::mem::take(&mut self.held).into_iter();
        let all = all.map(|(tag, held)| (tag, held, requeue(failed))).collect();
        let uncommitted = std::mem::replace(&mut self.decided, all);
        self.commit(settled);
        self.decided = uncommitted;
    }

    /// The channel ends.
    pub(super) fn requeue_all(&mut self, failed: bool) {
        self.roll_back();
        self.recover(failed, |_| {});
    }

    /// Extends leases, three times in each. Fails with a timeout that a delivery has exceeded.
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

//! Settles a member's leases by the offsets of their records.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_queues::{Action, MESSAGES_MAX, Settle};
use kontiki_shards::boxed;
use kontiki_state::group::TopicPartition;
use tokio::time::sleep;

use super::{Acknowledgement, Consumer, Outcome, Slot, is_transient};

/// The attempts to settle leases, and their interval. Clients do not repeat the acknowledgements in
/// a fetch.
const SETTLE_ATTEMPTS: usize = 3;
const SETTLE_INTERVAL: Duration = Duration::from_millis(200);

/// Receipts, each with the action on its message.
type Settlements = Vec<(String, Action)>;

impl Consumer {
    /// Applies a member's decisions on records of one partition, whose offsets must not overlap.
    ///
    /// # Errors
    /// The member does not hold one of the records, or the queue's shard is unavailable.
    #[boxed]
    pub async fn acknowledge(
        &self,
        at: TopicPartition,
        all: &[Acknowledgement],
    ) -> Result<(), Error> {
        let Some((queue, settlements)) = self.settlements(at, all)? else { return Ok(()) };
        let until = self.lease_end();
        let settled = self.settle(&queue, settlements).await;
        // The client can repeat its request.
        if settled.as_ref().is_err_and(is_transient) {
            return settled;
        }
        if let Some(Slot { leases, .. }) = self.slots.lock().get_mut(&at) {
            for (offsets, outcome) in all {
                if *outcome == Outcome::Renew {
                    leases.range_mut(offsets.clone()).for_each(|(_, lease)| lease.1 = until);
                } else {
                    // A concurrent fetch may have got a released record again, with a later lease.
                    leases.extract_if(offsets.clone(), |_, lease| lease.1 <= until).for_each(drop);
                }
            }
        }
        settled
    }

    /// Returns the queue, and the action for each receipt; `None` if there are none.
    fn settlements(
        &self,
        at: TopicPartition,
        all: &[Acknowledgement],
    ) -> Result<Option<(String, Settlements)>, Error> {
        let (settings, slots) = (self.feeds.share_settings(&self.group), self.slots.lock());
        let (slot, mut settlements) = (slots.get(&at), Vec::new());
        for (offsets, outcome) in all {
            let action = match outcome {
                Outcome::Gap | Outcome::Accept => Action::Acknowledge,
                Outcome::Release => Action::Release { delay_ms: Some(0), failed: false },
                Outcome::Reject => Action::Reject,
                Outcome::Renew if settings.may_renew => {
                    Action::Extend { lease_ms: settings.lock_ms.into() }
                }
                Outcome::Renew => {
                    let detail = "the group's config share.renew.acknowledge.enable is false";
                    return Err(Error::new(Kind::Conflict, Code::UNSUPPORTED, detail));
                }
            };
            let (before, first, last) = (settlements.len(), *offsets.start(), *offsets.end());
            let held = slot.into_iter().flat_map(|it| it.leases.range(offsets.clone()));
            settlements.extend(held.map(|(_, (receipt, _))| (receipt.clone(), action)));
            if *outcome != Outcome::Gap && (settlements.len() - before) as u64 <= last - first {
                let detail = format!(
                    "the member does not hold all records at offsets {first} to {last}: their \
                     locks may have expired, so process them within share.record.lock.duration.ms"
                );
                return Err(Error::new(Kind::Conflict, Code::INVALID_RECEIPT, detail));
            }
        }
        let queue = slot.and_then(|it| Some(it.attachment.as_ref()?.1.queue.clone()));
        Ok(queue.filter(|_| !settlements.is_empty()).map(|queue| (queue, settlements)))
    }

    /// Settles leases, and returns the first failure.
    pub(super) async fn settle(&self, queue: &str, all: Settlements) -> Result<(), Error> {
        let calls = all.chunks(MESSAGES_MAX).map(|some| Box::pin(self.settle_some(queue, some)));
        join_all(Vec::from_iter(calls)).await.into_iter().collect()
    }

    async fn settle_some(&self, queue: &str, some: &[(String, Action)]) -> Result<(), Error> {
        let (mut attempts, mut unknown) = (0, None);
        loop {
            let settle = |(receipt, action): &(String, Action)| Settle {
                receipt: receipt.clone(),
                action: *action,
                cause: None,
            };
            attempts += 1;
            match self.feeds.queues.settle(queue, some.iter().map(settle).collect(), None).await {
                Err(error) if is_transient(&error) && attempts < SETTLE_ATTEMPTS => {
                    unknown = unknown.or((error.kind == Kind::Unknown).then_some(error));
                    sleep(SETTLE_INTERVAL).await;
                }
                settled => {
                    let all =
                        settled.and_then(|all| all.into_iter().try_for_each(|it| it.map(drop)));
                    // An earlier attempt may have ended the lease that this one has missed.
                    return all.map_err(|error| unknown.unwrap_or(error));
                }
            }
        }
    }
}

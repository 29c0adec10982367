//! The unsettled events of one consumer. Clients settle events by id, and queues by receipt.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use uuid::Uuid;

#[derive(Debug)]
struct Lease {
    receipt: String,
    until_ms: i64,
    sent_at: Option<Instant>,
}

/// The leases by event id and position; events of different streams can have the same id. Each
/// receipt is returned once.
#[derive(Debug, Default)]
pub(super) struct Deliveries(BTreeMap<(Uuid, u64), Lease>);

impl Deliveries {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the time at which the client got the event with this id.
    pub(super) fn sent_at(&self, id: Uuid) -> Option<Instant> {
        self.0.get(&(id, self.sent(id)?))?.sent_at
    }

    /// Adds a delivery. Returns the receipt of an earlier one, whose lease must have expired.
    pub(super) fn insert(
        &mut self,
        id: Uuid,
        position: u64,
        receipt: String,
        until_ms: i64,
    ) -> Option<String> {
        let lease = Lease { receipt, until_ms, sent_at: None };
        self.0.insert((id, position), lease).map(|lease| lease.receipt)
    }

    /// Returns the index of the first event, given by id, stream and position, that can be sent. An
    /// event that must wait holds back only its own stream.
    pub(super) fn next_to_send<'a>(
        &self,
        mut unsent: impl Iterator<Item = (Uuid, &'a str, u64)>,
    ) -> Option<usize> {
        let mut waiting = BTreeSet::new();
        unsent.position(|(id, stream, position)| {
            let is_ready = self.may_send(id, position) && !waiting.contains(stream);
            if !is_ready {
                waiting.insert(stream);
            }
            is_ready
        })
    }

    /// Whether the client holds no other event with this id, which would make its settlement
    /// ambiguous.
    fn may_send(&self, id: Uuid, position: u64) -> bool {
        self.sent(id).is_none_or(|sent| sent == position)
    }

    /// Lets the client settle an event. Returns false if its lease has expired.
    pub(super) fn mark_sent(&mut self, id: Uuid, position: u64) -> bool {
        let Some(lease) = self.0.get_mut(&(id, position)) else { return false };
        lease.sent_at = Some(Instant::now());
        true
    }

    /// Removes the sent event with this id, and returns its receipt.
    pub(super) fn take(&mut self, id: Uuid) -> Option<String> {
        let position = self.sent(id)?;
        self.0.remove(&(id, position)).map(|lease| lease.receipt)
    }

    /// Returns the position of the sent event with this id.
    fn sent(&self, id: Uuid) -> Option<u64> {
        let mut leases = self.0.range((id, 0)..=(id, u64::MAX));
        leases.find(|(_, lease)| lease.sent_at.is_some()).map(|((_, position), _)| *position)
    }

    /// Removes the events whose leases have expired, and returns their receipts.
    pub(super) fn take_expired(&mut self, now_ms: i64) -> Vec<String> {
        let mut expired = Vec::new();
        self.0.retain(|_, lease| {
            if lease.until_ms <= now_ms {
                expired.push(std::mem::take(&mut lease.receipt));
            }
            lease.until_ms > now_ms
        });
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Uuid = Uuid::from_u128(1);
    const B: Uuid = Uuid::from_u128(2);

    #[test]
    fn an_event_that_waits_for_its_id_holds_back_only_its_own_stream() {
        let mut deliveries = Deliveries::default();
        deliveries.insert(A, 1, "sent".to_owned(), 100);
        deliveries.mark_sent(A, 1);
        let unsent = [(A, "b", 2), (B, "b", 3), (B, "c", 4)];
        assert_eq!(deliveries.next_to_send(unsent.into_iter()), Some(2));
        assert_eq!(deliveries.next_to_send(unsent.into_iter().take(2)), None);
    }

    #[test]
    fn events_with_the_same_id_are_sent_one_at_a_time() {
        let mut deliveries = Deliveries::default();
        for (id, position, receipt) in [(A, 9, "later"), (B, 1, "other"), (A, 4, "earlier")] {
            assert_eq!(deliveries.insert(id, position, receipt.to_owned(), 100), None);
        }
        assert!(deliveries.may_send(A, 9) && deliveries.mark_sent(A, 9));
        assert!(!deliveries.may_send(A, 4) && deliveries.may_send(B, 1));
        assert_eq!(deliveries.take(A).as_deref(), Some("later"));
        assert_eq!(deliveries.take(A), None, "the client has not seen the other event");
        assert!(deliveries.may_send(A, 4) && deliveries.mark_sent(A, 4));
        assert_eq!(deliveries.take(A).as_deref(), Some("earlier"));
        assert!(!deliveries.is_empty());
    }

    #[test]
    fn a_redelivery_or_an_expiry_returns_the_receipt_once() {
        let mut deliveries = Deliveries::default();
        deliveries.insert(A, 1, "first".to_owned(), 100);
        deliveries.insert(B, 2, "other".to_owned(), 100);
        assert_eq!(deliveries.insert(A, 1, "second".to_owned(), 200).as_deref(), Some("first"));
        assert_eq!(deliveries.take_expired(100), ["other"]);
        assert!(!deliveries.mark_sent(B, 2) && deliveries.mark_sent(A, 1));
        assert_eq!(deliveries.take(B), None);
        assert_eq!(deliveries.take(A).as_deref(), Some("second"));
    }
}

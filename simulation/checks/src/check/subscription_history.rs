//! The history of the durable subscription: deliveries to its consumers, commits and position
//! resets.

use std::collections::BTreeMap;

use super::Evidence;
use crate::history::{
    Call, ClientId, FetchedRecord, Ms, Op, OpResponse, PartitionName, RecordName, Reset,
};
use crate::names::SUBSCRIBED_TOPIC;

/// After a client gives up on resetting a subscription to the latest offset, a node may still
/// perform the reset for this long.
const LATE_RESET_MS: Ms = 15_000;

/// Records that the subscription delivered to a consumer.
pub(super) struct SubscriptionDelivery<'e> {
    pub(super) op: &'e Op,
    pub(super) returned: Ms,
    pub(super) at: &'e PartitionName,
    pub(super) records: &'e [FetchedRecord],
    /// Time at which the consumer started to open the subscription.
    pub(super) opened: Ms,
}

/// The positions that a consumer committed when it closed the subscription.
pub(super) struct CloseCommit<'e> {
    pub(super) returned: Ms,
    pub(super) positions: &'e [(PartitionName, u64)],
    /// The operation with which this consumer opened the subscription.
    opening: Option<&'e Op>,
}

/// Returns all deliveries in order of arrival, and all commits.
pub(super) fn deliveries_and_commits(
    evidence: &Evidence,
) -> (Vec<SubscriptionDelivery<'_>>, Vec<CloseCommit<'_>>) {
    let mut openings: BTreeMap<ClientId, &Op> = BTreeMap::new();
    let (mut deliveries, mut commits) = (Vec::new(), Vec::new());
    for op in &evidence.history.ops {
        let opening = openings.get(&op.client).copied();
        match (&op.call, op.response()) {
            (Call::Subscribe { .. }, _) => {
                openings.insert(op.client, op);
            }
            (Call::Follow, Some((returned, OpResponse::Followed(Some((at, records)))))) => {
                let opened = opening.map_or(0, |opening| opening.invoked);
                deliveries.push(SubscriptionDelivery { op, returned, at, records, opened });
            }
            (Call::Unsubscribe { acknowledged }, Some((returned, _))) => {
                commits.push(CloseCommit { returned, positions: acknowledged, opening });
            }
            _ => {}
        }
    }
    deliveries.sort_by_key(|follow| follow.returned);
    (deliveries, commits)
}

/// The subscribe operations that reset the subscription's position.
pub(super) struct Resets<'e> {
    all: Vec<(&'e Op, Reset)>,
    /// Send time of each stored record, by partition and offset.
    sent: BTreeMap<(u32, u64), Ms>,
}

impl<'e> Resets<'e> {
    pub(super) fn of(evidence: &'e Evidence) -> Self {
        let mut names: BTreeMap<RecordName, Ms> = BTreeMap::new();
        let mut all = Vec::new();
        for op in &evidence.history.ops {
            if let Call::Produce { record, .. } = &op.call {
                names.insert(*record, op.invoked);
            }
            // Include failed subscribe calls: an earlier attempt on another node may still have
            // reset the offsets.
            if let Call::Subscribe { reset: Some(reset) } = &op.call {
                all.push((op, *reset));
            }
        }
        let mut sent = BTreeMap::new();
        for (partition, log) in evidence.logs.get(SUBSCRIBED_TOPIC).into_iter().flatten() {
            for seen in &log.records {
                let at = seen.record.and_then(|record| names.get(&record));
                sent.extend(at.map(|at| ((*partition, seen.offset), *at)));
            }
        }
        Self { all, sent }
    }

    /// Whether a consumer may have reset the subscription to the latest offset after this record
    /// was stored and before time `by`. If so, skipping the record is legitimate.
    pub(super) fn may_skip(&self, partition: u32, offset: u64, by: Ms) -> bool {
        let sent = self.sent.get(&(partition, offset)).copied().unwrap_or(0);
        self.all.iter().any(|(op, reset)| {
            let until = match (op.response(), &op.returned) {
                (Some((returned, _)), _) => returned,
                (None, Some((returned, _))) => returned + LATE_RESET_MS,
                (None, None) => Ms::MAX,
            };
            *reset == Reset::Latest && op.invoked <= by && sent <= until
        })
    }

    /// Whether another consumer may have reset the subscription's offsets after `commit` and before
    /// time `by`. If so, redelivering the committed records is legitimate.
    pub(super) fn may_repeat(&self, commit: &CloseCommit<'_>, by: Ms) -> bool {
        let opened = commit.opening.map_or(0, |opening| opening.invoked);
        self.all.iter().any(|(op, _)| {
            let until = op.response().map_or(Ms::MAX, |(returned, _)| returned);
            let is_own = commit.opening.is_some_and(|opening| opening.id == op.id);
            !is_own && until >= opened && op.invoked <= by
        })
    }
}

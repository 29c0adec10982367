//! A durable subscription delivers only matching records, in order.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::violation;
use super::subscription_history::{
    CloseCommit, Resets, SubscriptionDelivery, deliveries_and_commits,
};
use super::{Check, Evidence, Violation};
use crate::history::{FetchedRecord, PartitionName};
use crate::names::{SUBSCRIBED_TOPIC, matches_filter};

/// Checks the content and order of the durable subscription's deliveries.
pub const SUBSCRIPTION_IN_ORDER: Check = Check {
    name: "subscription_in_order",
    guarantee: "a durable subscription delivers only matching records, unchanged; a record's first \
              delivery, to any consumer, follows those of all earlier records in its partition; \
              and later consumers receive no committed record, except where a reset skipped or \
              rewound records",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let (deliveries, closed) = deliveries_and_commits(evidence);
    let resets = Resets::of(evidence);
    let mut progress_by_partition: BTreeMap<&PartitionName, PartitionProgress> = BTreeMap::new();
    // Deliveries within the same millisecond have no known order.
    for simultaneous in deliveries.chunk_by(|one, other| one.returned == other.returned) {
        for follow in simultaneous {
            let progress = progress_by_partition.entry(follow.at).or_default();
            progress.delivered.extend(follow.records.iter().map(|record| record.offset));
        }
        for follow in simultaneous {
            let progress = progress_by_partition.entry(follow.at).or_default();
            check_delivery(evidence, &resets, follow, progress)
                .and_then(|()| check_uncommitted(&resets, follow, &closed))
                .map_err(|text| violation(SUBSCRIPTION_IN_ORDER.name, text, &[follow.op.id]))?;
        }
    }
    Ok(())
}

/// The delivery progress of one partition.
#[derive(Default)]
struct PartitionProgress {
    /// All matching records below this offset were delivered or skipped.
    next: u64,
    /// The delivered offsets.
    delivered: BTreeSet<u64>,
}

fn name(at: &PartitionName, record: &FetchedRecord) -> String {
    format!("{}/{}: {record:?}", at.topic, at.partition)
}

fn check_delivery(
    evidence: &Evidence,
    resets: &Resets<'_>,
    follow: &SubscriptionDelivery<'_>,
    progress: &mut PartitionProgress,
) -> Result<(), String> {
    let at = follow.at;
    let mut before = None;
    for record in follow.records {
        let offset = record.offset;
        if at.topic != SUBSCRIBED_TOPIC || !matches_filter(offset) {
            return Err(format!(
                "{} was delivered, but does not match the subscription",
                name(at, record)
            ));
        }
        if before.is_some_and(|before| offset <= before) {
            return Err(format!("{} was delivered after a later record", name(at, record)));
        }
        before = Some(offset);
        while progress.next < offset {
            let next = progress.next;
            let is_due = matches_filter(next) && !progress.delivered.contains(&next);
            if is_due && !resets.may_skip(at.partition, next, follow.returned) {
                return Err(format!(
                    "{} was delivered, but offset {next} was not",
                    name(at, record)
                ));
            }
            progress.next += 1;
        }
        let stored = evidence.log(at).filter(|log| offset < log.high_watermark);
        let stored = stored.and_then(|log| log.records.iter().find(|one| one.offset == offset));
        if stored.is_some_and(|stored| stored.checksum != record.checksum) {
            return Err(format!("{} was delivered, but is stored as {stored:?}", name(at, record)));
        }
        if stored.is_none() && !evidence.logs.is_empty() {
            return Err(format!("{} was delivered, but is not stored", name(at, record)));
        }
    }
    Ok(())
}

/// Checks that a new consumer does not start before an offset that an earlier consumer committed
/// when it closed.
fn check_uncommitted(
    resets: &Resets<'_>,
    follow: &SubscriptionDelivery<'_>,
    closed: &[CloseCommit<'_>],
) -> Result<(), String> {
    let Some(first) = follow.records.first() else { return Ok(()) };
    let before = closed.iter().filter(|closed| closed.returned < follow.opened);
    for closed in before {
        let committed = closed.positions.iter().find(|(at, _)| at == follow.at);
        let Some((_, committed)) = committed.filter(|(_, to)| first.offset < *to) else { continue };
        if !resets.may_repeat(closed, follow.returned) {
            let label = name(follow.at, first);
            return Err(format!(
                "{label} was delivered, although offset {committed} was committed"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;
    use crate::history::{Call, ClientId, OpResponse, Reset};

    fn at(topic: &str) -> PartitionName {
        PartitionName { topic: topic.to_owned(), partition: 0 }
    }

    fn subscribe(sample: &mut Sample, reset: Option<Reset>) {
        sample.op(Call::Subscribe { reset }, OpResponse::Done);
    }

    fn close(sample: &mut Sample, offset: u64) {
        let call = Call::Unsubscribe { acknowledged: vec![(at("log"), offset)] };
        sample.op(call, OpResponse::Done);
    }

    fn follow(sample: &mut Sample, topic: &str, offsets: &[u64]) {
        let seen = |offset: &u64| FetchedRecord {
            offset: *offset,
            record: None,
            checksum: 1,
            timestamp_ms: 1,
        };
        let records = offsets.iter().map(seen).collect();
        sample.op(Call::Follow, OpResponse::Followed(Some((at(topic), records))));
    }

    fn all(topic: &str, responses: &[&[u64]]) -> Sample {
        let mut sample = Sample::new();
        subscribe(&mut sample, None);
        responses.iter().for_each(|offsets| follow(&mut sample, topic, offsets));
        sample
    }

    fn violation_text(sample: &Sample) -> String {
        run(&sample.0).unwrap_err().text
    }

    #[test]
    fn redelivery_from_the_committed_offset_is_in_order() {
        let mut sample = all("log", &[&[0, 2, 4]]);
        close(&mut sample, 1);
        subscribe(&mut sample, None);
        follow(&mut sample, "log", &[2, 4, 6]);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn unmatched_reordered_and_skipped_records_are_violations() {
        assert!(violation_text(&all("log", &[&[0, 1]])).contains("does not match"));
        assert!(violation_text(&all("retained", &[&[0]])).contains("does not match"));
        assert!(violation_text(&all("log", &[&[0, 2, 0]])).contains("after a later record"));
        assert!(
            violation_text(&all("log", &[&[0], &[4]]))
                .contains("was delivered, but offset 2 was not")
        );
    }

    #[test]
    fn committed_records_are_not_redelivered() {
        let mut sample = all("log", &[&[0, 2]]);
        close(&mut sample, 3);
        follow(&mut sample, "log", &[2]);
        assert_eq!(run(&sample.0), Ok(()), "the consumer opened before the commit");
        subscribe(&mut sample, None);
        follow(&mut sample, "log", &[2]);
        assert!(violation_text(&sample).contains("although offset 3 was committed"));
        sample.0.history.ops.truncate(4);
        subscribe(&mut sample, Some(Reset::Earliest));
        follow(&mut sample, "log", &[0, 2]);
        assert_eq!(run(&sample.0), Ok(()));
        close(&mut sample, 3);
        subscribe(&mut sample, None);
        follow(&mut sample, "log", &[2]);
        assert!(!violation_text(&sample).is_empty(), "the reset preceded the commit");
    }

    #[test]
    fn a_second_consumer_continues_after_the_first() {
        let mut sample = all("log", &[&[0]]);
        subscribe(&mut sample, None);
        follow(&mut sample, "log", &[2, 4]);
        follow(&mut sample, "log", &[2]);
        for op in &mut sample.0.history.ops[2..4] {
            op.client = ClientId(2);
        }
        assert_eq!(run(&sample.0), Ok(()));
        // Create a violation: delay the delivery of offset 0 until after the second consumer has
        // received later offsets.
        sample.0.history.ops[1].returned =
            sample.0.history.ops[1].returned.take().map(|(_, outcome)| (99, outcome));
        assert!(violation_text(&sample).contains("was delivered, but offset 0 was not"));
    }

    #[test]
    fn a_reset_to_latest_skips_earlier_records() {
        let mut sample = all("log", &[&[0]]);
        subscribe(&mut sample, Some(Reset::Latest));
        follow(&mut sample, "log", &[6]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.0.history.ops[2].call = Call::Subscribe { reset: None };
        assert!(violation_text(&sample).contains("was delivered, but offset 2 was not"));
    }
}

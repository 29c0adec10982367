//! A durable subscription delivers every matching record.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::violation;
use super::subscription_history::Resets;
use super::{Check, Evidence, Violation};
use crate::history::{Call, Ms, OpResponse, PartitionName};
use crate::names::{SUBSCRIBED_TOPIC, matches_filter};

/// Checks at-least-once delivery for the durable subscription.
pub const SUBSCRIPTION_COMPLETE: Check = Check {
    name: "subscription_complete",
    guarantee: "every record that matches a durable subscription is delivered to one of its \
              consumers at least once, unless a reset to the latest offset skipped it",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let subscribes = |op: &&crate::history::Op| matches!(op.call, Call::Subscribe { .. });
    let Some(first) = evidence.history.ops.iter().find(subscribes) else { return Ok(()) };
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    let resets = Resets::of(evidence);
    let mut delivered: BTreeMap<&PartitionName, BTreeSet<u64>> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Some((_, OpResponse::Followed(Some((at, records))))) = op.response() {
            delivered.entry(at).or_default().extend(records.iter().map(|record| record.offset));
        }
    }
    for (partition, log) in evidence.logs.get(SUBSCRIBED_TOPIC).into_iter().flatten() {
        let at = PartitionName { topic: SUBSCRIBED_TOPIC.to_owned(), partition: *partition };
        for record in log.records.iter().filter(|record| matches_filter(record.offset)) {
            let is_delivered =
                delivered.get(&at).is_some_and(|delivered| delivered.contains(&record.offset));
            if !is_delivered && !resets.may_skip(*partition, record.offset, Ms::MAX) {
                let text =
                    format!("{record:?} of {SUBSCRIBED_TOPIC}/{partition} was never delivered");
                return Err(violation(SUBSCRIPTION_COMPLETE.name, text, &[first.id]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::FinalLog;
    use super::super::queues::tests::Sample;
    use super::*;
    use crate::history::{FetchedRecord, Outcome, Producer, RecordName, Reset};

    #[test]
    fn an_undelivered_record_is_a_violation() {
        let seen = |offset| FetchedRecord { offset, record: None, checksum: 1, timestamp_ms: 1 };
        let mut sample = Sample::new();
        let records = (0..4).map(seen).collect();
        let log = FinalLog { log_start: 0, high_watermark: 4, records };
        sample.0.logs.entry(SUBSCRIBED_TOPIC.to_owned()).or_default().insert(0, log);
        assert_eq!(run(&sample.0), Ok(()), "no subscription exists yet");
        sample.op(Call::Subscribe { reset: None }, OpResponse::Done);
        let at = PartitionName { topic: SUBSCRIBED_TOPIC.to_owned(), partition: 0 };
        sample.op(Call::Follow, OpResponse::Followed(Some((at.clone(), vec![seen(0)]))));
        assert!(run(&sample.0).unwrap_err().text.contains("offset: 2"));
        sample.op(Call::Follow, OpResponse::Followed(Some((at, vec![seen(2)]))));
        assert_eq!(run(&sample.0), Ok(()));
    }
    #[test]
    fn records_sent_after_a_reset_to_latest_must_be_delivered() {
        let mut sample = Sample::new();
        let reset = Some(Reset::Latest);
        sample.op(Call::Subscribe { reset }, OpResponse::Done);
        let record = RecordName { client: 7, number: 0 };
        let call = Call::Produce {
            at: PartitionName { topic: SUBSCRIBED_TOPIC.to_owned(), partition: 0 },
            producer: Producer { idempotent: true, is_pipelined: false, session: 0 },
            record,
            checksum: 1,
        };
        sample.op(call, OpResponse::Produced { offset: Some(0) });
        let seen = FetchedRecord { offset: 0, record: Some(record), checksum: 1, timestamp_ms: 1 };
        let log = FinalLog { log_start: 0, high_watermark: 1, records: vec![seen] };
        sample.0.logs.entry(SUBSCRIBED_TOPIC.to_owned()).or_default().insert(0, log);
        assert!(run(&sample.0).unwrap_err().text.contains("was never delivered"));
        sample.0.history.ops[1].invoked = 5;
        assert_eq!(run(&sample.0), Ok(()), "the reset and the produce were concurrent");
        let lost = Outcome::Unknown("connection lost".to_owned());
        sample.0.history.ops[0].returned = Some((0, lost));
        assert_eq!(run(&sample.0), Ok(()), "the node may have resolved the reset later");
    }
}

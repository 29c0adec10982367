//! The order of pipelined writes without sequence numbers, which only the nodes can keep.

use std::collections::BTreeMap;

use super::producer_order::stored_in_send_order;
use super::views::{record, sent, violation};
use super::{Check, Evidence, Violation};

/// Checks the writes of each Kafka connection and each `ProduceStream`.
pub const CONNECTION_ORDER: Check = Check {
    name: "connection_order",
    guarantee: "the successful writes of one connection are stored in send order, and a delay \
                alone fails no write between two successful ones",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    stored_in_send_order(evidence, CONNECTION_ORDER.name, |sent| {
        sent.producer.is_pipelined && sent.op.response().is_some()
    })?;
    let Some(load) = &evidence.load else { return Ok(()) };
    // For each connection that has had a success, the first failure after it.
    let mut failures = BTreeMap::new();
    let patient = sent(evidence).filter(|sent| Some(sent.op.client) != load.expiring);
    for sent in patient.filter(|sent| sent.producer.is_pipelined) {
        let connection = (sent.record.client, sent.producer.session, sent.at);
        if sent.op.response().is_none() {
            failures.entry(connection).and_modify(|it: &mut Option<_>| *it = it.or(Some(sent)));
        } else if let Some(Some(failed)) = failures.insert(connection, None) {
            let text = format!(
                "{} failed and the later {} succeeded, so a retry would be out of order",
                record(failed.record),
                record(sent.record)
            );
            let at = failed.op.returned_at();
            return Err(violation(CONNECTION_ORDER.name, text, at, &[failed.op, sent.op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::LoadRecord;
    use super::super::sample::Sample;
    use super::*;
    use crate::history::{Call, Outcome};

    /// Three writes, of which at most one fails.
    fn writes(is_pipelined: bool, failed: Option<usize>, stored: &[u64]) -> Evidence {
        let mut sample = Sample::default();
        (0..3).for_each(|n| sample.produce(n, n));
        sample.log(0, 3, stored);
        for (index, op) in sample.evidence.history.ops.iter_mut().enumerate() {
            let Call::Produce { producer, .. } = &mut op.call else { continue };
            (producer.idempotent, producer.is_pipelined) = (false, is_pipelined);
            if failed == Some(index) {
                op.returned = Some((1, Outcome::Unknown(String::new())));
            }
        }
        sample.evidence
    }

    #[test]
    fn successful_writes_are_stored_in_send_order() {
        assert_eq!(run(&writes(true, None, &[0, 1, 2])), Ok(()));
        assert!(run(&writes(true, None, &[0, 2, 1])).is_err());
        assert_eq!(run(&writes(true, Some(1), &[0, 2, 1])), Ok(()));
        assert_eq!(run(&writes(false, None, &[0, 2, 1])), Ok(()));
    }

    #[test]
    fn load_alone_fails_no_write_between_successful_ones() {
        let passes = |failed| {
            let load = Some(LoadRecord::default());
            run(&Evidence { load, ..writes(true, Some(failed), &[0, 1, 2]) }).is_ok()
        };
        assert_eq!([0, 1, 2].map(passes), [true, false, true]);
    }
}

//! Records are stored in the order in which their producer sent them.

use std::collections::BTreeMap;

use super::views::{SentRecord, logs, name, record, running_maxima, sent, violation};
use super::{Check, Evidence, Violation};

/// Checks that the records of an idempotent producer are stored in send order, and that a record is
/// stored after all those acknowledged before it was sent.
pub const PRODUCER_ORDER: Check = Check {
    name: "producer_order",
    guarantee: "the records of an idempotent producer are stored in send order; a record that was \
                acknowledged before another was sent has a lower offset",
    run,
};

/// Checks that the selected records of each producer are stored once and in send order.
pub(super) fn stored_in_send_order(
    evidence: &Evidence,
    check: &'static str,
    is_selected: fn(&SentRecord<'_>) -> bool,
) -> Result<(), Violation> {
    let sessions: BTreeMap<_, _> = sent(evidence)
        .filter(is_selected)
        .map(|sent| (sent.record, (sent.record.client, sent.producer.session)))
        .collect();
    for (part, log) in logs(evidence) {
        let mut last = BTreeMap::new();
        for seen in &log.records {
            let Some((found, session)) =
                seen.record.and_then(|found| Some((found, sessions.get(&found)?)))
            else {
                continue;
            };
            if let Some((before, offset)) = last.insert(session, (found, seen.offset))
                && before.number >= found.number
            {
                let text = format!(
                    "{} is at offset {} of {}, after the later {} at offset {offset}",
                    record(found),
                    seen.offset,
                    name(&part),
                    record(before)
                );
                return Err(violation(check, text, evidence.end.calm_since, &[]));
            }
        }
    }
    Ok(())
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    stored_in_send_order(evidence, PRODUCER_ORDER.name, |sent| sent.producer.idempotent)?;
    let known = sent(evidence).filter_map(|sent| {
        let (when, offset) = sent.acknowledged()?;
        Some((sent.at, when, offset, sent.op))
    });
    let known = running_maxima(known);
    for sent in sent(evidence) {
        let Some((when, offset)) = sent.acknowledged() else { continue };
        let before = known.get(sent.at).and_then(|floor| floor.before(sent.op.invoked));
        if let Some((earlier, op)) = before
            && earlier >= offset
        {
            let text = format!(
                "{} was sent at {} ms and is at offset {offset} of {}, although offset {earlier} \
                 had been acknowledged before",
                record(sent.record),
                sent.op.invoked,
                name(sent.at)
            );
            return Err(violation(PRODUCER_ORDER.name, text, when, &[op, sent.op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn records_are_stored_in_send_order() {
        let mut sample = Sample::default();
        (0..3).for_each(|n| sample.produce(n, n));
        sample.log(0, 3, &[0, 1, 2]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(0, 3, &[0, 2, 1]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("record 1"));
    }

    #[test]
    fn an_earlier_acknowledgement_has_a_lower_offset() {
        let mut sample = Sample::default();
        sample.produce(0, 7);
        sample.produce(1, 6);
        assert!(run(&sample.evidence).unwrap_err().text.contains("offset 7 had been"));
    }
}

//! Checks that a produce with an unknown outcome takes effect at most once.

use std::collections::BTreeMap;

use super::views::{logs, name, record, sent, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Outcome, RecordName};

/// Checks that a rejected record is never stored, and that a record with an unknown outcome is
/// stored at most once.
pub const UNKNOWN_RESOLVED: Check = Check {
    name: "unknown_resolved",
    guarantee: "a record with an unknown outcome is stored once or not at all; a rejected record \
                is not stored",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut counts: BTreeMap<RecordName, usize> = BTreeMap::new();
    for (_, log) in logs(evidence) {
        for found in log.records.iter().filter_map(|seen| seen.record) {
            *counts.entry(found).or_default() += 1;
        }
    }
    for sent in sent(evidence) {
        let count = counts.get(&sent.record).copied().unwrap_or_default();
        let (when, allowed, outcome) = match &sent.op.returned {
            Some((when, Outcome::Rejected(reason))) => {
                (*when, 0, format!("was rejected: {}", reason.text))
            }
            Some((when, Outcome::Unknown(reason))) if sent.producer.idempotent => {
                (*when, 1, format!("had an unknown outcome: {reason}"))
            }
            Some((_, Outcome::Unknown(_) | Outcome::Ok(_))) | None => continue,
        };
        if count > allowed {
            let text = format!(
                "{} {outcome}; {} contains it {count} times",
                record(sent.record),
                name(sent.at)
            );
            return Err(violation(UNKNOWN_RESOLVED.name, text, when, &[sent.op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;
    use crate::history::{OpRejection, Outcome};

    #[test]
    fn an_unknown_record_is_stored_at_most_once_and_a_rejected_one_never() {
        let mut sample = Sample::default();
        sample.produce(0, 0);
        sample.evidence.history.ops[0].returned = Some((1, Outcome::Unknown("lost".to_owned())));
        for records in [&[][..], &[0]] {
            sample.log(0, records.len() as u64, records);
            assert_eq!(run(&sample.evidence), Ok(()));
        }
        sample.log(0, 2, &[0, 0]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("2 times"));
        sample.log(0, 1, &[0]);
        let rejection = OpRejection { kind: "THROTTLED".to_owned(), text: "later".to_owned() };
        sample.evidence.history.ops[0].returned = Some((1, Outcome::Rejected(rejection)));
        assert!(run(&sample.evidence).unwrap_err().text.contains("later"));
    }
}

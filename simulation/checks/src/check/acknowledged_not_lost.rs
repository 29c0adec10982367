//! Durability: acknowledged records are never lost.

use super::views::{name, record, sent, violation};
use super::{Check, Evidence, Violation};

/// Checks that the final log contains every acknowledged record.
pub const ACKNOWLEDGED_NOT_LOST: Check = Check {
    name: "acknowledged_not_lost",
    guarantee: "an acknowledged record stays at its acknowledged offset until retention or a \
                client deletes it",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for sent in sent(evidence) {
        let Some((when, offset)) = sent.acknowledged() else { continue };
        let Some(log) = evidence.log(sent.at) else { continue };
        if offset < log.log_start {
            continue;
        }
        let index = usize::try_from(offset - log.log_start).unwrap_or(usize::MAX);
        let found = log.records.get(index);
        let is_same_record = found.is_some_and(|found| {
            found.offset == offset
                && found.record == Some(sent.record)
                && found.checksum == sent.checksum
        });
        if !is_same_record {
            let text = format!(
                "{} was acknowledged at {when} ms at offset {offset} of {}, but the final log has \
                 {found:?} at that offset (log start {}, high watermark {})",
                record(sent.record),
                name(sent.at),
                log.log_start,
                log.high_watermark
            );
            return Err(violation(ACKNOWLEDGED_NOT_LOST.name, text, when, &[sent.op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn acknowledged_records_are_stored_unless_deleted() {
        let mut sample = Sample::default();
        (0..4).for_each(|n| sample.produce(n, n));
        sample.log(2, 4, &[2, 3]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(2, 4, &[3, 2]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("offset 2 of t/0"));
        sample.log(2, 3, &[2]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("record 3"));
    }
}

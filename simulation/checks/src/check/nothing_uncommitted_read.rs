//! Consumers read only committed records.

use super::views::{name, reads, violation};
use super::{Check, Evidence, Violation};

/// Checks reads against the high watermark and the final log.
pub const NOTHING_UNCOMMITTED_READ: Check = Check {
    name: "nothing_uncommitted_read",
    guarantee: "no record is read at or above the high watermark, and every record that is read is \
              in the final log unless retention or a client deleted it",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for read in reads(evidence) {
        for seen in read.records {
            let offset = seen.offset;
            if offset >= read.high_watermark {
                let text = format!(
                    "offset {offset} of {} was read while the high watermark was {}",
                    name(read.at),
                    read.high_watermark
                );
                let check = NOTHING_UNCOMMITTED_READ.name;
                return Err(violation(check, text, read.returned, &[read.op]));
            }
            let Some(log) = evidence.log(read.at) else { continue };
            if offset >= log.log_start && offset >= log.high_watermark {
                let text = format!(
                    "offset {offset} of {} was read, but the final high watermark is {}",
                    name(read.at),
                    log.high_watermark
                );
                let check = NOTHING_UNCOMMITTED_READ.name;
                return Err(violation(check, text, read.returned, &[read.op]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn only_committed_records_are_read() {
        let mut sample = Sample::default();
        sample.fetch(0, 2, &[0, 1]);
        sample.log(0, 2, &[0, 1]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(0, 1, &[0]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("final high watermark"));
        sample.log(2, 2, &[]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.fetch(0, 1, &[0, 1]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("high watermark was 1"));
    }
}

//! The events of a unit of work are stored exactly if its send or acknowledgement took effect.

use std::collections::BTreeMap;

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::JobWrite;

/// Accounts for every job by the stored events.
pub const EVENTS_UNITS_ATOMIC: Check = Check {
    name: "events_units_atomic",
    guarantee: "a job exists exactly if the events of its sender are stored, and is then either \
                in its queue or acknowledged by one unit whose events are stored; queued jobs \
                have the order of their events",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_UNITS_ATOMIC.name, check)
}

#[derive(Default)]
struct Tally {
    sent: usize,
    acknowledged: usize,
    queued: usize,
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    let mut jobs: BTreeMap<Option<u64>, Tally> = BTreeMap::new();
    for (append, _) in log.stored() {
        match append.spec.job {
            Some(JobWrite::Send) => jobs.entry(Some(append.spec.number)).or_default().sent += 1,
            Some(JobWrite::Acknowledge(job)) => {
                jobs.entry(Some(job)).or_default().acknowledged += 1
            }
            None => {}
        }
    }
    for job in &log.last.jobs {
        jobs.entry(*job).or_default().queued += 1;
    }
    for (job, Tally { sent, acknowledged, queued }) in jobs {
        if sent != acknowledged + queued {
            let sender = job.and_then(|job| log.appends.get(&job));
            let text = format!(
                "by the stored events, job {job:?} has {sent} sends and {acknowledged} \
                 acknowledgements, but its queue has {queued} copies"
            );
            return Err((sender.map_or(log.finish, |append| append.op), text));
        }
    }
    let positions = log.last.jobs.iter().flatten().filter_map(|job| log.appends.get(job)?.first);
    if !positions.is_sorted() {
        return Err((
            log.finish,
            "the queued jobs are not in the order of their events".to_owned(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, UNKNOWN, spec};
    use super::EVENTS_UNITS_ATOMIC as CHECK;
    use crate::history::events::{AppendSpec, JobWrite};

    fn unit(number: u64, job: JobWrite) -> AppendSpec {
        AppendSpec { job: Some(job), ..spec(number, &["a"]) }
    }

    /// Job 1 is acknowledged, job 2 is not, and job 3 was not sent.
    fn with_queue(jobs: &[u64]) -> Sample {
        let mut sample = Sample::default();
        sample.append(unit(1, JobWrite::Send)).append(unit(2, JobWrite::Send));
        sample.attempt(unit(3, JobWrite::Send), UNKNOWN).append(unit(4, JobWrite::Acknowledge(1)));
        sample.attempt(unit(5, JobWrite::Acknowledge(2)), UNKNOWN);
        sample.last.jobs = jobs.iter().copied().map(Some).collect();
        sample
    }

    #[test]
    fn whole_units_are_accepted() {
        with_queue(&[2]).passes(&CHECK);
    }

    #[test]
    fn a_lost_or_repeated_send_is_a_violation() {
        with_queue(&[]).fails(&CHECK, "has 0 copies");
        with_queue(&[2, 2]).fails(&CHECK, "has 2 copies");
    }

    #[test]
    fn jobs_in_another_order_than_their_events_are_a_violation() {
        with_queue(&[2, 6]).append(unit(6, JobWrite::Send)).passes(&CHECK);
        with_queue(&[6, 2]).append(unit(6, JobWrite::Send)).fails(&CHECK, "order of their events");
    }

    #[test]
    fn a_send_without_its_events_is_a_violation() {
        with_queue(&[2, 3]).fails(&CHECK, "0 sends");
    }

    #[test]
    fn events_without_their_acknowledgement_are_a_violation() {
        with_queue(&[1, 2]).fails(&CHECK, "1 acknowledgements");
        let second = unit(6, JobWrite::Acknowledge(1));
        with_queue(&[2]).append(second).fails(&CHECK, "2 acknowledgements");
    }
}

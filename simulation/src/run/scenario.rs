//! The harness's part of a run of a scenario file: its schedule, and the pauses of writes.

use super::{POLL_MS, Run, violation_of};
use crate::check::{Probe, ReplicaEvent, Violation};
use crate::cluster::LAG_MAX;
use crate::history::{ClientId, Ms, Op};
use crate::report::scenario::{NOT_STARTED, ScenarioReport, time};
use crate::scenario::ScenarioFile;
use crate::trace::{Event, TimedEvent};

/// Time limit for a new cluster to become healthy. Slow links and disks need most of a minute.
const FOUNDING_MS: Ms = 180_000;
/// Interval between two observations of the majorities.
const OBSERVE_MS: Ms = 10;
/// Shorter pauses are left out of the timeline.
const LISTED_PAUSE_MS: Ms = 1_000;

impl Run {
    /// Waits until the cluster of a scenario file is healthy. The client that creates the topics
    /// would give up on one that starts slowly.
    pub(super) fn await_founding(&mut self) -> Result<(), Violation> {
        let end = self.cluster.now() + FOUNDING_MS;
        while self.cluster.params.file.is_some() {
            (0..POLL_MS).try_for_each(|_| self.step())?;
            let (problems, now) = (self.cluster.health_problems(LAG_MAX), self.cluster.now());
            let has_leaders = (0..=self.cluster.shards).all(|it| self.cluster.leader(it).is_some());
            if has_leaders && problems.is_empty() {
                break;
            }
            if now >= end {
                let (limit, problems) = (time(FOUNDING_MS), problems.join("; "));
                let text = format!("the cluster did not start within {limit}: {problems}");
                return Err(violation_of("founding", text, now));
            }
        }
        Ok(())
    }

    /// Waits for a healthy cluster, with which the schedule of a scenario file begins.
    pub(super) fn prepare_schedule(&mut self) -> Result<(), Violation> {
        self.await_founding()?;
        self.schedule_begin = self.cluster.params.file.is_some().then_some(self.cluster.now());
        Ok(())
    }

    /// Attributes a failed start to the scenario file, if that has a possible cause.
    pub(super) fn attribute(&self, violation: Violation) -> Violation {
        let file = self.cluster.params.file.as_ref().filter(|_| violation.check == "founding");
        let Some(advice) = file.and_then(ScenarioFile::founding_advice) else { return violation };
        let text = format!("{}\n{advice}", violation.text);
        Violation { check: NOT_STARTED.to_owned(), text, ..violation }
    }

    pub(super) fn run_schedule(&mut self) -> Result<(), Violation> {
        // The last rounds end and observe the faults that last until the end.
        for _ in 0..self.cluster.params.work_ms / OBSERVE_MS + 3 {
            self.cluster.observe_majorities();
            (0..OBSERVE_MS).try_for_each(|_| self.step())?;
        }
        Ok(())
    }

    /// Returns the report, if the schedule has begun.
    pub(super) fn scenario_report(&self) -> Option<ScenarioReport> {
        let (begin, file) = (self.schedule_begin?, self.cluster.params.file.as_ref()?);
        let history = self.recorder.history();
        let writers = (1..=file.cluster.shards).map(ClientId);
        let pauses = Vec::from_iter(writers.flat_map(|it| pauses(&history.ops, it, begin)));
        let write_pause_ms = pauses.iter().map(|(_, ms)| *ms).max().unwrap_or(0);
        let mut events = Vec::from_iter(self.cluster.trace.shown().iter().filter_map(describe));
        let listed = pauses.into_iter().filter(|(_, ms)| *ms >= LISTED_PAUSE_MS);
        events.extend(
            listed.map(|(at, ms)| (at, format!("a shard's writes pause for {}", time(ms)))),
        );
        events
            .extend(self.evidence.end.whole_at.map(|at| (at, "the cluster is healthy".to_owned())));
        events.sort_by_key(|(at, _)| *at);
        let timeline = events.into_iter().filter_map(|(at, it)| Some((at.checked_sub(begin)?, it)));
        Some(ScenarioReport {
            begin_ms: begin,
            write_pause_ms,
            has_lost_majority: self.cluster.event_counts.contains_key("majority-lost"),
            timeline: timeline.collect(),
        })
    }
}

/// Returns the start and duration of each period since `begin` in which a client's writes got no
/// acknowledgement. The last one ends with the client's last attempt.
fn pauses(ops: &[Op], writer: ClientId, begin: Ms) -> Vec<(Ms, Ms)> {
    let own = || ops.iter().filter(|op| op.client == writer);
    let mut times = Vec::from_iter(own().filter_map(|op| Some(op.response()?.0)));
    times.extend(own().map(|op| op.invoked).max());
    times.retain(|at| *at > begin);
    times.push(begin);
    times.sort_unstable();
    times.windows(2).map(|pair| (pair[0], pair[1] - pair[0])).collect()
}

fn describe(timed: &TimedEvent) -> Option<(Ms, String)> {
    if let Event::Fault { name, detail, .. } = &timed.event {
        return Some((
            timed.at,
            format!("{name}: {detail}").trim_end_matches([':', ' ']).to_owned(),
        ));
    }
    let Event::Probe(Probe { node, shard, deed, .. }) = &timed.event else { return None };
    let is_election = matches!(deed, ReplicaEvent::Leads { .. });
    is_election.then(|| (timed.at, format!("n{node} leads shard {shard}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, OpId, OpResponse, Outcome};

    fn op(client: u32, invoked: Ms, acknowledged: Option<Ms>) -> Op {
        let unknown = (invoked + 1, Outcome::Unknown(String::new()));
        let returned = acknowledged.map_or(unknown, |at| (at, Outcome::Ok(OpResponse::Done)));
        let call = Call::DeleteTopic { topic: String::new() };
        Op { id: OpId(0), client: ClientId(client), call, invoked, returned: Some(returned) }
    }

    #[test]
    fn only_an_acknowledgement_of_the_same_writer_ends_a_pause() {
        let ops = [
            op(1, 10, Some(20)),
            op(1, 90, Some(110)),
            op(2, 200, Some(210)),
            op(1, 300, None),
            op(1, 400, Some(410)),
            op(1, 900, None),
        ];
        assert_eq!(pauses(&ops, ClientId(1), 100), [(100, 10), (110, 300), (410, 490)]);
    }
}

//! Counts the messages of a unit of work toward the `send_rate_max` of their queues.

use kontiki_base::Error;
use kontiki_queues::staging::RateDemand;

use super::subject::Subject;
use crate::Transactions;

/// The demands of a unit on the queues that have a rate limit.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    demands: Vec<RateDemand>,
    /// One entry for each of `demands`.
    subjects: Vec<Subject>,
    taken_ms: Option<i64>,
}

impl Rates {
    pub(super) fn push(&mut self, demand: RateDemand, subject: Subject) {
        self.demands.push(demand);
        self.subjects.push(subject);
    }

    /// Takes the rates of all queues, or of none.
    pub(crate) fn take(&mut self, service: &Transactions) -> Result<(), Error> {
        let now_ms = service.node.time_ms();
        let taken = service.queues.take_send_rates(&self.demands, now_ms);
        taken.map_err(|(index, error)| error.about(&self.subjects[index]))?;
        self.taken_ms = Some(now_ms);
        Ok(())
    }

    /// Gives the rates back, because the unit has stored nothing.
    pub(crate) fn refund(&self, service: &Transactions) {
        if let Some(taken_ms) = self.taken_ms {
            service.queues.refund_send_rates(&self.demands, taken_ms);
        }
    }
}

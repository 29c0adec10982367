//! Builds the outcomes of a committed unit of work from its shards' results, and counts its writes
//! in the metrics of the plain calls.

use kontiki_queues::SendOutcome;
use kontiki_queues::exchanges::stream_outcomes;
use kontiki_state::transaction::WriteResult;

use super::{Origin, Plan, Summary};
use crate::Transactions;
use crate::unit::WriteOutcome;

impl Plan {
    /// Returns one outcome for each write of the unit. `results` has one entry for each planned
    /// write: `None` for an input, and for an output whose result is not known.
    pub(crate) fn outcomes(
        &self,
        service: &Transactions,
        results: Vec<Option<WriteResult>>,
    ) -> Vec<WriteOutcome> {
        let mut outcomes = self.empty_outcomes.clone();
        for ((subject, summary), result) in self.summaries.iter().zip(results) {
            match summary {
                Summary::Records { topic, header } => {
                    if let Some(WriteResult::Appended(appended)) = result {
                        service.log.count_produced(topic, header);
                        outcomes[subject.first] = WriteOutcome::Produced(appended.base_offset.0);
                    }
                }
                Summary::Messages { location, bytes, origins } => {
                    let count = u32::try_from(origins.len()).expect("at most MESSAGES_MAX");
                    let sent = result.map(|result| match result {
                        WriteResult::Enqueued(reply) => {
                            service.queues.finish_enqueue(*location, count, *bytes, &reply)
                        }
                        WriteResult::Appended(reply) => {
                            stream_outcomes(location.partition, &reply, count.into())
                        }
                        WriteResult::Dropped => Vec::new(),
                    });
                    distribute(&mut outcomes, origins, sent);
                }
                Summary::Settlements(actions) => service.queues.count_settled(actions),
                Summary::Offsets => {}
            }
        }
        for outcome in &outcomes {
            if let WriteOutcome::Published(messages) = outcome {
                let unroutable = messages.iter().filter(|it| it.copies.is_empty()).count();
                service.queues.count_published(messages.len() as u64, unroutable as u64);
            }
        }
        outcomes
    }
}

/// Adds the results of one batch to the outcomes of its messages' writes. `sent` is empty if the
/// destination was deleted, and `None` if the results are not known.
fn distribute(outcomes: &mut [WriteOutcome], origins: &[Origin], sent: Option<Vec<SendOutcome>>) {
    let is_known = sent.is_some();
    let mut sent = sent.into_iter().flatten();
    for origin in origins {
        let outcome = &mut outcomes[origin.write];
        match (&mut *outcome, sent.next()) {
            (WriteOutcome::Sent(all), Some(one)) => all.push(one),
            (WriteOutcome::Published(all), Some(one)) => all[origin.message].copies.push(one),
            // As in a plain publish, a deleted queue counts as not matched.
            (WriteOutcome::Published(_), None) if is_known => {}
            _ => *outcome = WriteOutcome::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_queues::exchanges::PublishOutcome;

    use super::*;

    #[test]
    fn a_missing_result_is_never_reported_as_an_unroutable_message() {
        let published = |copies| WriteOutcome::Published(vec![PublishOutcome { copies }]);
        let after = |sent| {
            let mut outcomes = [WriteOutcome::Sent(Vec::new()), published(Vec::new())];
            distribute(&mut outcomes, &[0, 1].map(|write| Origin { write, message: 0 }), sent);
            outcomes
        };
        let id = |id: &str| SendOutcome { message_id: id.to_owned(), duplicate: false };
        assert_eq!(
            after(Some(vec![id("a"), id("b")])),
            [WriteOutcome::Sent(vec![id("a")]), published(vec![id("b")])]
        );
        assert_eq!(after(Some(Vec::new())), [WriteOutcome::Done, published(Vec::new())]);
        assert_eq!(after(None), [WriteOutcome::Done, WriteOutcome::Done]);
    }
}

//! The AppendEntries requests of one replication stream that await their responses.

use std::collections::VecDeque;

use tokio::time::Instant;

use crate::types::AppendResult;

/// Tracks in-flight AppendEntries requests, and the responses that are not yet passed to openraft.
///
/// openraft takes a response to also confirm the empty requests sent right after it, and extends
/// the leader lease accordingly. Those requests may have been lost, so a response is held back
/// until they are answered too.
#[derive(Default)]
pub(super) struct InFlightAppends {
    /// For each in-flight request, the size of its entries (0 if it has none) and its send time.
    pub(super) requests: VecDeque<(usize, Instant)>,
    /// The total size of `requests`.
    pub(super) bytes: usize,
    responses: VecDeque<AppendResult>,
}

impl InFlightAppends {
    pub(super) fn on_sent(&mut self, entry_bytes: usize) {
        self.requests.push_back((entry_bytes, Instant::now()));
        self.bytes += entry_bytes;
    }

    /// Returns the request's send time if it had entries.
    pub(super) fn on_response(&mut self, response: AppendResult) -> Option<Instant> {
        self.responses.push_back(response);
        let (entry_bytes, sent_at) = self.requests.pop_front()?;
        self.bytes -= entry_bytes;
        (entry_bytes > 0).then_some(sent_at)
    }

    /// Returns the next AppendEntries response to pass to openraft. It is held back while an empty
    /// request sent right after it is still unanswered.
    pub(super) fn pop_response(&mut self) -> Option<AppendResult> {
        let covers_more = matches!(self.requests.front(), Some((0, _)));
        let rejected = self.responses.back().is_some_and(Result::is_err);
        if covers_more && !rejected { None } else { self.responses.pop_front() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LogId, log_id};

    fn id(index: u64) -> LogId {
        log_id(1, index)
    }

    #[test]
    fn response_is_withheld_until_following_empty_requests_have_responses() {
        let mut in_flight = InFlightAppends::default();
        in_flight.on_sent(100);
        in_flight.on_sent(0);
        in_flight.on_sent(0);
        in_flight.on_sent(100);
        in_flight.on_response(Ok(Some(id(5))));
        assert_eq!(in_flight.pop_response(), None);
        in_flight.on_response(Ok(Some(id(5))));
        assert_eq!(in_flight.pop_response(), None);
        in_flight.on_response(Ok(Some(id(5))));
        for _ in 0..3 {
            assert_eq!(in_flight.pop_response(), Some(Ok(Some(id(5)))));
        }
        assert_eq!(in_flight.pop_response(), None);
        in_flight.on_response(Ok(Some(id(6))));
        assert_eq!(in_flight.pop_response(), Some(Ok(Some(id(6)))));
    }

    #[test]
    fn rejection_is_not_withheld() {
        let mut in_flight = InFlightAppends::default();
        in_flight.on_sent(100);
        in_flight.on_sent(0);
        in_flight.on_sent(0);
        in_flight.on_response(Ok(Some(id(5))));
        let rejection = Err(crate::types::AppendError::Conflict { log_id: id(5), hint: None });
        in_flight.on_response(rejection.clone());
        assert_eq!(in_flight.pop_response(), Some(Ok(Some(id(5)))));
        assert_eq!(in_flight.pop_response(), Some(rejection));
    }
}

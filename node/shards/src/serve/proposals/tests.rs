//! Tests of the order, the limit and the wake-ups of a stream of forwarded proposals.

use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Wake, Waker};

use kontiki_base::batch::Record;
use kontiki_state::queue::{Enqueue, Origin};

use super::*;

#[derive(Default)]
struct WakeCounter(AtomicU32);

impl Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A stream of the proposals 1 to 3 of one round, of which two may be in flight.
struct Fixture {
    proposals: ProposalStream<BoxStream<'static, Result<ProposeRequest, Status>>>,
    submitted: Vec<u64>,
    wakes: Arc<WakeCounter>,
}

impl Fixture {
    fn new() -> Self {
        let requests = [1, 2, 3].map(|correlation_id| {
            Ok(ProposeRequest { correlation_id, shard: 1, round: 4, ..Default::default() })
        });
        let proposals = ProposalStream::new(stream::iter(requests).boxed(), 2);
        Self { proposals, submitted: Vec::new(), wakes: Arc::default() }
    }

    /// Returns the id of the next result, and whether it is a success.
    fn poll(&mut self) -> Poll<Option<(u64, bool)>> {
        let waker = Waker::from(Arc::clone(&self.wakes));
        let polled = self.proposals.poll_next(&mut Context::from_waker(&waker), |request, _| {
            self.submitted.push(request.correlation_id);
            Ok(())
        });
        polled.map(|next| next.map(|it| (it.correlation_id, it.result.is_ok())))
    }

    fn complete(&self, correlation_id: u64, result: Result<Bytes, Error>) {
        let completion = Completion { round: (1, 4), correlation_id, result };
        assert!(self.proposals.sender.try_send(completion).is_ok());
    }
}

#[test]
fn a_stream_submits_up_to_its_limit_and_is_woken_only_by_results() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.poll(), Poll::Pending);
    assert_eq!(fixture.submitted, [1, 2]);
    for (wakes, id) in [(0, 2), (1, 3), (2, 1)] {
        assert_eq!(fixture.poll(), Poll::Pending);
        assert_eq!(fixture.wakes.0.load(Ordering::Relaxed), wakes);
        fixture.complete(id, Ok(Bytes::new()));
        assert_eq!(fixture.poll(), Poll::Ready(Some((id, true))));
    }
    assert_eq!(fixture.poll(), Poll::Ready(None));
    assert_eq!(fixture.submitted, [1, 2, 3]);
}

#[test]
fn a_stream_submits_no_further_proposal_of_a_refused_round() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.poll(), Poll::Pending);
    fixture.complete(1, Err(Error::not_leader("shard", None)));
    assert_eq!(fixture.poll(), Poll::Ready(Some((1, false))));
    assert_eq!(fixture.poll(), Poll::Ready(Some((3, false))));
    assert_eq!(fixture.submitted, [1, 2]);
}

#[test]
fn a_refusal_that_will_be_retried_ends_its_round() {
    let mut refused = RefusedRounds::default();
    refused.record((1, 4), &Ok(Bytes::new()));
    refused.record((1, 4), &Err(Error::outcome_unknown("the leader")));
    assert!(!refused.contains((1, 4)));
    // A proposal with an envelope has round 0.
    for round in [(1, 4), (1, 3), (2, 0)] {
        refused.record(round, &Err(Error::not_leader("shard", None)));
    }
    let found = [(1, 4), (1, 5), (2, 4), (2, 0)].map(|round| refused.contains(round));
    assert_eq!(found, [true, false, false, false]);
}

#[test]
fn only_a_transfer_from_a_purged_queue_is_rejected() {
    let records = [Record { key: None, value: None, headers: Vec::new(), timestamp_ms: 1 }];
    let (header, _) = kontiki_base::batch::build_for_transfer(records.iter()).unwrap();
    let rejection = |source: Option<u64>| {
        let origin = source.map(PartitionId).map(|queue| Origin {
            queue,
            first_sequence: 0,
            shared: None,
            gapped: None,
            is_redrive: false,
        });
        let (queue, attributes, sizes) = (PartitionId(1), Vec::new(), Vec::new());
        let enqueue =
            Enqueue { queue, payload: 0, header, attributes, origin, sizes, aliases: None };
        let command = shard::Command::from(queue::Command::Enqueue(enqueue)).encode();
        check_source(&command, |id| id == PartitionId(3)).err().map(|error| error.kind)
    };
    assert_eq!([None, Some(2), Some(3)].map(rejection), [None, None, Some(Kind::Conflict)]);
}

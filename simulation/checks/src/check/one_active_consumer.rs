//! A queue with a single active consumer delivers to one consumer at a time.

use super::queues::{received, settlements, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Action, ClientId, Ms, OpId, OpResponse};
use crate::names::SINGLE;

/// Checks that on a queue with a single active consumer, two consumers never hold leases at the
/// same time.
pub const ONE_ACTIVE_CONSUMER: Check = Check {
    name: "one_active_consumer",
    guarantee: "a queue with a single active consumer delivers nothing to another consumer as \
                long as the active one has a leased message",
    run,
};

/// A lease that a client received.
struct Lease<'e> {
    client: ClientId,
    id: &'e str,
    op: OpId,
    /// When the client got the message, by its own clock. `settled` is when it settled it.
    returned: Ms,
    settled: Ms,
    /// When the lease started, by the clock of the queue's shard. `until_ms` is when it expires.
    granted_ms: i64,
    until_ms: i64,
}

fn leases(evidence: &Evidence) -> Vec<Lease<'_>> {
    let settlements = settlements(evidence);
    let mut leases = Vec::new();
    for (key, deliveries) in received(evidence) {
        for recv in deliveries.into_iter().filter(|_| key.0 == SINGLE) {
            let Some((returned, _)) = recv.op.response() else { continue };
            let requests = settlements.get(&(key, recv.delivery.number));
            let requests = requests.map(Vec::as_slice).unwrap_or_default();
            let ends = requests.iter().filter(|(_, action)| *action != Action::Extend);
            let extended = requests.iter().filter_map(|(op, _)| match op.response() {
                Some((_, OpResponse::Settled { done: true, until_ms })) => Some(*until_ms),
                _ => None,
            });
            leases.push(Lease {
                client: recv.op.client,
                id: key.1,
                op: recv.op.id,
                returned,
                settled: ends.map(|(op, _)| op.invoked).min().unwrap_or(Ms::MAX),
                granted_ms: recv.delivery.granted_ms,
                until_ms: extended.fold(recv.delivery.until_ms, i64::max),
            });
        }
    }
    leases.sort_by_key(|lease| (lease.granted_ms, lease.op));
    leases
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let leases = leases(evidence);
    for (index, next) in leases.iter().enumerate() {
        for earlier in leases[..index].iter().filter(|earlier| earlier.client != next.client) {
            if next.granted_ms < earlier.until_ms && next.returned < earlier.settled {
                let text = format!(
                    "c{} had leased {} of {SINGLE} until {} by the shard's clock, but c{} received \
                     {} at {}",
                    earlier.client.0,
                    earlier.id,
                    earlier.until_ms,
                    next.client.0,
                    next.id,
                    next.granted_ms
                );
                return Err(violation(ONE_ACTIVE_CONSUMER.name, text, &[earlier.op, next.op]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::super::{Probe, ReplicaEvent};
    use super::*;

    fn two_leases() -> Sample {
        let mut sample = Sample::new();
        sample.receive(SINGLE, &[(0, "1-0", 1, 0)]);
        sample.receive(SINGLE, &[(1, "1-1", 1, 50)]);
        sample
    }

    #[test]
    fn overlapping_leases_of_two_consumers_are_a_violation() {
        let mut sample = two_leases();
        assert_eq!(run(&sample.0), Ok(()), "both leases belong to one client");
        sample.0.history.ops[1].client = ClientId(2);
        let text = run(&sample.0).unwrap_err().text;
        assert_eq!(
            text,
            "c1 had leased 1-0 of single until 100 by the shard's clock, but c2 received 1-1 at 50"
        );
        let probe =
            Probe { at: 12, node: 1, shard: 1, replica: 1, deed: ReplicaEvent::Leads { term: 2 } };
        sample.0.probes.push(probe);
        assert!(run(&sample.0).is_err(), "a leader change excuses nothing");
    }

    #[test]
    fn settled_and_expired_leases_do_not_overlap() {
        let mut sample = Sample::new();
        sample.receive(SINGLE, &[(0, "1-0", 1, 0)]);
        sample.settle(SINGLE, "1-0", 1, Action::Release, 0);
        sample.receive(SINGLE, &[(1, "1-1", 1, 50)]);
        sample.receive(SINGLE, &[(0, "1-0", 2, 150)]);
        sample.0.history.ops[2].client = ClientId(2);
        assert_eq!(run(&sample.0), Ok(()));
    }
}

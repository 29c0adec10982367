//! The periods in which a node may lose its connected consumers. A leader change is not one.

use serde::{Deserialize, Serialize};

use super::Evidence;
use crate::history::{Call, ConsumerCall, Ms, Op};

/// Time for a node to replace its broken connections after its links are repaired.
const RECONNECT_MS: Ms = 2_000;

/// A period in which a node was down, or could not reach the other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// The node.
    pub node: u32,
    /// Whether the node's process ended.
    pub is_down: bool,
    /// Start of the period.
    pub from: Ms,
    /// End of the period.
    pub until: Ms,
}

/// Returns the time from which a consumer may be lost if it attached through `node` at `attached`;
/// `Ms::MAX` if never.
pub(super) fn may_be_lost_from(evidence: &Evidence, node: u32, attached: Ms) -> Ms {
    let affects = |outage: &&Outage| {
        let margin = if outage.is_down { 0 } else { RECONNECT_MS };
        outage.node == node && attached <= outage.until + margin
    };
    evidence.outages.iter().filter(affects).map(|outage| outage.from).min().unwrap_or(Ms::MAX)
}

/// A receive stream whose node had an outage while it was open. The queue's leader may then detach
/// its consumer, which releases the stream's leases before they expire.
pub(super) struct LostStream<'e> {
    op: &'e Op,
    /// The earliest time of the release.
    pub(super) from: Ms,
    /// The time at which the client stopped using the stream.
    pub(super) ended: Ms,
}

impl LostStream<'_> {
    /// Whether `receive` read from this stream.
    pub(super) fn contains(&self, receive: &Op) -> bool {
        receive.client == self.op.client && receive.id > self.op.id && receive.invoked <= self.ended
    }
}

pub(super) fn lost_streams(evidence: &Evidence) -> Vec<LostStream<'_>> {
    let streams = evidence.history.ops.iter().filter_map(|op| {
        let Call::Consumer(ConsumerCall::Stream { node }) = op.call else { return None };
        let from = may_be_lost_from(evidence, node, op.invoked).max(op.invoked);
        Some(LostStream { op, from, ended: op.returned_at() })
    });
    streams.filter(|stream| stream.from < stream.ended).collect()
}

#[cfg(test)]
mod tests {
    use super::super::attempts_exact::ATTEMPTS_EXACT;
    use super::super::queues::tests::Sample;
    use super::super::queues::{NEVER_EARLY, ONE_LEASE_AT_A_TIME};
    use super::*;
    use crate::history::{ClientId, OpResponse, Outcome};
    use crate::names::{BULKY, BULKY_ATTEMPTS_MAX};

    /// A stream through node 1 receives a message at 15 ms. Another client gets it at 25 ms, with
    /// the given delivery number, although its lease has not expired.
    fn redelivered_early(number: u32, node: u32, from: Ms) -> Evidence {
        let mut sample = Sample::new();
        sample.op(Call::Consumer(ConsumerCall::Stream { node: 1 }), OpResponse::Done);
        sample.receive(BULKY, &[(0, "1-0", 1, 0)]);
        sample.receive(BULKY, &[(0, "1-0", number, 50)]);
        sample.0.history.ops[0].returned = Some((100, Outcome::Ok(OpResponse::Done)));
        sample.0.history.ops[2].client = ClientId(2);
        sample.0.outages.push(Outage { node, is_down: false, from, until: 90 });
        sample.0
    }

    #[test]
    fn only_an_earlier_outage_of_the_streams_node_explains_a_release() {
        let extra_attempt = (NEVER_EARLY, BULKY_ATTEMPTS_MAX + 1);
        for (check, number) in [(ONE_LEASE_AT_A_TIME, 2), (ATTEMPTS_EXACT, 3), extra_attempt] {
            assert_eq!((check.run)(&redelivered_early(number, 1, 18)), Ok(()));
            assert!((check.run)(&redelivered_early(number, 2, 18)).is_err(), "another node");
            assert!((check.run)(&redelivered_early(number, 1, 30)).is_err(), "a later outage");
        }
    }

    #[test]
    fn a_lost_stream_releases_only_its_own_leases_and_each_once() {
        let mut unary = redelivered_early(2, 1, 18);
        unary.history.ops[1].client = ClientId(3);
        assert!((ONE_LEASE_AT_A_TIME.run)(&unary).is_err());
        assert!((ONE_LEASE_AT_A_TIME.run)(&redelivered_early(1, 1, 18)).is_err());
        assert!((ATTEMPTS_EXACT.run)(&redelivered_early(4, 1, 18)).is_err());
        assert!((NEVER_EARLY.run)(&redelivered_early(BULKY_ATTEMPTS_MAX + 2, 1, 18)).is_err());
    }
}

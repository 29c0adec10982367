//! Fits a response into its queue's turn on the link to another node. The scheduler has reserved
//! that turn from an estimate of the messages' size.

use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::outbox::{Flow, Reservation, is_covered, payload_bytes, turn_deadline};
use kontiki_shards::wire::Receive;
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::delivery::leased::LeaseGuard;
use crate::state::Queues;

/// How long messages that are larger than estimated stay leased while they wait for another turn.
const LEASED_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long even a long poll with a shorter wait time waits for its turn.
const POLL_TURN_WAIT_MIN: Duration = Duration::from_secs(2);

/// Returns when a receive from another node, which waits for messages `until` a time, stops waiting
/// for its turn.
pub(super) fn gives_up_at(
    reading: &ReadContext<'_>,
    receive: &Receive,
    until: Instant,
) -> Option<Instant> {
    let latest = turn_deadline(until, reading.deadline);
    let of_long_poll = until.max(reading.started + POLL_TURN_WAIT_MIN).min(latest);
    receive.flow.as_ref().map(|_| if receive.wait_ms == 0 { latest } else { of_long_poll })
}

fn reserved_bytes(leases: &LeaseGuard) -> u64 {
    leases.turns.iter().map(Reservation::bytes).sum()
}

/// Returns the size to which the response with these leases is cut.
pub(super) fn response_bytes_max(
    reading: &ReadContext<'_>,
    flow: Option<&Flow>,
    leases: &LeaseGuard,
) -> u64 {
    let limit = reading.node.options.queues.receive_bytes_max as u64;
    flow.map_or(limit, |flow| limit.min(flow.room().max(2 * reserved_bytes(leases))))
}

/// Uses up the turns of `leases` for a response with `count` messages. Returns whether they cover
/// it; otherwise the caller must [wait](wait_for_turn) for another.
pub(super) fn spend_turns(
    queues: &Queues,
    queue: PartitionId,
    leases: &mut LeaseGuard,
    count: usize,
    payloads: &[Bytes],
) -> bool {
    let (bytes, reserved) = (payload_bytes(payloads), reserved_bytes(leases));
    if let Some(dispatcher) = queues.dispatchers.get(queue).filter(|_| count > 0) {
        dispatcher.lock().scheduler.record_size(bytes / count as u64);
    }
    leases.turns.clear();
    is_covered(bytes, reserved)
}

/// Waits for a turn for leased messages. False: the link is full, so the caller must return them.
pub(super) async fn wait_for_turn(flow: &Flow, payloads: &[Bytes], ready_at: Instant) -> bool {
    flow.wait_for_turn(payload_bytes(payloads), ready_at + LEASED_WAIT_MAX).await.is_some()
}

//! Background task that runs the redrives (bulk moves of messages to another queue) of the queues
//! that this node leads, each at its own rate. A stalled redrive does not block the others.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::PROPOSALS_MAX;
use crate::state::Queues;
use crate::transfer::redrive_step::advance;

/// Maximum pause between two steps of a redrive (a bulk move of messages), so that a cancellation
/// is noticed soon.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Pause before a redrive (a bulk move of messages) is retried after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn run(queues: &Arc<Queues>) {
    let mut not_before: HashMap<PartitionId, Instant> = HashMap::new();
    let mut busy: HashSet<PartitionId> = HashSet::new();
    let mut in_flight = FuturesUnordered::new();
    loop {
        let now = Instant::now();
        not_before.retain(|_, at| *at > now);
        for shard in queues.node.led_shards() {
            let capacity = PROPOSALS_MAX.saturating_sub(in_flight.len());
            let free =
                |queue: &PartitionId| !busy.contains(queue) && !not_before.contains_key(queue);
            for queue in queues.timers.redriving(shard.id(), capacity, free) {
                busy.insert(queue);
                let shard = shard.clone();
                in_flight
                    .push(async move { (queue, Box::pin(advance(queues, &shard, queue)).await) });
            }
        }
        let next_check = now + PAUSE_MAX;
        let until = not_before.values().copied().fold(next_check, Instant::min);
        tokio::select! {
            Some((queue, done)) = in_flight.next(), if !in_flight.is_empty() => {
                busy.remove(&queue);
                let pause = match done {
                    Ok(pause) => pause.unwrap_or(PAUSE_MAX).min(PAUSE_MAX),
                    // A damaged batch is logged once, when it is found.
                    Err(error) if error.is_damaged_batch() => RETRY_PAUSE,
                    Err(error) => {
                        tracing::warn!(%queue, %error, "redrive step failed; retrying");
                        RETRY_PAUSE
                    }
                };
                if !pause.is_zero() {
                    not_before.insert(queue, Instant::now() + pause);
                }
            }
            () = queues.timers.redrive_started() => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }
}

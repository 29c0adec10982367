//! Background task that proposes ticks for due timers: lease expiry, scheduled delivery and message
//! expiry.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_state::queue::{Command, ConsumerSummary, read as rows};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use crate::limits::{PROPOSALS_MAX, STEP_TIMEOUT};
use crate::state::Queues;

/// Maximum number of queues per shard whose due timers are processed in one round.
const QUEUES_PER_ROUND: usize = 256;
/// Maximum number of a queue's timers that one Raft command processes.
const TICK_MAX: u32 = 4_096;
/// Maximum pause between two checks for due queue timers.
const PAUSE_MAX: Duration = Duration::from_millis(500);

pub(crate) async fn run(queues: &Arc<Queues>) {
    loop {
        let mut next: Option<i64> = None;
        let mut due = Vec::new();
        for shard in queues.node.led_shards() {
            let now_ms = shard.time_ms();
            let (some, later) = queues.timers.due(shard.id(), now_ms, QUEUES_PER_ROUND);
            due.extend(some.into_iter().map(|queue| (shard.clone(), queue)));
            let later = later.map(|at| at.saturating_sub(now_ms));
            next = next.into_iter().chain(later).min();
        }
        if due.is_empty() {
            let pause = next.map_or(PAUSE_MAX, |at| {
                let left = u64::try_from(at).unwrap_or(0).max(1);
                Duration::from_millis(left).min(PAUSE_MAX)
            });
            tokio::select! {
                () = queues.timers.tick_advanced() => {}
                () = tokio::time::sleep(pause) => {}
            }
            continue;
        }
        let ticks = stream::iter(due).map(|(shard, queue)| async move {
            let (before, offered_to) = read_state(&shard, queue);
            // Checked after the read, so that a later receive cannot lose a later message.
            let unattended_to = offered_to.filter(|_| !queues.is_attended(queue));
            let command = Command::Tick { queue, limit: TICK_MAX, unattended_to };
            let deadline = Instant::now() + STEP_TIMEOUT;
            let done = queues.node.call_queue(shard.id(), command, Vec::new(), deadline).await;
            let ended = read_state(&shard, queue).0.saturating_sub(before);
            queues.metrics.queue.leases_ended.inc_by(ended);
            if let Err(error) = done {
                tracing::debug!(%queue, %error, "queue tick failed; retrying");
                // Back off, so that a failing queue does not cause a busy loop.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        ticks.buffer_unordered(PROPOSALS_MAX).collect::<()>().await;
    }
}

/// Returns the total number of a queue's leases that have expired, and the end of its messages with
/// a time to live of 0 that may have found no consumer.
fn read_state(shard: &Shard, queue: PartitionId) -> (u64, Option<u64>) {
    let (view, space) = shard.view();
    let state = rows::queue(view.as_ref(), space, queue).ok().flatten();
    state.map_or((0, None), |state| {
        let ConsumerSummary { offered_to, unattended_to, .. } = state.consumers;
        (state.totals.leases_ended, (offered_to > unattended_to).then_some(offered_to))
    })
}

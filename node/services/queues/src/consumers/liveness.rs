//! Background task of a shard's leader: detaches the consumers of nodes that send no heartbeats,
//! and polling consumers that send no requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_base::Tasks;
use kontiki_raft::Shard;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::queue::DetachCause;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::attachment::CONFIRMED_FOR;
use super::change::detach_all;
use crate::consumers::{
    ConsumerRef, RECONNECT_MIN, Round, SILENT_ROUNDS_MAX, ShardConsumers, millis,
};
use crate::limits::PROPOSALS_MAX;
use crate::state::Queues;

/// With [`SILENT_ROUNDS_MAX`], this gives a timeout of 3 s. That leaves time for an election before
/// RabbitMQ's Java client reconnects, which it does once, after 5 s.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum time between two checks of a polling consumer, so that a lowered timeout takes effect.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);

// A node stops relying on a heartbeat before the leader does, even if their clocks drift by 10%.
const _: () = assert!(
    CONFIRMED_FOR.as_millis() * 11
        < ROUND_INTERVAL.as_millis() * (SILENT_ROUNDS_MAX as u128 - 1) * 10
);

/// A period in which this node has led a shard with a quorum.
struct Leadership {
    term: u64,
    since: Instant,
    /// Whether the shard had polling consumers when the period began.
    has_inherited: bool,
    detaching: Option<AbortHandle>,
    deleting: Option<AbortHandle>,
}

pub(crate) async fn run(queues: &Arc<Queues>) {
    let (mut led, mut tasks) = (BTreeMap::<ShardId, Leadership>::new(), Tasks::<()>::default());
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        tasks.take_finished();
        let mut before = std::mem::take(&mut led);
        for leader in queues.node.led_shards() {
            let (shard, term, now) = (leader.id(), leader.role().term, Instant::now());
            if queues.node.router.shortfall(shard).is_some() {
                queues.index.with(shard, ShardConsumers::count_absent_gateways);
                continue;
            }
            let known = before.remove(&shard).filter(|known| known.term == term);
            let is_confirmed = leader.quorum_silence().is_some_and(|it| it < ROUND_INTERVAL);
            let mut round = queues.index.with(shard, |all| {
                if known.is_none() {
                    all.restart_timers(term);
                }
                all.round(now, is_confirmed)
            });
            let leadership = led.entry(shard).or_insert(known.unwrap_or(Leadership {
                term,
                since: now,
                has_inherited: !round.due.is_empty(),
                detaching: None,
                deleting: None,
            }));
            let is_free =
                |task: &Option<AbortHandle>| task.as_ref().is_none_or(|it| it.is_finished());
            if !round.closed.is_empty() && is_free(&leadership.deleting) {
                let deleted = delete(Arc::clone(queues), std::mem::take(&mut round.closed));
                leadership.deleting = Some(tasks.spawn("delete", Box::pin(deleted)));
            }
            if is_free(&leadership.detaching) {
                let idle = find_idle(queues, shard, leadership, &round);
                if !idle.is_empty() || !round.lost.is_empty() {
                    let detached = detach(Arc::clone(queues), leader, term, round.lost, idle);
                    leadership.detaching = Some(tasks.spawn("detach", Box::pin(detached)));
                }
            }
        }
    }
}

/// Returns the polling consumers that have timed out, and schedules the next checks.
fn find_idle(
    queues: &Queues,
    shard: ShardId,
    leadership: &Leadership,
    round: &Round,
) -> Vec<ConsumerRef> {
    let (now, mut idle) = (Instant::now(), Vec::new());
    for &((queue, key), ref id, since) in &round.due {
        let Some(settings) = queues.queue_settings(queue) else { continue };
        let timeout = millis(settings.consumer_timeout_ms());
        let tracker = queues.consumers.tracker_on(shard, queue);
        let last_seen = tracker.and_then(|it| it.lock_term(leadership.term).last_seen(now, id));
        let mut until = last_seen.map_or(since, |seen| seen.max(since)) + timeout;
        if settings.is_transient() && leadership.has_inherited {
            until = until.max(leadership.since + RECONNECT_MIN);
        }
        if until <= now {
            idle.push((queue, key));
            // `apply` keeps a consumer that holds a lease.
            until = now + timeout / 4;
        }
        let check_at = until.min(now + CHECK_INTERVAL_MAX);
        queues.index.with(shard, |all| all.schedule((queue, key), check_at));
    }
    idle
}

async fn detach(
    queues: Arc<Queues>,
    leader: Shard,
    term: u64,
    lost: Vec<ConsumerRef>,
    idle: Vec<ConsumerRef>,
) {
    let (shard, at) = (leader.id(), Some((&leader, term)));
    if !lost.is_empty() {
        let consumers = lost.len();
        tracing::warn!(%shard, consumers, "detaching consumers whose node sends no heartbeats");
        queues.metrics.consumers_lost.inc_by(consumers as u64);
    }
    let changed: Vec<PartitionId> = lost.iter().chain(&idle).map(|(queue, _)| *queue).collect();
    let cause = if mutant::is(Mutant::QueueConsumersForgotten) {
        DetachCause::Left
    } else {
        DetachCause::Lost
    };
    detach_all(&queues, shard, at, lost, cause).await;
    let closed = detach_all(&queues, shard, at, idle, DetachCause::TimedOut).await;
    queues.index.with(shard, |all| closed.into_iter().for_each(|queue| all.delete_soon(queue)));
    changed
        .into_iter()
        .filter_map(|queue| queues.consumers.tracker(queue))
        .for_each(|it| it.wake());
}

async fn delete(queues: Arc<Queues>, closed: Vec<PartitionId>) {
    let deleted = stream::iter(closed).map(|queue| queues.delete_unused(queue, "no longer used"));
    deleted.buffer_unordered(PROPOSALS_MAX).count().await;
}

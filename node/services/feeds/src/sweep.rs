//! Removes the copies of hidden events from the queues of persistent subscriptions, so that they do
//! not wait there for a consumer. Each node sweeps the queues that it leads.
//!
//! Delivery does not depend on it: the gateway checks each event that it receives.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Error, Kind};
use kontiki_events::visibility::{EventKey, Visibility};
use kontiki_queues::{DeliveryState, Message, inspection, offset_of};
use kontiki_raft::Shard;
use kontiki_state::catalog::Catalog;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::{Instant, sleep};

use crate::{Feeds, LIVE_MS, PERSISTENT_PREFIX, event_of, is_copied_from, is_persistent};

/// The interval between rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time between two examinations of a message, in milliseconds.
const RESCAN_MS: i64 = 600_000;
/// After this time, a queue's pass is continued in the next round.
const TURN: Duration = Duration::from_secs(2);
/// The number of messages to examine at a time.
const PAGE_MESSAGES: u32 = 500;
/// The pause after a page is this many times its duration, up to a maximum.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The examined part of a queue. Only an append or an expiry hides events, so until either happens,
/// a round reads only new messages.
#[derive(Debug, Clone, Copy)]
struct Progress {
    /// The store's head before the first message was examined.
    head: u64,
    /// The time from which an examined message may need to be removed.
    due_ms: i64,
    /// The offset after the last examined message.
    next: u64,
    /// Whether the pass has yet to reach `head`. A busy store must not restart it before that.
    is_paused: bool,
}

/// A queue of a persistent subscription.
struct Target {
    store: String,
    queue: String,
}

/// Runs rounds while any persistent subscription exists. Never returns.
pub(crate) async fn run(service: &Arc<Feeds>) {
    let node = &service.node;
    let mut changes = node.catalog.watch_streams();
    let mut progress = BTreeMap::new();
    loop {
        if node.catalog.read(subscriptions).is_empty() {
            progress.clear();
            // This cannot fail, because the node owns the sender.
            let _ = changes.changed().await;
            continue;
        }
        sleep(ROUND_INTERVAL).await;
        progress = Box::pin(round(service, &progress)).await;
    }
}

/// Returns the store and the queue of each persistent subscription.
fn subscriptions(catalog: &Catalog) -> Vec<Target> {
    let rows = catalog.subscriptions_after(PERSISTENT_PREFIX);
    let rows = rows.take_while(|row| row.name.starts_with(PERSISTENT_PREFIX));
    rows.filter(|row| is_persistent(row))
        .filter_map(|row| {
            Some(Target { store: row.pattern.clone(), queue: row.feed.as_ref()?.queue.clone() })
        })
        .collect()
}

/// Returns the queues and dead-letter queues that this node leads.
fn led_queues(service: &Feeds) -> BTreeMap<PartitionId, Target> {
    let led: BTreeSet<ShardId> = service.node.maintained_shards().iter().map(Shard::id).collect();
    let mut found = BTreeMap::new();
    for Target { store, queue } in service.node.catalog.read(subscriptions) {
        let parked = service.queues.queue(&queue).ok().and_then(|(_, it)| it.dead_letter.clone());
        // A dead-letter queue that an operator has set instead is not the subscription's.
        for queue in parked.into_iter().chain([queue]) {
            if queue.starts_with(PERSISTENT_PREFIX)
                && let Ok((location, _)) = service.queues.queue(&queue)
                && led.contains(&location.shard)
            {
                found.insert(location.partition, Target { store: store.clone(), queue });
            }
        }
    }
    found
}

/// Sweeps each queue once. One that fails is examined from its start in the next round.
async fn round(
    service: &Feeds,
    earlier: &BTreeMap<PartitionId, Progress>,
) -> BTreeMap<PartitionId, Progress> {
    let mut heads: BTreeMap<String, Option<u64>> = BTreeMap::new();
    let mut swept = BTreeMap::new();
    for (id, target) in led_queues(service) {
        if !heads.contains_key(&target.store) {
            let found = service.events.visibility(&target.store, &[]).await;
            heads.insert(target.store.clone(), found.ok().map(|found| found.head));
        }
        let Some(head) = heads[&target.store] else { continue };
        let now_ms = service.node.time_ms();
        let continues = |it: &Progress| it.is_paused || (it.head == head && now_ms < it.due_ms);
        let fresh = Progress { head, due_ms: now_ms + RESCAN_MS, next: 0, is_paused: false };
        let start = earlier.get(&id).copied().filter(continues).unwrap_or(fresh);
        let queue = &target.queue;
        match Box::pin(sweep(service, &target, start)).await {
            Ok(progress) => {
                swept.insert(id, progress);
            }
            // A damaged batch is logged once, when it is found.
            Err(error)
                if error.is_retryable()
                    || error.kind == Kind::NotFound
                    || error.is_damaged_batch() =>
            {
                tracing::debug!(%queue, %error, "removal of deleted events interrupted; retrying");
            }
            Err(error) => {
                tracing::warn!(%queue, %error, "removal of deleted events failed; retrying");
            }
        }
    }
    swept
}

/// Examines the rest of a queue, for one turn.
async fn sweep(service: &Feeds, target: &Target, start: Progress) -> Result<Progress, Error> {
    let (mut progress, mut next) = (start, Some(start.next));
    let until = Instant::now() + TURN;
    while let Some(from) = next.filter(|_| Instant::now() < until) {
        let started = Instant::now();
        let page = service.queues.peek(&target.queue, from, PAGE_MESSAGES).await?;
        next = page.next;
        if let Some(last) = page.messages.last().and_then(|(it, _)| offset_of(&it.message_id)) {
            progress.next = last.0 + 1;
            let (due_ms, newest) = Box::pin(remove_hidden(service, target, page.messages)).await?;
            progress.due_ms = progress.due_ms.min(due_ms);
            // The queue can grow faster than it is examined. The next pass covers the new events.
            if newest > progress.head {
                next = None;
            }
        }
        progress.next = next.unwrap_or(progress.next);
        sleep((started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
    }
    Ok(Progress { is_paused: next.is_some(), ..progress })
}

/// Removes the copies of hidden events. Returns the time at which to examine the others again, and
/// the highest position of a visible event.
async fn remove_hidden(
    service: &Feeds,
    target: &Target,
    messages: Vec<(Message, DeliveryState)>,
) -> Result<(i64, u64), Error> {
    let (mut keys, mut copies) = (Vec::new(), Vec::new());
    for (message, state) in messages {
        if is_copied_from(&target.store, &message.headers) {
            let event = event_of(message.key.as_deref(), message.body, &message.headers);
            keys.push(EventKey::of(&event));
            copies.push((message.message_id, state, event.time_ms, event.position));
        }
    }
    let found = service.events.visibility(&target.store, &keys).await?;
    let (now_ms, mut due_ms, mut ids) = (service.node.time_ms(), i64::MAX, Vec::new());
    let mut newest = 0;
    for ((id, state, time_ms, position), visibility) in copies.into_iter().zip(found.events) {
        // Removing a leased message would let the next one of its stream overtake it.
        let is_waiting = matches!(state, DeliveryState::Available | DeliveryState::Scheduled);
        if let Visibility::Visible(expiry_ms) = visibility {
            due_ms = due_ms.min(expiry_ms.unwrap_or(i64::MAX));
            newest = newest.max(position);
        } else if is_waiting && now_ms.abs_diff(time_ms) >= LIVE_MS.unsigned_abs() {
            ids.push(id);
        } else {
            due_ms = due_ms.min(now_ms);
        }
    }
    if !ids.is_empty() {
        let deleting = inspection::delete(&service.node, &service.queues, &target.queue, &ids);
        if Box::pin(deleting).await?.skipped > 0 {
            due_ms = due_ms.min(now_ms);
        }
    }
    Ok((due_ms, newest))
}

//! This node's activity report: its traffic, and the contents of the shards that it leads.

use std::sync::Arc;

use kontiki_proto::node::ActivityPart;
use kontiki_proto::node::activity_part::{Partition, Queue, Subscription, Traffic};
use kontiki_raft::Shard;
use kontiki_shards::wire::QueueCounts;
use kontiki_state::partition::read as rows;
use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::rooms::Rooms;

/// Partitions read per page.
const PAGE: usize = 250;
/// Topics per part of the report.
const TOPICS: usize = 1_000;
/// Report parts buffered for the receiver.
const AHEAD: usize = 4;

/// Streams this node's report in parts, until it is complete or the receiver is dropped.
pub(crate) fn tell(rooms: &Arc<Rooms>) -> mpsc::Receiver<ActivityPart> {
    let (parts, told) = mpsc::channel(AHEAD);
    let rooms = Arc::clone(rooms);
    tokio::spawn(async move {
        // An error only means that the receiver was dropped.
        let _ = tell_all(&rooms, &parts).await;
    });
    told
}

type Told = Result<(), mpsc::error::SendError<ActivityPart>>;

/// Microseconds elapsed since `since`.
fn busy_us(since: Instant) -> u32 {
    u32::try_from(since.elapsed().as_micros()).unwrap_or(u32::MAX)
}

async fn tell_all(rooms: &Rooms, parts: &mpsc::Sender<ActivityPart>) -> Told {
    let begun = Instant::now();
    let behind = rooms.log.behind().into_iter().map(|(id, behind)| Subscription {
        subscription: id.0,
        records: behind.records,
        oldest_ms: behind.oldest_ms.unwrap_or(0),
    });
    let (subscriptions, attached) = (behind.collect(), rooms.log.attached());
    let traffic = traffic(rooms);
    let busy_us = self::busy_us(begun);
    parts.send(ActivityPart { subscriptions, attached, busy_us, ..Default::default() }).await?;
    for some in traffic.chunks(TOPICS) {
        parts.send(ActivityPart { traffic: some.to_vec(), ..ActivityPart::default() }).await?;
    }
    for shard in rooms.node.led() {
        let mut after = None;
        loop {
            let begun = Instant::now();
            let (partitions, last) = match page(rooms, &shard, after) {
                Ok(page) => page,
                Err(error) => {
                    tracing::debug!(shard = %shard.id(), %error, "failed to read partitions");
                    break;
                }
            };
            let busy_us = self::busy_us(begun);
            parts.send(ActivityPart { partitions, busy_us, ..Default::default() }).await?;
            if last.is_none() {
                break;
            }
            after = last;
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

fn traffic(rooms: &Rooms) -> Vec<Traffic> {
    let topics = rooms.log.traffic();
    let mut all: Vec<Traffic> = rooms.node.catalog.look(|catalog| {
        let known = topics.into_iter().filter_map(|(name, passed)| {
            Some(Traffic {
                topic: catalog.topic_named(&name)?.topic.0,
                records_in: passed.records_in,
                bytes_in: passed.bytes_in,
                records_out: passed.records_out,
                bytes_out: passed.bytes_out,
            })
        });
        known.collect()
    });
    all.extend(rooms.queues.traffic().into_iter().map(|(queue, [bytes_in, bytes_out])| Traffic {
        topic: queue.0,
        bytes_in,
        bytes_out,
        ..Traffic::default()
    }));
    all
}

/// Reads a shard's next page of partitions. Also returns the last id if more may follow.
fn page(
    rooms: &Rooms,
    shard: &Shard,
    after: Option<PartitionId>,
) -> Result<(Vec<Partition>, Option<PartitionId>), Error> {
    let (view, space) = shard.view();
    let found = rows::partitions(view.as_ref(), space, after, PAGE)?;
    drop(view);
    let last = found.last().map(|(id, _)| *id).filter(|_| found.len() == PAGE);
    let mut partitions = Vec::with_capacity(found.len());
    for (id, state) in found.iter().filter(|(_, state)| state.is_live()) {
        let queue = match state.kind.queue() {
            Some(_) => rooms.queues.count(shard, *id, state)?.map(of_queue),
            None => None,
        };
        let (topic, records, bytes) = (state.topic.0, state.records(), state.bytes);
        partitions.push(Partition { topic, records, bytes, queue });
    }
    Ok((partitions, last))
}

fn of_queue(counts: QueueCounts) -> Queue {
    let [stored, delivered, ..] = counts.totals;
    let consumers = counts.consumers.as_ref();
    Queue {
        available: counts.available,
        leased: counts.leased,
        scheduled: counts.scheduled,
        moving: counts.moving,
        oldest_ms: counts.oldest_ms,
        stored,
        delivered,
        consumers: consumers.map_or(0, |known| known.count),
        breaker: consumers.map_or(0, |known| known.breaker.into()),
    }
}

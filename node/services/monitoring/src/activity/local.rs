//! The statistics that this node reports for the console: its client traffic, and the partitions
//! and consumer groups of the shards that it leads.

use std::sync::Arc;

use kontiki_base::CpuTimer;
use kontiki_base::discards::Reason;
use kontiki_groups::stored::StoredPositions;
use kontiki_proto::node::ActivityPart;
use kontiki_proto::node::activity_part::{
    Discard, Group, GroupTopic, Partition, Queue, Subscription, Traffic,
};
use kontiki_queues::counts::{from_peer, to_report};
use kontiki_queues::{Measurement, Outcomes};
use kontiki_raft::Shard;
use kontiki_state::partition::read as rows;
use kontiki_state::transaction::read as transaction_rows;
use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use tokio::sync::mpsc;

use crate::state::Monitoring;

/// Number of partitions read from storage at a time.
const PAGE_SIZE: usize = 250;
/// Number of topics per chunk of an activity report.
const TOPICS_PER_PART: usize = 1_000;
/// Number of client connections per chunk. Each can read thousands of partitions.
const READERS_PER_PART: usize = 32;
/// Number of chunks of an activity report that are buffered for the receiver.
const BUFFERED_PARTS: usize = 4;

/// Streams a report of this node's traffic and partitions in chunks, until it is complete or the
/// receiver is dropped.
pub fn stream_report(monitoring: &Arc<Monitoring>) -> mpsc::Receiver<ActivityPart> {
    let (parts, receiver) = mpsc::channel(BUFFERED_PARTS);
    let monitoring = Arc::clone(monitoring);
    kontiki_base::spawn_for_request(async move {
        // An error only means that the receiver was dropped.
        let _ = send_report(&monitoring, &parts).await;
    });
    receiver
}

type SendResult = Result<(), mpsc::error::SendError<ActivityPart>>;

/// Returns the CPU time that `timer` has measured, in microseconds.
fn busy_us(timer: CpuTimer) -> u32 {
    u32::try_from(timer.used().as_micros()).unwrap_or(u32::MAX)
}

async fn send_report(monitoring: &Monitoring, parts: &mpsc::Sender<ActivityPart>) -> SendResult {
    let timer = CpuTimer::start();
    let lags = monitoring.log.subscription_lags();
    let mut discards = monitoring.node.discards.recent();
    monitoring.node.catalog.read(|catalog| {
        for (id, lag) in lags.iter().filter(|(_, lag)| lag.recently_missed > 0) {
            let name = catalog.subscription(*id).map(|row| row.name.clone());
            discards.extend(name.map(|it| (Reason::SubscriptionMissed, it, lag.recently_missed)));
        }
    });
    let discards = discards.into_iter().map(|(reason, name, count)| Discard {
        reason: reason.name().to_owned(),
        name,
        count,
    });
    let lag = lags.into_iter().map(|(id, lag)| Subscription {
        subscription: id.0,
        records: lag.records,
        oldest_ms: lag.oldest_ms.unwrap_or(0),
    });
    let (subscriptions, attached) = (lag.collect(), monitoring.log.attached());
    let (traffic, readers) = (traffic(monitoring), super::readers::report(monitoring));
    let has_transactions = monitoring.node.led_shards().iter().any(|shard| {
        let (view, space) = shard.view();
        transaction_rows::totals(view.as_ref(), space).is_ok_and(|totals| totals.unfinished > 0)
    });
    let first = ActivityPart { subscriptions, attached, has_transactions, ..Default::default() };
    parts.send(ActivityPart { busy_us: busy_us(timer), has_readers: true, ..first }).await?;
    for chunk in Vec::from_iter(discards).chunks(TOPICS_PER_PART) {
        parts.send(ActivityPart { discards: chunk.to_vec(), ..ActivityPart::default() }).await?;
    }
    for chunk in readers.chunks(READERS_PER_PART) {
        parts.send(ActivityPart { readers: chunk.to_vec(), ..ActivityPart::default() }).await?;
    }
    for chunk in traffic.chunks(TOPICS_PER_PART) {
        parts.send(ActivityPart { traffic: chunk.to_vec(), ..ActivityPart::default() }).await?;
    }
    for shard in monitoring.node.led_shards() {
        let mut after = None;
        loop {
            let timer = CpuTimer::start();
            let (partitions, last) = match read_page(monitoring, &shard, after) {
                Ok(page) => page,
                Err(error) => {
                    tracing::debug!(shard = %shard.id(), %error, "failed to read partitions");
                    break;
                }
            };
            let busy_us = self::busy_us(timer);
            parts.send(ActivityPart { partitions, busy_us, ..Default::default() }).await?;
            if last.is_none() {
                break;
            }
            after = last;
            tokio::task::yield_now().await;
        }
        send_groups(monitoring, &shard, parts).await?;
    }
    Ok(())
}

async fn send_groups(
    monitoring: &Monitoring,
    shard: &Shard,
    parts: &mpsc::Sender<ActivityPart>,
) -> SendResult {
    let mut after = String::new();
    loop {
        let timer = CpuTimer::start();
        let page = match monitoring.groups.stored_positions(shard, &after) {
            Ok(page) => page,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to read groups");
                return Ok(());
            }
        };
        let Some(last) = page.last() else {
            let (group_shards, busy_us) = (vec![shard.id().0], self::busy_us(timer));
            return parts.send(ActivityPart { group_shards, busy_us, ..Default::default() }).await;
        };
        after.clone_from(&last.group);
        let groups = page.into_iter().map(group_report).collect();
        let busy_us = self::busy_us(timer);
        parts.send(ActivityPart { groups, busy_us, ..Default::default() }).await?;
        tokio::task::yield_now().await;
    }
}

fn group_report(stored: StoredPositions) -> Group {
    let StoredPositions { group, members, is_rebalancing, positions, subscribed, .. } = stored;
    let topics = positions.chunk_by(|one, next| one.topic == next.topic).map(|same| GroupTopic {
        topic: same[0].topic.clone(),
        is_former: !subscribed.is_empty() && !subscribed.contains(&same[0].topic),
        partitions: same.iter().map(|one| one.partition).collect(),
        offsets: same.iter().map(|one| one.committed.as_ref().map_or(0, |it| it.offset)).collect(),
        since_ms: same
            .iter()
            .map(|one| {
                one.committed.as_ref().map_or(0, kontiki_state::group::CommittedOffset::since_ms)
            })
            .collect(),
        uncommitted: same
            .iter()
            .filter(|it| it.committed.is_none())
            .map(|it| it.partition)
            .collect(),
    });
    Group { group, members, is_rebalancing, topics: topics.collect() }
}

fn traffic(monitoring: &Monitoring) -> Vec<Traffic> {
    let topics = monitoring.log.traffic();
    let mut all: Vec<Traffic> = monitoring.node.catalog.read(|catalog| {
        let known = topics.into_iter().filter_map(|(name, counters)| {
            Some(Traffic {
                topic: catalog.topic_named(&name)?.topic.0,
                records_in: counters.records_in,
                bytes_in: counters.bytes_in,
                records_out: counters.records_out,
                bytes_out: counters.bytes_out,
            })
        });
        known.collect()
    });
    all.extend(monitoring.queues.traffic().into_iter().map(|(queue, [bytes_in, bytes_out])| {
        Traffic { topic: queue.0, bytes_in, bytes_out, ..Traffic::default() }
    }));
    all
}

/// Reads a shard's next page of partitions. Also returns the last id if more may follow.
fn read_page(
    monitoring: &Monitoring,
    shard: &Shard,
    after: Option<PartitionId>,
) -> Result<(Vec<Partition>, Option<PartitionId>), Error> {
    let (view, space) = shard.view();
    let found = rows::partitions(view.as_ref(), space, after, PAGE_SIZE)?;
    drop(view);
    let last = found.last().map(|(id, _)| *id).filter(|_| found.len() == PAGE_SIZE);
    let mut partitions = Vec::with_capacity(found.len());
    for (id, state) in found.iter().filter(|(_, state)| state.is_live()) {
        let mut queue = None;
        if state.kind.queue().is_some()
            && let Some(found) = monitoring.queues.measure(shard, *id, state)?
            && !found.state.consumers.is_closed
        {
            let outcomes = monitoring.queues.outcomes(shard, (*id, state), &found.counts)?;
            queue = Some(queue_report(&found, outcomes));
        }
        let end_offset = Some(state.log_end_offset.0);
        let (topic, records, bytes) = (state.topic.0, state.records(), state.bytes);
        let is_sparse = rows::dense_from(state) > state.log_start_offset;
        let tombstones = state.removed_tombstones();
        partitions.push(Partition {
            topic,
            records,
            bytes,
            queue,
            id: id.0,
            end_offset,
            is_sparse,
            expired_to: state.expired_to,
            expired_ms: state.expired_ms,
            tombstones: tombstones.count,
            tombstones_end: tombstones.end,
            tombstones_ms: tombstones.time_ms,
        });
    }
    Ok((partitions, last))
}

fn queue_report(Measurement { counts, state }: &Measurement, outcomes: Outcomes) -> Queue {
    Queue {
        oldest_ms: counts.oldest_ms,
        stored: state.totals.enqueued,
        delivered: state.totals.acquired,
        parked: if counts.moving > 0 { state.parked } else { 0 },
        breaker: counts.consumers.breaker.into(),
        moved: Some(state.totals.moved),
        progress: Some(outcomes),
        ..to_report(from_peer(counts))
    }
}

//! Group members managed by the production client's `GroupConsumer`. The client handles the
//! assignments, and every record that it returns counts as read.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_checks::names::{GROUPS, SHARED};
use kontiki_client::{Fetched, GroupConsumer, GroupEvent, GroupOptions};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use tokio::time::timeout;

use crate::history::{Call, GroupCall, Ms, OpResponse, Outcome, PartitionName};
use crate::workload::{Context, record};

/// Timeout for the next consumer event.
const WAIT: Duration = Duration::from_millis(500);

/// For each partition that the consumer owns: when it was assigned, and the next offset to read.
type Streams = BTreeMap<PartitionName, (Ms, Option<u64>)>;

pub(in crate::workload) async fn run(mut context: Context) {
    while !context.stopped() {
        let group = (*GROUPS.choose(&mut context.rng).expect("the list is not empty")).to_owned();
        let options = GroupOptions {
            commit_ms: context.rng.random_range(0..800),
            session_ms: context.rng.random_range(1_000..8_000),
            busy_ms: context.rng.random_range(1_000..6_000),
            ..GroupOptions::new(group.as_str(), &SHARED)
        };
        let call = |call| Call::Group { group: group.clone(), call };
        let session_ms = options.session_ms.into();
        let (client, mut joined) = (context.client.clone(), None);
        let slot = &mut joined;
        let work = async move {
            *slot = Some(client.join_group(options).await?);
            Ok(OpResponse::Done)
        };
        context.op(call(GroupCall::Join { session_ms }), work).await;
        if let Some(consumer) = joined {
            let consumer = read(&mut context, consumer).await;
            let is_graceful = context.rng.random_bool(0.6);
            let work = async move {
                if is_graceful {
                    consumer.close().await?;
                }
                Ok(OpResponse::Done)
            };
            context.op(call(GroupCall::Leave), work).await;
        }
        context.pause().await;
    }
}

/// Processes a random number of consumer events.
async fn read(context: &mut Context, mut consumer: GroupConsumer) -> GroupConsumer {
    let mut streams = Streams::new();
    for _ in 0..context.rng.random_range(5..200) {
        if context.stopped() {
            break;
        }
        match timeout(WAIT, consumer.next_event()).await {
            Err(_) => {}
            Ok(Err(error)) if error.is_retriable() => {}
            Ok(Err(_)) => break,
            Ok(Ok(GroupEvent::Records(fetched))) => record_fetch(context, &mut streams, &fetched),
            Ok(Ok(GroupEvent::Assigned(partitions))) => {
                let since = context.trace.now();
                let parts = partitions.into_iter().map(|(topic, partition)| PartitionName {
                    topic: topic.to_string(),
                    partition,
                });
                streams.extend(parts.map(|part| (part, (since, None))));
            }
            // Ignore other events. If a partition is revoked, its next owner rereads the
            // uncommitted records.
            Ok(Ok(_)) => {}
        }
        match context.rng.random_range(0..100) {
            // If the commit fails, the records are read again.
            0..5 => drop(consumer.commit().await),
            5 => {
                let ms = context.rng.random_range(500..8_000);
                tokio::time::sleep(Duration::from_millis(ms)).await;
            }
            _ => {}
        }
    }
    consumer
}

fn record_fetch(context: &Context, streams: &mut Streams, fetched: &Fetched) {
    let at = PartitionName { topic: fetched.topic.to_string(), partition: fetched.partition };
    let first = fetched.records.first().map_or(fetched.next_offset, |record| record.offset);
    let (since, next) = streams.get(&at).copied().unwrap_or((context.trace.now(), None));
    streams.insert(at.clone(), (since, Some(fetched.next_offset)));
    let op = context.invoke_at(since, Call::Fetch { at, from: next.unwrap_or(first) });
    context.complete(
        op,
        Outcome::Ok(OpResponse::Fetched {
            records: fetched.records.iter().map(record::from_consumed).collect(),
            high_watermark: fetched.high_watermark,
            log_start: fetched.log_start_offset,
            next: fetched.next_offset,
        }),
    );
}

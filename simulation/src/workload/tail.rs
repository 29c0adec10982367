//! Reads partitions from the beginning with a streaming consumer, and follows new records.

use std::collections::BTreeMap;

use kontiki_client::{Consumer, ConsumerOptions, OutOfRange, Position};
use rand::Rng as _;

use super::{Context, record};
use crate::history::{Call, Ms, OpResponse, Outcome, PartitionName};

/// The read state of one partition: when reading began, and the next offset.
struct Stream {
    since: Ms,
    next: Option<u64>,
}

pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        let options =
            ConsumerOptions { on_out_of_range: OutOfRange::Earliest, ..ConsumerOptions::default() };
        let consumer = context.client.consumer(options);
        let mut consumer = consumer.expect("the options are valid");
        let mut streams = BTreeMap::new();
        for _ in 0..context.rng.random_range(1..4) {
            let part = context.random_partition();
            let since = context.trace.now();
            let assigned = consumer.assign(&part.topic, part.partition, Position::Earliest).await;
            if assigned.is_ok() {
                streams.insert(part, Stream { since, next: None });
            }
        }
        let items = context.rng.random_range(20..400);
        for _ in 0..items {
            if streams.is_empty() || !read(&mut context, &mut consumer, &mut streams).await {
                break;
            }
        }
        context.pause().await;
    }
}

/// Reads and records one batch. Returns false if the consumer has failed or the client is stopped.
async fn read(
    context: &mut Context,
    consumer: &mut Consumer,
    streams: &mut BTreeMap<PartitionName, Stream>,
) -> bool {
    let item = tokio::select! {
        biased;
        _ = context.stop.wait_for(|stop| *stop) => return false,
        item = consumer.next() => item,
    };
    let Ok(fetched) = item else { return false };
    let part = PartitionName { topic: fetched.topic.to_string(), partition: fetched.partition };
    let Some(stream) = streams.get_mut(&part) else { return true };
    let first = fetched.records.first().map_or(fetched.next_offset, |record| record.offset);
    // If records have expired meanwhile, the stream continues at the first remaining one.
    let from = match stream.next {
        Some(next) if next >= fetched.log_start_offset => next,
        Some(_) | None => first,
    };
    stream.next = Some(fetched.next_offset);
    // The node may have read these records long before they arrived, so record the fetch as
    // starting when the stream did.
    let op = context.invoke_at(stream.since, Call::Fetch { at: part, from });
    context.complete(
        op,
        Outcome::Ok(OpResponse::Fetched {
            records: fetched.records.iter().map(record::from_consumed).collect(),
            high_watermark: fetched.high_watermark,
            log_start: fetched.log_start_offset,
            next: fetched.next_offset,
        }),
    );
    true
}

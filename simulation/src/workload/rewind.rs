//! Fetches from random offsets, one request at a time.

use std::collections::BTreeMap;

use kontiki_client::{Client, Error, v1};
use rand::Rng as _;

use super::{Context, record};
use crate::history::{Call, OpResponse, PartitionName};

pub(super) async fn run(mut context: Context) {
    let mut bounds: BTreeMap<PartitionName, (u64, u64)> = BTreeMap::new();
    while !context.stopped() {
        let at = context.random_partition();
        let (start, end) = bounds.get(&at).copied().unwrap_or_default();
        let from = match context.rng.random_range(0..4) {
            0 => start,
            1 => end,
            2 => end.saturating_sub(10).max(start),
            _ => context.rng.random_range(start..=end),
        };
        let max_bytes = context.rng.random_range(1_000..200_000);
        let call = Call::Fetch { at: at.clone(), from };
        let client = context.client.clone();
        let response = context.op(call, fetch(&client, &at, from, max_bytes, 50)).await;
        if let Some(OpResponse::Fetched { high_watermark, log_start, .. }) = response {
            bounds.insert(at, (log_start, high_watermark));
        } else {
            // The fetch may have been out of range, so forget the partition's cached start and end
            // offsets.
            bounds.remove(&at);
        }
        context.pause().await;
    }
}

/// Sends one fetch request for one partition.
pub(super) async fn fetch(
    client: &Client,
    at: &PartitionName,
    from: u64,
    max_bytes: u32,
    max_wait_ms: u32,
) -> Result<OpResponse, Error> {
    let partition = v1::FetchPartition {
        topic: at.topic.clone(),
        partition: at.partition,
        offset: from,
        max_bytes,
    };
    let request = v1::FetchRequest {
        partitions: vec![partition],
        min_bytes: 1,
        max_bytes,
        max_wait_ms,
        ..v1::FetchRequest::default()
    };
    let mut response = client.admin().fetch(request).await?;
    let part = response.partitions.pop().expect("one result per requested partition");
    if let Some(error) = part.error {
        return Err(error.into());
    }
    let seen = |record: &v1::Record| {
        record::from_parts(
            record.offset,
            record.timestamp_ms,
            record.key.as_ref(),
            record.value.as_ref(),
        )
    };
    Ok(OpResponse::Fetched {
        records: part.records.iter().map(seen).collect(),
        high_watermark: part.high_watermark,
        log_start: part.log_start_offset,
        next: part.next_offset,
    })
}

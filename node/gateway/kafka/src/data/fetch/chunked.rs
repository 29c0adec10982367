//! Fetches from more partitions than the broker accepts in one call.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use kontiki_broker::fetch::{FetchedPartition, Request};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Session};

/// Like [`Session::fetch`], but splits a request with too many partitions into chunks. If no chunk
/// has records yet, waits for the first that returns records or an error.
pub(super) async fn fetch(
    session: &Session,
    request: Request,
) -> Result<Vec<FetchedPartition>, Error> {
    if request.partitions.len() <= bounds::PARTITIONS_MAX {
        return session.fetch(request).await;
    }
    let count = request.partitions.len().div_ceil(bounds::PARTITIONS_MAX);
    let bytes_per_chunk = request.max_bytes / u32::try_from(count).unwrap_or(u32::MAX);
    let chunks = request.partitions.chunks(bounds::PARTITIONS_MAX);
    let chunks: Vec<Request> = chunks
        .map(|partitions| Request {
            partitions: partitions.to_vec(),
            min_bytes: 1,
            max_bytes: bytes_per_chunk.max(1),
            ..request.clone()
        })
        .collect();
    let without_wait = |chunk: &Request| Request { max_wait: Duration::ZERO, ..chunk.clone() };
    let mut results =
        try_join_all(chunks.iter().map(|chunk| session.fetch(without_wait(chunk)))).await?;
    let has_result = |it: &FetchedPartition| match &it.outcome {
        Ok(fetched) => !fetched.batches.is_empty(),
        Err(_) => true,
    };
    if !request.max_wait.is_zero() && !results.iter().flatten().any(has_result) {
        let wait = async |(at, chunk): (usize, Request)| (at, session.fetch(chunk).await);
        let mut pending: FuturesUnordered<_> = chunks.into_iter().enumerate().map(wait).collect();
        while let Some((at, fetched)) = pending.next().await {
            results[at] = fetched?;
            if results[at].iter().any(has_result) {
                break;
            }
        }
    }
    Ok(results.into_iter().flatten().collect())
}

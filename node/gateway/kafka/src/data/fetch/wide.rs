//! Fetches from more partitions than the broker accepts in one call.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use kontiki_broker::fetch::{FetchedPartition, Request};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Session};

/// Like [`Session::fetch`], for any number of partitions. Polls all chunks without waiting; if all
/// are empty, waits for the first chunk that returns records or an error.
pub(super) async fn fetch(
    session: &Session,
    request: Request,
) -> Result<Vec<FetchedPartition>, Error> {
    if request.partitions.len() <= bounds::PARTITIONS_MAX {
        return session.fetch(request).await;
    }
    let count = request.partitions.len().div_ceil(bounds::PARTITIONS_MAX);
    let share = request.max_bytes / u32::try_from(count).unwrap_or(u32::MAX);
    let parts = request.partitions.chunks(bounds::PARTITIONS_MAX);
    let parts: Vec<Request> = parts
        .map(|partitions| Request {
            partitions: partitions.to_vec(),
            min_bytes: 1,
            max_bytes: share.max(1),
            ..request.clone()
        })
        .collect();
    let look = |part: &Request| Request { max_wait: Duration::ZERO, ..part.clone() };
    let mut looked = try_join_all(parts.iter().map(|part| session.fetch(look(part)))).await?;
    let something = |it: &FetchedPartition| match &it.outcome {
        Ok(fetched) => !fetched.batches.is_empty(),
        Err(_) => true,
    };
    if !request.max_wait.is_zero() && !looked.iter().flatten().any(something) {
        let wait = async |(at, part): (usize, Request)| (at, session.fetch(part).await);
        let mut waiting: FuturesUnordered<_> = parts.into_iter().enumerate().map(wait).collect();
        while let Some((at, fetched)) = waiting.next().await {
            looked[at] = fetched?;
            if looked[at].iter().any(something) {
                break;
            }
        }
    }
    Ok(looked.into_iter().flatten().collect())
}

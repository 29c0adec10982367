//! Follows partitions to their new shards, for requests that name several of them.

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_shards::Node;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

/// One result for each partition of a request, or the error of the whole request.
pub(crate) type Parts<T> = Result<Vec<Result<T, Error>>, Error>;

/// Sends `request` for `items` to `shard`, and repeats it for the partitions that are moving, on
/// their current shards. Returns one result per item: the moved error only after the deadline.
pub(crate) async fn follow<I: Copy, T, F: Future<Output = Parts<T>>>(
    node: &Node,
    shard: ShardId,
    items: &[(PartitionId, I)],
    deadline: Instant,
    request: impl Fn(ShardId, Vec<(PartitionId, I)>) -> F,
) -> Parts<T> {
    let mut results = spread(request(shard, items.to_vec()).await, items.len())?;
    while results.iter().any(is_moved) && node.await_move(deadline).await {
        let mut by_shard: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
        for index in (0..items.len()).filter(|index| is_moved(&results[*index])) {
            by_shard.entry(node.shard_of(items[index].0, shard)).or_default().push(index);
        }
        for (shard, indexes) in by_shard {
            let moved = indexes.iter().map(|index| items[*index]).collect();
            let repeated = spread(Box::pin(request(shard, moved)).await, indexes.len())?;
            for (index, result) in indexes.into_iter().zip(repeated) {
                results[index] = result;
            }
        }
    }
    Ok(results)
}

pub(crate) fn is_moved<T>(result: &Result<T, Error>) -> bool {
    result.as_ref().is_err_and(Error::is_moved)
}

/// Gives the moved error of a whole request to each of its `count` partitions.
fn spread<T>(response: Parts<T>, count: usize) -> Parts<T> {
    match response {
        Err(error) if error.is_moved() => Ok((0..count).map(|_| Err(error.clone())).collect()),
        response => response,
    }
}

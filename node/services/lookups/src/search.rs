//! Searches all partitions of a topic for keys.
//!
//! Clients choose partitions in many ways: by murmur2 (Java), CRC-32 (librdkafka), FNV-1a (sarama),
//! or in turn (kafka-go). No hash of a key therefore tells which partitions have its records.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_shards::Node;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::catalog::PartitionPlacement;
use kontiki_state::partition::lookups;
use kontiki_state::partition::read::{self, BatchReadPlan, FetchLimit};
use kontiki_storage::View;
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use minicbor::bytes::ByteVec;
use tokio::time::Instant;

use crate::records::LogStarts;
use crate::wire::{KeySearch, Match, SearchKeys, SearchResult};

/// Maximum number of index rows that one search reads, unless a topic has more partitions.
const READS_MAX: usize = 8_192;

/// Returns the maximum number of keys in one search of a topic's partitions; at least 1.
pub(crate) fn keys_max(partitions: usize) -> usize {
    (READS_MAX / partitions.max(1)).max(1)
}

/// Sends a search to each shard, and merges the results. See [`KeySearch`] for the arguments.
pub(crate) async fn all_shards(
    node: &Node,
    partitions: &[PartitionPlacement],
    keys: Vec<ByteVec>,
    waits: bool,
    deadline: Instant,
) -> Result<SearchResult, Error> {
    let mut by_shard: BTreeMap<ShardId, Vec<(u32, u64)>> = BTreeMap::new();
    for (number, at) in (0..).zip(partitions) {
        by_shard.entry(at.shard).or_default().push((number, at.partition.0));
    }
    let mut reads = Vec::with_capacity(by_shard.len());
    for (shard, partitions) in by_shard {
        let search = KeySearch { partitions, keys: keys.clone(), waits };
        reads.push(Box::pin(node.read_shard(shard, SearchKeys(search), deadline)));
    }
    let mut merged = SearchResult { matches: Vec::new(), indexed_ms: i64::MAX };
    for (result, _) in try_join_all(reads).await? {
        merged.matches.extend(result.matches);
        merged.indexed_ms = merged.indexed_ms.min(result.indexed_ms);
    }
    Ok(merged)
}

/// Searches a snapshot of a shard, whose indexes may be behind.
pub(crate) fn without_waiting(
    view: &dyn View,
    space: Space,
    search: &KeySearch,
) -> StorageResult<SearchResult> {
    let (mut starts, mut indexed_ms) = (LogStarts::new(), i64::MAX);
    for &(_, id) in &search.partitions {
        let id = PartitionId(id);
        let state = read::partition(view, space, id)?.filter(|state| state.is_live());
        let Some((index, state)) = state.and_then(|state| Some((state.lookups?, state))) else {
            return Ok(SearchResult { matches: Vec::new(), indexed_ms: i64::MIN });
        };
        let from = index.next.max(state.log_start_offset);
        let one = FetchLimit { bytes_max: 1, rows_max: 1 };
        let plan = read::batches_from(view, space, id, &state, from, one)?;
        if let BatchReadPlan::Batches(batches) = plan
            && let Some(first) = batches.first()
        {
            indexed_ms = indexed_ms.min(first.row.append_time);
        }
        starts.insert(id, state.log_start_offset);
    }
    Ok(SearchResult { matches: matches(view, space, &starts, search)?, indexed_ms })
}

/// Returns the rows of the keys in a snapshot of a shard.
pub(crate) fn matches(
    view: &dyn View,
    space: Space,
    starts: &LogStarts,
    search: &KeySearch,
) -> StorageResult<Vec<Match>> {
    let mut found = Vec::new();
    for &(partition, id) in &search.partitions {
        let index = IndexKeys { space, partition: PartitionId(id) };
        for (position, key) in search.keys.iter().enumerate() {
            let Some(row) = lookups::row(view, index, key)? else { continue };
            let time_ms = match row.deleted_ms {
                Some(time_ms) => time_ms,
                None if row.offset < starts[&index.partition] => continue,
                // Compaction has removed a missing batch in favor of a record that is newer.
                None => lookups::batch(view, index, row)?.map_or(i64::MAX, |it| it.row.append_time),
            };
            found.push(Match { position, partition, time_ms, has_value: row.deleted_ms.is_none() });
        }
    }
    Ok(found)
}

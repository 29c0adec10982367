//! Decides which tombstones an index keeps.
//!
//! A tombstone also deletes the older values of its key in other partitions, which compaction never
//! removes. Its row therefore stays while such a value exists, even after its record has expired.

use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::Node;
use kontiki_state::catalog::{Catalog, PartitionPlacement};
use kontiki_state::partition::lookups::LookupRow;
use kontiki_storage::id::TopicId;
use minicbor::bytes::ByteVec;
use tokio::time::Instant;

use crate::search;

/// The time limit of a search, during which its indexer adds no records.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of checking the tombstones in a part of an index.
#[derive(Default)]
pub(crate) struct Checked {
    /// The keys whose tombstones hide no value.
    pub(crate) obsolete: Vec<Bytes>,
    /// Whether some tombstones must be checked again, because another index is behind.
    pub(crate) has_undecided: bool,
    /// Whether some tombstones hide a value.
    pub(crate) has_hiding: bool,
}

/// Returns a topic's partitions, if this copy of the catalog knows that their number is fixed.
fn fixed_partitions(catalog: &Catalog, topic: TopicId) -> Option<&[PartitionPlacement]> {
    let topic = catalog.topic(topic).filter(|topic| topic.overrides.lookups == Some(true))?;
    Some(&topic.partitions)
}

/// Whether the tombstones of a topic get rows.
pub(crate) fn are_indexed(node: &Node, topic: TopicId) -> bool {
    let count = node.catalog.read(|catalog| fixed_partitions(catalog, topic).map(<[_]>::len));
    count != Some(1)
}

/// Checks the tombstones among `rows`, after shortening `rows` to what one search covers. Returns
/// `None` if a partition is unavailable.
pub(crate) async fn check(
    node: &Node,
    topic: TopicId,
    rows: &mut Vec<(Bytes, LookupRow)>,
) -> Option<Checked> {
    let mut tombstones: Vec<(usize, i64)> =
        rows.iter().enumerate().filter_map(|(at, (_, row))| Some((at, row.deleted_ms?))).collect();
    if tombstones.is_empty() {
        return Some(Checked::default());
    }
    let partitions =
        node.catalog.read(|catalog| fixed_partitions(catalog, topic).map(<[_]>::to_vec))?;
    let keys_max = search::keys_max(partitions.len());
    if let Some(&(end, _)) = tombstones.get(keys_max) {
        tombstones.truncate(keys_max);
        rows.truncate(end);
    }
    let keys = tombstones.iter().map(|&(at, _)| ByteVec::from(rows[at].0.to_vec())).collect();
    // Two indexers that waited for each other's index would both stop.
    let (waits, deadline) = (false, Instant::now() + SEARCH_TIMEOUT);
    let result =
        Box::pin(search::all_shards(node, &partitions, keys, waits, deadline)).await.ok()?;
    let mut hides_value = vec![false; tombstones.len()];
    for found in result.matches.iter().filter(|found| found.has_value) {
        hides_value[found.position] |= found.time_ms < tombstones[found.position].1;
    }
    let mut checked = Checked::default();
    for ((at, deleted_ms), hides_value) in tombstones.into_iter().zip(hides_value) {
        if result.indexed_ms < deleted_ms {
            checked.has_undecided = true;
        } else if hides_value {
            checked.has_hiding = true;
        } else {
            checked.obsolete.push(rows[at].0.clone());
        }
    }
    Some(checked)
}

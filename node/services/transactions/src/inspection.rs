//! Views of transactions for operators. Transactions stall when shards are unavailable, so these
//! reads return what the other shards know, and name the missing ones. Clients that recover from a
//! crash need complete lists, and use [`admin`](crate::admin).

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Error, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::catalog::Catalog;
use kontiki_state::transaction::{Target, Transaction};
use kontiki_storage::id::ShardId;
use tokio::time::timeout;

use crate::admin::{TransactionInfo, name_of};
use crate::query::{ListTargets, ListUnfinished, PAGE_ROWS};
use crate::{State, Transactions};

/// The time after which a shard counts as unavailable.
const SHARD_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum number of pages that are read from one shard.
const PAGES_MAX: usize = 8;
/// Maximum number of transactions in [`Oldest`].
const OLDEST_MAX: usize = 1_000;

/// The oldest unfinished transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Oldest {
    /// The transactions, oldest first.
    pub transactions: Vec<TransactionInfo>,
    /// Whether a limit omitted transactions, which may be older.
    pub is_truncated: bool,
    /// The shards whose transactions are missing.
    pub unavailable: Vec<u32>,
}

/// A transaction and its unfinished writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The transaction.
    pub transaction: TransactionInfo,
    /// Sorted by kind and name.
    pub holdings: Vec<Holding>,
    /// The number of further holdings, which the client may not see.
    pub omitted: usize,
    /// The shards whose holdings are missing.
    pub unavailable: Vec<u32>,
}

/// A transaction's unfinished writes of one kind to one topic, queue or group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holding {
    /// The kind of the items.
    pub kind: HoldingKind,
    /// The name of the topic, queue or group.
    pub name: String,
    /// The number of items.
    pub count: u64,
}

/// The items of a [`Holding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldingKind {
    /// A topic's partitions in which a Kafka transaction is open.
    Partitions,
    /// Pinned leases of a queue.
    Leases,
    /// Pending offsets of a group.
    Offsets,
    /// Staged messages for a queue.
    Messages,
    /// Staged records for a topic.
    Records,
}

impl Transactions {
    /// Returns the oldest unfinished transactions whose names pass `visible`.
    #[boxed]
    pub async fn oldest(&self, visible: &NameFilter) -> Result<Oldest, Error> {
        let shards: Vec<u32> = self.serving_shards()?.iter().map(|shard| shard.0).collect();
        let read = |shard| self.first_unfinished(shard);
        let (pages, unavailable) = read_shards(&shards, read).await;
        let has_more = pages.iter().any(|(_, has_more)| *has_more);
        let mut rows: Vec<Transaction> = pages.into_iter().flat_map(|(rows, _)| rows).collect();
        rows.retain(|row| !matches!(row.state, State::Complete(_)) && visible.allows(name_of(row)));
        rows.sort_by_key(|row| (row.started_ms, row.id));
        let is_truncated = has_more || rows.len() > OLDEST_MAX;
        let oldest = rows.into_iter().take(OLDEST_MAX);
        let transactions = oldest.map(|row| self.transaction_info(row)).collect();
        Ok(Oldest { transactions, is_truncated, unavailable })
    }

    /// Reads the holdings of a transaction. Those in deleted topics and queues are left out.
    #[boxed]
    pub async fn inspect(&self, transaction: TransactionInfo) -> Inspection {
        let id = transaction.id;
        let read = |shard| self.query(shard, ListTargets(id));
        let (targets, unavailable) = read_shards(&transaction.shards, read).await;
        let mut counts: BTreeMap<(HoldingKind, String), u64> = BTreeMap::new();
        self.node.catalog.read(|catalog| {
            for (target, count) in targets.into_iter().flatten() {
                if let Some(named) = resolve(catalog, target) {
                    *counts.entry(named).or_default() += count;
                }
            }
        });
        let holdings =
            counts.into_iter().map(|((kind, name), count)| Holding { kind, name, count });
        Inspection { transaction, holdings: holdings.collect(), omitted: 0, unavailable }
    }

    /// Returns a shard's first unfinished transactions in id order, and whether more may follow.
    async fn first_unfinished(&self, shard: ShardId) -> Result<(Vec<Transaction>, bool), Error> {
        let mut found: Vec<Transaction> = Vec::new();
        for _ in 0..PAGES_MAX {
            let after = found.last().map(|row| row.id);
            let rows = self.query(shard, ListUnfinished(after)).await?;
            let is_last = rows.len() < PAGE_ROWS;
            found.extend(rows);
            if is_last {
                return Ok((found, false));
            }
        }
        Ok((found, true))
    }
}

/// Reads from shards concurrently. Returns the results, and the shards that gave none in time.
async fn read_shards<T, F: Future<Output = Result<T, Error>>>(
    shards: &[u32],
    read: impl Fn(ShardId) -> F,
) -> (Vec<T>, Vec<u32>) {
    let mut reads = Vec::new();
    for shard in shards {
        reads.push(Box::pin(timeout(SHARD_TIMEOUT, read(ShardId(*shard)))));
    }
    let results = join_all(reads).await;
    let (mut found, mut unavailable) = (Vec::new(), Vec::new());
    for (shard, result) in shards.iter().zip(results) {
        match result {
            Ok(Ok(one)) => found.push(one),
            Ok(Err(_)) | Err(_) => unavailable.push(*shard),
        }
    }
    (found, unavailable)
}

/// Returns the kind of a target's items and the name of its object; `None` if that is deleted.
fn resolve(catalog: &Catalog, target: Target) -> Option<(HoldingKind, String)> {
    let (kind, partition) = match target {
        Target::Offsets(group) => return Some((HoldingKind::Offsets, group)),
        Target::Records(partition) => (HoldingKind::Records, partition),
        Target::Messages(queue) => (HoldingKind::Messages, queue),
        Target::Leases(queue) => (HoldingKind::Leases, queue),
        Target::Open(partition) => (HoldingKind::Partitions, partition),
    };
    let topic = catalog.topic(catalog.partition(partition)?.topic)?;
    topic.is_active().then(|| (kind, topic.name.clone()))
}

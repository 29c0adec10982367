//! Looks up offsets: earliest, latest, by timestamp or by leader epoch. Counts the records between
//! two offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_shards::wire::{Counting, Isolation};
use kontiki_shards::{Routing, boxed, wire};
use kontiki_state::partition::read;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use tokio::time::Instant;

use crate::Log;
pub use crate::backlog::Backlog;

/// The offset to look up in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first offset of the oldest open transaction, or the high watermark if there is none.
    LastStable,
    /// The first record at or after this timestamp, in milliseconds since the Unix epoch.
    Timestamp(i64),
    /// The record with the highest timestamp.
    Newest,
    /// The highest valid position for a client that has read in this leader epoch: the high
    /// watermark, or the end of the backup if the epoch is from before a restore.
    EpochEnd(u64),
    /// The first offset at or after this one that is within a retained batch, with the batch's
    /// append time. Compaction may have removed the record at that offset.
    Offset(u64),
    /// The offset from which a reader gets `records` records below `offset`, or the log start if
    /// there are fewer.
    Before {
        /// The offset to count back from.
        offset: u64,
        /// The number of records.
        records: u64,
        /// The reader's isolation level.
        isolation: Isolation,
    },
    /// No offset, but the [backlog](FoundOffset::backlog) at the offsets `from..to`.
    Count {
        /// The first offset.
        from: u64,
        /// The offset after the last.
        to: u64,
    },
}

/// The offsets of a partition that a consumer has yet to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unread {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// From the consumer's position to the end of the partition.
    pub offsets: Range<u64>,
}

/// Returns those of a partition's `readable` offsets that a consumer at `position` has yet to read.
/// The position may lie outside them: retention can pass it, and a client can commit any offset.
pub fn unread_offsets(position: u64, readable: Range<u64>) -> Range<u64> {
    position.max(readable.start).min(readable.end)..readable.end
}

/// An offset lookup in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// The offset to look up.
    pub at: OffsetSpec,
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset and, for a lookup by time, the record's timestamp. `None` if no record is recent
    /// enough.
    pub offset: Option<(u64, Option<i64>)>,
    /// The current leader epoch (the shard's Raft term, plus a base that grows with each move). For
    /// a lookup by leader epoch, it is the epoch that was found instead.
    pub leader_epoch: u64,
    /// The last stable offset, if an open transaction keeps it below the high watermark.
    pub last_stable_offset: Option<u64>,
    /// The result of [`OffsetSpec::Count`]; empty for other lookups.
    pub backlog: Backlog,
}

impl FoundOffset {
    fn new(at: OffsetSpec, found: wire::Found) -> Self {
        let wire::Found { offset, timestamp_ms, leader_epoch, last_stable_offset, counted } = found;
        let backlog = counted.map_or_else(Backlog::default, |it| Backlog {
            records: it.records,
            oldest_ms: timestamp_ms,
            busy: Duration::from_micros(it.busy_us.into()),
        });
        let offset = offset.map(|offset| (offset, timestamp_ms));
        let found = Self { offset, leader_epoch, last_stable_offset, backlog };
        if at == OffsetSpec::LastStable { found.read_committed(at) } else { found }
    }

    /// Converts the result of looking up `at` for a reader of committed records. Its log ends at
    /// the last stable offset, so a search finds no record from there on.
    #[must_use]
    pub fn read_committed(self, at: OffsetSpec) -> Self {
        let Some(stable) = self.last_stable_offset else { return self };
        let offset = match at {
            OffsetSpec::Latest | OffsetSpec::LastStable => Some((stable, None)),
            OffsetSpec::Timestamp(_) | OffsetSpec::Newest => {
                self.offset.filter(|(offset, _)| *offset < stable)
            }
            OffsetSpec::Earliest
            | OffsetSpec::EpochEnd(_)
            | OffsetSpec::Offset(_)
            | OffsetSpec::Before { .. }
            | OffsetSpec::Count { .. } => self.offset,
        };
        Self { offset, ..self }
    }
}

impl Log {
    /// Looks up offsets. Returns one result per query, in request order.
    ///
    /// # Errors
    /// There are no queries, or more than [`bounds::PARTITIONS_MAX`].
    #[boxed]
    pub async fn list_offsets(
        &self,
        queries: Vec<Query>,
        routing: Routing,
    ) -> Result<Vec<Result<FoundOffset, Error>>, Error> {
        self.list_offsets_until(queries, routing, self.node.default_deadline()).await
    }

    /// Counts the records in any number of ranges, and returns the results in the same order. An
    /// empty range needs no request.
    #[boxed]
    pub async fn backlogs(
        &self,
        ranges: Vec<Unread>,
        deadline: Instant,
    ) -> Vec<Result<Backlog, Error>> {
        let mut backlogs = vec![Ok(Backlog::default()); ranges.len()];
        let mut pending: Vec<(usize, Query)> = Vec::new();
        for (index, Unread { topic, partition, offsets }) in ranges.into_iter().enumerate() {
            if !offsets.is_empty() {
                let at = OffsetSpec::Count { from: offsets.start, to: offsets.end };
                pending.push((index, Query { topic, partition, at }));
            }
        }
        for chunk in pending.chunks(bounds::PARTITIONS_MAX) {
            let (indexes, queries): (Vec<usize>, Vec<Query>) = chunk.iter().cloned().unzip();
            let found = Box::pin(self.list_offsets_until(queries, Routing::Forward, deadline));
            let found = found.await.expect("the number of queries is within the limits");
            for (index, found) in indexes.into_iter().zip(found) {
                backlogs[index] = found.map(|found| found.backlog);
            }
        }
        backlogs
    }

    /// Whether this node's replica confirms that a position has this leader epoch. The leader is
    /// not asked, so that reading a group's offsets does not depend on its partitions.
    pub fn has_epoch_at(&self, topic: &str, partition: u32, position: u64, epoch: u32) -> bool {
        let state = self.node.catalog.locate(topic, partition).ok().and_then(|location| {
            let (view, space) = self.node.raft.shard(location.shard)?.view();
            read::partition(view.as_ref(), space, location.partition).ok()?
        });
        state.is_some_and(|state| {
            !state.is_moving() && state.has_epoch_at(Offset(position), epoch.into())
        })
    }

    /// Like [`Log::list_offsets`], but a partition that has not responded by `deadline` fails.
    pub async fn list_offsets_until(
        &self,
        queries: Vec<Query>,
        routing: Routing,
        deadline: Instant,
    ) -> Result<Vec<Result<FoundOffset, Error>>, Error> {
        let count = queries.len();
        if count == 0 || count > bounds::PARTITIONS_MAX {
            let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
            return Err(Error::invalid("the number of queries", count, &expected));
        }
        let mut outcomes: Vec<Option<Result<FoundOffset, Error>>> = Vec::new();
        outcomes.resize_with(count, || None);
        let mut shards: BTreeMap<ShardId, Vec<(usize, PartitionId)>> = BTreeMap::new();
        for (at, query) in queries.iter().enumerate() {
            match self.node.catalog.locate(&query.topic, query.partition) {
                Ok(location) => {
                    shards.entry(location.shard).or_default().push((at, location.partition))
                }
                Err(error) => outcomes[at] = Some(Err(error)),
            }
        }
        let requests = shards.into_iter().map(|(shard, indexed_partitions)| {
            let requests =
                indexed_partitions.iter().map(|(at, id)| (*id, queries[*at].at.into())).collect();
            async move {
                (indexed_partitions, self.read_offsets(shard, requests, deadline, routing).await)
            }
        });
        for (indexed_partitions, response) in join_all(requests).await {
            let with_partition = |at: usize, error: Error| {
                error.about(format_args!("{}/{}", queries[at].topic, queries[at].partition))
            };
            match response {
                Ok(found) => {
                    for ((at, _), found) in indexed_partitions.into_iter().zip(found) {
                        let found = found.map(|found| FoundOffset::new(queries[at].at, found));
                        outcomes[at] = Some(found.map_err(|error| with_partition(at, error)));
                    }
                }
                Err(error) => {
                    for (at, _) in indexed_partitions {
                        outcomes[at] = Some(Err(with_partition(at, error.clone())));
                    }
                }
            }
        }
        let outcomes = outcomes.into_iter();
        Ok(outcomes.map(|outcome| outcome.expect("every query has a result or an error")).collect())
    }
}

impl From<OffsetSpec> for wire::OffsetSpec {
    fn from(at: OffsetSpec) -> Self {
        match at {
            OffsetSpec::Earliest => Self::Earliest,
            // Every response includes the last stable offset.
            OffsetSpec::Latest | OffsetSpec::LastStable => Self::Latest,
            OffsetSpec::Timestamp(time) => Self::Timestamp(time),
            OffsetSpec::Newest => Self::Newest,
            OffsetSpec::EpochEnd(epoch) => Self::EpochEnd(epoch),
            OffsetSpec::Offset(offset) => Self::Offset(offset, None),
            OffsetSpec::Before { offset, records, isolation } => {
                Self::Offset(offset, Some(Counting::Back(records, isolation)))
            }
            OffsetSpec::Count { from, to } => Self::Offset(from, Some(Counting::UpTo(to))),
        }
    }
}

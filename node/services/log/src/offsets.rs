//! Looks up offsets: earliest, latest, by timestamp or by leader epoch.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Routing, wire};
use kontiki_storage::id::{PartitionId, ShardId};

use crate::Log;

/// The offset to look up in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record at or after this timestamp, in milliseconds since the Unix epoch.
    Timestamp(i64),
    /// The record with the highest timestamp.
    Newest,
    /// The end offset of a leader epoch or, if that epoch has no records, of the previous one.
    /// [`Found::leader_epoch`] identifies the epoch that was found.
    EpochEnd(u64),
    /// The first retained record at or after this offset, with its append time.
    Offset(u64),
}

/// An offset lookup in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// The offset to look up.
    pub at: At,
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Found {
    /// The offset and, for a lookup by time, the record's timestamp. `None` if no record is recent
    /// enough.
    pub offset: Option<(u64, Option<i64>)>,
    /// The shard's Raft term or, for a lookup by leader epoch, the epoch that was found.
    pub leader_epoch: u64,
}

impl Log {
    /// Looks up offsets. Returns one result per query, in request order.
    ///
    /// # Errors
    /// There are no queries, or more than [`bounds::PARTITIONS_MAX`].
    pub async fn list_offsets(
        &self,
        queries: Vec<Query>,
        routing: Routing,
    ) -> Result<Vec<Result<Found, Error>>, Error> {
        let count = queries.len();
        if count == 0 || count > bounds::PARTITIONS_MAX {
            let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
            return Err(Error::invalid("the number of queries", count, &expected));
        }
        let mut outcomes: Vec<Option<Result<Found, Error>>> = Vec::new();
        outcomes.resize_with(count, || None);
        let mut shards: BTreeMap<ShardId, Vec<(usize, PartitionId)>> = BTreeMap::new();
        for (at, query) in queries.iter().enumerate() {
            match self.node.catalog.place(&query.topic, query.partition) {
                Ok(place) => shards.entry(place.shard).or_default().push((at, place.partition)),
                Err(error) => outcomes[at] = Some(Err(error)),
            }
        }
        let deadline = self.node.default_deadline();
        let asked = shards.into_iter().map(|(shard, places)| {
            let asked = places.iter().map(|(at, id)| (*id, queries[*at].at.into())).collect();
            async move { (places, self.read_offsets(shard, asked, deadline, routing).await) }
        });
        for (places, answer) in join_all(asked).await {
            let about = |at: usize, error: Error| {
                error.about(format_args!("{}/{}", queries[at].topic, queries[at].partition))
            };
            match answer {
                Ok(found) => {
                    for ((at, _), found) in places.into_iter().zip(found) {
                        let found = found.map(Found::from);
                        outcomes[at] = Some(found.map_err(|error| about(at, error)));
                    }
                }
                Err(error) => {
                    for (at, _) in places {
                        outcomes[at] = Some(Err(about(at, error.clone())));
                    }
                }
            }
        }
        let outcomes = outcomes.into_iter();
        Ok(outcomes.map(|outcome| outcome.expect("every query has a result or an error")).collect())
    }
}

impl From<At> for wire::At {
    fn from(at: At) -> Self {
        match at {
            At::Earliest => Self::Earliest,
            At::Latest => Self::Latest,
            At::Timestamp(time) => Self::Timestamp(time),
            At::Newest => Self::Newest,
            At::EpochEnd(epoch) => Self::EpochEnd(epoch),
            At::Offset(offset) => Self::Offset(offset),
        }
    }
}

impl From<wire::Found> for Found {
    fn from(found: wire::Found) -> Self {
        let offset = found.offset.map(|offset| (offset, found.timestamp_ms));
        Self { offset, leader_epoch: found.leader_epoch }
    }
}

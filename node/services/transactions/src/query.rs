//! Reads of transactional state on a shard's leader, and their encoding between nodes: one version
//! byte, then CBOR whose field numbers are only ever appended.

use std::collections::BTreeSet;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput, StorageResult};
use kontiki_shards::peer_requests;
use kontiki_shards::wire::{PeerRequest, Request, Response, decode, encode};
use kontiki_state::transaction::{KeyRow, ProducerRow, Target, Transaction, UnitRef, read};
use kontiki_storage::View;
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::key::Space;
use minicbor::{Decode, Encode};

use crate::{TransactionId, Transactions};

/// Number of rows in a full page. A shorter page is the last one.
pub(crate) const PAGE_ROWS: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
enum Query {
    /// The row of a transaction.
    #[n(0)]
    Transaction(#[n(0)] TransactionId),
    /// A page of the unfinished transactions after this one.
    #[n(1)]
    Unfinished(#[n(0)] Option<TransactionId>),
    /// The row of an idempotency key.
    #[n(2)]
    Key(#[n(0)] String),
    /// The row of a transactional id.
    #[n(3)]
    Producer(#[n(0)] String),
    /// A page of the transactional ids after this one.
    #[n(4)]
    Producers(#[n(0)] String),
    /// The targets of a transaction's part.
    #[n(5)]
    Targets(#[n(0)] TransactionId),
    /// The units of other coordinators that have staged outputs for these partitions or queues.
    #[n(6)]
    Staged(#[cbor(n(0), with = "kontiki_state::codec::id")] Vec<PartitionId>),
    /// For each of these shards, the committed and incomplete units that have outputs on it.
    #[n(7)]
    Committed(#[cbor(n(0), with = "kontiki_state::codec::id")] Vec<ShardId>),
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
enum Rows {
    #[n(0)]
    Transactions(#[n(0)] Vec<Transaction>),
    #[n(1)]
    Key(#[n(0)] Option<KeyRow>),
    #[n(2)]
    Producers(#[n(0)] Vec<ProducerEntry>),
    #[n(3)]
    Targets(#[n(0)] Vec<(Target, u64)>),
    #[n(4)]
    Staged(#[n(0)] BTreeSet<TransactionId>),
    #[n(5)]
    Committed(#[n(0)] Vec<Vec<UnitRef>>),
}

peer_requests! {
    into Request, from Response::Transaction(bytes) => decode::<Rows>(&bytes)?;

    GetTransaction(id: TransactionId) -> Option<Transaction> =
        Query::Transaction(id).embed(), Rows::Transactions(mut rows) => rows.pop();
    pub(crate) ListUnfinished(after: Option<TransactionId>) -> Vec<Transaction> =
        Query::Unfinished(after).embed(), Rows::Transactions(rows) => rows;
    GetKey(name: String) -> Option<KeyRow> = Query::Key(name).embed(), Rows::Key(row) => row;
    pub(crate) GetProducer(name: String) -> Option<ProducerEntry> =
        Query::Producer(name).embed(), Rows::Producers(mut entries) => entries.pop();
    pub(crate) ListProducers(after: String) -> Vec<ProducerEntry> =
        Query::Producers(after).embed(), Rows::Producers(entries) => entries;
    pub(crate) ListTargets(id: TransactionId) -> Vec<(Target, u64)> =
        Query::Targets(id).embed(), Rows::Targets(targets) => targets;
    pub(crate) ListStaged(targets: Vec<PartitionId>) -> BTreeSet<TransactionId> =
        Query::Staged(targets).embed(), Rows::Staged(ids) => ids;
    pub(crate) ListCommitted(shards: Vec<ShardId>) -> Vec<Vec<UnitRef>> =
        Query::Committed(shards).embed(), Rows::Committed(lists) => lists;
}

/// A transactional id with its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ProducerEntry {
    #[n(0)]
    pub(crate) name: String,
    #[n(1)]
    pub(crate) row: ProducerRow,
    /// `None` if there was no transaction, or its row has expired.
    #[n(2)]
    pub(crate) transaction: Option<Transaction>,
}

impl ProducerEntry {
    fn load(view: &dyn View, space: Space, name: String, row: ProducerRow) -> StorageResult<Self> {
        let transaction = row.transaction.map(|id| read::transaction(view, space, id));
        Ok(Self { name, row, transaction: transaction.transpose()?.flatten() })
    }

    /// Reads the entry of a transactional id from a replica.
    fn read(view: &dyn View, space: Space, name: &str) -> StorageResult<Option<Self>> {
        let row = read::producer(view, space, name)?;
        row.map(|row| Self::load(view, space, name.to_owned(), row)).transpose()
    }
}

impl Query {
    fn embed(&self) -> Request {
        Request::Transaction(encode(self))
    }

    fn read(&self, view: &dyn View, space: Space) -> StorageResult<Rows> {
        Ok(match self {
            Self::Transaction(id) => {
                Rows::Transactions(read::transaction(view, space, *id)?.into_iter().collect())
            }
            Self::Unfinished(after) => {
                Rows::Transactions(read::unfinished(view, space, *after, PAGE_ROWS)?)
            }
            Self::Targets(id) => Rows::Targets(read::targets(view, space, *id)?),
            Self::Staged(targets) => Rows::Staged(read::staged(view, space, targets)?),
            Self::Committed(shards) => {
                let lists = shards.iter().map(|shard| read::committed(view, space, *shard));
                Rows::Committed(lists.collect::<StorageResult<_>>()?)
            }
            Self::Key(name) => Rows::Key(read::key(view, space, name)?),
            Self::Producer(name) => {
                Rows::Producers(ProducerEntry::read(view, space, name)?.into_iter().collect())
            }
            Self::Producers(after) => {
                let rows = read::producers(view, space, after, PAGE_ROWS)?.into_iter();
                let entries = rows.map(|(name, row)| ProducerEntry::load(view, space, name, row));
                Rows::Producers(entries.collect::<StorageResult<_>>()?)
            }
        })
    }
}

impl Transactions {
    /// Serves an encoded read from this node or another one.
    pub async fn serve(reading: &ReadContext<'_>, request: &[u8]) -> Result<ReadOutput, Error> {
        let query: Query = decode(request)?;
        let read_rows = |view: &dyn View, space: Space| query.read(view, space);
        let rows = reading.read_confirmed(read_rows).await?;
        Ok(Response::Transaction(encode(&rows)).into())
    }

    /// Sends a query to a shard's leader.
    pub(crate) async fn query<R: PeerRequest>(
        &self,
        shard: ShardId,
        query: R,
    ) -> Result<R::Response, Error> {
        Ok(self.node.read_shard(shard, query, self.node.default_deadline()).await?.0)
    }

    /// Reads a transaction's row from the leader of its coordinator.
    pub(crate) async fn read_transaction(
        &self,
        id: TransactionId,
    ) -> Result<Option<Transaction>, Error> {
        self.query(id.coordinator(), GetTransaction(id)).await
    }

    /// Reads an idempotency key's row from the leader of its shard; `None` if it has expired.
    pub(crate) async fn read_key(
        &self,
        shard: ShardId,
        name: &str,
    ) -> Result<Option<KeyRow>, Error> {
        let row = self.query(shard, GetKey(name.to_owned())).await?;
        Ok(row.filter(|row| !row.is_expired(self.node.time_ms())))
    }
}

#[cfg(test)]
mod tests {
    use kontiki_shards::wire::VERSION;
    use kontiki_state::codec;

    use super::*;

    #[test]
    fn query_encodings_are_frozen() {
        let (id, name) = (TransactionId([7; 16]), || "a".to_owned());
        let with_id = |variant: u8| [&[1, 0x82, variant, 0x81, 0x50][..], &id.0[..]].concat();
        let with_name = |variant: u8| vec![1, 0x82, variant, 0x81, 0x61, b'a'];
        for (query, frozen) in [
            (Query::Transaction(id), with_id(0)),
            (Query::Unfinished(Some(id)), with_id(1)),
            (Query::Key(name()), with_name(2)),
            (Query::Producer(name()), with_name(3)),
            (Query::Producers(name()), with_name(4)),
            (Query::Targets(id), with_id(5)),
            (Query::Staged(vec![PartitionId(9)]), vec![1, 0x82, 6, 0x81, 0x81, 9]),
            (Query::Committed(vec![ShardId(2)]), vec![1, 0x82, 7, 0x81, 0x81, 2]),
        ] {
            assert_eq!(codec::encode(VERSION, &query), frozen);
            assert_eq!(codec::decode(VERSION, &frozen), Ok(query));
        }
    }
}

//! Reads of transactional state on a shard's leader, and their encoding between nodes: one version
//! byte, then CBOR whose field numbers are only ever appended.

use kontiki_shards::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput, StorageResult};
use kontiki_shards::wire::{Request, Response};
use kontiki_state::codec;
use kontiki_state::transaction::{KeyRow, ProducerRow, Target, Transaction, read};
use kontiki_storage::View;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::Space;
use minicbor::{Decode, Encode};

use crate::propose::unexpected_reply;
use crate::{TransactionId, Transactions};

const VERSION: u8 = 1;
/// Number of rows in a full page. A shorter page is the last one.
pub(crate) const PAGE_ROWS: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Query {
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
    fn read(&self, view: &dyn View, space: Space) -> StorageResult<Rows> {
        Ok(match self {
            Self::Transaction(id) => {
                Rows::Transactions(read::transaction(view, space, *id)?.into_iter().collect())
            }
            Self::Unfinished(after) => {
                Rows::Transactions(read::unfinished(view, space, *after, PAGE_ROWS)?)
            }
            Self::Targets(id) => Rows::Targets(read::targets(view, space, *id)?),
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
    ///
    /// # Errors
    /// This node does not lead the shard, or its rows cannot be read.
    pub async fn serve(reading: &ReadContext<'_>, request: &[u8]) -> Result<ReadOutput, Error> {
        let query: Query = codec::decode(VERSION, request)?;
        let read_rows = |view: &dyn View, space: Space| query.read(view, space);
        let rows = reading.read_confirmed(read_rows).await?;
        Ok(Response::Transaction(codec::encode(VERSION, &rows).into()).into())
    }

    async fn query(&self, shard: ShardId, query: Query) -> Result<Rows, Error> {
        let request = Request::Transaction(codec::encode(VERSION, &query).into());
        let deadline = self.node.default_deadline();
        let (response, _) = self.node.read_shard(shard, request, deadline).await?;
        let Response::Transaction(bytes) = response else { return Err(unexpected_reply()) };
        Ok(codec::decode(VERSION, &bytes)?)
    }

    /// Sends [`Query::Transaction`] or [`Query::Unfinished`] to a shard's leader.
    pub(crate) async fn read_transactions(
        &self,
        shard: ShardId,
        query: Query,
    ) -> Result<Vec<Transaction>, Error> {
        let rows = self.query(shard, query).await?;
        let Rows::Transactions(rows) = rows else { return Err(unexpected_reply()) };
        Ok(rows)
    }

    /// Reads a transaction's row from the leader of its coordinator.
    pub(crate) async fn read_transaction(
        &self,
        id: TransactionId,
    ) -> Result<Option<Transaction>, Error> {
        Ok(self.read_transactions(id.coordinator(), Query::Transaction(id)).await?.pop())
    }

    /// Reads the targets of a transaction's part from the leader of `shard`.
    pub(crate) async fn read_targets(
        &self,
        shard: ShardId,
        id: TransactionId,
    ) -> Result<Vec<(Target, u64)>, Error> {
        let rows = self.query(shard, Query::Targets(id)).await?;
        let Rows::Targets(targets) = rows else { return Err(unexpected_reply()) };
        Ok(targets)
    }

    /// Sends [`Query::Producer`] or [`Query::Producers`] to a shard's leader.
    pub(crate) async fn read_producers(
        &self,
        shard: ShardId,
        query: Query,
    ) -> Result<Vec<ProducerEntry>, Error> {
        let rows = self.query(shard, query).await?;
        let Rows::Producers(entries) = rows else { return Err(unexpected_reply()) };
        Ok(entries)
    }

    /// Reads an idempotency key's row from the leader of its shard; `None` if it has expired.
    pub(crate) async fn read_key(
        &self,
        shard: ShardId,
        name: &str,
    ) -> Result<Option<KeyRow>, Error> {
        let rows = self.query(shard, Query::Key(name.to_owned())).await?;
        let Rows::Key(row) = rows else { return Err(unexpected_reply()) };
        Ok(row.filter(|row| !row.is_expired(self.node.time_ms())))
    }
}

#[cfg(test)]
mod tests {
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
        ] {
            assert_eq!(codec::encode(VERSION, &query), frozen);
            assert_eq!(codec::decode(VERSION, &frozen), Ok(query));
        }
    }
}

//! Validates the transaction rows of a backup, and adapts them to the restored cluster.

use kontiki_storage::key::Space;
use kontiki_storage::key::transaction::{self as keys, Row};
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::overlay;
use crate::transaction::part::Part;
use crate::transaction::rows::{self, decode};
use crate::transaction::{KeyRow, ProducerRow, Totals, Transaction, TransactionId, UnitRef};

/// Prepares a shard for the rows of a backup. Clients can create transactional ids and idempotency
/// keys before any topic exists; those rows are deleted, because the backup's counters and indexes
/// do not cover them.
pub fn begin(view: &dyn View, batch: &mut WriteBatch, space: Space) -> Result<(), Error> {
    if overlay::get(view, batch, &keys::totals(space))?.is_some() {
        batch.delete_range(Family::State, keys::all(space));
    }
    Ok(())
}

/// Checks that a transaction row can be decoded. Other rows are not checked.
pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
    let Some(kind) = keys::row_of(row_key) else { return Ok(()) };
    let is_key_valid = match kind {
        Row::Totals => decode::<Totals>(space, value).map(|_| row_key == keys::totals(space))?,
        Row::Transaction => {
            row_key == keys::transaction(space, decode::<Transaction>(space, value)?.id.0)
        }
        Row::Unfinished => {
            let ids: Vec<TransactionId> = decode(space, value)?;
            let belongs = |id| row_key == keys::unfinished(space, rows::bucket_of(id));
            ids.is_sorted() && ids.into_iter().all(belongs)
        }
        Row::Order => decode::<Vec<UnitRef>>(space, value).map(|_| true)?,
        Row::Part => decode::<Part>(space, value).map(|_| true)?,
        Row::Producer => {
            decode::<ProducerRow>(space, value).map(|_| keys::name_of(row_key).is_some())?
        }
        Row::Idempotency => {
            decode::<KeyRow>(space, value).map(|_| keys::name_of(row_key).is_some())?
        }
        Row::Expiry => keys::expiry_of(space, row_key).is_some_and(|(_, target)| {
            let kind = keys::row_of(&target);
            matches!(kind, Some(Row::Transaction | Row::Part | Row::Producer | Row::Idempotency))
        }),
    };
    if is_key_valid { Ok(()) } else { Err(rows::corrupt(space, "invalid key")) }
}

/// Fences all Kafka producers once the rows are restored. A producer could otherwise commit a
/// transaction whose later batches are not in the backup, or be given an epoch that the old cluster
/// has issued too. Open transactions time out; prepared and decided ones keep their state.
pub fn finish(view: &dyn View, batch: &mut WriteBatch, space: Space) -> Result<(), Error> {
    let row_key = keys::totals(space);
    if let Some(row) = overlay::get(view, batch, &row_key)? {
        let mut totals: Totals = decode(space, &row)?;
        totals.restores = totals.restores.wrapping_add(1);
        batch.put(Family::State, row_key, rows::encode(&totals));
    }
    Ok(())
}
